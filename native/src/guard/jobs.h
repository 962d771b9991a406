/* The work that can wait for a disk or a file server. It runs in other processes than the one that watches the deadlines. */
#define TEXT (256 * 1024)

enum work { NO_WORK, SEAL_IF_FENCED, SEAL, UNSEAL, WRITE_BACK, SNAPSHOT };

struct job {
  enum work work;
  char name[NAME];
  /* Lines: a number, the pattern, and the btrfs subvolume if there is one. For snapshots, pairs of source and target follow. */
  char text[TEXT];
};

/* Replaces the octal escapes of mountinfo(5). */
static char *unescaped(const char *point) {
  static char path[PATH];
  int length = 0;
  for (; *point && length < PATH - 2; point++) {
    if (*point != '\\' || length_of(point) < 4) path[length++] = *point;
    else path[length++] = (point[1] - '0') * 64 + (point[2] - '0') * 8 + point[3] - '0', point += 3;
  }
  path[length] = 0;
  return path;
}

static long remount(const char *path, char *options, long flags) {
  while (*options) {
    char *option = cut(&options, ',');
    flags |= same(option, "nosuid") * MS_NOSUID | same(option, "nodev") * MS_NODEV | same(option, "noexec") * MS_NOEXEC |
             same(option, "nosymfollow") * MS_NOSYMFOLLOW;
  }
  return call(SYS_mount, 0, (long)path, 0, MS_REMOUNT | MS_BIND | flags);
}

static long write_back(const char *path) {
  long file = open_at(AT_FDCWD, path, O_RDONLY | O_NONBLOCK), result = file < 0 ? file : call(SYS_syncfs, file);
  close_file(file);
  return result;
}

/* Makes the host's mounts of a volume read-only, and lists them in the file `.frozen`. Or it undoes that. */
static long remount_all(const char *name, const char *pattern, int is_sealing) {
  static char entry[PATH + 1];
  long failure = 0;
  read_listing(name, ".frozen");
  begin_lines(&lines, open_at(proc, "self/mountinfo", O_RDONLY));
  for (char *line; (line = next_line(&lines));) {
    int is_volume = matches(pattern, line);
    struct mount mount = mount_in(line);
    char *path = unescaped(mount.point);
    int is_listed = has_line(listing, path);
    if (!is_sealing) failure |= is_listed && remount(path, mount.options, 0) < 0;
    if (!is_sealing || !is_volume || !after(mount.options, "rw")) continue;
    put(put(entry, path), "\n");
    if (!is_listed && write_file(file_of(name, ".frozen"), O_CREAT | O_APPEND, entry) < 0) continue;
    /* The kernel refuses this while a frozen writer has a file open through this mount. The next round tries again. */
    remount(path, mount.options, MS_RDONLY);
    /* A frozen writer closes no file, and its dirty pages must not reach shared storage after the next writer has begun. */
    if (has(name, ".paused")) write_back(path);
  }
  close_file(lines.file);
  return failure ? -EIO : lines.error;
}

static long set_read_only(const char *subvolume, int is_read_only) {
  unsigned long flags = 0;
  long file = open_at(AT_FDCWD, subvolume, O_RDONLY | O_DIRECTORY);
  long result = file < 0 ? file : call(SYS_ioctl, file, BTRFS_IOC_SUBVOL_GETFLAGS, (long)&flags);
  flags = is_read_only ? flags | BTRFS_SUBVOL_RDONLY : flags & ~BTRFS_SUBVOL_RDONLY;
  if (result == 0) result = call(SYS_ioctl, file, BTRFS_IOC_SUBVOL_SETFLAGS, (long)&flags);
  close_file(file);
  return result;
}

/* Ends the path before its last part, and returns that part. */
static char *cut_last(char *path) {
  char *last = path + length_of(path);
  while (last > path && last[-1] != '/') last--;
  if (last > path) last[-1] = 0;
  return last;
}

/* A subvolume on a read-only disk stays as it is: its pods go on reading. */
static long unseal_subvolume(char *subvolume) {
  if (!may(subvolume, F_OK) || may(subvolume, W_OK)) return 0;
  char *last = cut_last(subvolume);
  if (last == subvolume || !may(subvolume, W_OK)) return 0;
  last[-1] = '/';
  return set_read_only(subvolume, 0);
}

static long snapshot(const char *source, char *target) {
  static struct btrfs_ioctl_vol_args_v2 arguments;
  char *name = cut_last(target);
  if (length_of(name) > 255) return -ENAMETOOLONG;
  put(arguments.name, name);
  arguments.flags = BTRFS_SUBVOL_RDONLY, arguments.fd = open_at(AT_FDCWD, source, O_RDONLY | O_DIRECTORY);
  long parent = open_at(AT_FDCWD, target, O_RDONLY | O_DIRECTORY);
  long result = arguments.fd < 0 ? arguments.fd : parent < 0 ? parent : call(SYS_ioctl, parent, BTRFS_IOC_SNAP_CREATE_V2, (long)&arguments);
  close_file(arguments.fd), close_file(parent);
  return result;
}

static long fork_process(void) { return call(SYS_clone, SIGCHLD); }

/* A process that a signal has ended has run out of time. */
static long result_of(int status) { return status & 0x7f ? -ETIMEDOUT : -(status >> 8 & 0xff); }

/* Snapshots that are taken side by side share one commit of the file system. */
static long snapshot_all(char *pairs) {
  long failure = 0;
  while (*pairs) {
    char *source = cut(&pairs, '\n'), *target = cut(&pairs, '\n');
    long child = *pairs ? fork_process() : -1, result = child > 0 ? 0 : snapshot(source, target);
    if (child == 0) leave(result);
    if (result < 0) failure = result;
  }
  for (int status; call(SYS_wait4, -1, (long)&status, 0, 0) > 0;)
    if (result_of(status) < 0) failure = result_of(status);
  return failure;
}

static long do_work(struct job *job) {
  char *rest = job->text;
  cut(&rest, '\n');
  char *pattern = cut(&rest, '\n'), *subvolume = cut(&rest, '\n');
  if (job->work == WRITE_BACK) return write_back(cut(&rest, '\n'));
  if (job->work == SNAPSHOT) return snapshot_all(rest);
  if (job->work == UNSEAL) {
    long result = *subvolume ? unseal_subvolume(subvolume) : 0;
    return result < 0 || !has(job->name, ".frozen") ? result : remount_all(job->name, "", 0);
  }
  if (job->work == SEAL_IF_FENCED && !has(job->name, ".lapsed")) return 0;
  if (!*subvolume) return remount_all(job->name, pattern, 1);
  return may(subvolume, W_OK) ? set_read_only(subvolume, 1) : 0;
}

/* The lock keeps the work in order with that of a guard that was replaced. */
static long run_job(struct job *job) {
  long lock = open_at(AT_FDCWD, file_of(job->name, ".lock"), O_WRONLY | O_CREAT);
  call(SYS_flock, lock, LOCK_EX);
  long result = do_work(job);
  close_file(lock);
  return result;
}
