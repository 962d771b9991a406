/*
 * Decides what is done for one subject. Pure: fence.h gathers the facts, and does the work of each state.
 *
 * A subject takes a step once a second, at its deadline, and when its job ends. A step begins in `first_state` and follows TRANSITIONS to
 * a final state. The facts are read once, before the step. They come from the subject's files, so a guard that replaces another goes on
 * where that one was. It lacks only FREEZE_BEGUN, KILL_BEGUN and the facts about jobs, and so repeats that work.
 *
 *   past the deadline    EXPIRED -> FREEZING -> STILL -> LAPSING -> FENCED -> SEALING, and from then on FROZEN -> FENCED -> SEALING
 *   if a freeze fails    UNFREEZABLE -> KILLING -> FENCED -> SEALING, and after that job KILLING -> KILLED -> FENCED -> SETTLED
 *   with a new deadline  UNSEALING, and after that job UNSEALED -> THAWING -> SETTLED
 *
 * Invariants, which test/unit/platform/host/guard-states.test.ts checks for all facts and outcomes:
 *
 * - Past the deadline nothing is unsealed or thawed. Before it, nothing is frozen or sealed, and only UNSEALED kills.
 * - Past the deadline, a volume is sealed and a request is answered only when all writers are frozen or dead. A running writer would
 *   see the errors of a read-only volume.
 * - A failure to freeze, or to record the freeze, ends in killing.
 * - A subject is forgotten only when its writers are dead, and writers are thawed only when their volume is writable.
 */

enum state {
  EXPIRED,       /* Freezes the writers. */
  FREEZING,      /* Waits for their system calls to end. */
  STILL,         /* Searches again, and freezes any new writer. */
  LAPSING,       /* All are frozen. Writes `.lapsed`. */
  UNFREEZABLE,   /* One may still run. Writes `.lapsed`, without which the volume would not be sealed. */
  FROZEN,        /* `.lapsed` exists. Kills writers that have started since, and freezes the others again. */
  KILLING,       /* Kills all writers. */
  FORGETTING,    /* No agent has come back. Removes `.hold` and `.lapsed`. */
  KILLED,        /* Removes `.paused`. */
  FENCED,        /* No writer runs. Does nothing. */
  UNSEALED,      /* The volume is writable again. Kills writers that started while it was not. */
  THAWING,       /* Removes `.frozen` and `.lapsed`, and thaws the writers. */

  /* The final states. */
  WAITING,       /* Repeats the step after the transition's `wait_ms`. */
  WRITING,       /* The deadline lies ahead, and there is nothing to undo. */
  UNWATCHED,     /* There is no deadline, and nothing to undo. Ends the watch. */
  SEALING,       /* Starts the job that makes the volume read-only. */
  UNSEALING,     /* Starts the job that makes it writable. */
  UNSEAL_FAILED, /* Answers the request with that job's error. The writers stay frozen. */
  SETTLED,       /* Answers the request. */
};

enum fact {
  HELD = 1 << 0,            /* `.hold` exists. */
  OVERDUE = 1 << 1,         /* Its deadline has passed. */
  ABANDONED = 1 << 2,       /* It passed a minute ago. */
  LAPSED = 1 << 3,          /* `.lapsed` exists. */
  PAUSED = 1 << 4,          /* `.paused` or `.thawing` exists. */
  REMOUNTED = 1 << 5,       /* `.frozen` exists. */
  NAMESPACE = 1 << 6,       /* The subject is an exclusive namespace, whose containers are killed and not frozen. */
  NO_SUBVOLUME = 1 << 7,    /* The subject is no btrfs subvolume, so it may be on shared storage. */
  REQUESTED = 1 << 8,       /* The step is that of a `settle` request, and not of the subject's watch. */
  FREEZE_BEGUN = 1 << 9,    /* The task has been in EXPIRED since it last saw a deadline ahead. */
  KILL_BEGUN = 1 << 10,     /* The same for KILLING. */
  NO_JOB = 1 << 11,         /* The task has no job under way. */
  JOB_ENDED = 1 << 12,      /* Its job has ended since the last step. */
  JOB_WAS_SEAL = 1 << 13,   /* That job was the one of SEALING. */
  JOB_WAS_UNSEAL = 1 << 14, /* That job was the one of UNSEALING. */
  JOB_FAILED = 1 << 15,
};

/* How the work of a state has ended. */
enum outcome {
  FAILED,
  AGAIN,    /* It is incomplete. */
  DONE,
  NO_USERS, /* It is done, and no process uses the subject. */
  RELEASED, /* It was left undone, because `.hold` has been removed. */
  ANY,      /* Only in TRANSITIONS. */
};

struct transition {
  enum state from;
  enum outcome outcome;
  /* The facts that must all hold. */
  unsigned facts;
  enum state to;
  long wait_ms;
};

/* The first row that matches counts. The last row of each state matches always. */
static const struct transition TRANSITIONS[] = {
    {EXPIRED,     FAILED,   0,                              UNFREEZABLE},
    {EXPIRED,     ANY,      0,                              WAITING, 3},

    {FREEZING,    DONE,     0,                              STILL},
    {FREEZING,    ANY,      0,                              WAITING, 3},

    {STILL,       DONE,     0,                              LAPSING},
    {STILL,       AGAIN,    0,                              WAITING, 100},
    {STILL,       ANY,      0,                              UNFREEZABLE},

    {LAPSING,     DONE,     0,                              FENCED},
    {LAPSING,     RELEASED, 0,                              WAITING, 0},
    {LAPSING,     ANY,      0,                              KILLING},

    {UNFREEZABLE, RELEASED, 0,                              WAITING, 0},
    {UNFREEZABLE, ANY,      0,                              KILLING},

    /* On shared storage, the file locks of a frozen writer would block the next one for ever. */
    {FROZEN,      DONE,     ABANDONED | NO_SUBVOLUME,       KILLING},
    {FROZEN,      DONE,     0,                              FENCED},
    /* KILLING is the way to FORGETTING, also when there is nobody to kill. */
    {FROZEN,      NO_USERS, ABANDONED,                      KILLING},
    {FROZEN,      NO_USERS, 0,                              FENCED},
    {FROZEN,      ANY,      0,                              KILLING},

    {KILLING,     DONE,     NAMESPACE | ABANDONED | NO_JOB, FORGETTING},
    {KILLING,     DONE,     NAMESPACE,                      SETTLED},
    /* A volume keeps its files until the job has ended, which seals it only if it finds them. */
    {KILLING,     DONE,     JOB_ENDED | ABANDONED,          FORGETTING},
    {KILLING,     DONE,     JOB_ENDED,                      KILLED},
    {KILLING,     DONE,     0,                              FENCED},
    {KILLING,     ANY,      0,                              WAITING, 100},

    {FORGETTING,  ANY,      NAMESPACE,                      SETTLED},
    {FORGETTING,  ANY,      0,                              KILLED},

    {KILLED,      ANY,      0,                              FENCED},

    {FENCED,      ANY,      JOB_WAS_SEAL,                   SETTLED},
    {FENCED,      ANY,      0,                              SEALING},

    {UNSEALED,    DONE,     0,                              THAWING},
    {UNSEALED,    ANY,      0,                              WAITING, 0},

    {THAWING,     ANY,      0,                              SETTLED},
};

static int is_final(enum state state) { return state >= WAITING; }

static enum state first_state_when_overdue(unsigned facts) {
  if (facts & (NAMESPACE | KILL_BEGUN)) return KILLING;
  if (facts & LAPSED) return facts & JOB_ENDED ? FENCED : FROZEN;
  return facts & FREEZE_BEGUN ? FREEZING : EXPIRED;
}

static enum state first_state_in_time(unsigned facts) {
  if (facts & REQUESTED) {
    /* No file says whether a subvolume is read-only. */
    if (facts & NO_SUBVOLUME && !(facts & (LAPSED | PAUSED | REMOUNTED))) return SETTLED;
  } else if (!(facts & (LAPSED | PAUSED))) {
    /* Mounts whose writers were killed stay read-only until an agent sets a new deadline and sends a request. */
    return facts & HELD ? WRITING : UNWATCHED;
  }
  if (!(facts & JOB_WAS_UNSEAL)) return UNSEALING;
  return facts & JOB_FAILED ? UNSEAL_FAILED : UNSEALED;
}

static enum state first_state(unsigned facts) { return facts & OVERDUE ? first_state_when_overdue(facts) : first_state_in_time(facts); }

/* `state` must not be final. */
static const struct transition *transition_of(enum state state, enum outcome outcome, unsigned facts) {
  const struct transition *row = TRANSITIONS;
  while (row->from != state || (row->outcome != outcome && row->outcome != ANY) || (row->facts & facts) != row->facts) row++;
  return row;
}
