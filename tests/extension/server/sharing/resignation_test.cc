#include "extension/server/sharing/resignation.h"

#include <CppUTest/TestHarness.h>

using dqlite::extension::ResignationBackoff;
using dqlite::extension::ResignationCause;
using dqlite::raft::NodeState;
using dqlite::raft::net::Reachability;

TEST_GROUP(Resignation){};

TEST(Resignation, a_host_resigns_for_the_network_only_if_it_needs_other_members) {
  struct Row {
    NodeState node_state;
    size_t members;
    Reachability reachability;
    ResignationCause cause;
  };
  for (const Row& row : {
           Row{NodeState::kLeaderless, 3, Reachability::kUnreachable, ResignationCause::kUnreachable},
           Row{NodeState::kLeaderless, 0, Reachability::kUnreachable, ResignationCause::kUnreachable},
           Row{NodeState::kLeaderless, 3, Reachability::kNeverCalled, ResignationCause::kNeverCalled},
           Row{NodeState::kJoining, 0, Reachability::kNeverCalled, ResignationCause::kNeverCalled},
           Row{NodeState::kLeaderless, 3, Reachability::kCalled, ResignationCause::kNone},
           Row{NodeState::kLeaderless, 3, Reachability::kStarting, ResignationCause::kNone},
           Row{NodeState::kLeaderless, 1, Reachability::kNeverCalled, ResignationCause::kNone},
           Row{NodeState::kLeader, 2, Reachability::kNeverCalled, ResignationCause::kNone},
           Row{NodeState::kNew, 0, Reachability::kNeverCalled, ResignationCause::kNone},
           Row{NodeState::kRemoved, 3, Reachability::kNeverCalled, ResignationCause::kNone},
       }) {
    dqlite::raft::NodeStatus status;
    status.node_state = row.node_state;
    status.members.resize(row.members);
    status.reachability = row.reachability;
    CHECK(dqlite::extension::resignation_cause(status, false) == row.cause);
    CHECK(dqlite::extension::resignation_cause(status, true) == ResignationCause::kCannotServe);
  }
}

TEST(Resignation, the_pause_doubles_for_each_cause_up_to_a_limit_and_is_forgotten_later) {
  ResignationBackoff backoff;
  dqlite::Deadline now;
  const auto check_pause = [&](int seconds) {
    backoff.note_resignation(ResignationCause::kNeverCalled, now);
    now += std::chrono::seconds(seconds - 1);
    CHECK(backoff.is_pausing(now) && !backoff.allows(ResignationCause::kNeverCalled, now));
    CHECK(backoff.allows(ResignationCause::kUnreachable, now));
    now += std::chrono::seconds(1);
    CHECK(!backoff.is_pausing(now) && backoff.allows(ResignationCause::kNeverCalled, now));
  };
  for (const int seconds : {8, 16, 32, 64, 128, 256, 512, 1024, 1024}) check_pause(seconds);
  now += std::chrono::hours(1);
  check_pause(8);
}
