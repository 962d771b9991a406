/*
 * The mark of a volume with a journal (ADR 93). It asserts that the machine that takes over has every write that was ever
 * acknowledged. There are no clocks and no guard: the copy may try at any moment, and the old writer is never frozen.
 *
 * check: pass
 * check: fail -DACK_FROM_MEMORY     the receiver answers before its flush
 * check: fail -DMARK_EARLY          the log is marked before the snapshot of its first cut has arrived
 * check: fail -DTRUST_STORED_LEASE  the writer goes on alone without a write if the Lease shows no mark
 * check: fail -DSERVE_AT_ONCE       a new daemon serves without that write
 * check: fail -DTAKE_ANY_LOG        a copy takes over with a log that is not the marked one
 * check: fail -DNO_SEAL             the copy replays a log that can still grow
 * check: fail -DTAKE_ANY_VERSION    it takes the Lease although that has changed since it sealed the log
 *
 * Not modelled: groups, the writer's own log and restored disks. The simulator has groups.
 */
#define WRITES 3
#define LOGS 2
#define VERSIONS 6

/* The Lease. Data is the number of writes that it has, and log 0 is none. */
byte version, marked;
bool isTaken;
/* A write of the mark that has timed out may still arrive. */
byte late, lateVersion;

/* The writer. Its fsyncs wait for the copy while `log` is not 0. */
byte written, acknowledged, log, logs, cut;
bool isHalted, hasSentMark;

/* The copy: its snapshot, its newest log, and how much of that is in memory and on the disk. */
byte snapshot, has, heard, kept;
bool isSealed;
/* What it has replayed, and the version of the Lease that allowed that. */
byte replayed, seenVersion;
bool isReady;

#ifdef ACK_FROM_MEMORY
#define DURABLE heard
#else
#define DURABLE kept
#endif
#ifdef MARK_EARLY
#define HAS_BASE true
#else
#define HAS_BASE (snapshot >= cut)
#endif
#ifdef TAKE_ANY_LOG
#define IS_MARKED true
#else
#define IS_MARKED (marked == has)
#endif
#ifdef TAKE_ANY_VERSION
#define IS_SAME_VERSION true
#else
#define IS_SAME_VERSION (version == seenVersion)
#endif
#define CAN_WRITE (!isTaken && version < VERSIONS)

active proctype cluster() {
  do
  /* The pod. */
  :: d_step { written < WRITES -> written++ }
  :: d_step { log == 0 || (!isHalted && has == log && DURABLE == written) -> acknowledged = written }

  /* A log begins with a cut, and a round brings that snapshot. */
  :: d_step { log == 0 && logs < LOGS && !isTaken ->
       logs++; log = logs; has = log; cut = written; heard = cut; kept = cut; isSealed = false }
  :: d_step { log && snapshot < cut -> snapshot = cut }
  :: d_step { log && !isHalted && !late && !marked && HAS_BASE -> late = log; lateVersion = version; hasSentMark = true }
  :: atomic { late ->
       if
       :: CAN_WRITE && version == lateVersion -> version++; marked = late
       :: skip
       fi;
       late = 0 }

  /* The log halts, or its daemon dies. The next step serves both cases. */
  :: d_step { log -> isHalted = true }
  :: d_step { isHalted && !hasSentMark -> log = 0; isHalted = false }
  :: d_step { isHalted && CAN_WRITE -> version++; marked = 0; hasSentMark = false }
#ifdef TRUST_STORED_LEASE
  :: d_step { isHalted && !marked -> hasSentMark = false }
#endif
#ifdef SERVE_AT_ONCE
  :: d_step { log -> log = 0; isHalted = false }
#endif

  /* The receiver. A power cut drops what it has not flushed, and seals the log. */
  :: d_step { log && has == log && !isHalted && !isSealed && heard < written -> heard++ }
  :: d_step { kept < heard && !isSealed -> kept = heard }
  :: d_step { has -> heard = kept; isSealed = true }

  /* The copy seals, replays, and then takes the Lease. */
  :: d_step { !isTaken && has && IS_MARKED ->
#ifndef NO_SEAL
       isSealed = true;
#endif
       replayed = (snapshot >= cut -> kept : snapshot); seenVersion = version; isReady = true }
  :: d_step { isReady && !isTaken && IS_SAME_VERSION -> isTaken = true; marked = 0 }
  :: isTaken -> assert(replayed >= acknowledged)
  od
}
