/* A write transaction without changes that the read lease confirms [A7], here called the check. check.py runs this model.

   One check is followed, beside two writes, which change something. It runs in the leader's host, or in a client, which has a lease on the
   write lock. A state of the database is the set of its writes, as bits in the order of their COMMITs. A write may time out as soon as it
   is sent. A deposed leader continues to grant the lock and to propose. A link may end without the client's knowledge.

   These assumptions are made, so the model needs neither logs nor clocks:
   1. A term begins when its no-op is committed. An older leader then commits nothing more, and begins no read lease (Raft, ReadIndex).
   2. A new leader finds the older read leases ended only when they are (read_leases.pml).
   3. No valid read lease lacks a released entry (read_leases.pml).
   4. The promise of a lock ends at the client before it ends at the server (promise_lock).
   5. A read lease ends before a voter that answered at its grant can be elected with an older version.
   6. Different sets of writes have different digests.

   Three choices keep the search small, and hide no violation. Nothing is sent after the check has begun, because the check need not see it.
   The reader and the release move only after the confirmation, because no earlier step depends on them. Dead variables are reset.

   FAULT plants one of the faults below. */

#ifndef FAULT
#define FAULT 0
#endif
#define NO_WAIT_FOR_COMMIT  (FAULT == 1) /* the check returns before what it has read is committed */
#define NO_WAIT_FOR_RELEASE (FAULT == 2) /* the check returns before what it has read is released */
#define WRITES_AT_ONCE      (FAULT == 3) /* a new leader grants the lock and proposes while older read leases last */
#define GRANTS_AT_ONCE      (FAULT == 4) /* a new leader delays only the proposal while older read leases last */
#define BESIDE_OLD_MEMBER   (FAULT == 5) /* a read lease confirms writes although a member lacks rule 9 */
#define BESIDE_SILENT_VOTER (FAULT == 6) /* a read lease confirms writes although a voter does not answer */
#define IGNORES_LEASE_END   (FAULT == 7) /* the check needs no valid read lease */
#define IGNORES_TERM        (FAULT == 8) /* the term of the read lease is not compared with that of the lock */
#define BREAKS_PROMISE      (FAULT == 9) /* the server releases a promised lock when the link ends */
#define IGNORES_PROMISE_END (FAULT == 10) /* the client relies on the lock after the end of the promise */
#define IGNORES_TIP         (FAULT == 11) /* the client does not compare its base with the server's tip */
#define PROMISES_CUT_TIP    (FAULT == 12) /* a leader that has stepped down promises a lock that it was granting */
#define HOST_NEED_NOT_LEAD  (FAULT == 13) /* the check in the host ignores that the leader has stepped down */
#define WITNESS_IN_HOST     (FAULT == 14) /* no fault: finds a check in a new leader's host that reads a proposal and succeeds */
#define WITNESS_IN_CLIENT   (FAULT == 15) /* no fault: finds a check in a new leader's client that reads a proposal and succeeds */

#define TERMS 2 /* `cluster` and `confirm` list each term */
#define STATES 4 /* of the database: 2 to the power of the number of writes */

#define HAS(state, writes) (((writes) & ~(state)) == 0)
#define OLDEST(writes) ((writes) & -(writes))
#define ADVANCE(state, goal) state = state | OLDEST((goal) & ~(state))
#define NEW_WRITE (sent + 1)
#define MAY_SEND (check == idle && NEW_WRITE < STATES)

mtype = { unlocked, by_writer, by_check, by_client, kept }; /* kept: the client's link has ended */
typedef Leader {
  byte tip;
  byte inbox; /* the writes that the holder of the lock has sent, and that are not proposed yet */
  mtype lock = unlocked;
  bit is_promised;
  bit has_stepped_down;
  bit lacks_rule_9
};
Leader leader[TERMS + 1]; /* by term, from 1 on */
byte term = 1;
byte sent, committed, released;
byte base[STATES]; /* of each write in an inbox */

/* A voter that may be upgraded and downgraded. */
mtype = { current, silent, outdated };
mtype voter = current;

/* The member of the check. */
byte followed = 1; /* the term of its read lease */
bit confirms;      /* ReadLease::confirms_until has not passed */
byte applied, own_tip;

/* Its lease on the write lock (LeaseState). */
byte lease_term; /* 0 without a lease */
byte lease_tip;
bit is_held;

/* The check. */
mtype = { idle, in_host, in_client, confirmed, returned };
mtype check = idle;
byte check_term, seen;
byte missed;     /* the writes that were sent before it began, and that it has not seen */
bit is_witness;

/* Another member, which only reads. */
bit reader_has_lease;
byte reader_applied;

inline send(t, on) { base[NEW_WRITE] = on; leader[t].inbox = leader[t].inbox | NEW_WRITE; sent = sent | NEW_WRITE }

inline drop_oldest(t) { base[OLDEST(leader[t].inbox)] = 0; leader[t].inbox = leader[t].inbox & ~OLDEST(leader[t].inbox) }

/* ~LeaseSession and ~LeasedLock. */
inline end_link(t) {
  do
  :: leader[t].inbox != 0 -> drop_oldest(t)
  :: else -> break
  od;
  leader[t].is_promised = leader[t].is_promised && !BREAKS_PROMISE;
  leader[t].lock = (leader[t].is_promised -> kept : unlocked)
}

/* LeaseSession::propose. A refusal ends the link, and a writer other than the client has the lock for one transaction. */
inline propose(t) {
  if
  :: base[OLDEST(leader[t].inbox)] == leader[t].tip ->
     leader[t].tip = leader[t].tip | OLDEST(leader[t].inbox);
     drop_oldest(t);
     leader[t].lock = (leader[t].lock == by_writer -> unlocked : leader[t].lock)
  :: else -> end_link(t)
  fi
}

inline begin_check(place, t) {
  check = place; check_term = t; missed = sent & ~seen;
  is_witness = (place == in_host -> WITNESS_IN_HOST : WITNESS_IN_CLIENT) && t > 1 && !HAS(committed, seen);
  sent = 0; own_tip = applied
}

inline end_lease() { lease_term = 0; lease_tip = 0; is_held = 0 }

/* PendingWrite::pass_lock_on. No read lease delays a leader from here on. */
inline confirm() {
  leader[check_term].lock = (check == in_host -> unlocked : leader[check_term].lock);
  end_lease();
  leader[1].has_stepped_down = 0; leader[2].has_stepped_down = 0;
  check = confirmed; check_term = 0; confirms = 0; followed = TERMS; voter = current
}

/* Rule 9: Applier::maybe_lead. A read lease that confirms no writes would only add waiting. */
#define HAS_OLDER_LEASE(t) (confirms && followed < t)
#define MAY_PROPOSE(t) (!HAS_OLDER_LEASE(t) || leader[t].lacks_rule_9 || WRITES_AT_ONCE)
#define MAY_GRANT(t) (t <= term && leader[t].lock == unlocked && (MAY_PROPOSE(t) || GRANTS_AT_ONCE))

/* Leadership::lose takes the proposals off the tip, although the next leader may commit them. LeaseSession::promise looks for that. */
#define SHOWN_TIP(t) (leader[t].has_stepped_down -> (leader[t].tip & committed) : leader[t].tip)
#define MAY_PROMISE(t) (!leader[t].has_stepped_down || PROMISES_CUT_TIP)

/* Rule 10: ReadLeases::may_confirm_writes. */
#define MAY_CONFIRM (voter == current || (voter == outdated && BESIDE_OLD_MEMBER) || (voter == silent && BESIDE_SILENT_VOTER))

/* PendingWrite::is_confirmed_by_read_lease: ReadLeaseView::confirms, and then the local lock or LeaseState::holds. */
#define LEASE_CONFIRMS ((confirms || IGNORES_LEASE_END) && (followed == check_term || IGNORES_TERM))
#define HOST_HOLDS (followed == check_term && (!leader[check_term].has_stepped_down || HOST_NEED_NOT_LEAD))
#define CLIENT_HOLDS (lease_term != 0 && (is_held || IGNORES_PROMISE_END) && (seen == lease_tip || IGNORES_TIP))

/* CommitGroup::confirm_leadership. */
#define MAY_RETURN ((HAS(applied, seen) || NO_WAIT_FOR_COMMIT) && (HAS(released, seen & applied) || NO_WAIT_FOR_RELEASE))

#define IS_CONFIRMED (check == confirmed || check == returned)

/* The server needs no read lease of its own for a promise, which only adds promises. */
#define LEADER(t) \
  :: d_step { MAY_GRANT(t) && MAY_SEND -> leader[t].lock = by_writer; send(t, leader[t].tip) } \
  :: d_step { MAY_GRANT(t) && check == idle && followed == t -> \
              leader[t].lock = by_check; end_lease(); seen = SHOWN_TIP(t); begin_check(in_host, t) } \
  :: d_step { MAY_GRANT(t) && check == idle && lease_term == 0 && HAS(leader[t].tip, applied) -> \
              leader[t].lock = by_client; leader[t].is_promised = MAY_PROMISE(t); \
              lease_term = t; is_held = MAY_PROMISE(t); lease_tip = SHOWN_TIP(t); own_tip = lease_tip } \
  :: d_step { t <= term && check == idle -> leader[t].has_stepped_down = 1 } \
  :: d_step { leader[t].inbox != 0 && MAY_PROPOSE(t) -> propose(t) } \
  :: d_step { leader[t].lock == by_writer || leader[t].lock == by_client -> end_link(t) } \
  :: d_step { leader[t].is_promised && !(is_held && lease_term == t) -> /* the promise ends, or Release arrives */ \
              leader[t].is_promised = 0; leader[t].lock = (leader[t].lock == kept -> unlocked : leader[t].lock) }

active proctype cluster() {
  do
  LEADER(1) LEADER(2)

  /* Raft. */
  :: d_step { committed != leader[term].tip -> ADVANCE(committed, leader[term].tip); assert(check != returned || (committed & missed) == 0) }
  :: d_step { term < TERMS -> term++; leader[term].tip = committed; leader[term].lacks_rule_9 = (voter == outdated); voter = current }
  :: d_step { applied != committed -> ADVANCE(applied, committed); own_tip = (HAS(own_tip, applied) -> own_tip : applied) }

  /* The read leases. */
  :: d_step { followed < term -> followed++; confirms = 0 }
  :: d_step { !IS_CONFIRMED && followed == term && MAY_CONFIRM -> confirms = 1 }
  :: d_step { confirms -> confirms = 0 }

  /* The reader, and the release. */
  :: d_step { IS_CONFIRMED && reader_applied != committed -> ADVANCE(reader_applied, committed) }
  :: d_step { IS_CONFIRMED && !reader_has_lease && HAS(reader_applied, released) -> reader_has_lease = 1 }
  :: d_step { reader_has_lease -> assert(check != returned || HAS(reader_applied, seen)); reader_has_lease = 0 }
  :: d_step { IS_CONFIRMED && released != committed && (!reader_has_lease || !HAS(released, reader_applied)) -> ADVANCE(released, committed) }

  /* The voter restarts. Assumption 5 lets it stop only between two read leases. */
  :: d_step { voter != silent && !confirms && term < TERMS && !IS_CONFIRMED -> voter = silent }
  :: d_step { voter == silent -> voter = current }
  :: d_step { voter == silent -> voter = outdated }

  /* The client's round (FollowerTip). A proposal that times out is dropped from its tip, and so are the later ones. */
  :: d_step { lease_term != 0 && MAY_SEND ->
              lease_tip = own_tip | NEW_WRITE;
              if
              :: leader[lease_term].lock == by_client -> send(lease_term, own_tip)
              :: else -> sent = sent | NEW_WRITE
              fi;
              own_tip = lease_tip }
  :: d_step { own_tip != applied -> own_tip = applied }
  :: d_step { own_tip != applied -> own_tip = applied | OLDEST(own_tip & ~applied) }
  :: d_step { is_held -> is_held = 0 }
  :: d_step { lease_term != 0 -> end_lease() }

  /* The check. If the read lease does not confirm it, it asks a majority, which is not followed. */
  :: d_step { check == idle && lease_term != 0 -> seen = own_tip; begin_check(in_client, lease_term) }
  :: d_step { check == in_host && LEASE_CONFIRMS && HOST_HOLDS -> confirm() }
  :: d_step { check == in_client && LEASE_CONFIRMS && CLIENT_HOLDS -> confirm() }
  :: d_step { check == confirmed && MAY_RETURN ->
              check = returned;
              assert(HAS(committed, seen)); assert((committed & missed) == 0); assert(!is_witness) }
  od
}
