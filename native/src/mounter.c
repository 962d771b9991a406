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

#include "system.h"

#define MNT_DETACH 2
#define UMOUNT_NOFOLLOW 8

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

static void begin(long *stack) {
  long count = stack[0];
  char **arguments = (char **)(stack + 1);
  char command = count > 1 ? arguments[1][0] : 0;
  if (command == 'i' && count == 6) idmap(arguments[2][0], arguments[3], arguments[4], arguments[5]);
  else if (command == 'o' && count == 5) overlay(arguments[2], arguments[3], arguments[4]);
  else if (command == 'd') for (long at = 2; at < count; at++) detach(arguments[at]);
  else must(-EINVAL);
  call(SYS_exit_group, 0, 0, 0, 0, 0);
}
