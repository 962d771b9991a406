"""Stops an ext4 file system as a power cut does: neither cached data nor the journal reaches the disk.

usage: power-cut.py MOUNT CANARY...

Each canary is a file that is written just before, without fsync, so that the caller can verify that unsynced data was dropped.
"""
import fcntl
import os
import struct
import sys

# From the kernel's include/uapi/linux/ext4.h.
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2

mount, *canaries = sys.argv[1:]
descriptor = os.open(mount, os.O_RDONLY | os.O_DIRECTORY)
# The ioctl must never reach the file system of the machine itself.
if os.fstat(descriptor).st_dev == os.stat(os.path.dirname(os.path.abspath(mount))).st_dev:
    sys.exit(f'{mount} is not a mount point')
for path in canaries:
    with open(path, 'w', encoding='ascii') as canary:
        canary.write('unsynced')
fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack('I', EXT4_GOING_FLAGS_NOLOGFLUSH))
