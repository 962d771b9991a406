"""Makes and describes trees of files with what Node.js cannot reach: extended attributes, and paths beyond PATH_MAX.

    file-tree.py make DIRECTORY SEED
    file-tree.py describe DIRECTORY
"""
import errno, hashlib, os, random, stat, struct, sys

NO_ID = 0xFFFFFFFF
NAMES = [b' ', b'-rf', b'a\nb', b'\xff\xfe', 'größe-日本'.encode(), b'e\xcc\x81', b'x' * 255, b'a=b%3D', b'*?[\\', b'PaxHeaders', b'..a', b'\t']
IDS = [0, 0, 1, 999, 65534, 2**21, 2**32 - 2]
# Also before 1970, and beyond 11 octal digits.
TIMES = [0, 1, -1, -1_500_000_000, 1_700_000_000_123_456_789, 1_700_000_000_000_000_000, 2**33 * 10**9 + 1]


def acl(rng):
    entries = [(1, 7, NO_ID), (2, rng.randrange(8), rng.choice([1, 12345])), (4, 5, NO_ID), (8, 6, 1), (16, 7, NO_ID), (32, 0, NO_ID)]
    return struct.pack('<I', 2) + b''.join(struct.pack('<HHI', *entry) for entry in entries)


def decorate(rng, name):
    kind = stat.S_IFMT(os.lstat(name).st_mode)
    os.chown(name, rng.choice(IDS), rng.choice(IDS), follow_symlinks=False)
    attributes = [(b'trusted.overlay.opaque', b'y')]
    if kind in (stat.S_IFREG, stat.S_IFDIR):
        attributes += [(b'user.' + rng.choice(NAMES)[:200], rng.randbytes(rng.choice([0, 1, 900]))), (b'user.lines', b'1\n9 a=b\n\0')]
    if kind != stat.S_IFLNK:
        attributes.append((b'system.posix_acl_access', acl(rng)))
    if kind == stat.S_IFDIR:
        attributes.append((b'system.posix_acl_default', acl(rng)))
    if kind == stat.S_IFREG:
        attributes.append((b'security.capability', struct.pack('<5I', 0x02000001, 1 << 10, 0, 0, 0)))
    for key, value in attributes:
        if rng.random() < 0.3:
            os.setxattr(name, key, value, follow_symlinks=False)
    if kind != stat.S_IFLNK:
        os.chmod(name, rng.choice([0, 0o644, 0o4755, 0o2770, 0o1777, rng.randrange(0o10000)]))
    time = rng.choice(TIMES)
    os.utime(name, ns=(time, time), follow_symlinks=False)


def make_entry(rng, name, kind, depth, earlier):
    if kind == 'directory':
        make_directories(rng, [name], depth + 1, earlier)
        return
    if kind == 'deep':
        make_directories(rng, [name] + [b'd' * 250] * 20, 9, earlier)
        return
    if kind == 'link' and earlier:
        directory, target = rng.choice(earlier)
        os.link(target, name, src_dir_fd=directory, follow_symlinks=False)
        return
    if kind == 'symlink':
        os.symlink(rng.choice([b'../outside', b'/nowhere', b'y' * 4000, b'.', rng.choice(NAMES)]), name)
    elif kind == 'fifo':
        os.mkfifo(name)
    elif kind == 'whiteout':
        os.mknod(name, stat.S_IFCHR, 0)
    else:
        with open(name, 'wb') as file:
            for _ in range(rng.choice([0, 1, 70]) if kind == 'sparse' else 0):
                file.seek(4096 * rng.randrange(1, 2**20), os.SEEK_CUR)
                file.write(rng.randbytes(4096))
            if kind == 'sparse':
                file.truncate(file.tell() + rng.choice([0, 2**20 + 1, 2**34, 2**60 + 1]))
            else:
                file.write(rng.randbytes(rng.choice([0, 1, 511, 512, 4097, 300_000])))
    decorate(rng, name)
    # GNU tar keeps the hard links of files and symbolic links only.
    if kind not in ('fifo', 'whiteout'):
        earlier.append((os.open('.', os.O_RDONLY), name))


def make_directories(rng, names, depth, earlier):
    for name in names:
        os.mkdir(name)
        os.chdir(name)
    fill(rng, depth, earlier)
    for name in reversed(names):
        os.chdir('..')
        decorate(rng, name)


def fill(rng, depth, earlier):
    kinds = ['file', 'file', 'sparse', 'link', 'link', 'symlink', 'fifo', 'whiteout'] + (['directory', 'directory', 'deep'] if depth < 3 else [])
    for name in rng.sample(NAMES, rng.randrange(8 if depth == 0 else 0, len(NAMES) if depth == 0 else 7)):
        make_entry(rng, name, rng.choice(kinds), depth, earlier)


def content_of(name):
    """Of the data and where it is, so that a hole that was filled shows."""
    digest, file, at = hashlib.sha256(), os.open(name, os.O_RDONLY), 0
    try:
        while True:
            start = os.lseek(file, at, os.SEEK_DATA)
            at = os.lseek(file, start, os.SEEK_HOLE)
            digest.update(b'%d:' % start + os.pread(file, at - start, start))
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
    os.close(file)
    return digest.hexdigest()[:16]


def describe(name, path, inodes):
    about = os.lstat(name)
    keys = sorted(os.listxattr(name, follow_symlinks=False))
    facts = [oct(about.st_mode), about.st_uid, about.st_gid, about.st_mtime_ns, about.st_rdev, inodes.setdefault(about.st_ino, len(inodes))]
    facts += [(key, os.getxattr(name, key, follow_symlinks=False).hex()) for key in keys]
    if stat.S_ISREG(about.st_mode):
        facts += [about.st_size, content_of(name)]
    if stat.S_ISLNK(about.st_mode):
        facts.append(os.readlink(name))
    print(len(path), ascii(path[-60:]), ascii(facts))
    if stat.S_ISDIR(about.st_mode):
        os.chdir(name)
        for entry in sorted(os.listdir(b'.')):
            describe(entry, path + b'/' + entry, inodes)
        os.chdir('..')


os.chdir(sys.argv[2])
if sys.argv[1] == 'make':
    generator = random.Random(int(sys.argv[3]))
    fill(generator, 0, [])
    decorate(generator, b'.')
else:
    describe(b'.', b'', {})
