/* Freezes, thaws and kills the processes that search.h finds. Nothing here waits, forks or touches a disk. */
#define READY 16

/* The handles of one subject's frozen writers, one on each line, as in its file `.paused`. */
static char listing[65536];
static long listed;

/* The subject that is being worked on, and the suffix of the file that calls for that work, if there is one. */
static const char *subject;
static const char *cause;
/* How many handles the current search has added or killed, and whether one could not be listed. */
static int changes;
static int is_unlisted;

/*
 * The agent lifts a deadline by removing its file. The pattern may later match another volume, because the kernel
 * reuses device numbers. So this is asked between finding a process and acting on it.
 */
static int is_released(void) { return cause && !has(subject, cause); }

static int is_cgroup(const char *handle) { return *handle == '/'; }
static int is_version_2(const char *handle) { return handle[length_of(handle) - length_of("freeze")] == 'f'; }

/* Another file of a handle's cgroup. */
static const char *beside(const char *handle, const char *file) {
  static char path[HANDLE + 16];
  put(put(path, handle) - length_of("cgroup.freeze"), file);
  return path;
}

static long signal_process(const char *pid, int signal) { return number_in(pid) > 0 ? call(SYS_kill, number_in(pid), signal) : -ESRCH; }
static const char *freezing_word(const char *handle) { return is_version_2(handle) ? "1" : "FROZEN"; }

/* Returns 1 if it has failed. A writer that has gone counts as frozen. */
static int freeze(const char *handle) {
  long result = is_cgroup(handle) ? write_file(handle, 0, freezing_word(handle)) : signal_process(handle, SIGSTOP);
  return result < 0 && result != -ESRCH && result != -ENOENT && result != -ENODEV;
}

/* A process id in the listing may belong to another process by now. */
static int freeze_cgroup(const char *handle) { return is_cgroup(handle) && freeze(handle); }

static int thaw(const char *handle) {
  if (is_cgroup(handle)) write_file(handle, 0, is_version_2(handle) ? "0" : "THAWED");
  else signal_process(handle, SIGCONT);
  return 0;
}

/* Whether a process is still in a system call. It will not return to its program. */
static int is_freezing(const char *handle) {
  static char text[256];
  if (!is_cgroup(handle)) read_file(proc, of_process(handle, "/status"), text, sizeof text);
  else read_file(AT_FDCWD, is_version_2(handle) ? beside(handle, "cgroup.events") : handle, text, sizeof text);
  return matches("frozen 0\\|FREEZING\\|\nState:.[RSD]", text);
}

static int is_process(const char *handle) { return !is_cgroup(handle); }

static void read_listing(const char *name, const char *suffix) {
  read_file(AT_FDCWD, file_of(name, suffix), listing, sizeof listing);
  listed = length_of(listing);
}

/* Adds up what `act` returns for the handles in the listing. */
static int each_listed(int (*act)(const char *handle)) {
  int sum = 0;
  for (char *handle = listing, *end = listing; *end; end++) {
    if (*end != '\n') continue;
    *end = 0;
    if (is_cgroup(handle) ? end - handle > 16 && end - handle < HANDLE : end - handle < 10) sum += act(handle);
    *end = '\n', handle = end + 1;
  }
  return sum;
}

/* A handle is listed before it is frozen, so that another guard can thaw it. */
static void list(const char *pid, const char *handle) {
  if (has_line(listing, handle) || is_released()) return;
  char *line = listing + listed;
  if (listed + HANDLE + 2 > (long)sizeof listing) return (void)(is_unlisted = 1);
  listed = put(put(line, handle), "\n") - listing;
  changes++;
  if (write_file(file_of(subject, ".paused"), O_CREAT | O_APPEND, line) < 0) is_unlisted = 1;
}

/* Freezer files that were opened before the deadline. With them, a fence does not have to search first. */
struct ready {
  int count;
  struct {
    long file;
    char handle[HANDLE];
  } cgroups[READY];
};

static struct ready *getting_ready;

static void close_ready(struct ready *ready) {
  while (ready->count > 0) close_file(ready->cgroups[--ready->count].file);
}

static void open_one(const char *pid, const char *handle) {
  struct ready *ready = getting_ready;
  for (int i = 0; i < ready->count; i++)
    if (same(ready->cgroups[i].handle, handle)) return;
  long file = is_cgroup(handle) && ready->count < READY ? open_at(AT_FDCWD, handle, O_WRONLY) : -1;
  if (file < 0) return;
  ready->cgroups[ready->count].file = file;
  put(ready->cgroups[ready->count++].handle, handle);
}

static void open_ready(struct ready *ready, char *pattern) {
  getting_ready = ready;
  each_user(pattern, open_one);
}

static void freeze_ready(struct ready *ready) {
  if (!ready->count || is_released()) return close_ready(ready);
  read_listing(subject, ".paused");
  for (int i = 0; i < ready->count; i++) {
    const char *handle = ready->cgroups[i].handle;
    const char *word = freezing_word(handle);
    is_unlisted = 0, list(0, handle);
    if (!is_unlisted) call(SYS_write, ready->cgroups[i].file, (long)word, length_of(word));
  }
  close_ready(ready);
}

/*
 * Freezes until a search finds no new user. Fails if one cannot be listed, because nothing would thaw it. With `is_brief`, only a process
 * outside a container needs a second search, because its children do not freeze with it.
 */
static enum outcome freeze_users(char *pattern, int is_brief) {
  read_listing(subject, ".paused");
  for (int round = 0; round < 10; round++) {
    changes = is_unlisted = 0;
    long found = each_user(pattern, list);
    if (is_unlisted || each_listed(freeze)) return FAILED;
    if (found < 0) return AGAIN;
    if (!changes || (is_brief && !each_listed(is_process))) return DONE;
  }
  return FAILED;
}

/* The time of this file tells the agent that containers did not fail by themselves. Writers are killed without it too. */
static void note_end(void) {
  write_file(file_of(subject, ".ended"), O_CREAT, "");
  call(SYS_utimensat, AT_FDCWD, (long)file_of(subject, ".ended"), 0, 0);
}

/* Writers in the listing are spared, and stopped again if somebody has continued them. */
static void kill_one(const char *pid, const char *handle) {
  if (is_released()) return;
  if (has_line(listing, handle)) return (void)(is_cgroup(handle) || freeze(handle));
  if (!changes++) note_end();
  signal_process(pid, SIGKILL);
}

/* In a frozen cgroup of version 1, processes die only when it is thawed. */
static void kill_frozen(const char *pid, const char *handle) {
  char state[16];
  if (!is_cgroup(handle) || has_line(listing, handle) || is_released()) return;
  read_file(AT_FDCWD, handle, state, sizeof state);
  if (*state != '1' && *state != 'F') return;
  long file = open_at(AT_FDCWD, beside(handle, "cgroup.procs"), O_RDONLY);
  if (file < 0) return;
  begin_lines(&lines, file);
  for (char *line; (line = next_line(&lines));) signal_process(line, SIGKILL);
  close_file(file);
  if (!lines.error) thaw(handle);
}

/* Kills the users that are not in the listing. Returns the number of all users, or -1 if one may have been missed. */
static long kill_unlisted(char *pattern) {
  changes = 0;
  long found = each_user(pattern, kill_one);
  if (changes) each_user(pattern, kill_frozen);
  return found;
}

static long kill_users(char *pattern) {
  *listing = listed = 0;
  return kill_unlisted(pattern);
}

/* The runtime may still start a container that was requested before the fence. It has seen a read-only volume, so it must not continue. */
static long kill_latecomers(char *pattern) {
  read_listing(subject, ".paused");
  return kill_unlisted(pattern);
}

/* A container with several volumes is thawed by the last of them. */
static int thaw_unless_paused(const char *handle) {
  static struct entries entries;
  begin_entries(&entries, home);
  for (char *file, *suffix; (file = next_entry(&entries));) {
    if (length_of(file) < 7 || !same(suffix = file + length_of(file) - 7, ".paused")) continue;
    int is_paused = 0;
    begin_lines(&lines, open_at(AT_FDCWD, file, O_RDONLY));
    for (char *line; (line = next_line(&lines));) is_paused |= same(line, handle);
    close_file(lines.file);
    if (is_paused) return 0;
  }
  return thaw(handle);
}

/* The second round begins with a rename, and the first finishes what an interrupted guard has left. The listing remains. */
static void thaw_users(void) {
  for (int round = 0; round < 2; round++) {
    if (round) call(SYS_renameat2, AT_FDCWD, (long)file_of(subject, ".paused"), AT_FDCWD, (long)file_of(subject, ".thawing"), 0);
    read_listing(subject, ".thawing");
    each_listed(thaw_unless_paused);
    drop(subject, ".thawing");
  }
}

static void count_newcomer(const char *pid, const char *handle) { changes += is_cgroup(handle) && !has_line(listing, handle); }

/* Whether a container that is not in the listing may use the subject. */
static int has_newcomer(char *pattern) {
  changes = 0;
  return each_user(pattern, count_newcomer) < 0 || changes;
}
