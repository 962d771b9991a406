/*
 * One owner record for a group of volumes (ADR 74; groups.ts and group-writer.ts in src/node/volumes/replicated).
 * volume-lease.pml checks a single Lease, which a formed group is. This model checks how two volumes enter and leave a group.
 *
 * The Lease of volume A is the record. B is a member while both Leases have the same mark. The Leases are read one after
 * the other, every write names the version that it is based on, and an agent can restart between any two steps while its
 * writers run on. A machine can reboot at any time, so the whole cluster can. Any node may take an expired Lease, as it
 * may when the holder's Node was deleted. A clone is a node like any other here.
 *
 * It asserts that each volume has one writer, that a member is written only by the holder of the record, and that the
 * member's own Lease names its writer, on which earlier releases and the deletion of the record rely.
 *
 * check: pass
 * check: fail -DMEMBER_FIRST     the member is marked before the record lists it
 * check: fail -DNO_MIRROR        a pod gets a member before that member's Lease names the new holder
 * check: fail -DLATE_MIRROR      a former holder overwrites the mirror of a later term
 * check: fail -DLOUD_MIRROR      a mirror expires by its age, without a challenge
 * check: fail -DIGNORE_RECORD    a restarted agent renews a member's own Lease
 */
#define NOBODY 9
#define A 0
#define B 1
/* In ticks of 8 s. Requests take no time here. */
#define STOP 1
#define TAKE 1
#define MAX_TERM 4

typedef Lease { byte holder; byte term = 1; byte mark; byte idle; bool quiet }
Lease lease[2];

mtype = { ready, reading, surveyed, forming, dissolving };
typedef Node {
  mtype step = ready;
  bool current[2];    /* the version that it last read or wrote is the newest */
  byte mark;          /* of B, and after the survey that of the group, or 0 */
  byte term;          /* of the record, when it holds the group */
  bool holds[2];
  bool mirrored;
  bool runs[2];       /* a container has the volume */
  byte left[2]        /* until that container is frozen */
}
Node n[2];
hidden byte k;

#define me n[_pid]
#define IS_MEMBER (lease[B].mark != 0 && lease[B].mark == lease[A].mark)
#define WRITES(i, v) (n[i].runs[v] && n[i].left[v] > 0)
#define IS_FREE(v) (me.current[v] && lease[v].term < MAX_TERM && \
  (lease[v].holder == NOBODY || !lease[v].quiet && lease[v].idle >= TAKE))
#define HOLDS_GROUP (me.step == ready && me.mark != 0 && me.holds[A])
#define HOLDS_ALONE(v) (me.step == ready && me.mark == 0 && me.holds[v])
#define NEXT_TERM ((lease[A].term > lease[B].term -> lease[A].term : lease[B].term) + 1)
#ifdef LATE_MIRROR
#define IS_NOT_LATE true
#else
#define IS_NOT_LATE (lease[B].term <= me.term)
#endif
#ifdef NO_MIRROR
#define IS_MIRRORED true
#else
#define IS_MIRRORED me.mirrored
#endif

inline write(v, newMark) {
  lease[v].holder = _pid; lease[v].mark = newMark; lease[v].idle = 0; lease[v].quiet = false; n[1 - _pid].current[v] = false
}
inline mirror() {
  write(B, me.mark); lease[B].term = me.term;
#ifndef LOUD_MIRROR
  lease[B].quiet = true
#endif
}
inline forget() {
  me.step = ready; me.mark = 0; me.term = 0; me.mirrored = false;
  me.holds[A] = false; me.holds[B] = false; me.current[A] = false; me.current[B] = false
}
inline takeAlone(v) { me.runs[v] = false; write(v, 0); lease[v].term++; me.left[v] = STOP }

active [2] proctype node() {
end:
  do
  /* The agent restarts, or ends its renewals to read the Leases again. */
  :: d_step { forget(); me.step = reading; me.current[B] = true; me.mark = lease[B].mark }
  :: d_step { me.step == reading -> me.step = surveyed; me.current[A] = true; me.mark = (me.mark == lease[A].mark -> me.mark : 0) }
  /* The pod ends, or the machine reboots. */
  :: d_step { me.runs[A] = false; me.runs[B] = false }

  /* Taking is one write, for a group too. */
  :: d_step { me.step == surveyed && me.mark != 0 && IS_FREE(A) ->
       me.runs[A] = false; me.runs[B] = false; write(A, me.mark); lease[A].term++ }
  :: d_step { me.step == surveyed && me.mark == 0 && IS_FREE(A) -> takeAlone(A) }
  :: d_step { me.step == surveyed && me.mark == 0 && IS_FREE(B) -> takeAlone(B) }
  /* A challenge. */
  :: d_step { me.step == surveyed && me.mark == 0 && me.current[B] && lease[B].quiet ->
       lease[B].quiet = false; lease[B].idle = 0; n[1 - _pid].current[B] = false }
  /* It goes on with the Leases that name it. */
  :: d_step { me.step == surveyed ->
#ifdef IGNORE_RECORD
       me.mark = (lease[A].holder == _pid -> me.mark : 0);
#endif
       me.step = ready; me.term = (me.mark != 0 -> lease[A].term : 0);
       me.holds[A] = me.current[A] && lease[A].holder == _pid;
       me.holds[B] = me.mark == 0 && me.current[B] && lease[B].holder == _pid }

  :: d_step { HOLDS_ALONE(A) && me.current[A] -> write(A, 0); me.left[A] = STOP; me.runs[A] = true }
  :: d_step { HOLDS_ALONE(B) && me.current[B] ->
       /* Otherwise B would keep writes that A has lost in a failover. */
       assert(!IS_MEMBER || lease[A].holder == _pid);
       write(B, 0); me.left[B] = STOP; me.runs[B] = true }
  :: d_step { HOLDS_GROUP && me.current[A] -> write(A, me.mark); me.left[A] = STOP; me.left[B] = STOP }
  :: d_step { HOLDS_GROUP && lease[B].mark == me.mark && IS_NOT_LATE -> mirror(); me.current[B] = true; me.mirrored = true }
  :: d_step { HOLDS_GROUP && me.left[A] > 0 && IS_MIRRORED -> me.runs[A] = true; me.runs[B] = true }
  /* Releasing and giving up are one write. */
  :: d_step { HOLDS_GROUP && me.current[A] && !me.runs[A] && !me.runs[B] ->
       write(A, me.mark); lease[A].holder = NOBODY; me.left[A] = 0; me.left[B] = 0; forget() }

  /* Forming: the member's write decides. */
#ifdef MEMBER_FIRST
  :: d_step { HOLDS_ALONE(A) && HOLDS_ALONE(B) && me.current[B] && NEXT_TERM < MAX_TERM ->
       me.step = forming; me.term = NEXT_TERM; me.mark = me.term; mirror() }
  :: d_step { me.step == forming && me.current[A] -> write(A, me.mark); lease[A].term = me.term; forget() }
#else
  :: d_step { HOLDS_ALONE(A) && HOLDS_ALONE(B) && me.current[A] && NEXT_TERM < MAX_TERM ->
       me.step = forming; me.term = NEXT_TERM; me.mark = me.term; write(A, me.mark); lease[A].term = me.term }
  :: d_step { me.step == forming && me.current[B] -> mirror(); forget() }
#endif
  /* Dissolving: the record's write decides. Deleting the record has the same effect on B. */
  :: d_step { HOLDS_GROUP && me.mirrored -> me.step = dissolving }
  :: d_step { me.step == dissolving && me.current[A] -> write(A, 0); forget() }
  od
}

active proctype time() {
end:
  do
  :: d_step {
       for (k : 0 .. 1) {
         lease[k].idle = (lease[k].idle < TAKE -> lease[k].idle + 1 : TAKE);
         n[k].left[A] = (n[k].left[A] > 0 -> n[k].left[A] - 1 : 0);
         n[k].left[B] = (n[k].left[B] > 0 -> n[k].left[B] - 1 : 0)
       }
       skip }
  :: assert(!(WRITES(0, A) && WRITES(1, A)) && !(WRITES(0, B) && WRITES(1, B)))
  :: assert(!IS_MEMBER || (!WRITES(0, B) || lease[A].holder == 0) && (!WRITES(1, B) || lease[A].holder == 1))
  :: assert((!WRITES(0, B) || lease[B].holder == 0) && (!WRITES(1, B) || lease[B].holder == 1))
  od
}
