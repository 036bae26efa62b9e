// The state behind what a member shows of itself: whether it may serve reads, its lag, and the changes of the
// leader. Parts of MemberRuntime; loop thread only.
#pragma once

#include <cstdint>
#include <optional>
#include <unordered_map>

#include "codec/base/clock.h"
#include "raft/net/wire.h"
#include "raft/node.h"
#include "raft/pipeline/log_writer.h"
#include "raft/pipeline/shared_node_state.h"
#include "raft/recovery/member_files.h"

namespace dqlite::raft {

// Finds the entries that this member must apply before it serves reads: those that it acknowledged before its
// restart (Node::wait_caught_up), and the one that admitted it (Node::replays_history).
class CatchUp {
 public:
  CatchUp(const Core& core, SharedNodeState& shared) : core_(core), shared_(shared) {}

  void begin(const MemberFiles& files);
  // Must be called before the applier gets entries.
  void track_admission();
  // Called when this member has rejoined under a new id. Only a former spare has missed more than an absent member.
  void rejoined();
  void store_admission(LogWriter& writer);
  // Called when the entries after `last` are overwritten, or are replaced by a snapshot.
  void log_ends_at(Index last);
  // Makes readers wait until this member has again what it had confirmed, unless they were let in before.
  void restored() { target_ = kUnknown; }
  void repaired() { target_ = core_.durable_index(); }
  [[nodiscard]] bool is_reached() const;

 private:
  static constexpr Index kUnknown = UINT64_MAX;

  [[nodiscard]] bool is_spare() const;

  const Core& core_;
  SharedNodeState& shared_;
  Index target_ = 0;
  Index stored_admission_ = 0;
  Index spare_since_ = 0;  // the configuration entry by which this member is a spare, or 0
};

// Finds out when this member has applied all that the cluster had committed at the member's start. Its own Raft log
// cannot show that, so it asks a leader once, as for a linearizable read.
class FirstSync {
 public:
  FirstSync(const Core& core, const SharedNodeState& shared) : core_(core), shared_(shared) {}

  // Returns true if the caller must begin a read now, and pass its outcome to `end_read`.
  bool begin_read();
  void end_read(const Status& outcome, Index index);
  void restart() { target_.reset(); }
  [[nodiscard]] bool is_complete() const;

 private:
  const Core& core_;
  const SharedNodeState& shared_;
  std::optional<Index> target_;
  bool is_reading_ = false;
};

// Keeps the leader's newest LagReport and each follower's newest LagReply until they expire. A follower cannot
// know its lag by itself, because the leader tells it of no commit beyond what it has. Pure.
class LagReports {
 public:
  struct Reply {
    Clock::duration round_trip{};
    bool is_ready_to_lead = false;
    bool has_trouble = false;
    int at_tick = 0;
  };

  explicit LagReports(int election_ticks) : election_ticks_(election_ticks) {}

  // Returns true if a leader must send its reports now.
  bool tick();
  void add_report(const net::LagReport& report);
  // Returns false, and ignores the reply, if its report would have been sent after `now_us`.
  bool add_reply(NodeId from, const net::LagReply& reply, uint64_t now_us);
  void forget_replies() { replies_.clear(); }
  [[nodiscard]] std::optional<net::LagReport> report() const { return report_; }
  [[nodiscard]] std::optional<Reply> reply_of(NodeId id) const;

 private:
  const int election_ticks_;
  int ticks_ = 0;
  std::optional<net::LagReport> report_;
  int reported_at_ = 0;
  std::unordered_map<NodeId, Reply> replies_;
};

// Follows this member's copy of the cluster's data, and keeps the reports of other members until they expire. Pure.
class CopyMonitor {
 public:
  struct Sample {
    net::CopyProgress progress{};
    bool is_from_log = false;  // true if no snapshot is needed; the total then comes from `set_log_size`
    Index applied = 0;
  };

  explicit CopyMonitor(int election_ticks) : election_ticks_(election_ticks) {}

  // Returns true if `own` must be reported to the other members now.
  bool tick(Sample sample);
  // Called when a part of a large entry has arrived.
  void note_activity() { idle_ticks_ = 0; }
  void set_log_size(uint64_t bytes) { log_size_ = bytes; }
  void add_report(NodeId from, const net::CopyProgress& report) { reports_[from] = {report}; }
  [[nodiscard]] const net::CopyProgress& own() const { return own_.progress; }
  [[nodiscard]] net::CopyProgress report_of(NodeId id) const;

 private:
  struct Report {
    net::CopyProgress progress;
    int age_ticks = 0;
  };

  const int election_ticks_;
  Sample own_;
  uint64_t log_size_ = 0;
  int idle_ticks_ = 0;
  uint64_t copying_ticks_ = 0;
  std::unordered_map<NodeId, Report> reports_;
};

// Counts the changes of the leader, and tells a transfer of leadership from a failover. Pure.
class LeaderChanges {
 public:
  explicit LeaderChanges(int election_ticks) : election_ticks_(election_ticks) {}

  void tick() { ticks_++; }
  void saw_leader(Term term);
  // Called for a message which shows that the newest leader is handing over.
  void saw_hand_over();
  // Called when this member has handed over.
  void handed_over() { hand_over_at_ = ticks_; }
  // Called when this member gains or loses leadership, before `saw_leader` for that term.
  void set_leading(bool is_leading);
  void fill(NodeStatus& status) const;

 private:
  [[nodiscard]] bool was_hand_over_within(int timeouts) const;

  const int election_ticks_;
  int ticks_ = 0;
  uint64_t count_ = 0;
  Term leader_term_ = 0;       // of the newest leader
  Term handed_over_term_ = 0;  // of the newest leader that was seen to hand over
  std::optional<int> hand_over_at_;
  bool leads_by_transfer_ = false;
};

}  // namespace dqlite::raft
