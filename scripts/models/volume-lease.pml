/*
 * The Lease of a replicated volume (ADR 48; lease-plan.ts, held-lease.ts and local-replica.ts in src/volumes/replicated).
 * The store is assumed to give compare-and-set. The model has two halves, which are checked separately to keep them small.
 *
 * WRITERS has time, delayed and lost requests, reboots, a clone and the two-peer rule. It asserts that there is one writer, and
 * that a writer which was frozen at its deadline never continues after another machine has had the Lease. With QUIET, a
 * holder may keep the Lease by reads (liveness.ts), and others must challenge it first. Every machine can reboot at any time, which
 * includes a restart of the whole cluster.
 *
 * check: pass -DWRITERS -DCLONE
 * check: pass -DWRITERS -DTWO_PEERS
 * check: pass -DWRITERS -DQUIET -DCLONE
 * check: fail -DWRITERS -DQUIET -DNO_CHALLENGE           a quiet Lease is taken because of its age
 * check: fail -DWRITERS -DQUIET -DIGNORE_CHALLENGE       a proof counts although the Lease has changed
 * check: fail -DWRITERS -DQUIET -DCOUNT_FROM_ANSWER      the same fault as below, for proofs too
 * check: fail -DWRITERS -DQUIET -DCLONE -DQUIET_RECEIPT  a new boot counts its uptime although the Lease is quiet
 * check: fail -DWRITERS -DNO_COMPARE                     a write does not name the version that it is based on
 * check: fail -DWRITERS -DCOUNT_FROM_ANSWER              the holder's deadline starts with the answer, not the request
 * check: fail -DWRITERS -DKEEP_FROZEN                    a new term thaws the writers of an earlier one
 * check: fail -DWRITERS -DTHAW_ON_READ                   reading its own name in the Lease is enough to thaw
 * check: fail -DWRITERS -DCLONE -DNO_INSTANCE            the Lease names only the node
 * check: fail -DWRITERS -DCLONE -DNO_RECEIPT             a new boot counts its uptime without a receipt
 * check: fail -DWRITERS -DTWO_PEERS -DNO_MARK            others ignore the mark "unfenced"
 * check: fail -DWRITERS -DTWO_PEERS -DEARLY_UNFENCE      the deadline is removed before the mark is written
 * check: fail -DWRITERS -DTWO_PEERS -DLATE_FENCE         the deadline is set again after the mark is removed
 * check: fail -DWRITERS -DTWO_PEERS -DCLONE              the limit that ADR 48 states: a clone of an unfenced holder
 *
 * DATA has contents, snapshots, lineages, late copies and a restored disk image, but no time: any node may take over at any
 * moment, and the former holder may go on writing. It asserts that a new term starts from all data that the Lease promised, that
 * a restored disk first offers the volume to newer copies, and that a copy replaces only data that it contains or that is in the trash.
 *
 * check: pass -DDATA -DNODES=3
 * check: pass -DDATA -DNODES=2 -DROLLBACK
 * check: fail -DDATA -DNODES=3 -DNO_LEAST                any copy may take over
 * check: fail -DDATA -DNODES=3 -DNO_NEW_LEAST            a failover leaves the least snapshot as it was
 * check: fail -DDATA -DNODES=2 -DNO_LINEAGE              a lower snapshot number counts as an ancestor
 * check: fail -DDATA -DNODES=2 -DNO_TRASH                a stale writer's volume is dropped
 * check: fail -DDATA -DNODES=2 -DROLLBACK -DNO_HEAD      the holder does not compare its disk with the head
 * check: fail -DDATA -DNODES=2 -DROLLBACK -DSEND_FIRST   a snapshot is sent before the Lease records it
 *
 * Not modelled: clock drift, deleted Nodes and Leases, forced peer removal, memory images, and a read-only pool.
 * Groups are in volume-group.pml.
 */
#define NOBODY 9

#ifdef WRITERS
/* In ticks of 4 s. */
#define STOP 2
#define TAKE 3

/* Machine 2 is a clone of machine 0. */
#define NODE(m) ((m) % 2)
#define MACHINES 3

mtype = { none, sent, committed, asked, proven };

/* The Lease. `author` is the machine whose current boot wrote it, and `idle` is the age of this version. */
byte holder = NOBODY, author = NOBODY, idle;
bool marked, quiet, challenged;

typedef Machine {
  bool on;
  byte uptime;
  bool holds;
  bool unfenced;
  byte left;          /* until its writers are frozen */
  bool stale;         /* another machine has written the Lease since its writers started */
  bool current;       /* the version that it last read or wrote is the newest */
  bool receipt;       /* its disk has the renewTime of the newest version */
  mtype request = none;
  bool marks;         /* the request has the mark */
  bool rests;         /* the request makes the Lease quiet */
  byte age;           /* of the request */
  bool orphaned;      /* the request is from an earlier boot */
}
Machine m[MACHINES];
/* The clone's disk has the receipt of the request that machine 0 has in flight. */
bool clonedRequest;
hidden byte k;

#define me m[_pid]
#define WRITES(i) (m[i].holds && (m[i].left > 0 || m[i].unfenced))
#define IS_READY (me.on && me.request == none)

#ifdef NO_INSTANCE
#define IS_MINE (holder == NODE(_pid))
#else
#define IS_MINE (author == _pid)
#endif
#ifdef NO_RECEIPT
#define HAS_RECEIPT true
#else
#define HAS_RECEIPT me.receipt
#endif
#ifdef NO_MARK
#define IS_MARKED false
#else
#define IS_MARKED marked
#endif
#ifdef NO_COMPARE
#define IS_CURRENT true
#else
#define IS_CURRENT me.current
#endif

/* A challenge is followed by 10 s, of which the model uses 8. */
#ifdef NO_CHALLENGE
#define HAS_EXPIRED (idle >= TAKE)
#else
#define HAS_EXPIRED (!quiet && idle >= TAKE || challenged && idle >= STOP)
#endif
#ifdef QUIET_RECEIPT
#define COUNTS_UPTIME HAS_RECEIPT
#else
#define COUNTS_UPTIME (HAS_RECEIPT && !quiet)
#endif
#ifdef IGNORE_CHALLENGE
#define IS_UNCHANGED IS_MINE
#else
#define IS_UNCHANGED (me.current && !challenged)
#endif

#define MAY_TAKE (holder == NOBODY || \
  (holder == NODE(_pid) && !IS_MINE && (HAS_EXPIRED || (COUNTS_UPTIME && me.uptime >= TAKE))) || \
  (holder != NODE(_pid) && !IS_MARKED && HAS_EXPIRED))

inline stopWriters() { me.holds = false; me.unfenced = false; me.left = 0; me.stale = false }

inline endRequest() {
  me.request = none; me.marks = false; me.rests = false; me.age = 0; me.orphaned = false;
  clonedRequest = clonedRequest && _pid != 0
}

inline newVersion() {
  idle = 0; quiet = false; challenged = false;
  for (k : 0 .. MACHINES - 1) { m[k].current = false; m[k].receipt = false; m[k].stale = m[k].stale || (k != _pid && m[k].holds) }
}

active [MACHINES] proctype machine() {
  me.on = _pid < 2;
end:
  do
  :: d_step { IS_READY && MAY_TAKE ->
#ifdef KEEP_FROZEN
       me.holds = false;
#else
       stopWriters();
#endif
       me.current = true; me.request = sent }
  /* A renewal without the mark. */
  :: d_step { IS_READY && me.holds ->
#ifndef LATE_FENCE
       if
       :: me.unfenced -> me.unfenced = false; me.left = STOP
       :: else
       fi;
#endif
       me.request = sent }
#ifdef QUIET
  /* A renewal that makes the Lease quiet. */
  :: d_step { IS_READY && me.holds -> me.request = sent; me.rests = true }
  /* A proof is a read, which happens at some time between its request and its answer. */
  :: d_step { IS_READY && me.holds -> me.request = asked }
  :: d_step { me.request == asked && !me.orphaned && quiet && IS_UNCHANGED -> me.request = proven }
  :: d_step { me.request == proven && !me.orphaned ->
#ifdef COUNT_FROM_ANSWER
       me.left = STOP;
#else
       me.left = STOP - me.age;
#endif
       endRequest() }
  /* A challenge is a new version with the same renewTime. */
  :: d_step { IS_READY && !IS_MINE && quiet && !challenged ->
       challenged = true; idle = 0;
       for (k : 0 .. MACHINES - 1) { m[k].current = false }
       skip }
#endif
#ifdef TWO_PEERS
  /* A renewal with the mark. The holder's count of the peers may be wrong, so it may send one at any time. */
  :: d_step { IS_READY && me.holds ->
#ifdef EARLY_UNFENCE
       me.unfenced = true;
#endif
       me.request = sent; me.marks = true }
#endif
  :: d_step { me.request == sent && IS_CURRENT ->
       newVersion();
       holder = NODE(_pid); author = (me.orphaned -> NOBODY : _pid); marked = me.marks; quiet = me.rests;
       me.receipt = true; m[2].receipt = m[2].receipt || (_pid == 0 && clonedRequest);
       me.current = !me.orphaned; me.request = committed }
  :: d_step { me.request == committed && !me.orphaned ->
       me.holds = true; me.unfenced = me.marks;
#ifdef COUNT_FROM_ANSWER
       me.left = STOP;
#else
       me.left = STOP - me.age;
#endif
       endRequest() }
  /* The request or its answer is lost, or the answer is a conflict. */
  :: d_step { me.request != none -> me.current = me.current && me.request != committed && !me.orphaned; endRequest() }
  /* It reads the Lease. */
  :: d_step { IS_READY && IS_MINE -> me.holds = true; me.current = true }
#ifdef THAW_ON_READ
  :: d_step { IS_READY && IS_MINE && me.holds -> me.left = STOP }
#endif
  :: d_step { IS_READY && !IS_MINE -> stopWriters() }
  /* Release. */
  :: d_step { IS_READY && me.holds && me.current ->
       stopWriters(); newVersion(); holder = NOBODY; author = NOBODY; marked = false }
  /* Reboot. A request in flight may still arrive. */
  :: d_step { me.on && _pid != 1 ->
       stopWriters(); me.uptime = 0; me.orphaned = me.request != none;
       author = (author == _pid -> NOBODY : author) }
#ifdef CLONE
  :: d_step { !me.on -> me.on = true; me.receipt = m[0].receipt; clonedRequest = m[0].request == sent }
#endif
  od
}

active proctype time() {
end:
  do
  :: d_step {
       idle = (idle < TAKE -> idle + 1 : idle);
       for (k : 0 .. MACHINES - 1) {
         m[k].left = (m[k].left > 0 -> m[k].left - 1 : 0);
         m[k].age = (m[k].request != none && m[k].age < STOP -> m[k].age + 1 : m[k].age);
         m[k].uptime = (m[k].on && k != 1 && m[k].uptime < TAKE -> m[k].uptime + 1 : m[k].uptime)
       }
       skip }
  :: assert(WRITES(0) + WRITES(1) + WRITES(2) <= 1)
  :: assert(!(WRITES(0) && m[0].stale) && !(WRITES(1) && m[1].stale) && !(WRITES(2) && m[2].stale))
  od
}
#endif

#ifdef DATA
#define MAX_TERM 3
#define MAX_COUNT 2
#define MAX_WRITES 2

/* A snapshot number `term.count` is one byte, and 0 is no snapshot. Data is a set of writes, one bit each. */
#define NUMBER(t, c) ((t) * 4 + (c))
#define TERM(n) ((n) / 4)
#define COUNT(n) ((n) % 4)
#define CONTAINS(all, part) (((part) & ~(all)) == 0)

typedef Disk {
  bool hasVolume;
  byte volume;
  byte snapshot;                /* only the newest is kept */
  byte snapshotData;
  byte lineage[MAX_TERM + 1];   /* by term: its last snapshot, or 0 if the data did not come through that term */
}
Disk disk[NODES];
/* The term in which each node believes that it holds the Lease, or 0. */
byte tenure[NODES];

/* The Lease. */
byte holder = 0, term = 1, least;
bool released, outdated;
byte lineage[MAX_TERM + 1];

/* The copy in transit, which may arrive at any node at any later time. */
byte wire, wireData;
/* What the Lease has promised to keep. The protocol does not read it. */
byte promised;
byte writes;
#ifdef ROLLBACK
Disk image;
byte imageOf = NOBODY;
bool restored;
#endif
hidden byte k, head, dropped, isAncestor;

#define me disk[_pid]
#define IS_HOLDER (holder == _pid && !released && tenure[_pid] == term)
#define DESCENDS(n) ((n) != 0 && lineage[TERM(n)] != 0 && (TERM(n) == term || (n) <= lineage[TERM(n)]))
#ifdef NO_LEAST
#define IS_NEW_ENOUGH true
#else
#define IS_NEW_ENOUGH (me.snapshot >= least)
#endif
#define HAS_COPY(j) ((j) != _pid && (j) < NODES && TERM(disk[(j) % NODES].snapshot) == term)

inline copyDisk(to, from) {
  to.hasVolume = from.hasVolume; to.volume = from.volume; to.snapshot = from.snapshot; to.snapshotData = from.snapshotData;
  for (k : 0 .. MAX_TERM) { to.lineage[k] = from.lineage[k] }
}

/* `LocalReplica.makeWay`. Whatever is not in `dropped` goes to the trash. */
inline accept(number, data) {
#ifdef NO_LINEAGE
  isAncestor = me.snapshot != 0 && me.snapshot <= number;
#else
  isAncestor = DESCENDS(me.snapshot);
#endif
#ifdef NO_TRASH
  dropped = me.volume;
#else
  dropped = (isAncestor && me.volume == me.snapshotData -> me.volume : 0);
#endif
  /* A diverged snapshot is not kept beside the volume, which must contain it. */
  assert(!me.hasVolume || CONTAINS(me.volume, me.snapshotData));
  dropped = dropped | (isAncestor -> me.snapshotData : 0);
  if
  :: isAncestor && me.snapshot > number
  :: else -> me.snapshot = number; me.snapshotData = data
  fi;
  assert(CONTAINS(me.snapshotData, dropped));
  me.hasVolume = false; me.volume = 0; tenure[_pid] = 0;
  for (k : 0 .. MAX_TERM) { me.lineage[k] = lineage[k] }
}

/* `WriteLeases.take` and `continued`. */
inline beginTerm() {
  assert(CONTAINS(me.volume, promised));
  term++; holder = _pid; released = false; outdated = false; tenure[_pid] = term;
  for (k : 0 .. MAX_TERM) {
    if
    :: k == term -> me.lineage[k] = NUMBER(term, 0)
    :: k == TERM(me.snapshot) -> me.lineage[k] = me.snapshot
    :: k != term && k > TERM(me.snapshot) -> me.lineage[k] = 0
    :: else
    fi;
    lineage[k] = me.lineage[k]
  }
}

inline restoreVolume() { me.hasVolume = true; me.volume = me.snapshotData }

/* `CopyTracker.least`: the holder publishes what the copy on node j has. */
inline demand(j) { least = disk[j % NODES].snapshot; promised = promised | disk[j % NODES].snapshotData }

active [NODES] proctype node() {
  d_step {
    if
    :: _pid == 0 -> me.hasVolume = true; tenure[0] = 1; lineage[1] = NUMBER(1, 0); me.lineage[1] = NUMBER(1, 0)
    :: else
    fi
  }
end:
  do
  :: d_step { tenure[_pid] != 0 && writes < MAX_WRITES -> me.volume = me.volume | (1 << writes); writes++ }
  :: d_step { tenure[_pid] != 0 && me.snapshot < NUMBER(tenure[_pid], MAX_COUNT) &&
              (TERM(me.snapshot) < tenure[_pid] || me.volume != me.snapshotData) ->
       me.snapshot = (TERM(me.snapshot) < tenure[_pid] -> NUMBER(tenure[_pid], 1) : me.snapshot + 1);
       me.snapshotData = me.volume }
  /* Record, then send. */
  :: d_step { IS_HOLDER && TERM(me.snapshot) == term -> lineage[term] = me.snapshot; wire = me.snapshot; wireData = me.snapshotData }
#ifdef SEND_FIRST
  :: d_step { IS_HOLDER && TERM(me.snapshot) == term -> wire = me.snapshot; wireData = me.snapshotData }
#endif
  :: d_step { holder != _pid && DESCENDS(wire) && (TERM(me.snapshot) <= TERM(wire) || TERM(wire) == term) ->
       accept(wire, wireData); skip }
  :: d_step { IS_HOLDER && HAS_COPY(0) && disk[0].snapshot > least -> demand(0) }
  :: d_step { IS_HOLDER && HAS_COPY(1) && disk[1].snapshot > least -> demand(1) }
  :: d_step { IS_HOLDER && HAS_COPY(2) && disk[2 % NODES].snapshot > least -> demand(2) }
  /* Release, after the final snapshot has reached a copy. */
  :: d_step { IS_HOLDER && least == me.snapshot && TERM(least) == term && me.volume == me.snapshotData ->
       released = true; tenure[_pid] = 0 }
  /* Another node takes over: `planFor` and `leastAfterTaking`. */
  :: d_step { holder != _pid && term < MAX_TERM && me.snapshot != 0 && IS_NEW_ENOUGH ->
#ifndef NO_NEW_LEAST
       least = (released -> me.snapshot : NUMBER(term + 1, 0));
#endif
       restoreVolume(); beginTerm(); promised = me.volume }
  /* The node that the Lease names comes back: `planReturn`. A disk that lacks the head releases it: `rolledBackLease`. */
  :: d_step { holder == _pid && tenure[_pid] == 0 && term < MAX_TERM && (me.hasVolume || me.snapshot != 0) ->
       head = (COUNT(least) > 0 -> least : 0);
#ifndef NO_HEAD
       for (k : 1 .. MAX_TERM) { head = (COUNT(lineage[k]) > 0 && lineage[k] > head -> lineage[k] : head) }
#endif
       if
       :: me.snapshot < head && !outdated -> outdated = true; released = false; least = (least > head -> head : least)
       :: me.snapshot >= head || outdated && me.snapshot >= least ->
          if
          :: !me.hasVolume -> restoreVolume()
          :: else
          fi;
          for (k : 0 .. NODES - 1) { assert(outdated || !DESCENDS(disk[k].snapshot) || CONTAINS(me.volume, disk[k].snapshotData)) }
          beginTerm()
       :: else
       fi;
       skip }
  /* It reboots, or learns that it has lost the Lease. */
  :: tenure[_pid] = 0
#ifdef ROLLBACK
  :: d_step { imageOf == NOBODY -> copyDisk(image, me); imageOf = _pid }
  :: d_step { imageOf == _pid && !restored -> copyDisk(me, image); tenure[_pid] = 0; restored = true }
#endif
  od
}
#endif
