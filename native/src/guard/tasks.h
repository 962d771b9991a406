/* The guard's tasks, their clocks and their jobs. Times are in milliseconds. */
#define ROUND 1000
/* A system call that is under way gets this long to end before its volume turns read-only. */
#define SYSTEM_CALL_LIMIT 1000
#define NEVER (1L << 62)
#define BY_SPARE (-1)

enum kind { WATCH, SETTLE, SEAL_NOW, INSTANT };
/* The phases of an INSTANT. states.h has those of a WATCH and a SETTLE. */
enum phase { NEW, WRITING_BACK, FREEZING_WRITERS, WRITERS_FROZEN };

/* A subject that has files, or a request that is under way. */
struct task {
  struct task *next;
  enum kind kind;
  enum phase phase;
  /* The request that waits for an answer, and until when. */
  long id;
  long answer_by;
  long step_at;
  /* When the freeze began, or 0 before that. For an INSTANT, when its write-back or its freeze began. */
  long since;
  /* The process that does `job`. When it has ended, the next step finds `finished` and `result`. So `finished` implies no `worker`. */
  long worker;
  long result;
  enum work finished;
  /* `ready` was filled for the coming deadline. */
  int is_ready;
  int is_killing;
  /* The task is freed once it has no worker. */
  int is_over;
  /* Its job could not start. It makes a step when the job in its way has ended. */
  int is_queued;
  /* The parts of `job.text`. */
  long number;
  int has_subvolume;
  int has_pairs;
  struct ready ready;
  struct job job;
};

static struct task *tasks;
static char pattern[TEXT];
static char text[TEXT];
static long uptime_file;
static long resident;
/* Whether an agent is connected. */
static int is_served;
static long spare;
static long spare_socket = -1;
static struct job *spare_job;
static int is_spare_busy;

/* The clock of the guard's own timers. */
static long now(void) {
  struct timespec time;
  call(SYS_clock_gettime, CLOCK_MONOTONIC, (long)&time);
  return time.tv_sec * 1000 + time.tv_nsec / 1000000;
}

/* The clock of deadlines, as the agent reads it. If it cannot be read, every deadline has passed. */
static long uptime(void) {
  char line[64];
  char *rest = line;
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
  char *from = put(put_number(put(put_number(line, id), " "), -result), " ");
  char *end = put(from, details);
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

/* A child must keep neither the agent's connection nor the lock. */
static void close_inherited(void) {
  call(SYS_dup3, 2, 0, 0), call(SYS_dup3, 2, 1, 0), close_file(spare_socket);
  close_file(resident ? resident : -1), resident = 0;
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
