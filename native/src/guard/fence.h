/* Takes one step for a subject: gathers the facts, and does the work of the states that states.h chooses. */

/* A renewal is late by then, so the writers are looked for ahead of the deadline. */
#define READY_BEFORE 2000
#define ABANDONED_AFTER 60000

static void forget(const char *name) {
  drop(name, ".lapsed");
  drop(name, ".hold");
}

static long release(const char *name) {
  if (has(name, ".paused")) return -EBUSY;
  forget(name);
  drop(name, ".frozen");
  drop(name, ".ended");
  if (!has_worker(name)) {
    drop(name, ".lock");
    drop(name, "@instant.lock");
  }
  for (struct task *task = tasks; task; task = task->next) {
    if ((task->kind != WATCH && task->kind != SETTLE) || !same(task->job.name, name)) continue;
    finish(task, 0, "");
    task->is_over = 1;
  }
  return 0;
}

/* `left` is the time until the deadline, or NEVER if there is none. */
static unsigned facts_of(const struct task *task, long left) {
  unsigned facts = 0;
  if (left != NEVER) facts |= HELD;
  if (left <= 0) facts |= OVERDUE;
  if (left <= -ABANDONED_AFTER) facts |= ABANDONED;
  if (has(subject, ".lapsed")) facts |= LAPSED;
  if (has(subject, ".paused") || has(subject, ".thawing")) facts |= PAUSED;
  if (has(subject, ".frozen")) facts |= REMOUNTED;
  if (after(pattern, "cgroup ")) facts |= NAMESPACE;
  if (!task->has_subvolume) facts |= NO_SUBVOLUME;
  if (task->kind != WATCH) facts |= REQUESTED;
  if (task->since) facts |= FREEZE_BEGUN;
  if (task->is_killing) facts |= KILL_BEGUN;
  if (!task->worker) facts |= NO_JOB;
  if (task->finished != NO_WORK) facts |= JOB_ENDED;
  if (task->finished == SEAL_IF_FENCED) facts |= JOB_WAS_SEAL;
  if (task->finished == UNSEAL) facts |= JOB_WAS_UNSEAL;
  if (task->finished != NO_WORK && task->result < 0) facts |= JOB_FAILED;
  return facts;
}

static enum outcome begin_freeze(struct task *task) {
  freeze_ready(&task->ready);
  enum outcome outcome = freeze_users(pattern, 0);
  task->since = now();
  return outcome;
}

static enum outcome await_system_calls(const struct task *task) {
  read_listing(subject, ".paused");
  return now() - task->since >= SYSTEM_CALL_LIMIT || !each_listed(is_freezing) ? DONE : AGAIN;
}

static enum outcome note_lapse(const struct task *task) {
  if (is_released()) return RELEASED;
  return write_file(file_of(subject, ".lapsed"), O_CREAT | O_TRUNC, task->job.text) < 0 ? FAILED : DONE;
}

static enum outcome keep_frozen(void) {
  long users = kill_latecomers(pattern);
  if (each_listed(freeze_cgroup)) return FAILED;
  return users == 0 ? NO_USERS : DONE;
}

static enum outcome prepare_thaw(const struct task *task, unsigned facts) {
  cause = has(subject, ".lapsed") ? ".lapsed" : ".frozen";
  if (!is_released()) kill_latecomers(pattern);
  /* The search may have taken until the next deadline. */
  return facts & HELD && uptime() >= task->number * 1000 ? AGAIN : DONE;
}

static enum outcome work_in(enum state state, struct task *task, unsigned facts) {
  switch (state) {
    case EXPIRED:
      return begin_freeze(task);
    case FREEZING:
      return await_system_calls(task);
    case STILL:
      return freeze_users(pattern, 0);
    case LAPSING:
    case UNFREEZABLE:
      return note_lapse(task);
    case FROZEN:
      return keep_frozen();
    case KILLING:
      task->is_killing = 1;
      return kill_users(pattern) == 0 ? DONE : AGAIN;
    case FORGETTING:
      forget(subject);
      break;
    case KILLED:
      drop(subject, ".paused");
      break;
    case UNSEALED:
      return prepare_thaw(task, facts);
    case THAWING:
      drop(subject, ".frozen");
      drop(subject, ".lapsed");
      thaw_users();
      break;
    case UNWATCHED:
      task->is_over = 1;
      break;
    case SEALING:
      start_job(task, SEAL_IF_FENCED);
      break;
    case UNSEALING:
      start_job(task, UNSEAL);
      break;
    case UNSEAL_FAILED:
      finish(task, task->result, "");
      break;
    case SETTLED:
      finish(task, 0, "");
      break;
    case FENCED:
    case WAITING:
    case WRITING:
      break;
  }
  return DONE;
}

static void follow_states(struct task *task, unsigned facts) {
  enum state state = first_state(facts);
  while (!is_final(state)) {
    const struct transition *transition = transition_of(state, work_in(state, task, facts), facts);
    state = transition->to;
    if (state == WAITING) step_in(task, transition->wait_ms);
  }
  work_in(state, task, facts);
}

/* Ends what remains of the task's last fence, and prepares the next. */
static void await_deadline(struct task *task, long left) {
  task->since = 0;
  task->is_killing = 0;
  if (left < ROUND) step_in(task, left);
  if (left > READY_BEFORE) {
    close_ready(&task->ready);
    task->is_ready = 0;
  } else if (task->kind == WATCH && !task->is_ready) {
    open_ready(&task->ready, pattern);
    task->is_ready = 1;
  }
}

/* Whether the directory was unmounted or removed, as by `skein reset`. No agent will ever release what it holds. */
static int is_detached(void) { return call(SYS_getcwd, (long)text, PATH) < 0 || *text != '/'; }

static void ignore(const char *pid, const char *handle) {}

static void settle(struct task *task) {
  if (find_task(INSTANT, subject)) return;
  int is_held = load(task, ".hold");
  if (!is_held && task->kind == WATCH) load(task, ".lapsed");
  if (is_detached() && each_user(pattern, ignore) == 0) {
    thaw_users();
    release(subject);
    return;
  }
  long left = is_held ? task->number * 1000 - uptime() : NEVER;
  cause = ".hold";
  if (left > 0) await_deadline(task, left);
  follow_states(task, facts_of(task, left));
}
