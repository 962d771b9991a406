/*
 * When a copy may take over a volume whose owner accepts no loss (ADR 87). It asserts that the copy has every acknowledged write,
 * unless a user has accepted a loss since the holder last wrote the Lease. The holder may be cut off at any moment, and then goes
 * on writing until it is fenced. volume-lease.pml shows that nobody takes over before that.
 *
 * check: pass
 * check: fail -DTRUST_UNCHANGED    the note that nothing was written counts as a proof
 * check: fail -DCOPY_BEFORE_FREEZE a stopping agent notes a snapshot that it took while the writers ran
 * check: fail -DTHAW_BEFORE_WRITE  the next agent thaws the writers before it has removed that note
 * check: fail -DKEEP_ACCEPTANCE    an acceptance outlasts the holder's return
 *
 * Not modelled: groups, several copies and restored disks.
 */
#define MAX_WRITES 3
#define NONE 255

/* Data is the number of writes that it has. */
byte volume, snapshot, copy;
bool isCutOff, isFenced, isStopped;

/* The Lease. */
byte stoppedAt = NONE;
bool released, unchanged, accepted;

/* The user has accepted the loss of this very absence. The protocol does not read it. */
bool isNamed;

#define MAY_WRITE (!isFenced && !isStopped && !released)
#define IN_TOUCH (!isCutOff && !released)
#ifdef TRUST_UNCHANGED
#define IS_PROVEN (released || unchanged || (stoppedAt != NONE && copy >= stoppedAt))
#else
#define IS_PROVEN (released || (stoppedAt != NONE && copy >= stoppedAt))
#endif

inline renew() {
  isNamed = false;
#ifndef KEEP_ACCEPTANCE
  accepted = false;
#endif
  unchanged = (copy == volume)
}

active proctype cluster() {
  do
  :: d_step { MAY_WRITE && volume < MAX_WRITES -> volume++ }
  :: d_step { IN_TOUCH -> snapshot = volume }
  :: d_step { IN_TOUCH -> copy = snapshot }
  :: d_step { IN_TOUCH && !isStopped -> renew(); stoppedAt = NONE; isFenced = false }
  /* The pod has ended, and the final copy has arrived. */
  :: d_step { IN_TOUCH && copy == volume -> released = true }
  /* An orderly stop: `LastCopies`. */
  :: d_step { !isStopped -> isStopped = true }
#ifdef COPY_BEFORE_FREEZE
  :: d_step { IN_TOUCH && isStopped && copy == snapshot -> renew(); stoppedAt = snapshot }
#else
  :: d_step { IN_TOUCH && isStopped && copy == volume -> renew(); stoppedAt = volume }
#endif
  /* The next agent starts. Its first renewal is a write. */
#ifdef THAW_BEFORE_WRITE
  :: d_step { isStopped -> isStopped = false }
#else
  :: d_step { isStopped -> isStopped = false; isFenced = true }
#endif
  :: isCutOff = !isCutOff
  :: d_step { isCutOff || isStopped -> isFenced = true }
  /* `skein volume failover`. */
  :: d_step { isCutOff -> accepted = true; isNamed = true }
  /* `planFor`. */
  :: d_step { (released || isFenced) && (IS_PROVEN || accepted) -> assert(copy == volume || isNamed) }; break
  od
}
