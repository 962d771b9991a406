/*
 * Groups of volumes at level 1, where each member's Lease mirrors the record (src/volumes/replicated/mirrors.ts). It goes
 * with that file. volume-group.pml has the groups of level 2.
 *
 * One pod has the volumes in the bit set PART, which includes the first, and another pod has the rest. A node merges their
 * groups and splits them again. A group is read at one instant, and every write names the version that it is based on. An
 * agent can pause or restart between any two steps while its writers run on, and after a reboot it takes its own Leases. Any node
 * may take an expired Lease, as it may when the holder's Node was deleted. One volume may be deleted.
 *
 * It asserts that the volumes of a pod always have one record, so that no failover takes only some of them, and that the
 * writer of a volume is named both by that record and by the volume's own Lease, on which 0.5.0 relies.
 *
 * Only runs with TIMED have a clock. In the others a Lease can be taken at any time, and writers are checked at each renewal.
 *
 * check: pass -DN=2 -DTIMED      two volumes form their first group
 * check: pass -DPART=1           a volume joins a group and becomes its record
 * check: pass -DPART=3           a volume joins a group
 * check: pass -DPART=5
 * check: pass -DN=4 -DPART=3     two groups, in each order of their names
 * check: pass -DN=4 -DPART=5
 * check: pass -DN=4 -DPART=9
 * check: fail -DDISSOLVE         a group is dissolved in order to join another
 * check: fail -DNO_MIRROR        a pod gets a member before that member's Lease names the new holder
 * check: fail -DLATE_MIRROR      a former holder overwrites the mirror of a later term
 * check: fail -DN=2 -DTIMED -DLOUD_MIRROR    a mirror expires by its age, without a challenge
 * check: fail -DMEMBER_FIRST     a group links to the record before the record links to it
 * check: fail -DIGNORE_RECORD    a restarted agent renews a member's own Lease
 * check: fail -DTHAW_ALL         a renewal covers a member that links only to its former record, which can be deleted
 * check: fail -DUNSETTLED        a merge begins while links of the last split are left
 * check: fail -DN=4 -DPART=3 -DANY_ORDER    the mirrors are written in any order
 */
#ifndef N
#define N 3
#endif
#ifndef PART
#define PART 1
#endif
#ifndef MAX_TERM
#define MAX_TERM 2
#endif
#ifndef TIMED
#define TIMED 0
#endif
#define NOBODY 2
#define BIT(v) (1 << (v))
#define ALL (BIT(N) - 1)
#define REST (ALL - PART)
#define HAS(set, v) (((set) & BIT(v)) != 0)
#define FIRST(set) (HAS(set, 0) -> 0 : (HAS(set, 1) -> 1 : (HAS(set, 2) -> 2 : 3)))
#define LAST(set) (HAS(set, 3) -> 3 : (HAS(set, 2) -> 2 : (HAS(set, 1) -> 1 : 0)))
#define PART_OF(v) (HAS(PART, v) -> PART : REST)

/* The links of a Lease include its own volume here. */
typedef Lease { byte holder; byte term; byte links; bool isExpired; bool isQuiet }
Lease lease[4];
byte exists = ALL;
/* By volume, its record. It follows from the links. */
byte record[4];

mtype = { idle, surveyed, holding, merging, joining, splitting };
/* A node works on one group at a time. All but `step` and `term` are sets of volumes. */
typedef Node {
  mtype step = idle;
  byte group;
  byte term;
  byte current;       /* the version that it last read or wrote is the newest */
  byte due;           /* the mirrors that it has yet to write */
  byte indirect;      /* the members that do not link to the record yet */
  byte runs;          /* a container has the volume */
  byte thawed         /* until the next tick */
}
Node n[2];
hidden byte u, v, w;

#define me n[self]
#define ROOT FIRST(me.group)
#define IS_CURRENT HAS(me.current, ROOT)
#define LINKS(from, to) HAS(lease[from].links, to)
#define IS_FREE(one) (!TIMED || lease[one].holder == NOBODY || !lease[one].isQuiet && lease[one].isExpired)
#ifdef UNSETTLED
#define IS_SETTLED(one) (one >= N || lease[one].holder == self && record[one] == FIRST(PART_OF(one)))
#else
#define IS_SETTLED(one) (one >= N || lease[one].holder == self && lease[one].links == PART_OF(one) && \
  lease[one].term == lease[record[one]].term)
#endif
#ifdef LATE_MIRROR
#define MAY_REWRITE(one) LINKS(one, ROOT)
#else
#define MAY_REWRITE(one) ((HAS(me.current, one) || LINKS(one, ROOT)) && lease[one].term <= me.term)
#endif
#ifdef NO_MIRROR
#define IS_MIRRORED true
#else
#define IS_MIRRORED (me.due == 0)
#endif
#define LATEST_TERM (lease[0].term > lease[FIRST(REST)].term -> lease[0].term : lease[FIRST(REST)].term)

inline check() {
  for (v : 0 .. N - 1) {
    record[v] = v;
    for (u : 0 .. N - 1) {
      record[v] = (record[v] == v && u < v && LINKS(v, u) && LINKS(u, v) && LINKS(record[u], v) -> record[u] : record[v])
    }
    assert(!HAS(exists, v) || record[v] == record[FIRST(PART_OF(v) & exists)]);
    for (u : 0 .. 1) {
      assert(!HAS(n[u].runs & n[u].thawed & exists, v) || lease[v].holder == u && lease[record[v]].holder == u)
    }
  }
  skip
}
inline touch(one) { lease[one].isExpired = false; lease[one].isQuiet = false; n[1 - self].current = n[1 - self].current & ~BIT(one) }
inline write(one, set) { w = one; lease[w].links = set; lease[w].holder = self; lease[w].term = me.term; touch(w) }
inline mirror(one, set) {
  write(one, set); me.due = me.due & ~BIT(w); me.current = me.current & ~BIT(w); me.indirect = me.indirect & ~BIT(w);
#ifndef LOUD_MIRROR
  lease[w].isQuiet = TIMED;
#endif
  check()
}
/* A pod gets the volumes as early as it can. */
inline renew() {
  write(ROOT, me.group); me.step = holding; me.thawed = me.thawed | me.group & ~me.indirect;
  me.runs = me.runs | (IS_MIRRORED -> me.group : 0);
  check(); me.thawed = (TIMED -> me.thawed : 0)
}
inline forget() { me.step = idle; me.group = 0; me.term = 0; me.current = 0; me.due = 0; me.indirect = 0 }
inline survey(one) {
  forget(); me.step = surveyed; w = record[one]; me.term = lease[w].term;
  for (v : 0 .. N - 1) { me.group = me.group | (record[v] == w -> BIT(v) : 0) }
  for (v : 0 .. N - 1) {
#ifndef THAW_ALL
    me.indirect = me.indirect | (HAS(me.group, v) && !LINKS(v, w) -> BIT(v) : 0);
#endif
    me.due = me.due | (v != w && HAS(me.group, v) &&
      (lease[v].links != me.group || lease[v].holder != lease[w].holder || lease[v].term != me.term) -> BIT(v) : 0)
  }
  me.current = me.due | BIT(w)
}

proctype node(bit self) {
end:
  do
  /* The agent restarts, or ends its renewals to read the Leases again. */
  :: d_step { (PART & exists) != 0 -> survey(FIRST(PART & exists)) }
  :: d_step { (REST & exists) != 0 -> survey(FIRST(REST & exists)) }
#ifdef IGNORE_RECORD
  :: d_step { HAS(exists, N - 1) -> survey(N - 1); me.group = BIT(N - 1) }
#endif

  /* A challenge. */
  :: d_step { me.step == surveyed && IS_CURRENT && lease[ROOT].isQuiet -> touch(ROOT) }
  /* Taking is one write. */
  :: d_step { me.step == surveyed && IS_CURRENT && IS_FREE(ROOT) && me.term < MAX_TERM ->
       me.runs = me.runs & ~me.group; me.term++; me.due = me.group - BIT(ROOT); renew() }
  :: d_step { (me.step == surveyed || me.step == holding) && IS_CURRENT && lease[ROOT].holder == self -> renew() }
  :: d_step { me.step == holding && me.due != 0 && MAY_REWRITE(FIRST(me.due)) -> mirror(FIRST(me.due), me.group) }
#ifdef ANY_ORDER
  :: d_step { me.step == holding && me.due != 0 && MAY_REWRITE(LAST(me.due)) -> mirror(LAST(me.due), me.group) }
#endif
  /* Releasing and giving up are one write. */
  :: d_step { TIMED && me.step == holding && IS_CURRENT ->
       touch(ROOT); me.runs = me.runs & ~me.group; lease[ROOT].holder = NOBODY; me.thawed = me.thawed & ~me.group; forget() }

  /* Merging: the write to the second record decides. */
  :: d_step { exists == ALL && IS_SETTLED(0) && IS_SETTLED(1) && IS_SETTLED(2) && IS_SETTLED(3) && LATEST_TERM < MAX_TERM ->
       forget(); me.step = merging; me.current = BIT(0) | BIT(FIRST(REST)); me.term = LATEST_TERM + 1 }
#ifdef DISSOLVE
  :: d_step { me.step == merging && HAS(me.current, FIRST(REST)) -> write(FIRST(REST), 0); check() }
#endif
#ifdef MEMBER_FIRST
  :: d_step { me.step == merging && HAS(me.current, FIRST(REST)) -> me.step = joining; mirror(FIRST(REST), REST | 1) }
  :: d_step { me.step == joining && HAS(me.current, 0) -> write(0, ALL); forget(); check() }
#else
  :: d_step { me.step == merging && HAS(me.current, 0) -> me.step = joining; write(0, ALL); check() }
  :: d_step { me.step == joining && HAS(me.current, FIRST(REST)) -> mirror(FIRST(REST), REST | 1); forget() }
#endif
  /* Splitting: the write to the record decides. */
  :: d_step { me.step == holding && me.due == 0 && (me.group & PART) != 0 && (me.group & REST) != 0 ->
       me.step = splitting; me.due = me.group - BIT(ROOT) }
  :: d_step { me.step == splitting && me.due != 0 && MAY_REWRITE(LAST(me.due)) ->
       mirror(LAST(me.due), me.group & PART_OF(w) | BIT(ROOT)) }
  :: d_step { me.step == splitting && me.due == 0 && IS_CURRENT -> write(ROOT, me.group & PART_OF(w)); forget(); check() }
  od
}

inline delete(one) {
  exists == ALL && one < N ->
  exists = ALL - BIT(one); lease[one].links = 0; lease[one].holder = NOBODY; lease[one].term = 0; lease[one].isQuiet = true;
  lease[one].isExpired = false; n[0].current = n[0].current & exists; n[1].current = n[1].current & exists; check()
}

init {
  d_step {
    for (v : 0 .. N - 1) { lease[v].links = PART_OF(v); lease[v].isQuiet = TIMED && v != FIRST(PART_OF(v)) }
    check()
  }
  atomic { run node(0); run node(1) }
end:
  do
  /* A tick is 8 s: writers are frozen, and Leases expire. Requests take no time here. */
  :: d_step { TIMED -> for (v : 0 .. N - 1) { lease[v].isExpired = !lease[v].isQuiet } n[0].thawed = 0; n[1].thawed = 0 }
  :: d_step { delete(0) }
  :: d_step { delete(1) }
  :: d_step { delete(2) }
  :: d_step { delete(3) }
  od
}
