"""A plugin for nbdkit that serves an image like a cheap disk: one request at a time, at a limited rate, with slow flushes.

The file `speed` holds megabytes a second (0 for no limit) and the milliseconds that a flush takes. It may change at any time.
"""
import builtins
import os
import time

import nbdkit

API_VERSION = 2
settings = {}
image = None
free_at = 0.0


def config(key, value):
    settings[key] = os.path.abspath(value)


def config_complete():
    global image
    image = os.open(settings['image'], os.O_RDWR)


def thread_model():
    return nbdkit.THREAD_MODEL_SERIALIZE_ALL_REQUESTS


def speed():
    with builtins.open(settings['speed']) as file:
        megabytes, flush_ms = file.read().split()
    return float(megabytes) * 1e6, float(flush_ms) / 1000


def take(seconds):
    """A request that follows another at once makes up for the time that the other has overslept."""
    global free_at
    now = time.monotonic()
    free_at = max(free_at, now - 0.005) + seconds
    time.sleep(max(0.0, free_at - now))


def transfer(size):
    rate, _ = speed()
    if rate > 0:
        take(size / rate)


def open(readonly):
    return image


def get_size(handle):
    return os.fstat(handle).st_size


def pread(handle, buffer, offset, flags):
    transfer(len(buffer))
    os.preadv(handle, [buffer], offset)


def pwrite(handle, buffer, offset, flags):
    transfer(len(buffer))
    os.pwrite(handle, buffer, offset)


def flush(handle, flags):
    take(speed()[1])
