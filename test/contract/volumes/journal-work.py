"""Random changes of a tree, and its description, for the tests of the journal.

  work SEED STEPS DIRECTORY [REFERENCE]   makes the same changes in both, and fails if they answer differently
  list DIRECTORY [times]                  prints a line for each file
"""
import ctypes, hashlib, mmap, os, random, socket, stat, struct, sys

libc = ctypes.CDLL(None, use_errno=True)
CLOSED = 999
NAMES = [b'a', b'b', b'c', b'd', b'e f', b'\xff\xfe', b'line\nbreak', b'n' * 200]


def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), 'a call has failed')


def acl(dice):
    entries = [(1, 7, -1), (2, dice.randrange(8), 1234), (4, 5, -1), (16, dice.randrange(8), -1), (32, 5, -1)]
    return struct.pack('I', 2) + b''.join(struct.pack('HHi', *entry) for entry in entries)


def step(dice, files):
    """One change below the working directory. `files` are open, and may have lost their names."""
    def path():
        return b'/'.join(dice.choice(NAMES) for _ in range(dice.choice([1, 1, 2, 2, 3])))

    def data():
        size = dice.choice([1, 100, 4096, 5000, 70_000, 300_000])
        return bytes(size) if dice.randrange(5) == 0 else dice.randbytes(size)

    def opened():
        fd = os.open(path(), os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | dice.choice([0, 0, os.O_TRUNC]), dice.randrange(0o10000))
        if not stat.S_ISREG(os.fstat(fd).st_mode):
            return os.close(fd)
        files.append(fd)
        if len(files) > 6:
            os.close(files.pop(dice.randrange(6)))

    def mapped():
        size = os.fstat(fd).st_size
        if size:
            with mmap.mmap(fd, size) as pages:
                pages[offset % size] = 7

    def as_user(work):
        def run():
            libc.setfsgid(1234), libc.setfsuid(1234)
            try:
                return work()
            finally:
                libc.setfsuid(0), libc.setfsgid(0)
                # Whether a write clears a set-group-id bit without group execution depends on the kernel's version.
                for one in files:
                    mode = stat.S_IMODE(os.fstat(one).st_mode)
                    if mode & (stat.S_ISGID | stat.S_IXGRP) == stat.S_ISGID:
                        os.fchmod(one, mode & ~stat.S_ISGID)
        return run

    def forget():
        """Has the kernel drop its cache of one file's data, so that the next read asks the daemon."""
        os.fsync(fd)
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)

    def bind():
        with socket.socket(socket.AF_UNIX) as server:
            server.bind(dice.choice(NAMES[:5]))

    fd, offset = dice.choice(files or [CLOSED]), dice.choice([0, 1, 4096, 10_000, 200_000, 1_000_000])
    long, link = ctypes.c_long, dict(follow_symlinks=False)
    os.umask(dice.choice([0, 0o022, 0o077]))
    return dice.choice([
        opened, opened, opened, as_user(opened), mapped, forget, bind,
        lambda: os.pwrite(fd, data(), offset), lambda: os.pwrite(fd, data(), offset),
        as_user(lambda: os.pwrite(fd, data(), offset)),
        lambda: hashlib.md5(os.pread(fd, 300_000, offset)).digest(),
        lambda: os.ftruncate(fd, offset),
        lambda: checked(libc.fallocate(fd, dice.choice([0, 1, 3, 16, 17]), long(offset), long(dice.choice([1, 5000, 500_000])))),
        lambda: os.mkdir(path(), dice.choice([0o777, 0o1777, 0o2777])), lambda: os.mkdir(path()), as_user(lambda: os.mkdir(path())),
        lambda: os.rmdir(path()), lambda: os.unlink(path()), lambda: os.unlink(path()),
        lambda: os.rename(path(), path()), lambda: os.rename(path(), path()),
        lambda: checked(libc.renameat2(-100, path(), -100, path(), dice.choice([1, 2, 2]))),
        lambda: os.link(path(), path(), **link), lambda: os.link(path(), path(), **link),
        lambda: os.symlink(dice.choice([b'a', b'b/c', b'nowhere']), path()), lambda: os.readlink(path()),
        lambda: os.mkfifo(path()),
        lambda: os.fchmod(fd, dice.randrange(0o10000)),
        lambda: os.chown(path(), dice.choice([0, 1234, -1]), dice.choice([0, 1234, 99, -1]), **link),
        lambda: os.utime(path(), ns=(dice.randrange(2 ** 60), dice.randrange(-2 ** 40, 2 ** 60)), **link),
        lambda: os.setxattr(path(), dice.choice(['user.a', 'trusted.b']), dice.randbytes(dice.randrange(300)), **link),
        lambda: os.removexattr(path(), dice.choice(['user.a', 'system.posix_acl_access']), **link),
        lambda: os.setxattr(path(), dice.choice(['system.posix_acl_access', 'system.posix_acl_default']), acl(dice), **link),
        lambda: sorted(os.listdir(path())),
        lambda: os.fstat(fd)[3:7],
        lambda: os.fsync(fd),
    ])()


def work(seed, steps, *directories):
    sides = [(os.open(one, os.O_RDONLY), []) for one in directories]
    for number in range(int(steps)):
        answers = []
        for root, files in sides:
            os.fchdir(root)
            try:
                answers.append(step(random.Random(f'{seed} {number}'), files))
            except OSError as error:
                answers.append(error.errno)
        if answers[0] != answers[-1]:
            sys.exit(f'step {number} of seed {seed} has the answers {answers}')
    for root, files in sides:
        for fd in [*files, root]:
            os.fsync(fd)


def describe(root, with_times=None):
    first_names = {}

    def visit(path):
        about = os.lstat(path)
        facts = [path, oct(about.st_mode), about.st_uid, about.st_gid, first_names.setdefault(about.st_ino, path)]
        facts += [(name, os.getxattr(path, name, follow_symlinks=False)) for name in sorted(os.listxattr(path, follow_symlinks=False))]
        if with_times:
            facts.append(about.st_mtime_ns)
        if stat.S_ISLNK(about.st_mode):
            facts.append(os.readlink(path))
        if stat.S_ISREG(about.st_mode):
            with open(path, 'rb') as file:
                facts += [about.st_nlink, about.st_size, hashlib.md5(file.read()).hexdigest()]
        print(facts)
        for name in sorted(os.listdir(path)) if stat.S_ISDIR(about.st_mode) else []:
            visit(path + b'/' + name)

    os.chdir(root)
    visit(b'.')


{'work': work, 'list': describe}[sys.argv[1]](*sys.argv[2:])
