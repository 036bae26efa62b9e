// The time constants of the write path, each with what it trades off. Those of a lock promise are in vfs/access/lease_protocol.cc.
//
// These times affect liveness only: they decide who waits and for how long, and never what is committed. The
// algorithm that uses them is in vfs/lock/README.md. The product uses kLockTimings. Tests pass
// their own instance, and change its atomic fields while other threads run.
#pragma once

#include <atomic>
#include <chrono>

#include "codec/base/clock.h"

namespace dqlite::vfs {

struct LockTimings {
  using Duration = Clock::duration;
  using Millis = std::chrono::milliseconds;
  using Micros = std::chrono::microseconds;

  // --- the queue (write_lock.h) ---
  // Reservation for a waiter that has woken up. If shorter, it expires before SQLite retries the statement. If
  // longer, a statement that has given up delays the next writer for longer.
  Duration retry_reservation = Millis(10);
  // Shortest reservation for a deferred transaction that has not written yet. The trade-off is the same.
  Duration deferred_reservation = Millis(100);
  // How long new writers may overtake a waiter that is waking up. It trades that waiter's latency for throughput.
  Duration overtaking = Millis(1);

  // --- a connection that waits ---
  // Longest wait inside a call of SQLite, during which the other threads of an interpreter cannot run.
  Duration brief_wait = Millis(5);
  // A deferred transaction does not wait for a connection of its process that has had the lock for this long, because
  // the application may be deadlocked. Error messages name such a holder.
  Duration long_hold = Millis(1000);
  // A deferred transaction reads without the lock if another process has had it for this long. It exceeds
  // lease_timeout, so that the lease of a stopped process expires first.
  Duration long_remote_hold = Millis(3000);
  // Longest wait before the snapshot of a transaction that may only read, or that has another write lock.
  Duration optional_wait = Millis(50);
  // Replaces optional_wait if the locks are taken out of order [G21].
  Duration out_of_order_wait = Millis(2);
  // A write that takes its second lock out of order gives up if that database has no commit for this long, and any other
  // after twice as long. It is shorter than long_hold, so that only one side of a deadlock gives up.
  Duration deadlock_timeout = Millis(500);
  // How long a deadlock shortens similar waits (deadlock_history.h). If shorter, an application with deadlocks stalls
  // more often. If longer, one slow transaction makes more writes fail.
  Duration deadlock_memory = Millis(60000);
  // How long a wait before a snapshot tests whether other threads of the application can run (app_threads.h).
  Duration concurrency_trial = Millis(10);
  // How long a deferred transaction keeps its reservation while it waits for a proposal that it has to read. It
  // must cover some round trips between distant sites.
  Duration commit_wait = Millis(1000);
  // One step of that wait. It is shorter than deferred_reservation, which is renewed after each step.
  Duration commit_step = Millis(50);

  // --- deferred transactions (write_predictor.h) ---
  // A transaction that usually writes this soon after its first read gets the lock before it reads.
  std::atomic<Duration> short_think_time{Micros(500)};
  // One that usually takes this long never does, because it would block other writers for too long.
  Duration long_think_time = Millis(100);
  // Longest reservation for a transaction that has read and not written yet.
  Duration max_think_time = Millis(500);
  // Total think time for which conflicts make a kind of transaction take the lock first. If shorter, more writes are
  // refused between two periods. If longer, a single burst of conflicts serializes that kind for longer.
  Duration max_pessimistic_period = Millis(60000);
  // How long a deferred writer counts against the limit (writer_limit.h). If shorter, the limit misses writers in a long
  // queue. If longer, a killed, suspended or slow writer delays the other transactions of its machine for longer.
  Duration writer_expiry = Millis(200);

  // --- proposals (vfs/commit) ---
  // Longest delay of a proposal that waits for those of queued writers, to share a sync with them.
  Duration batch_delay = Millis(3);
  // No proposal is delayed for this long after a batch has stopped growing, because the next writer may have
  // been waiting for it.
  Duration batch_pause = Millis(50);
  // Minimum age of an overdue proposal. If shorter, ordinary delays of a disk keep writers from sharing a sync.
  Duration min_overdue = Millis(20);

  // --- leases (vfs/access/lease.h, vfs/sharing/lease_server.h) ---
  // How long a new lease is awaited inside SQLite's lock call, and the shortest wait for it afterwards. A connection
  // without a busy handler cannot write if a round trip takes longer. A busy timeout may be exceeded by this much.
  Duration first_reply = Millis(50);
  // Replaces first_reply in a guest, and queue_report in the server, while the server's queue is long. If shorter, the wake-ups
  // of hundreds of clients slow down the writers, for which they then wait even longer. It is shorter than server_silence.
  Duration long_queue_wait = Millis(250);
  // Interval of a client's heartbeats. Several of them must fit into lease_timeout.
  Duration heartbeat = Millis(200);
  // A client that is silent for this long loses its lease, or its place in the queue. It is shorter than the usual
  // busy timeout of 5 s, so that a stopped process fails no other writer.
  std::atomic<Duration> lease_timeout{Millis(2000)};
  // Interval at which a server tells a queued client why it waits, and reads its heartbeats.
  Duration queue_report = Millis(100);
  // A client that has had no such report for this long says that the server does not answer.
  Duration server_silence = Millis(500);
  // A follower that has had no such report for this long closes its links to the leader, and connects again. If shorter,
  // a slow network loses requests their place in the queue. If longer, the first write after a change of address fails.
  std::atomic<Duration> link_timeout{Millis(2000)};
  // How long a client keeps its place in the queue for a statement that has not retried [G57], and its lease for
  // the COMMIT of a transaction without changes. Both cost other writers time if nothing follows.
  Duration lease_linger = Millis(500);
  // Interval at which a client releases leases that no transaction wants. It bounds how long they block others,
  // except that after a long wait for a lease, the next check may come one heartbeat later.
  Duration lease_check = Millis(25);
  // Interval at which a waiting follower checks whether the leader has changed, which closes no socket.
  Duration leader_check = Millis(10);
  // Pause before a refused request is sent again. Nothing signals that another process has become ready.
  Duration retry_pause = Millis(4);
  // How long a reply may take beyond the request's own timeout, and for each byte of a COMMIT. If shorter, a slow
  // server turns a known outcome into an unknown one.
  Duration reply_margin = Millis(1000);
  Duration reply_per_byte = Micros(1);
  // How long a follower blocks the cluster's writers while it applies the leader's tip [G58]. It doubles after each
  // miss, because otherwise a follower with a slow disk could never write.
  Duration catch_up = Millis(50);
  // A follower's lease serves no further writer after this time. If longer, slow transactions on one machine delay all
  // others and a leadership transfer. If shorter, the two round trips of a lease are shared by fewer transactions.
  std::atomic<Duration> round_limit{Millis(100)};

  // --- failover grace (failover_grace.h) ---
  // New writers wait this long after a failover, and after each retried COMMIT, for further retries.
  std::atomic<Duration> grace_period{Millis(40)};
  // How long the leader keeps the lease of a follower's guest for that follower's next host.
  std::atomic<Duration> grace_for_lease{Millis(1000)};
  // A follower's new host begins no grace period later than this. It exceeds grace_for_lease.
  Duration grace_for_guests = Millis(2000);
  // How long a guest waits for a proposal of the host's own threads before it depends on that proposal.
  std::atomic<Duration> grace_for_host_commit{Millis(10)};

  // --- updates of one database file (vfs/replica/checkpoint_schedule.h) ---
  // False only in tests that look at what is not in the files yet.
  std::atomic<bool> updates_files{true};

  // --- automatic leadership transfers (extension/node/leader_policy.h) ---
  // A voter must have been ready to lead for this long. If shorter, a member that comes and goes is chosen.
  Duration candidate_wait = Millis(3000);
  // That time doubles with each attempt, up to this limit. If shorter, a faulty member blocks the writers more often.
  Duration max_candidate_wait = Millis(300000);
  // Leadership follows a burst that has lost this much time to round trips, which is about what a transfer costs. If shorter,
  // it follows bursts that are too short to gain. If longer, every migration takes that much longer.
  Duration burst_loss = Millis(100);
  // A longer time between two commits ends a burst. If shorter, the application's work between two migrations does.
  Duration burst_pause = Millis(250);
  // Earlier bursts are remembered for one to two times this long. If shorter, chance moves leadership under a light load.
  Duration burst_memory = Millis(300000);
  // Replaces transfer_timeout in the wait for open transactions after a burst, to which two round trips are added. If shorter,
  // ordinary transactions outlast it. Near first_reply, a long transaction makes a follower's writer without a busy handler fail.
  Duration burst_lock_wait = Millis(25);
  // Steady writes are counted over this time. If shorter, chance moves leadership.
  Duration locality_window = Millis(10000);
  // What a transaction on a follower is taken to wait beyond its round trips. Without it, leadership would not follow a
  // busy writer on a fast network.
  Duration forwarding_cost = Millis(1);
  // Leadership stays for this long after a transfer, because the former leader may be about to stop [G51]. After other
  // elections, only a lower weight, a burst or nearly all writes move it sooner.
  Duration leader_cooldown = Millis(60000);
  // Longest time for which such a transfer waits for open transactions, and then for the new leader. It blocks all writers.
  Duration transfer_timeout = Millis(1000);
};

inline constinit const LockTimings kLockTimings;

}  // namespace dqlite::vfs
