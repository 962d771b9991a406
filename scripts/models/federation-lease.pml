/*
 * The lease of an exclusive namespace (src/features/federation/lease, and decide.ts and endings.ts in src/features/federation/protection).
 * Property: the home and the standby never run its pods at the same time.
 *
 * The home renews at two registers, the third site's and the standby's, and runs while either has accepted a renewal
 * that was sent less than STOP ago. The standby takes both, each by compare-and-set after it has seen one version for TAKE.
 * An administrator may end the protection by force; the home then runs without a lease, and disarms the third site.
 *
 * Modelled: renewals and their answers are lost or delayed without bound; the standby's reads and takes are separate
 * steps; either cluster may stall or restart at any point; the home's pods run from before the lease is enforced.
 * Assumed: clocks run at the same rate, the fence stops pods at their deadline, registers are durable, and a forced
 * end comes while the standby is down and reaches the third site in time (see `tick`).
 * Not modelled: planned moves, `skein move --force`, and the way back, which is the same with swapped roles.
 *
 * Versions are abstracted: `isUnchanged` says whether a register still has the version that the standby saw last.
 *
 * check: pass
 * check: fail -DNO_WAIT            the standby waits less than the home's pods may run
 * check: fail -DNO_VERSION         a take does not name the version that was watched
 * check: fail -DONE_REGISTER       the standby takes only the third site's register
 * check: fail -DFROM_ANSWER        the home counts from the answer, not from when it sent the renewal
 * check: fail -DNO_EPOCH           a register accepts renewals of an earlier epoch
 * check: fail -DNO_ARMING          the standby takes over from a home whose nodes do not enforce the lease
 * check: fail -DNO_RETRY           the message about a forced end is sent once, and may be lost
 * check: fail -DEND_BY_RENEWAL     that message is an unarmed renewal, which a late armed one overwrites
 */

#define STOP 2
#ifdef NO_WAIT
#define TAKE 1
#else
#define TAKE 3
#endif

#define THIRD 0
#define OWN 1

/* The registers. FIRST is the home's epoch; the others are the next one, by who took it. */
mtype = { FIRST, STANDBY, ENDED };
mtype holder[2] = FIRST;
bool armed[2];

/* One renewal per register may be on its way: first the request, then the answer. */
mtype = { NONE, REQUEST, ANSWER };
mtype call[2] = NONE;
bool callArmed[2];
byte callLeft[2];

/* The home. */
bool isFenced, isEnded, isEndPending;
byte permitLeft;

/* The standby: what it last read of each register, and for how long it has known that version. */
bool isKnown[2], isUnchanged[2], seenArmed[2];
mtype seenHolder[2];
byte idle[2];
bool hasStarted;

#define homeRuns (!isFenced || isEnded || permitLeft > 0)
#define isIdle(r) (isKnown[r] && idle[r] == TAKE)

#ifdef NO_EPOCH
#define acceptsRenewal(r) true
#else
#define acceptsRenewal(r) (holder[r] == FIRST)
#endif

#ifdef NO_VERSION
#define acceptsTake(r) (holder[r] == FIRST)
#else
#define acceptsTake(r) (holder[r] == FIRST && isUnchanged[r])
#endif

#ifdef NO_ARMING
#define looksArmed true
#else
#define looksArmed (seenArmed[THIRD] && seenArmed[OWN])
#endif

#ifdef ONE_REGISTER
#define hasTakenAll (holder[THIRD] == STANDBY)
#else
#define hasTakenAll (holder[THIRD] == STANDBY && holder[OWN] == STANDBY)
#endif

inline write(r, newHolder, newArmed) {
  holder[r] = newHolder;
  armed[r] = newArmed;
  isUnchanged[r] = false
}

inline endCall(r) {
  call[r] = NONE;
  callArmed[r] = false;
  callLeft[r] = 0
}

inline forget(r) {
  isKnown[r] = false;
  isUnchanged[r] = false;
  seenArmed[r] = false;
  seenHolder[r] = 0;
  idle[r] = 0
}

inline age(r) {
  callLeft[r] = (callLeft[r] > 0 -> callLeft[r] - 1 : 0);
  idle[r] = (isKnown[r] && idle[r] < TAKE -> idle[r] + 1 : idle[r])
}

/* Everything that happens at one register. */
active [2] proctype site() {
end:
  do
  :: d_step { call[_pid] == NONE && !isEnded -> call[_pid] = REQUEST; callArmed[_pid] = isFenced; callLeft[_pid] = STOP }
  :: d_step { call[_pid] == REQUEST && acceptsRenewal(_pid) -> write(_pid, FIRST, callArmed[_pid]); call[_pid] = ANSWER }
  :: d_step {
       call[_pid] == ANSWER ->
#ifdef FROM_ANSWER
       callLeft[_pid] = STOP;
#endif
       permitLeft = (callLeft[_pid] > permitLeft -> callLeft[_pid] : permitLeft);
       endCall(_pid)
     }
  :: d_step { call[_pid] != NONE -> endCall(_pid) }
  :: d_step {
       !isUnchanged[_pid] ->
       isKnown[_pid] = true;
       isUnchanged[_pid] = true;
       seenArmed[_pid] = armed[_pid];
       seenHolder[_pid] = holder[_pid];
       idle[_pid] = 0
     }
  od
}

active proctype home() {
end:
  do
  :: d_step { !isFenced -> isFenced = true }
  /* A restart: the permits are gone, and the containers with them. */
  :: d_step { permitLeft > 0 -> permitLeft = 0 }
  /* `skein unprotect --force`. The standby is down, so it remembers nothing, and it has not begun to take over. */
  :: d_step {
       !isEnded && holder[THIRD] == FIRST ->
       isEnded = true;
       isEndPending = true;
       forget(THIRD);
       forget(OWN)
     }
  :: d_step {
       isEndPending && holder[THIRD] == FIRST ->
#ifdef END_BY_RENEWAL
       write(THIRD, FIRST, false);
#else
       write(THIRD, ENDED, false);
#endif
       isEndPending = false
     }
#ifdef NO_RETRY
  :: d_step { isEndPending -> isEndPending = false }
#endif
  od
}

active proctype standby() {
end:
  do
  :: d_step {
       isIdle(THIRD) && isIdle(OWN) && seenHolder[THIRD] == FIRST && looksArmed && acceptsTake(THIRD) ->
       write(THIRD, STANDBY, false)
     }
  :: d_step { seenHolder[THIRD] == STANDBY && isIdle(OWN) && acceptsTake(OWN) -> write(OWN, STANDBY, false) }
  :: d_step { hasTakenAll && !hasStarted -> hasStarted = true }
  :: d_step { isKnown[THIRD] || isKnown[OWN] -> forget(THIRD); forget(OWN) }
  od
}

/*
 * The one assumption about the network: while the home retries its message, it reaches the third site before the standby
 * has watched that site for TAKE. Otherwise nobody can know, which is the risk that --force accepts.
 */
active proctype tick() {
end:
  do
  :: d_step {
       !(isEndPending && idle[THIRD] == TAKE - 1) ->
       permitLeft = (permitLeft > 0 -> permitLeft - 1 : 0);
       age(THIRD);
       age(OWN)
     }
  od
}

active proctype property() {
end:
  atomic { hasStarted && homeRuns -> assert(false) }
}
