/*
 * Makes the mounts that mount(8) of Debian 12 cannot make. The exit code is the error number of what failed.
 *
 *   mounter idmap MODE USERNS SOURCE TARGET   an idmapped recursive bind mount. MODE: w, r (read-only) or R (also its submounts)
 *   mounter overlay DIRECTORY OPTIONS TARGET  a read-only overlay whose layers are named relative to DIRECTORY
 *   mounter detach TARGET...                  unmounts lazily without propagation; what is not mounted is skipped
 *
 * Uses no C library. Built by native/build.
 */
#include <errno.h>
#include <linux/fcntl.h>
#include <linux/mount.h>
#include <sys/syscall.h>

#define MNT_DETACH 2
#define UMOUNT_NOFOLLOW 8

static long call(long number, long a, long b, long c, long d, long e) {
#if defined(__x86_64__)
  long result;
  register long r10 __asm__("r10") = d;
  register long r8 __asm__("r8") = e;
  __asm__ volatile("syscall" : "=a"(result) : "a"(number), "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8) : "rcx", "r11", "memory");
  return result;
#elif defined(__aarch64__)
  register long x8 __asm__("x8") = number;
  register long x0 __asm__("x0") = a;
  register long x1 __asm__("x1") = b;
  register long x2 __asm__("x2") = c;
  register long x3 __asm__("x3") = d;
  register long x4 __asm__("x4") = e;
  __asm__ volatile("svc 0" : "+r"(x0) : "r"(x8), "r"(x1), "r"(x2), "r"(x3), "r"(x4) : "memory");
  return x0;
#endif
}

/* Exits if a system call failed. */
static long must(long result) {
  if (result < 0) call(SYS_exit_group, -result, 0, 0, 0, 0);
  return result;
}

static void idmap(char mode, char *users, char *source, char *target) {
  long userns = must(call(SYS_openat, AT_FDCWD, (long)users, O_RDONLY, 0, 0));
  long tree = must(call(SYS_open_tree, AT_FDCWD, (long)source, OPEN_TREE_CLONE | AT_RECURSIVE, 0, 0));
  /* As a slave it receives the source's new submounts, and nothing that is done to it reaches the source. */
  struct mount_attr all = {MOUNT_ATTR_IDMAP | (mode == 'R' ? MOUNT_ATTR_RDONLY : 0), 0, MS_SLAVE, userns};
  struct mount_attr top = {MOUNT_ATTR_RDONLY, 0, 0, 0};
  must(call(SYS_mount_setattr, tree, (long)"", AT_EMPTY_PATH | AT_RECURSIVE, (long)&all, sizeof all));
  if (mode == 'r') must(call(SYS_mount_setattr, tree, (long)"", AT_EMPTY_PATH, (long)&top, sizeof top));
  must(call(SYS_move_mount, tree, (long)"", AT_FDCWD, (long)target, MOVE_MOUNT_F_EMPTY_PATH));
}

static void overlay(char *directory, char *options, char *target) {
  must(call(SYS_chdir, (long)directory, 0, 0, 0, 0));
  must(call(SYS_mount, (long)"overlay", (long)target, (long)"overlay", MS_RDONLY | MS_NODEV | MS_NOSUID, (long)options));
}

static void detach(char *target) {
  long result = call(SYS_mount, 0, (long)target, 0, MS_REC | MS_PRIVATE, 0);
  if (result == -EINVAL || result == -ENOENT) return;
  must(result);
  must(call(SYS_umount2, (long)target, MNT_DETACH | UMOUNT_NOFOLLOW, 0, 0, 0));
}

__attribute__((used)) static void begin(long *stack) {
  long count = stack[0];
  char **arguments = (char **)(stack + 1);
  char command = count > 1 ? arguments[1][0] : 0;
  if (command == 'i' && count == 6) idmap(arguments[2][0], arguments[3], arguments[4], arguments[5]);
  else if (command == 'o' && count == 5) overlay(arguments[2], arguments[3], arguments[4]);
  else if (command == 'd') for (long at = 2; at < count; at++) detach(arguments[at]);
  else must(-EINVAL);
  call(SYS_exit_group, 0, 0, 0, 0, 0);
}

#if defined(__x86_64__)
__asm__(".globl _start\n_start: xor %ebp, %ebp\n mov %rsp, %rdi\n and $-16, %rsp\n call begin\n");
#elif defined(__aarch64__)
__asm__(".globl _start\n_start: mov x29, #0\n mov x30, #0\n mov x0, sp\n b begin\n");
#endif
