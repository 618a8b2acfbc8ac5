# SPDX-License-Identifier: MIT
"""A Conan 2 recipe for the repository that contains this file."""

import os
import re

from conan import ConanFile
from conan.tools.build import check_min_cppstd
from conan.tools.files import copy, load


class Distlock(ConanFile):
    name = "distlock"
    description = "Locks that live in Redis, for C++23"
    license = "MIT"
    package_type = "header-library"
    settings = "os", "arch", "compiler", "build_type"
    options = {"openssl": [True, False]}  # for distlock::openssl
    default_options = {"openssl": False}
    no_copy_source = True

    def _repository(self):
        return os.path.join(self.recipe_folder, "..", "..")

    def set_version(self):
        project = load(self, os.path.join(self._repository(), "CMakeLists.txt"))
        self.version = re.search(r"project\(distlock VERSION ([0-9.]+)", project).group(1)

    def export_sources(self):
        copy(self, "include/*.?pp", self._repository(), self.export_sources_folder)
        copy(self, "LICENSE", self._repository(), self.export_sources_folder)

    def requirements(self):
        self.requires("hiredis/[>=1.0 <2]", transitive_headers=True, transitive_libs=True)
        if self.options.openssl:
            self.requires("openssl/[>=1.1 <4]", transitive_headers=True, transitive_libs=True)

    def validate(self):
        check_min_cppstd(self, 23)

    def package(self):
        copy(self, "include/*.?pp", self.source_folder, self.package_folder)
        copy(self, "LICENSE", self.source_folder, os.path.join(self.package_folder, "licenses"))

    def package_id(self):
        self.info.clear()

    def package_info(self):
        self.cpp_info.bindirs = []
        self.cpp_info.libdirs = []
        self._component("hiredis", "hiredis::hiredis")
        if self.options.openssl:
            self._component("openssl", "hiredis", "openssl::openssl")

    def _component(self, name, *requires):
        component = self.cpp_info.components[name]
        component.set_property("cmake_target_name", "distlock::" + name)
        component.bindirs = []
        component.libdirs = []
        component.system_libs = ["pthread"]
        component.requires = list(requires)
