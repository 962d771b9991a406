/*
 * Fences the writers of volumes at their deadlines, whatever has happened to the agent; see src/platform/host/writer-guard.ts.
 *
 * `guard DIRECTORY` replaces the guard of that directory, and takes requests from standard input. When that ends, it runs on for as long as
 * a subject has files.
 *
 * It is locked in memory, and on the way to a freeze it starts no process and writes to no disk: the directory is a tmpfs. Making a volume
 * read-only can wait for a disk, so a child does that afterwards. When the machine has no process left, a spare one from the start does it.
 *
 * All state is in the directory, so that one guard can replace another at any point. Agents of earlier releases use the same files.
 *
 *   NAME.hold     three lines: the deadline in seconds of uptime, the pattern (search.h), and the btrfs subvolume if there is one
 *   NAME.paused   the handles of the frozen writers; renamed to NAME.thawing to thaw them
 *   NAME.lapsed   the same lines as NAME.hold, written once all writers are frozen and before the volume turns read-only
 *   NAME.frozen   the mounts that were made read-only
 *   NAME.ended    touched when writers are killed
 *
 * A request is a line of fields between tabs: ID VERB NAME MILLISECONDS PATTERN SUBVOLUME PATH... The answer is `ID ERRNO TEXT`.
 *
 *   ping      answers at once
 *   settle    freezes or thaws as NAME.hold says. A subject without that file is thawed. ETIME after MILLISECONDS; the work goes on
 *   seal      makes the volume read-only. ETIME as above
 *   kill      kills the users. EAGAIN if there were any, after a pause of MILLISECONDS
 *   release   forgets the subject. EBUSY if it has frozen writers
 *   freeze    freezes the users for at most MILLISECONDS, or until `thaw`
 *   thaw      ETIME if the freeze had ended, and ESTALE if a container has started meanwhile. TEXT has the handles
 *   snapshot  freezes, takes snapshots of the pairs of source and target in PATH..., and answers like `thaw`
 *
 * Uses no C library. Built by native/build.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/mount.h>
#include <poll.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "../system.h"
#include "files.h"
#include "search.h"
#include "writers.h"
#include "jobs.h"

/* Times are in milliseconds. */
#define ROUND 1000
/* A renewal is late by then, so the writers are looked for ahead of the deadline. */
#define READY_BEFORE 2000
/* A system call that is under way gets this long to end before its volume turns read-only. */
#define FREEZING 1000
#define WRITE_BACK_LIMIT 60000
#define ABANDONED 60000
/* An agent of an earlier release starts a watcher only every 10 s. */
#define LINGER 30000
#define NEVER (1L << 62)
#define BY_SPARE (-1)

enum kind { WATCH, SETTLE, SEALING, INSTANT };
enum phase { NEW, WRITING_BACK, FREEZING_WRITERS, FROZEN };

/* A subject that has files, or a request that is under way. */
struct task {
  struct task *next;
  enum kind kind;
  enum phase phase;
  /* The request that waits for an answer, and until when. */
  long id, answer_by;
  long step_at, since;
  /* The process that does `job`. When it has ended, the next step finds `finished` and `result`. */
  long worker, result;
  enum work finished;
  int is_ready, is_killing, is_over;
  /* Its job could not start. It makes a step when the job in its way has ended. */
  int is_queued;
  /* The parts of `job.text`. */
  long number;
  int has_subvolume, has_pairs;
  struct ready ready;
  struct job job;
};

static struct task *tasks;
static char pattern[TEXT], text[TEXT];
static long uptime_file, children, locks[3], spare, spare_socket = -1;
static struct job *spare_job;
static int is_served, is_spare_busy;

/* The clock of the guard's own timers. */
static long now(void) {
  struct timespec time;
  call(SYS_clock_gettime, CLOCK_MONOTONIC, (long)&time);
  return time.tv_sec * 1000 + time.tv_nsec / 1000000;
}

/* The clock of deadlines, as the agent reads it. If it cannot be read, every deadline has passed. */
static long uptime(void) {
  char line[64], *rest = line;
  if (read_text(uptime_file, line, sizeof line) <= 0) return NEVER;
  long seconds = number_in(cut(&rest, '.'));
  return seconds * 1000 + number_in(rest) * 10;
}

static void pause_for(long ms) {
  struct timespec time = {ms / 1000, ms % 1000 * 1000000};
  call(SYS_nanosleep, (long)&time);
}

/* Pages are locked when they are first used, which for a subject is before its deadline. */
static void *allocate(long size, long flags) {
  long address = map_memory(size, PROT_READ | PROT_WRITE, flags | MAP_ANONYMOUS);
  if (address < 0) return 0;
  call(SYS_madvise, address, size, MADV_NOHUGEPAGE);
  call(SYS_mlock2, address, size, MLOCK_ONFAULT);
  return (void *)address;
}

/* Copies the task's pattern to `pattern`, and notes what else its text has. */
static void parse(struct task *task) {
  char *rest = text;
  put(text, task->job.text);
  task->number = number_in(cut(&rest, '\n'));
  put(pattern, cut(&rest, '\n'));
  task->has_subvolume = *cut(&rest, '\n') != 0;
  task->has_pairs = *rest != 0;
}

static struct task *add_task(enum kind kind, const char *name) {
  struct task *task = allocate(sizeof *task, MAP_PRIVATE);
  if (!task) return 0;
  task->kind = kind, task->next = tasks, task->answer_by = NEVER;
  put(task->job.name, name);
  return tasks = task;
}

static struct task *find_task(enum kind kind, const char *name) {
  struct task *task = tasks;
  while (task && (task->kind != kind || task->is_over || !same(task->job.name, name))) task = task->next;
  return task;
}

static void hang_up(void) {
  if (is_served) call(SYS_shutdown, 0, SHUT_RDWR), call(SYS_shutdown, 1, SHUT_RDWR);
  is_served = 0;
}

/* An agent that does not read its answers is not waited for. */
static void answer(long id, long result, const char *details) {
  static char line[sizeof listing + 64];
  if (!id || !is_served) return;
  char *from = put(put_number(put(put_number(line, id), " "), -result), " "), *end = put(from, details);
  for (; from < end; from++)
    if (*from == '\n') *from = ' ';
  *end++ = '\n';
  if (call(SYS_write, 1, (long)line, end - line) != end - line) hang_up();
}

/* A subject that has files remains watched. */
static void finish(struct task *task, long result, const char *details) {
  answer(task->id, result, details);
  task->id = 0, task->answer_by = NEVER, task->is_over = task->kind != WATCH;
}

static void step_in(struct task *task, long ms) { task->step_at = now() + ms; }

static int has_worker(const char *name) {
  for (struct task *task = tasks; task; task = task->next)
    if (task->worker && same(task->job.name, name)) return 1;
  return 0;
}

/* A child must keep neither the agent's connection nor the locks. */
static void close_inherited(void) {
  call(SYS_dup3, 2, 0, 0), call(SYS_dup3, 2, 1, 0), close_file(spare_socket);
  for (int i = 0; i < 3; i++) close_file(locks[i] ? locks[i] : -1), locks[i] = 0;
}

/* A subject has one job at a time. A step can search all processes, so a task does not poll for a job that may hang. */
static void start_job(struct task *task, enum work work) {
  if (task->worker) return;
  if ((task->is_queued = has_worker(task->job.name))) return;
  task->job.work = work;
  long child = fork_process();
  if (child == 0) {
    /* A file server may be gone. Waiting for a local disk cannot be interrupted. */
    struct itimerval limit = {{0, 0}, {work == UNSEAL ? 30 : work <= SEAL && !task->has_subvolume ? 4 : 0, 0}};
    close_inherited();
    call(SYS_setitimer, ITIMER_REAL, (long)&limit);
    leave(run_job(&task->job));
  }
  if (child < 0) {
    if ((task->is_queued = is_spare_busy)) return;
    step_in(task, 100);
    if (spare <= 0) return;
    spare_job->work = work;
    put(spare_job->name, task->job.name), put(spare_job->text, task->job.text);
    if (call(SYS_write, spare_socket, (long)"!", 1) != 1) return;
    is_spare_busy = 1;
  }
  task->worker = child < 0 ? BY_SPARE : child;
  step_in(task, ROUND);
}

/* Reads a subject's file. If that fails, the task keeps what it had. */
static int load(struct task *task, const char *suffix) {
  long length = read_file(AT_FDCWD, file_of(task->job.name, suffix), text, sizeof text);
  if (length > 0) put(task->job.text, text);
  parse(task);
  return length != -ENOENT && *pattern;
}

static void forget(const char *name) {
  drop(name, ".lapsed"), drop(name, ".hold");
}

static long release(const char *name) {
  if (has(name, ".paused")) return -EBUSY;
  forget(name), drop(name, ".frozen"), drop(name, ".ended");
  if (!has_worker(name)) drop(name, ".lock"), drop(name, "@instant.lock");
  for (struct task *task = tasks; task; task = task->next)
    if (task->kind <= SETTLE && same(task->job.name, name)) finish(task, 0, ""), task->is_over = 1;
  return 0;
}

/* Returns whether no user is left. */
static int fence_by_killing(struct task *task, long overdue) {
  if (kill_users(pattern) != 0) return step_in(task, 100), 0;
  if (overdue >= ABANDONED && !task->worker) forget(subject);
  return 1;
}

static void fence(struct task *task, long overdue) {
  if (after(pattern, "cgroup ")) {
    if (fence_by_killing(task, overdue)) finish(task, 0, "");
    return;
  }
  if (!has(subject, ".lapsed") && !task->is_killing) {
    enum outcome outcome = AGAIN;
    if (task->since) read_listing(subject, ".paused");
    else freeze_ready(&task->ready);
    int is_still = task->since && (now() - task->since >= FREEZING || !each_listed(is_freezing));
    if (is_still || !task->since) outcome = freeze_users(pattern, 0);
    if (!task->since) task->since = now();
    if (outcome != FAILED && !(is_still && outcome == DONE)) return step_in(task, is_still ? 100 : 3);
    if (is_released()) return step_in(task, 0);
    if (write_file(file_of(subject, ".lapsed"), O_CREAT | O_TRUNC, task->job.text) < 0 || outcome == FAILED) task->is_killing = 1;
  } else if (!task->is_killing && !task->finished) {
    long found = kill_latecomers(pattern);
    /* On shared storage, the file locks of a frozen writer would block the next one for ever. */
    task->is_killing = each_listed(freeze_cgroup) || (overdue >= ABANDONED && (!task->has_subvolume || found == 0));
  }
  if (task->is_killing) {
    /* The volume is sealed before the subject is forgotten. */
    if (!fence_by_killing(task, task->finished ? overdue : 0)) return;
    if (task->finished) drop(subject, ".paused");
  }
  if (task->finished == SEAL_IF_FENCED) finish(task, 0, "");
  else start_job(task, SEAL_IF_FENCED);
}

static void resume(struct task *task, int is_held) {
  task->since = task->is_killing = 0;
  int is_marked = has(subject, ".lapsed") || has(subject, ".paused") || has(subject, ".thawing");
  /* Mounts whose writers were killed stay read-only until an agent sets a new deadline. */
  is_marked |= task->kind != WATCH && has(subject, ".frozen");
  if (task->kind == WATCH && !is_marked) return (void)(task->is_over = !is_held);
  if (!is_marked && !task->has_subvolume) return finish(task, 0, "");
  if (task->finished != UNSEAL) return start_job(task, UNSEAL);
  if (task->result < 0) return finish(task, task->result, "");
  cause = has(subject, ".lapsed") ? ".lapsed" : ".frozen";
  if (!is_released()) kill_latecomers(pattern);
  /* The search may have taken until the next deadline. */
  if (is_held && uptime() >= task->number * 1000) return step_in(task, 0);
  drop(subject, ".frozen"), drop(subject, ".lapsed");
  thaw_users();
  finish(task, 0, "");
}

/* Whether the directory was unmounted or removed, as by `skein reset`. No agent will ever release what it holds. */
static int is_detached(void) { return call(SYS_getcwd, (long)text, PATH) < 0 || *text != '/'; }

static void ignore(const char *pid, const char *handle) {}

static void settle(struct task *task) {
  if (find_task(INSTANT, subject)) return;
  int is_held = load(task, ".hold");
  if (!is_held && task->kind == WATCH) load(task, ".lapsed");
  if (is_detached() && each_user(pattern, ignore) == 0) return thaw_users(), (void)release(subject);
  long left = is_held ? task->number * 1000 - uptime() : NEVER;
  cause = ".hold";
  if (left <= 0) return fence(task, -left);
  if (left > READY_BEFORE) close_ready(&task->ready), task->is_ready = 0;
  if (left < ROUND) step_in(task, left);
  if (left <= READY_BEFORE && task->kind == WATCH && !task->is_ready++) open_ready(&task->ready, pattern);
  resume(task, is_held);
}

/* What was done during a freeze is void if a container has started meanwhile. */
static void end_instant(struct task *task, long result) {
  subject = task->job.name, cause = 0;
  parse(task);
  thaw_users();
  finish(task, result == 0 && has_newcomer(pattern) ? -ESTALE : result, listing);
}

/* Most of the write-back comes before the freeze, to keep that short. */
static void step_instant(struct task *task) {
  parse(task);
  if (task->phase == NEW) task->phase = WRITING_BACK, task->since = now();
  long left = task->since + (task->phase == WRITING_BACK ? WRITE_BACK_LIMIT : task->number) - now();
  if (left <= 0 || !is_served) return end_instant(task, -ETIME);
  if (left < ROUND) step_in(task, left);
  if (task->phase == WRITING_BACK) {
    if (task->has_pairs && !task->finished) return start_job(task, WRITE_BACK);
    if (freeze_users(pattern, 1) != DONE) return end_instant(task, -EAGAIN);
    task->phase = FREEZING_WRITERS, task->since = now();
  }
  if (task->phase == FREEZING_WRITERS) {
    read_listing(subject, ".paused");
    if (now() - task->since < FREEZING && each_listed(is_freezing)) return step_in(task, 1);
    task->phase = FROZEN;
    if (!task->has_pairs) answer(task->id, 0, ""), task->id = 0, step_in(task, 0);
  }
  if (task->finished == SNAPSHOT) end_instant(task, task->result);
  else if (task->has_pairs) start_job(task, SNAPSHOT);
}

static void step(struct task *task) {
  subject = task->job.name, cause = 0;
  step_in(task, ROUND);
  if (task->is_over) return;
  if (task->kind == INSTANT) step_instant(task);
  else if (task->kind != SEALING) settle(task);
  else if (task->finished) finish(task, task->result, "");
  else parse(task), start_job(task, SEAL);
  task->finished = NO_WORK;
}

static void wake_queued(const char *name, int is_spare_free) {
  for (struct task *task = tasks; task; task = task->next)
    if (task->is_queued && (is_spare_free || same(task->job.name, name))) task->is_queued = 0, step_in(task, 0);
}

static void end_job(long worker, long result) {
  for (struct task *task = tasks; task; task = task->next) {
    if (task->worker != worker) continue;
    task->worker = 0, task->finished = task->job.work, task->result = result;
    wake_queued(task->job.name, worker == BY_SPARE);
    return step(task);
  }
}

static struct task *watch(const char *name) {
  struct task *task = find_task(WATCH, name);
  return task ? task : add_task(WATCH, name);
}

static void take_request(char *line) {
  long id = number_in(cut(&line, '\t'));
  char *verb = cut(&line, '\t'), *name = cut(&line, '\t');
  if (same(verb, "ping")) return answer(id, 0, "");
  if (!*name || length_of(name) >= NAME) return answer(id, -EINVAL, "");
  subject = name, cause = 0;
  if (same(verb, "release")) return answer(id, release(name), "");
  if (same(verb, "kill")) {
    long ms = number_in(cut(&line, '\t'));
    note_end();
    if (kill_users(cut(&line, '\t')) == 0) return answer(id, 0, "");
    return pause_for(ms < 100 ? ms : 100), answer(id, -EAGAIN, "");
  }
  struct task *task = find_task(INSTANT, name);
  if (same(verb, "thaw")) return task && !task->id ? (task->id = id, end_instant(task, 0)) : answer(id, -ETIME, "");
  enum kind kind = same(verb, "settle") ? SETTLE : same(verb, "seal") ? SEALING : INSTANT;
  if (kind == INSTANT && !same(verb, "freeze") && !same(verb, "snapshot")) return answer(id, -EINVAL, "");
  if (task || (kind == INSTANT && has_worker(name))) return answer(id, -EBUSY, "");
  /* Requests that have timed out must not pile up behind a disk that hangs. The watch, or this request, continues their work. */
  for (task = tasks; task; task = task->next)
    if (task->kind == kind && !task->id && !task->worker && same(task->job.name, name)) task->is_over = 1;
  if ((kind == SETTLE && !watch(name)) || !(task = add_task(kind, name))) return answer(id, -ENOMEM, "");
  for (char *at = line; *at; at++)
    if (*at == '\t') *at = '\n';
  put(task->job.text, line);
  task->id = id;
  if (kind != INSTANT) task->answer_by = now() + number_in(line);
}

/* A node's volumes usually share one deadline, and no freeze may wait for the searches of the others. */
static void freeze_all_ready(void) {
  long time = 0;
  for (struct task *task = tasks; task; task = task->next) {
    if (!task->ready.count || task->is_over || task->number * 1000 > (time ? time : (time = uptime()))) continue;
    subject = task->job.name, cause = ".hold";
    if (load(task, ".hold") && task->number * 1000 <= time) freeze_ready(&task->ready);
  }
}

/* Makes the steps that are due, and returns the time of the next one. */
static long step_all(void) {
  long next = NEVER;
  for (struct task **link = &tasks, *task; (task = *link);) {
    if (now() >= task->step_at) freeze_all_ready(), step(task);
    if (now() >= task->answer_by) answer(task->id, -ETIME, ""), task->id = 0, task->answer_by = NEVER;
    if (task->is_over && !task->worker) {
      *link = task->next;
      close_ready(&task->ready);
      call(SYS_munmap, (long)task, sizeof *task);
      continue;
    }
    if (task->step_at < next) next = task->step_at;
    if (task->answer_by < next) next = task->answer_by;
    link = &task->next;
  }
  return next;
}

static void read_requests(void) {
  static char input[TEXT];
  static long length;
  long got = call(SYS_read, 0, (long)(input + length), sizeof input - length), from = 0;
  if (got == -EAGAIN || got == -EINTR) return;
  if (got <= 0) return hang_up();
  length += got;
  for (long at = length - got; at < length; at++) {
    if (input[at] != '\n') continue;
    input[at] = 0;
    take_request(input + from);
    /* Deadlines do not wait for a queue of requests. */
    step_all();
    from = at + 1;
  }
  for (long at = from; at < length; at++) input[at - from] = input[at];
  length -= from;
}

static void watch_all(void) {
  static struct entries entries;
  begin_entries(&entries, home);
  for (char *file; (file = next_entry(&entries));) {
    char *suffix = file + length_of(file);
    while (suffix > file && *suffix != '.') suffix--;
    if (!same(suffix, ".hold") && !same(suffix, ".lapsed") && !same(suffix, ".paused") && !same(suffix, ".thawing")) continue;
    *suffix = 0;
    watch(file);
  }
  /* Holding these keeps the agents of earlier releases from starting their watchers. */
  for (int i = 1; i < 3; i++) call(SYS_flock, locks[i], LOCK_EX | LOCK_NB);
}

static void reserve(void) {
  struct rlimit files;
  call(SYS_mlockall, MCL_CURRENT);
  write_file("/proc/self/oom_score_adj", 0, "-1000");
  call(SYS_setpriority, PRIO_PROCESS, 0, -20);
  /* Where the kernel shares the CPU among sessions first, niceness counts only within one. */
  write_file("/proc/self/autogroup", 0, "-20");
  if (call(SYS_prlimit64, 0, RLIMIT_NOFILE, 0, (long)&files) == 0)
    files.rlim_cur = files.rlim_max, call(SYS_prlimit64, 0, RLIMIT_NOFILE, (long)&files, 0);
}

/* Returns 1 in the spare process when the guard has died: it becomes the guard, unless another one has. */
static int start_spare(void) {
  int sockets[2];
  if (call(SYS_socketpair, AF_UNIX, SOCK_STREAM, 0, (long)sockets) < 0) return 0;
  spare = fork_process();
  spare_socket = sockets[0];
  if (spare != 0) return close_file(sockets[1]), 0;
  close_inherited();
  reserve();
  for (char signal; call(SYS_read, sockets[1], (long)&signal, 1) == 1;) {
    signal = -run_job(spare_job);
    call(SYS_write, sockets[1], (long)&signal, 1);
  }
  close_file(sockets[1]);
  spare_socket = -1, is_served = 0;
  /* The agent's own guard comes first, and the dead one's lock may outlast its socket by a moment. */
  pause_for(100);
  return 1;
}

/* A guard that serves an agent kills the one before it. Returns whether this is the guard now. */
static int take_over(void) {
  locks[0] = open_at(AT_FDCWD, "resident", O_RDWR | O_CREAT);
  for (int tries = 0; tries < 2000; tries++) {
    struct flock lock;
    lock.l_type = F_WRLCK, lock.l_whence = SEEK_SET, lock.l_start = lock.l_len = lock.l_pid = 0;
    if (call(SYS_fcntl, locks[0], F_SETLK, (long)&lock) == 0) return 1;
    if (!is_served || call(SYS_fcntl, locks[0], F_GETLK, (long)&lock) < 0) return 0;
    if (lock.l_type != F_UNLCK && lock.l_pid > 0) call(SYS_kill, lock.l_pid, SIGKILL);
    pause_for(5);
  }
  return 0;
}

static void wait_until(long time) {
  struct pollfd files[3];
  files[0].fd = is_served ? 0 : -1, files[1].fd = children, files[2].fd = spare > 0 ? spare_socket : -1;
  for (int i = 0; i < 3; i++) files[i].events = POLLIN, files[i].revents = 0;
  long ms = time > now() ? time - now() : 0;
  struct timespec limit = {ms / 1000, ms % 1000 * 1000000};
  call(SYS_ppoll, (long)files, 3, (long)&limit);
  if (files[1].revents) {
    call(SYS_read, children, (long)text, 1024);
    int status;
    for (long child; (child = call(SYS_wait4, -1, (long)&status, WNOHANG, 0)) > 0;) end_job(child, result_of(status));
  }
  if (files[2].revents) {
    unsigned char error = ECHILD;
    if (call(SYS_read, spare_socket, (long)&error, 1) != 1) spare = 0;
    is_spare_busy = 0;
    end_job(BY_SPARE, -error);
  }
  if (files[0].revents) read_requests();
}

static void run(void) {
  for (long look_at = 0, busy_at = now();;) {
    if (now() >= look_at) watch_all(), look_at = now() + ROUND;
    long next = step_all();
    if (tasks || is_served) busy_at = now();
    else if (now() - busy_at >= LINGER || is_detached()) return;
    wait_until(next < look_at ? next : look_at);
  }
}

static void begin(long *stack) {
  char **words = (char **)(stack + 1);
  if (stack[0] != 2 || call(SYS_chdir, (long)words[1]) < 0) leave(-EINVAL);
  is_served = 1;
  unsigned long blocked = 1UL << (SIGCHLD - 1) | 1UL << (SIGPIPE - 1) | 1UL << (SIGHUP - 1);
  call(SYS_rt_sigprocmask, SIG_BLOCK, (long)&blocked, 0, 8);
  call(SYS_fcntl, 1, F_SETFL, O_NONBLOCK);
  reserve();
  if (!(spare_job = allocate(sizeof *spare_job, MAP_SHARED))) leave(-ENOMEM);
  proc = open_at(AT_FDCWD, "/proc", O_RDONLY | O_DIRECTORY);
  read_file(proc, "self/cgroup", own_cgroups, sizeof own_cgroups);
  do
    if (!take_over()) leave(is_served ? -EBUSY : 0);
  while (start_spare());
  unsigned long child_signal = 1UL << (SIGCHLD - 1);
  children = call(SYS_signalfd4, -1, (long)&child_signal, 8, O_NONBLOCK);
  home = open_at(AT_FDCWD, ".", O_RDONLY | O_DIRECTORY);
  own_mounts = open_at(proc, "self/mountinfo", O_RDONLY), uptime_file = open_at(proc, "uptime", O_RDONLY);
  locks[1] = open_at(AT_FDCWD, "watcher", O_WRONLY | O_CREAT), locks[2] = open_at(AT_FDCWD, "lock", O_WRONLY | O_CREAT);
  if (children < 0 || home < 0 || own_mounts < 0 || uptime_file < 0) leave(-EIO);
  run();
  if (spare > 0) call(SYS_kill, spare, SIGKILL);
  leave(0);
}
