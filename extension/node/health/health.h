// Decides how a node is: whether it runs, whether it serves, whether it should lead, and what needs attention.
//
// This is the only place that decides. The HTTP checks, the page, the metrics, the event log, dqlite_health and `warning`
// of dqlite_status all show its result. It is a pure function of the facts that the node collects.
#pragma once

#include <string>
#include <vector>

#include "extension/node/health/long_writes.h"
#include "extension/node/report/cluster_report.h"
#include "raft/node.h"

namespace dqlite::extension {

// Each message says what is wrong and what to do. A command of dqlite-ctl is added by extension/node/health/advisor.h. Empty
// messages are ignored.
struct HealthFacts {
  raft::NodeStatus status;
  std::string directory;
  bool is_caught_up = false;      // see NodeStatus::has_synced, and Node::is_caught_up and replays_history
  bool is_empty = false;          // no database was ever created
  bool is_meant_to_join = false;  // the URI has join=
  bool is_adopting = false;       // true if the node is about to get its first databases from plain files
  bool is_founding = false;       // true if a caller waits for the node to create its cluster
  // Says that this node's certificate has expired. Open connections continue, but no new one can be made.
  std::string expired_certificate;
  // The cause that opens and writes get, too. Empty on a member, and if the first write may found a cluster.
  std::string membership_obstacle;
  // Says that this node leads a new cluster, and commits nothing until more members vote.
  std::string missing_voters;
  size_t awaited_voters = 0;  // see Formation::awaited_voters
  // Reasons why this node could commit no transaction as the leader, whichever member it came from. They are
  // problems, and a leader hands over.
  std::vector<std::string> storage_faults;
  // Storage faults that concern single databases. If the node is the only member and serves other databases, they are
  // only warnings, because no other node could serve better.
  std::vector<std::string> database_faults;
  bool has_sound_database = false;
  bool do_others_share_faults =
      false;  // true if no member has those databases, which counts like being alone
  // Reasons why a read or a write would fail on this node. They make it not ready, and are warnings, too.
  std::vector<std::string> problems;
  // Conditions that need attention although the node serves.
  std::vector<std::string> warnings;
  // The warnings that say that the archive lacks data, or may not restore it. They make `dqlite-ctl status` fail.
  std::vector<std::string> archive_failures;
  // The warnings of `dqlite-run --files`. They never affect readiness.
  std::vector<Advice> files_warnings;
  // The holders of write locks. They never affect readiness.
  std::vector<OpenWrite> open_writes;
  // Conditions that are shown, but are no warnings, because each has a row of its own in dqlite_status.
  std::vector<std::string> notices;
  // The names of the first few databases of which no reachable member has a copy.
  std::vector<std::string> lost_databases;
  bool has_exclusive_waiter = false;  // see vfs::LockMark::kExclusiveWaiter
  bool has_archive_fork = false;      // true if another cluster has also written to the archive
  raft::NodeId archiving_member = 0;  // see StoredFacts::archiving_member
};

// Whether the program of one lock works, and whether it would survive the loss of its machine (failover.h).
struct ServiceVerdict {
  LockReport lock;
  std::string failover_obstacle{};
};

struct Health {
  bool is_live = false;     // the node has neither failed nor stopped
  bool is_ready = false;    // it would serve a read of current data and a write
  bool is_current = false;  // it would serve the read, whatever becomes of the write
  // Whether it could commit for other members, as far as the consensus cannot tell by itself.
  raft::Fitness fitness = raft::Fitness::kFit;
  // Why the node is not ready. If it is ready: what it is to its cluster.
  std::string summary;
  // Why a load balancer should send the node no reads, and no requests at all; empty if it may. These also cover reads that only
  // wait. Locks and commands ignore that state, because one large transaction can cause it on all followers.
  std::string read_obstacle;
  std::string traffic_obstacle;
  // Everything that an operator should know at present, without repetitions.
  std::vector<Advice> advice;
  CommandContext context;  // for the commands of `advice`, on this node's machine
  // The texts of the advice that needs attention. They name the cause whenever the node is not ready, unless that is
  // normal: while it starts, as a spare, and after dqlite_stop().
  std::vector<std::string> warnings;
  Clock::duration longest_write{};  // the age of the oldest write lock that is held
  Failover failover;                // see failover.h
  bool is_stop_only_obstacle = false;
  std::vector<ServiceVerdict> services;  // in the order of NodeStatus::locks
};

Health assess_health(const HealthFacts& facts);

}  // namespace dqlite::extension
