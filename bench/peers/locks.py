# SPDX-License-Identifier: MIT
"""The locks that are compared."""

import ctypes
import functools
import importlib.util
import logging
import os
import socket
import time


class Lock:
    """Constructed from the server's address, the key and the lease in seconds. lock() waits for the lock. unlock()
    releases it, and returns False if the owner finds that it had already lost the lock."""

    server = "redis-server"
    module = package = None  # the Python module, and the Debian package that provides it

    @classmethod
    def is_there(cls):
        return not cls.module or importlib.util.find_spec(cls.module)


class Ours(Lock):
    """Our own locks, from native.cpp. Their release() waits for the server's answer, as all the others do."""

    make = "make_redis_lock"

    def __init__(self, address, key, lease):
        make = getattr(native(), self.make)
        make.restype = ctypes.c_void_p
        self.handle = ctypes.c_void_p(make(f"unix://{address}".encode(), key.encode(), ctypes.c_longlong(lease * 1000)))

    def lock(self):
        native().lock(self.handle)

    def unlock(self):
        return native().release(self.handle) == 1


class RedisLock(Ours):
    name = "redis_lock"


class RedMutex(Ours):
    """Debian 12 has no redis-plus-plus. If CMake finds it (CMAKE_PREFIX_PATH), native.cpp has this lock too."""

    name = "redis-plus-plus's RedMutex"
    make = "make_red_mutex"
    package = "redis-plus-plus, from its source"

    @classmethod
    def is_there(cls):
        return hasattr(native(), cls.make)


class Recipe(Lock):
    """A few commands, sent by hiredis, and a pause after each attempt that failed."""

    pause = 0.010

    def __init__(self, address, key, lease):
        native().connect_to.restype = ctypes.c_void_p
        native().command.restype = ctypes.c_char_p
        self.redis = ctypes.c_void_p(native().connect_to(address.encode()))
        self.key, self.lease = key, lease

    def ask(self, *words):
        texts = [str(word).encode() for word in words]
        return native().command(self.redis, len(texts), (ctypes.c_char_p * len(texts))(*texts))

    def lock(self):
        while not self.try_lock():
            time.sleep(self.pause)

    def unlock(self):
        return self.ask("DEL", self.key) == b"1"


class SetnxDel(Recipe):
    name = "SETNX, DEL"

    def try_lock(self):
        return self.ask("SETNX", self.key, 1) == b"1"


class SetnxExpire(Recipe):
    name = "SETNX, EXPIRE, DEL"

    def try_lock(self):
        return self.ask("SETNX", self.key, 1) == b"1" and self.ask("EXPIRE", self.key, self.lease) == b"1"


class Getset(Recipe):
    """The key holds the time at which the lease ends, by the owner's clock. A client that finds this time in the past
    sets a new one, and owns the lock if nobody else was faster."""

    name = "GETSET of timestamps"

    def try_lock(self):
        self.end = time.time() + self.lease
        if self.ask("SETNX", self.key, self.end) == b"1":
            return True
        return self.is_past(self.ask("GET", self.key)) and self.is_past(self.ask("GETSET", self.key, self.end))

    def unlock(self):
        return time.time() < self.end and super().unlock()

    @staticmethod
    def is_past(end):
        return end is not None and float(end) < time.time()


class SetNxPx(Recipe):
    name = "SET NX PX, DEL"
    pause = 0.200

    def try_lock(self):
        return self.ask("SET", self.key, os.getpid(), "NX", "PX", self.lease * 1000) == b"OK"


class SetNxPxOften(SetNxPx):
    name = "SET NX PX each ms, DEL"
    pause = 0.001


class RedisPy(Lock):
    name = "redis-py's Lock"
    module, package = "redis", "python3-redis"

    def __init__(self, address, key, lease):
        import redis

        self.lost = redis.exceptions.LockNotOwnedError
        self.held = redis.Redis(unix_socket_path=address).lock(key, timeout=lease)

    def lock(self):
        self.held.acquire()

    def unlock(self):
        try:
            self.held.release()
            return True
        except self.lost:
            return False


class Postgres(Lock):
    name = "PostgreSQL, advisory lock"
    server = "postgres"
    module, package = "psycopg2", "python3-psycopg2"

    def __init__(self, address, key, _):
        import psycopg2

        connection = psycopg2.connect(host=address, user="bench", dbname="postgres")
        connection.autocommit = True
        self.cursor, self.key = connection.cursor(), key

    def lock(self):
        self.cursor.execute("SELECT pg_advisory_lock(hashtext(%s))", [self.key])

    def unlock(self):
        self.cursor.execute("SELECT pg_advisory_unlock(hashtext(%s))", [self.key])
        return self.cursor.fetchone()[0]


class Memcached(Lock):
    name = "memcached, add"
    server = "memcached"
    pause = 0.010

    def __init__(self, address, key, lease):
        self.memcached = socket.socket(socket.AF_UNIX)
        self.memcached.connect(address)
        self.key, self.lease = key, lease

    def ask(self, text):
        self.memcached.sendall(text.encode())
        return self.memcached.recv(100).strip()

    def lock(self):
        while self.ask(f"add {self.key} 0 {self.lease} 1\r\n1\r\n") != b"STORED":
            time.sleep(self.pause)

    def unlock(self):
        return self.ask(f"delete {self.key}\r\n") == b"DELETED"


class ZooKeeper(Lock):
    """kazoo's recipe, with an ephemeral sequential node for each waiter. The lease is the session's timeout."""

    name = "ZooKeeper, kazoo's Lock"
    server = "zookeeper"
    module, package = "kazoo", "python3-kazoo"

    def __init__(self, address, key, lease):
        from kazoo.client import KazooClient, KazooState

        logging.disable()  # it would report the pauses that we make
        client = KazooClient(address, timeout=lease)
        client.add_listener(lambda state: state == KazooState.LOST and self.lose())
        client.start()
        self.held, self.lost = client.Lock("/" + key, str(os.getpid())), False

    def lose(self):
        self.lost = True

    def lock(self):
        self.held.acquire()

    def unlock(self):
        return self.held.release() and not self.lost


@functools.cache
def native():
    return ctypes.CDLL(os.environ["DISTLOCK_PEERS"])


LOCKS = [RedisLock, SetnxDel, SetnxExpire, Getset, SetNxPx, SetNxPxOften, RedMutex, RedisPy, Postgres,
         Memcached, ZooKeeper]
