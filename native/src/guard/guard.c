/*
 * Fences the writers of volumes at their deadlines, whatever has happened to the agent; see src/platform/host/writer-guard.ts.
 *
 * `guard DIRECTORY` replaces the guard of that directory, and takes requests from standard input. When that ends, it runs on for as long as
 * a subject has files.
 *
 * It is locked in memory, and on the way to a freeze it starts no process and writes to no disk: the directory is a tmpfs. Making a volume
 * read-only can wait for a disk, so a child does that afterwards. When the machine has no process left, a spare one from the start does it.
 *
 * All state is in the directory, so that one guard can replace another at any point.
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
 * states.h has the states of a subject, and the table of their transitions.
 *
 * Uses no C library. Built by native/build.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/mount.h>
#include <linux/sched.h>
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
#include "states.h"
#include "writers.h"
#include "jobs.h"
#include "tasks.h"
#include "fence.h"

#define WRITE_BACK_LIMIT 60000
/* The files that an agent wrote just before it left are found only in a later round. */
#define LINGER 30000

/* Becomes readable when a child has ended. */
static long children;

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
    if (now() - task->since < SYSTEM_CALL_LIMIT && each_listed(is_freezing)) return step_in(task, 1);
    task->phase = WRITERS_FROZEN;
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
  else if (task->kind != SEAL_NOW) settle(task);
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
  char *verb = cut(&line, '\t');
  char *name = cut(&line, '\t');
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
  enum kind kind = same(verb, "settle") ? SETTLE : same(verb, "seal") ? SEAL_NOW : INSTANT;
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
  for (struct task **link = &tasks; *link;) {
    struct task *task = *link;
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
  long got = call(SYS_read, 0, (long)(input + length), sizeof input - length);
  long from = 0;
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
  resident = open_at(AT_FDCWD, "resident", O_RDWR | O_CREAT);
  for (int tries = 0; tries < 2000; tries++) {
    struct flock lock;
    lock.l_type = F_WRLCK, lock.l_whence = SEEK_SET, lock.l_start = lock.l_len = lock.l_pid = 0;
    if (call(SYS_fcntl, resident, F_SETLK, (long)&lock) == 0) return 1;
    if (!is_served || call(SYS_fcntl, resident, F_GETLK, (long)&lock) < 0) return 0;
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
  long look_at = 0;
  long busy_at = now();
  for (;;) {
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
  own_namespace = open_at(proc, "self/ns/mnt", O_RDONLY), own_root = open_at(AT_FDCWD, "/", O_RDONLY | O_DIRECTORY);
  if (children < 0 || home < 0 || own_mounts < 0 || own_namespace < 0 || own_root < 0 || uptime_file < 0) leave(-EIO);
  run();
  if (spare > 0) call(SYS_kill, spare, SIGKILL);
  leave(0);
}
