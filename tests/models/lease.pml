/*
 * The lease rules of docs/design/replication.md, for one shard on three nodes: no two nodes serve at once.
 * README.md explains the abstractions. Run it with scripts/check_model.sh.
 *
 * This model has clocks but no logs. Its structure is that of replication.pml.
 */

/* ---- Parameters, read from the environment ---- */

hidden byte MIN_IN_SYNC; /* replication.min_in_sync: 1 or 2 */
hidden byte CHANGES;     /* the number of changes of the record in etcd */
hidden short ERRORS;     /* the set of planted errors, as a bit mask */

#define planted(error) has(ERRORS, error)

#define FOLLOWER_DOES_NOT_WAIT 1 /* a follower answers a new leader at once */
#define WINNER_DOES_NOT_WAIT   2 /* a new leader starts although it has just answered the old one */
#define WAIT_FOR_LAST_LEADER   3 /* a node remembers only the last leader that it has heard from */
#define JOINER_NOT_IN_LEASE    4 /* the lease ignores a replica whose addition has no result yet */
#define EARLY_REMOVAL          5 /* a new leader removes a member at once, before its first entry has committed */
#define SURVIVOR_DROPS_OTHERS  6 /* a member that takes over alone removes the other members */

/* Times, in ticks. Only their order matters: 1 s, 1.5 s, 3 s and 3.5 s by default. */
#define QUORUM_LEASE 1
#define WAIT         2
#define MEMBER_LEASE 3
#define HOLD         4

#define NODES 3
#define ALL   7
#define NONE  0
#define only(i)      (1 << (i))
#define has(set, i)  (((set) >> (i)) & 1)
#define covers(a, b) (((a) & (b)) == (b))
#define count(set)   (has(set, 0) + has(set, 1) + has(set, 2))

/* ---- State. Each timer holds the number of ticks that remain. ---- */

typedef Record {
  byte version; /* 0 in an unused variable */
  byte epoch;
  byte members
}

typedef Node {
  byte promised;    /* the highest epoch in the WAL */
  byte wait[NODES]; /* a timer that starts when this node answers that leader, or starts */
  Record reply;     /* a successful CAS or a handover, of which the node has not heard yet */

  /* Only while the node leads. */
  Record view;
  byte joining;
  byte answered;     /* the nodes that have the first entry of the epoch */
  bool committed;    /* true once that entry has committed */
  byte hold;         /* a timer that starts with the epoch */
  byte lease[NODES]  /* a timer that starts when the leader sends a heartbeat which that node answers */
}

Node node[NODES];
Record etcd;
byte committed_epoch, committed_leader; /* of the last first entry that has committed */

hidden byte i, j;
hidden Record no_record;

#define me       node[n]
#define leads(n) (node[n].view.version != 0)

inline assign(to, from) { to.version = from.version; to.epoch = from.epoch; to.members = from.members }
inline count_down(timer) { timer = (timer > 0 -> timer - 1 : 0) }

inline tick() {
  printf("time passes\n");
  for (i : 0 .. NODES - 1) {
    count_down(node[i].hold);
    for (j : 0 .. NODES - 1) { count_down(node[i].wait[j]); count_down(node[i].lease[j]) }
  }
}

/* ---- The lease ---- */

#define followers(n) ((node[n].view.members | (planted(JOINER_NOT_IN_LEASE) -> NONE : node[n].joining)) & ~only(n))
#define silent(n, f, ticks) (has(followers(n), f) && MEMBER_LEASE - node[n].lease[f] >= ticks)
#define count_silent(n, ticks) (silent(n, 0, ticks) + silent(n, 1, ticks) + silent(n, 2, ticks))
#define serves(n) \
  (node[n].committed && count_silent(n, QUORUM_LEASE) < MIN_IN_SYNC && count_silent(n, MEMBER_LEASE) == 0)

/* True if node n has not answered any node outside the new in-sync set for WAIT ticks. */
#define waited_for(n, members, l) (has(members, l) || node[n].wait[l] == 0)
#define has_waited(n, members) (waited_for(n, members, 0) && waited_for(n, members, 1) && waited_for(n, members, 2))

/* Follower f answers a heartbeat of leader n. A delay would only shorten the lease. */
#define can_answer(n, f) \
  (leads(n) && !leads(f) && me.view.epoch >= node[f].promised && \
   (me.view.epoch == node[f].promised || has_waited(f, me.view.members) || planted(FOLLOWER_DOES_NOT_WAIT)))
inline answer(n, f) {
  printf("node %d answers node %d\n", f, n);
  for (i : 0 .. NODES - 1) { node[f].wait[i] = (me.committed || planted(WAIT_FOR_LAST_LEADER) -> 0 : node[f].wait[i]) }
  node[f].wait[n] = WAIT;
  node[f].promised = me.view.epoch;
  me.lease[f] = MEMBER_LEASE;
  me.answered = me.answered | only(f)
}

#define can_commit(n) (leads(n) && !me.committed && covers(me.answered, me.view.members | me.joining))
inline commit(n) {
  printf("node %d commits its first entry\n", n);
  me.committed = true;
  committed_epoch = me.view.epoch;
  committed_leader = n;
  me.hold = 0
}

/* ---- Changes of the record ---- */

inline store(n, new_epoch, new_members) {
  etcd.version++;
  etcd.epoch = new_epoch;
  etcd.members = new_members;
  printf("etcd has version %d: epoch %d, leader %d, members %d\n", etcd.version, etcd.epoch, n, etcd.members);
  assign(node[n].reply, etcd)
}

#define may_change (etcd.version <= CHANGES)
#define predecessor_answered(n) (committed_epoch + 1 == me.view.epoch && has(me.answered, committed_leader))
#define can_change(n) \
  (may_change && me.view.version == etcd.version && (me.hold == 0 || predecessor_answered(n) || planted(EARLY_REMOVAL)))
#define can_remove(n, f)    (can_change(n) && has(etcd.members, f) && count(etcd.members) > MIN_IN_SYNC)
#define can_add(n, f)       (can_change(n) && has(me.answered & ~etcd.members, f))
#define can_hand_over(n, f) (can_change(n) && has(etcd.members, f) && me.committed)

#define can_learn(n) (leads(n) && me.reply.epoch == me.view.epoch)
inline learn(n) {
  printf("node %d learns version %d\n", n, me.reply.version);
  assign(me.view, me.reply);
  assign(me.reply, no_record);
  me.joining = NONE
}

/* Grants can be stale, so their timeouts prove nothing: any quorum of members that do not lead can claim. */
#define leaders (leads(0) | leads(1) << 1 | leads(2) << 2)
#define can_claim(quorum) (may_change && covers(etcd.members & ~leaders, quorum) && count(quorum) >= MIN_IN_SYNC)

/* So can any one member, if it keeps the in-sync set as it is. */
#define can_take_over(n) (may_change && has(etcd.members & ~leaders, n))

#define can_lead(n) \
  (!leads(n) && me.reply.epoch > me.promised && (has_waited(n, me.reply.members) || planted(WINNER_DOES_NOT_WAIT)))
inline lead(n) {
  printf("node %d leads epoch %d\n", n, me.reply.epoch);
  assign(me.view, me.reply);
  assign(me.reply, no_record);
  me.promised = me.view.epoch;
  me.answered = only(n);
  me.hold = HOLD
}

inline step_down(n) {
  printf("node %d does not lead\n", n);
  assign(me.view, no_record);
  assign(me.reply, no_record);
  me.joining = NONE;
  me.answered = NONE;
  me.committed = false;
  me.hold = 0;
  for (i : 0 .. NODES - 1) { me.lease[i] = 0 }
}

/* ---- All behaviors. A restart is a step_down() that starts all `wait` timers, which only delays the node. ---- */

#define STEP(condition, effect) :: d_step { condition -> effect; skip }

proctype OneNode(byte n) {
  do
  STEP(can_commit(n), commit(n))
  STEP(can_learn(n), learn(n))
  STEP(can_claim(only(n)), store(n, etcd.epoch + 1, only(n)))
  STEP(can_claim(ALL), store(n, etcd.epoch + 1, ALL))
  STEP(can_take_over(n), store(n, etcd.epoch + 1, etcd.members))
  STEP(can_take_over(n) && planted(SURVIVOR_DROPS_OTHERS), store(n, etcd.epoch + 1, only(n)))
  STEP(can_lead(n), lead(n))
  STEP(leads(n), step_down(n))
  od
}

proctype TwoNodes(byte n, f) {
  do
  STEP(can_answer(n, f), answer(n, f))
  STEP(can_remove(n, f), store(n, etcd.epoch, etcd.members & ~only(f)))
  STEP(can_add(n, f), me.joining = only(f); store(n, etcd.epoch, etcd.members | only(f)))
  STEP(can_hand_over(n, f), store(f, etcd.epoch + 1, etcd.members))
  STEP(can_claim(only(n) | only(f)), store(n, etcd.epoch + 1, only(n) | only(f)))
  od
}

/* Node 0 leads epoch 1. Node 2 may be out of sync already. */
init {
  atomic {
    c_code {
      MIN_IN_SYNC = atoi(getenv("MIN_IN_SYNC"));
      CHANGES = atoi(getenv("CHANGES"));
      ERRORS = atoi(getenv("ERRORS"));
    };
    if
    :: etcd.members = only(0) | only(1)
    :: etcd.members = ALL
    fi;
    printf("the initial members are %d\n", etcd.members);
    etcd.version = 1;
    etcd.epoch = 1;
    assign(node[0].view, etcd);
    node[0].answered = only(0);
    node[0].promised = 1; node[1].promised = 1; node[2].promised = 1;
    run OneNode(0); run TwoNodes(0, 1); run TwoNodes(0, 2);
    run OneNode(1); run TwoNodes(1, 0); run TwoNodes(1, 2);
    run OneNode(2); run TwoNodes(2, 0); run TwoNodes(2, 1)
  };
  do
  STEP(true, tick())
  STEP(serves(0) + serves(1) + serves(2) > 1, assert(false)) /* the invariant */
  od
}
