# SPDX-License-Identifier: MIT
"""The servers. Each runs in a folder of its own, on a Unix socket where it can, and ends with its `with` block."""

import contextlib
import getpass
import glob
import os
import pathlib
import shutil
import socket
import subprocess
import time


class Missing(Exception):
    """The message names the Debian package to install."""


def program(name, package, unpacked):
    """Returns the path of the program, which is either installed or in one of the unpacked packages."""
    installed = shutil.which(name) or shutil.which(name, path=f"{unpacked}/usr/bin")
    # Debian keeps PostgreSQL's programs out of the PATH, in one folder per version.
    found = [installed] if installed else sorted(glob.glob(f"/usr/lib/postgresql/*/bin/{name}") +
                                                 glob.glob(f"{unpacked}/usr/lib/postgresql/*/bin/{name}"))
    if not found:
        raise Missing(package)
    return found[-1]


@contextlib.contextmanager
def running(command, folder, address, **options):
    """Runs `command` and waits until it accepts connections at `address`: a socket path, or a port of 127.0.0.1."""
    with open(f"{folder}/log", "wb") as log, subprocess.Popen(command, stdout=log, stderr=log, **options) as process:
        try:
            patience = time.monotonic() + 30
            while not accepts(address):
                if process.poll() is not None or time.monotonic() > patience:
                    raise RuntimeError(f"{command[0]} does not start: {pathlib.Path(log.name).read_text()}")
                time.sleep(0.02)
            yield
        finally:
            process.terminate()


def accepts(address):
    is_port = isinstance(address, int)
    with socket.socket(socket.AF_INET if is_port else socket.AF_UNIX) as client:
        return client.connect_ex(("127.0.0.1", address) if is_port else address) == 0


@contextlib.contextmanager
def redis_server(folder, unpacked):
    path = f"{folder}/socket"
    command = [program("redis-server", "redis-server", unpacked), "--port", "0", "--unixsocket", path, "--save", ""]
    with running(command, folder, path, cwd=folder):
        yield path


@contextlib.contextmanager
def memcached(folder, unpacked):
    path = f"{folder}/socket"
    with running([program("memcached", "memcached", unpacked), "-s", path, "-u", getpass.getuser()], folder, path):
        yield path


@contextlib.contextmanager
def postgres(folder, unpacked):
    # PostgreSQL refuses to run as root.
    user = {"user": "nobody", "group": "nogroup", "extra_groups": []} if os.geteuid() == 0 else {}
    if user:
        shutil.chown(folder, "nobody")
    data = f"{folder}/data"
    subprocess.run([program("initdb", "postgresql", unpacked), "-D", data, "-U", "bench", "--auth=trust",
                    "--locale=C", "--no-sync"], check=True, stdout=subprocess.DEVNULL, cwd=folder, **user)
    command = [program("postgres", "postgresql", unpacked), "-D", data, "-k", folder, "-c", "listen_addresses="]
    with running(command, folder, f"{folder}/.s.PGSQL.5432", cwd=folder, **user):
        yield folder


@contextlib.contextmanager
def zookeeper(folder, _):
    jar = "/usr/share/java/zookeeper.jar"
    if not os.path.exists(jar):
        raise Missing("libzookeeper-java")
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    pathlib.Path(folder, "zoo.cfg").write_text(
        f"clientPortAddress=127.0.0.1\nclientPort={port}\ndataDir={folder}/data\n"
        "tickTime=500\nadmin.enableServer=false\n")
    command = [program("java", "default-jre-headless", ""), "-cp", jar,
               "org.apache.zookeeper.server.ZooKeeperServerMain", f"{folder}/zoo.cfg"]
    with running(command, folder, port):
        yield f"127.0.0.1:{port}"


SERVERS = {"redis-server": redis_server, "memcached": memcached, "postgres": postgres, "zookeeper": zookeeper}
