/*
 * Finds the processes that use a subject. It reads only /proc and the cgroup files, so a disk or file server that hangs cannot stop it.
 *
 * A pattern matches a volume's lines in mountinfo(5). "cgroup PATTERN" stands for the processes whose cgroup matches instead.
 *
 * Drivers and containers that see the whole host also see the node's own mounts (CSI targets and subPath pins), which does not make them
 * users. Those come with a directory of the host, so a mount that lies directly on a container's root is none of them, whatever its path.
 * Nor is a process in the host's root a user if it sees the volume only where the host does: somebody may have mounted the volume by hand,
 * and then that would be every process.
 *
 * A process that has changed its root is shown only the mounts below that, but can write through open files or from inside the volume. So
 * it is also judged by all mounts of its namespace.
 */
#define NODE_MOUNTS "/volumes/kubernetes\\.io~csi/\\|/kubernetes\\.io/csi/[^/]*/[^/]*/globalmount\\|/pods/[^/]*/volume-subpaths/"
#define HANDLE 640
#define HOST_MARKS 4096

/* These are opened at the start. */
static long proc, own_mounts, own_namespace, own_root;
/* The guard's directory. */
static long home;
static char own_cgroups[PATH];
static struct lines lines;

/* Hashes of the host's root, and of the places where the host has the volume. */
static unsigned long host[HOST_MARKS];
static int host_count;
/* Set when a search has missed a process for a reason other than its exit. */
static int is_incomplete;

struct mount {
  long id, parent;
  char *device, *root, *point, *options;
};

/* Destroys the line. */
static struct mount mount_in(char *line) {
  struct mount mount;
  mount.id = number_in(cut(&line, ' '));
  mount.parent = number_in(cut(&line, ' '));
  mount.device = cut(&line, ' '), mount.root = cut(&line, ' '), mount.point = cut(&line, ' '), mount.options = cut(&line, ' ');
  return mount;
}

static unsigned long root_mark(const struct mount *mount) { return hash_of(mount->root, hash_of(mount->device, 1)); }
static unsigned long point_mark(const struct mount *mount) { return hash_of(mount->point, 2); }

static int host_has(unsigned long mark) {
  for (int i = 0; i < host_count; i++)
    if (host[i] == mark) return 1;
  return 0;
}

static void add_to_host(unsigned long mark) {
  if (host_count < HOST_MARKS && !host_has(mark)) host[host_count++] = mark;
}

/* Whether the host's mounts have changed since the last call. */
static int has_host_changed(void) {
  struct pollfd watched = {own_mounts, POLLPRI, 0};
  struct timespec no_wait = {0, 0};
  return call(SYS_ppoll, (long)&watched, 1, (long)&no_wait) > 0;
}

/* Returns whether the host's mounts could be read. */
static int read_host(const char *pattern) {
  begin_lines(&lines, own_mounts);
  for (char *line; (line = next_line(&lines));) {
    int is_volume = matches(pattern, line);
    struct mount mount = mount_in(line);
    if (same(mount.point, "/")) add_to_host(root_mark(&mount));
    if (is_volume) add_to_host(point_mark(&mount));
  }
  return !lines.error;
}

static const char *of_process(const char *pid, const char *file) {
  static char path[48];
  put(put(path, pid), file);
  return path;
}

static long checked(long result) {
  if (result < 0 && result != -ENOENT && result != -ESRCH && result != -EINVAL && result != -EACCES && result != -EPERM) is_incomplete = 1;
  return result;
}

enum sight { UNKNOWN, NOT_A_USER, USER, USER_IN_HOST_ROOT };

/* Reads the file once more, because a mount can be listed before its parent. */
static int has_volume_on(long file, long parent, const char *pattern) {
  begin_lines(&lines, file);
  for (char *line; (line = next_line(&lines));)
    if (matches(pattern, line) && mount_in(line).parent == parent) return 1;
  return 0;
}

/* Closes the mountinfo file. */
static enum sight sight_in(long file, const char *pattern) {
  if (checked(file) < 0) return UNKNOWN;
  int is_in_host_root = 0, sees = 0, sees_elsewhere = 0, sees_node_mount = 0;
  long root = -1;
  begin_lines(&lines, file);
  for (char *line; (line = next_line(&lines));) {
    int is_volume = matches(pattern, line);
    struct mount mount = mount_in(line);
    if (same(mount.point, "/") && host_has(root_mark(&mount))) is_in_host_root = 1;
    if (same(mount.point, "/")) root = mount.id;
    if (is_volume && matches(NODE_MOUNTS, mount.point)) sees_node_mount = 1;
    else if (is_volume) sees = 1, sees_elsewhere |= !host_has(point_mark(&mount));
  }
  if (sees_node_mount && !sees && !is_in_host_root && !lines.error) sees = has_volume_on(file, root, pattern);
  close_file(file);
  if (checked(lines.error) < 0 || lines.offset == 0) return UNKNOWN;
  return !is_in_host_root ? (sees ? USER : NOT_A_USER) : sees_elsewhere ? USER_IN_HOST_ROOT : NOT_A_USER;
}

/* The mountinfo of a process as it is seen from the root of its namespace. The file keeps that view after the guard has returned. */
static long open_all_mounts(const char *pid) {
  long namespace = open_at(proc, of_process(pid, "/ns/mnt"), O_RDONLY);
  long result = namespace < 0 ? namespace : call(SYS_setns, namespace, CLONE_NEWNS);
  close_file(namespace);
  if (result < 0) return result;
  long file = open_at(proc, "self/mountinfo", O_RDONLY);
  /* A guard that stayed there would open a container's files in place of the host's. */
  if (call(SYS_setns, own_namespace, CLONE_NEWNS) || call(SYS_fchdir, own_root) || call(SYS_chroot, (long)".") || call(SYS_fchdir, home))
    leave(-EIO);
  return file;
}

static enum sight sight_of(const char *pid, const char *pattern) {
  enum sight sight = sight_in(open_at(proc, of_process(pid, "/mountinfo"), O_RDONLY), pattern);
  char root[2];
  if (sight >= USER || call(SYS_readlinkat, proc, (long)of_process(pid, "/root"), (long)root, sizeof root) < 2) return sight;
  return sight_in(open_all_mounts(pid), pattern);
}

/* A number that is equal for processes with the same mount namespace and root, which see the same mounts. 0 if it is unknown. */
static unsigned long view_of(const char *pid) {
  static char text[PATH];
  long length = call(SYS_readlinkat, proc, (long)of_process(pid, "/ns/mnt"), (long)text, sizeof text - 1);
  if (length < 6) return 0;
  text[length] = 0;
  unsigned long namespace = number_in(text + length_of("mnt:["));
  length = call(SYS_readlinkat, proc, (long)of_process(pid, "/root"), (long)text, sizeof text - 1);
  if (length < 0) return 0;
  text[length] = 0;
  return namespace << 32 | hash_of(text, 3) >> 32;
}

/* The answers of the current search, so that a pod with thousands of processes costs little more than one with a single process. */
static struct {
  unsigned long key;
  enum sight sight;
} answers[251];

static char cgroups[PATH];

static int read_cgroups(const char *pid) { return checked(read_file(proc, of_process(pid, "/cgroup"), cgroups, sizeof cgroups)) > 0; }

static int is_user(const char *pid, char *pattern, unsigned long own_view) {
  char *of_cgroup = after(pattern, "cgroup ");
  if (of_cgroup && !read_cgroups(pid)) return 0;
  unsigned long key = of_cgroup ? hash_of(cgroups, 4) : view_of(pid);
  if (key && key == own_view) return 0;
  int slot = key % (sizeof answers / sizeof *answers);
  if (key && answers[slot].key == key) return answers[slot].sight != NOT_A_USER;
  enum sight sight = of_cgroup ? (matches(of_cgroup, cgroups) ? USER : NOT_A_USER) : sight_of(pid, pattern);
  /* The host may have mounted the volume just now, and then its services see that mount too. */
  for (int tries = 0; sight == USER_IN_HOST_ROOT && has_host_changed(); tries++) {
    if (tries == 20 || !read_host(pattern)) return is_incomplete = 1, 0;
    sight = sight_of(pid, pattern);
  }
  if (sight != UNKNOWN) answers[slot].key = key, answers[slot].sight = sight;
  return sight >= USER;
}

/* Copies the path of a hierarchy, which is "" for version 2, from the text of /proc/PID/cgroup. */
static int cgroup_in(const char *text, const char *hierarchy, char *to) {
  for (char *path; *text;) {
    while (*text >= '0' && *text <= '9') text++;
    if (*text == ':' && (path = after((char *)text + 1, hierarchy)) && *path++ == ':') {
      int length = 0;
      while (path[length] && path[length] != '\n' && length < HANDLE - 64) to[length] = path[length], length++;
      to[length] = 0;
      return path[length] == '\n';
    }
    while (*text && *text++ != '\n') continue;
  }
  return 0;
}

/* Runtimes name a container's cgroup by its id. A cgroup that also contains the guard does not count. */
static int container_in(const char *hierarchy, char *path) {
  static char own[HANDLE];
  if (!cgroup_in(cgroups, hierarchy, path)) return 0;
  int run = 0, has_id = 0;
  for (char *at = path; *at; at++) {
    if (*at == ' ') return 0;
    run = is_atom("[0123456789abcdef]", *at) ? run + 1 : 0;
    has_id |= run >= 32;
  }
  char *rest = cgroup_in(own_cgroups, hierarchy, own) ? after(own, path) : 0;
  return has_id && !(rest && (!*rest || *rest == '/'));
}

/*
 * What freezes a process: the freezer file of its container's cgroup. Version 2 is preferred, because it lets SIGKILL through. A process
 * outside a container is its own handle, and gets SIGSTOP. Returns 0 if the process has gone.
 */
static const char *handle_of(const char *pid) {
  static char handle[HANDLE], path[HANDLE];
  if (!read_cgroups(pid)) return 0;
  for (int place = 0; place < 3; place++) {
    if (!container_in(place < 2 ? "" : "freezer", path)) continue;
    char *end = put(put(handle, "/sys/fs/cgroup"), place == 0 ? "" : place == 1 ? "/unified" : "/freezer");
    put(put(end, path), place < 2 ? "/cgroup.freeze" : "/freezer.state");
    if (may(handle, W_OK)) return handle;
  }
  return pid;
}

/* A process lives on after its first thread has exited, but only its other threads then show its mounts. */
static const char *live_thread_of(const char *pid) {
  static struct entries threads;
  char link[32];
  if (call(SYS_readlinkat, proc, (long)of_process(pid, "/ns/mnt"), (long)link, sizeof link) != -ENOENT) return pid;
  const char *thread;
  begin_entries(&threads, open_at(proc, of_process(pid, "/task"), O_RDONLY | O_DIRECTORY));
  while ((thread = next_entry(&threads)) && (number_in(thread) == 0 || same(thread, pid))) continue;
  close_file(threads.directory);
  return thread ? thread : pid;
}

/* Calls `visit` for each user. Returns their number, or -1 if one may have been missed. */
static long each_user(char *pattern, void (*visit)(const char *pid, const char *handle)) {
  static struct entries entries;
  long count = 0;
  if (!*pattern) return 0;
  for (unsigned long i = 0; i < sizeof answers / sizeof *answers; i++) answers[i].key = 0;
  host_count = is_incomplete = 0;
  has_host_changed();
  if (!after(pattern, "cgroup ") && !read_host(pattern)) return -1;
  unsigned long own_view = view_of("self");
  begin_entries(&entries, proc);
  for (const char *pid, *handle; (pid = next_entry(&entries));) {
    if (number_in(pid) == 0) continue;
    pid = live_thread_of(pid);
    if (is_user(pid, pattern, own_view) && (handle = handle_of(pid))) count++, visit(pid, handle);
  }
  return is_incomplete || entries.end < 0 ? -1 : count;
}
