/*
 * Creates files in one directory, as the steps on standard input say. The agent parses the archive; see
 * src/volumes/archives/unpacker.ts for the steps.
 *
 *   unpacker DIRECTORY
 *
 * As root it first makes DIRECTORY its root directory, and gives up the capabilities that it does not need, among them
 * those to create devices and to leave that root by another chroot. It executes nothing. A step names one entry of the
 * current directory, so paths may be longer than PATH_MAX, and no symbolic link is followed on the way to it.
 *
 * On success, standard output has the number of attributes that could not be set here, in 8 bytes. Otherwise the exit
 * code is the error number, and standard error has the name of the entry.
 *
 * Uses no C library. Built by native/build.
 */
#include <errno.h>
#include <linux/capability.h>
#include <linux/fcntl.h>
#include <linux/fs.h>

#include "system.h"

enum { END, ENTER, LEAVE, BASE, LIFT, CREATE, WRITE, CLOSE, SYMLINK, LINK, FIFO, WHITEOUT, OWNER, XATTR, MODE, TIME };

#define S_IFIFO 0010000
#define S_IFCHR 0020000
#define MAX_NAME 255
#define MAX_DATA (256 * 1024)
#define DIRECTORY (O_RDONLY | O_DIRECTORY | O_NOFOLLOW)
/* CAP_SYS_ADMIN is for the attributes trusted.* and security.*. */
#define KEPT (1 << CAP_CHOWN | 1 << CAP_DAC_OVERRIDE | 1 << CAP_FOWNER | 1 << CAP_FSETID | 1 << CAP_SYS_ADMIN | 1U << CAP_SETFCAP)

static struct {
  unsigned short type, name_length;
  unsigned data_length;
  long a, b;
} step;
static char name[MAX_NAME + 1];
static char data[MAX_DATA + 1] __attribute__((aligned(8)));
/* The root, the directory in which the targets of hard links begin, and the file that is being written. */
static long root, base, file;
static long omitted;

/* Exits if a system call failed. */
static long must(long result) {
  if (result >= 0) return result;
  call(SYS_write, 2, (long)name, length_of(name), 0, 0);
  return call(SYS_exit_group, -result, 0, 0, 0, 0);
}

/* The files are worth having without an attribute that this file system or this user cannot set. */
static void attempt(long result) {
  switch (-result) {
    case EOPNOTSUPP: case EPERM: case EACCES: case EINVAL: case E2BIG: case ERANGE: omitted++; break;
    default: must(result);
  }
}

static void receive(void *into, long length) {
  for (long at = 0, got; at < length; at += got) {
    got = must(call(SYS_read, 0, (long)into + at, length - at, 0, 0));
    if (got == 0) must(-EPIPE);
  }
}

static int is_dots(const char *text) { return text[0] == '.' && (!text[1] || (text[1] == '.' && !text[2])); }

/* Allows "." for the current directory, but neither ".." nor a path. */
static void check(const char *text) {
  if (is_dots(text) && text[1]) must(-EINVAL);
  for (; *text; text++) if (*text == '/') must(-EINVAL);
}

static long open_directory(long parent, const char *entry) { return call(SYS_openat, parent, (long)entry, DIRECTORY, 0, 0); }
static void release(long descriptor) { must(call(SYS_close, descriptor, 0, 0, 0, 0)); }

static void confine(const char *directory) {
  root = base = must(open_directory(AT_FDCWD, directory));
  must(call(SYS_fchdir, root, 0, 0, 0, 0));
  call(SYS_umask, 0, 0, 0, 0, 0);
  if (call(SYS_geteuid, 0, 0, 0, 0, 0) != 0) return;
  must(call(SYS_chroot, (long)".", 0, 0, 0, 0));
  static struct __user_cap_header_struct header;
  static struct __user_cap_data_struct sets[2];
  header.version = _LINUX_CAPABILITY_VERSION_3;
  must(call(SYS_capget, (long)&header, (long)sets, 0, 0, 0));
  sets[0].effective = sets[0].permitted &= KEPT;
  sets[0].inheritable = sets[1].effective = sets[1].permitted = sets[1].inheritable = 0;
  must(call(SYS_capset, (long)&header, (long)sets, 0, 0, 0));
}

static void enter(void) {
  long made = call(SYS_mkdirat, AT_FDCWD, (long)name, 0755, 0, 0);
  if (made != -EEXIST) must(made);
  long directory = must(open_directory(AT_FDCWD, name));
  must(call(SYS_fchdir, directory, 0, 0, 0, 0));
  release(directory);
}

/* Moves all entries of the directory to the root, where none may exist yet, and removes the directory. */
static void lift(void) {
  long directory = must(open_directory(root, name)), length;
  while ((length = must(call(SYS_getdents64, directory, (long)data, MAX_DATA, 0, 0))) > 0) {
    /* struct linux_dirent64 has its length at offset 16 and its name at 19. */
    for (long at = 0; at < length; at += *(unsigned short *)(data + at + 16)) {
      char *entry = data + at + 19;
      if (!is_dots(entry)) must(call(SYS_renameat2, directory, (long)entry, root, (long)entry, RENAME_NOREPLACE));
    }
  }
  must(call(SYS_unlinkat, root, (long)name, AT_REMOVEDIR, 0, 0));
}

/* The data is the target's path, with a zero byte between its names. */
static long link_to(void) {
  long directory = must(open_directory(base, "."));
  char *entry = data;
  for (char *next; check(entry), (next = entry + length_of(entry) + 1) < data + step.data_length; entry = next) {
    long below = must(open_directory(directory, entry));
    release(directory);
    directory = below;
  }
  long result = call(SYS_linkat, directory, (long)entry, AT_FDCWD, (long)name, 0);
  release(directory);
  /* The target may be a device, which was left out. */
  return result == -ENOENT && step.a ? 0 : result;
}

static long make(void) {
  switch (step.type) {
    case CREATE: return file = call(SYS_openat, AT_FDCWD, (long)name, O_WRONLY | O_CREAT | O_EXCL, 0600, 0);
    case SYMLINK: return call(SYS_symlinkat, (long)data, AT_FDCWD, (long)name, 0, 0);
    case LINK: return link_to();
    /* A character device with the number 0:0 is no device: overlayfs marks a deleted file with it. */
    default: return call(SYS_mknodat, AT_FDCWD, (long)name, (step.type == FIFO ? S_IFIFO : S_IFCHR) | 0600, 0, 0);
  }
}

/* As with tar, a later entry replaces an earlier one of the same name. */
static void replace(void) {
  long result = make();
  if (result == -EEXIST) {
    must(call(SYS_unlinkat, AT_FDCWD, (long)name, 0, 0, 0));
    result = make();
  }
  must(result);
}

/* The data is the attribute's name, a zero byte, and its value. */
static void set_attribute(void) {
  long skipped = length_of(data) + 1;
  if (skipped > step.data_length) must(-EINVAL);
  attempt(call(SYS_lsetxattr, (long)name, (long)data, (long)data + skipped, step.data_length - skipped, 0));
}

static void perform(void) {
  long times[4] = {step.a, step.b, step.a, step.b};
  switch (step.type) {
    case ENTER: enter(); break;
    case LEAVE: must(call(SYS_chdir, (long)"..", 0, 0, 0, 0)); break;
    case BASE:
      base = must(open_directory(AT_FDCWD, "."));
      /* Files would inherit it. */
      call(SYS_fremovexattr, base, (long)"system.posix_acl_default", 0, 0, 0);
      break;
    case LIFT: lift(); break;
    case CREATE: case SYMLINK: case LINK: case FIFO: case WHITEOUT: replace(); break;
    case WRITE:
      for (long at = 0; at < step.data_length;)
        at += must(call(SYS_pwrite64, file, (long)data + at, step.data_length - at, step.a + at, 0));
      break;
    case CLOSE:
      if (step.b) must(call(SYS_ftruncate, file, step.a, 0, 0, 0));
      release(file);
      break;
    case OWNER: attempt(call(SYS_fchownat, AT_FDCWD, (long)name, step.a, step.b, AT_SYMLINK_NOFOLLOW)); break;
    case XATTR: set_attribute(); break;
    case MODE: must(call(SYS_fchmodat, AT_FDCWD, (long)name, step.a, 0, 0)); break;
    case TIME: must(call(SYS_utimensat, AT_FDCWD, (long)name, (long)times, AT_SYMLINK_NOFOLLOW, 0)); break;
    default: must(-EINVAL);
  }
}

static void begin(long *stack) {
  if (stack[0] != 2) must(-EINVAL);
  confine((char *)stack[2]);
  for (receive(&step, sizeof step); step.type != END; receive(&step, sizeof step)) {
    if (step.name_length > MAX_NAME || step.data_length > MAX_DATA) must(-ENAMETOOLONG);
    receive(name, step.name_length);
    name[step.name_length] = 0;
    check(name);
    receive(data, step.data_length);
    data[step.data_length] = 0;
    perform();
  }
  must(call(SYS_write, 1, (long)&omitted, sizeof omitted, 0, 0));
  call(SYS_exit_group, 0, 0, 0, 0, 0);
}
