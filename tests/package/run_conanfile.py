# SPDX-License-Identifier: MIT
"""run_conanfile.py <folder of conanfile.py> <scratch>: runs the recipe's export and package steps with a stand-in for
Conan. Prints the version."""

import collections
import pathlib
import shutil
import sys
import types


def load(_, path):
    return pathlib.Path(path).read_text(encoding="utf-8")


def copy(_, pattern, source, target):
    folder, slash, name = pattern.rpartition("/")
    within = pathlib.Path(source, folder)
    for file in within.rglob(name) if slash else within.glob(name):
        to = pathlib.Path(target, file.relative_to(source))
        to.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, to)


def module(name, **members):
    sys.modules[name] = types.ModuleType(name)
    vars(sys.modules[name]).update(members)


module("conan", ConanFile=object)
module("conan.tools")
module("conan.tools.build", check_min_cppstd=None)
module("conan.tools.files", copy=copy, load=load)

class Info:
    def __init__(self):
        self.components = collections.defaultdict(Info)

    def set_property(self, name, value):
        setattr(self, name, value)


recipe_folder, scratch = sys.argv[1:]
sys.path.insert(0, recipe_folder)
from conanfile import Distlock  # noqa: E402

recipe = Distlock()
recipe.recipe_folder = recipe_folder
recipe.export_sources_folder = recipe.source_folder = scratch + "/source"
recipe.package_folder = scratch + "/package"
recipe.set_version()
recipe.export_sources()
recipe.package()
for openssl in False, True:
    recipe.options = types.SimpleNamespace(openssl=openssl)
    recipe.cpp_info = Info()
    recipe.package_info()
    targets = [each.cmake_target_name for each in recipe.cpp_info.components.values()]
    assert targets == ["distlock::hiredis", "distlock::openssl"][: 1 + openssl], targets
print(recipe.version)
