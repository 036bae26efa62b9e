// Runs the consensus of one member: carries the core's outputs to the disk, the network and the state
// machine, and their results back to the core (the duties named at the head of raft/core/core.h).
//
// Created when this node becomes member of a cluster, and then lives as long as the node. Loop thread only. A
// fatal failure goes to `MemberServices::poison`; from then on only `fail_all` and `fill` may be called.
#pragma once

#include <deque>
#include <unordered_map>

#include "codec/base/clock.h"
#include "raft/locks/lock_client.h"
#include "raft/locks/lock_server.h"
#include "raft/membership/departures.h"
#include "raft/membership/feature_levels.h"
#include "raft/membership/handshake_policy.h"
#include "raft/membership/join_handler.h"
#include "raft/membership/member_client.h"
#include "raft/membership/membership_handler.h"
#include "raft/membership/peer_links.h"
#include "raft/membership/peer_records.h"
#include "raft/membership/quorum_probe.h"
#include "raft/net/wire.h"
#include "raft/node.h"
#include "raft/node/leaving.h"
#include "raft/node/member_status.h"
#include "raft/pipeline/applier.h"
#include "raft/pipeline/compactor.h"
#include "raft/pipeline/disk_space_monitor.h"
#include "raft/pipeline/log_writer.h"
#include "raft/pipeline/progress_monitor.h"
#include "raft/pipeline/proposer.h"
#include "raft/pipeline/snapshot_receiver.h"
#include "raft/pipeline/snapshot_sender.h"
#include "raft/pipeline/state_queries.h"
#include "raft/reads/read_leases.h"
#include "raft/recovery/force_new_cluster.h"
#include "raft/recovery/member_files.h"
#include "raft/state_machine.h"

namespace dqlite::raft {

using EntriesCompletion = std::shared_ptr<Completion<Result<std::vector<Entry>>>>;

struct MemberServices {
  const NodeOptions& options;
  StateMachine& state_machine;
  SharedNodeState& shared;
  EventLoop& loop;
  JobQueue& reader;
  LogWriter& writer;
  Applier& applier;
  net::Network& network;
  Disk& disk;
  HandshakePolicy& handshake;
  std::function<void(const Status&)> poison;
  std::function<void()> removed;             // this node learned that the cluster removed it
  std::function<void(uint64_t)> renumber{};  // gives this start of the node that number
  std::function<void(const base::Address&, net::Probes::Done)> identify{};  // see MemberReplacement
  RaiseDirectoryLevel raise_level{};
  bool may_rejoin = false;  // true if the owner acts on `wants_to_rejoin`
};

class MemberRuntime {
 public:
  MemberRuntime(const MemberServices& services, const Identity& identity, std::string own_address,
                const MemberFiles& files);

  // --- from the network ---
  void step(const Message& message);
  void heard_from(NodeId peer) {
    core_.heard_from(peer);
    copies_.note_activity();
  }
  void link_lost(NodeId peer);
  void handle_request(net::ConnectionId from, net::Request request);
  void handle_reply(NodeId from, net::Reply reply);
  void handle_boot_report(NodeId from, const net::BootReport& report);

  // --- from application threads ---
  void propose(Proposal proposal);
  void tell_commit() { core_.hurry_commit(); }
  void expect_entry(Index index) { applies_.expect(index); }
  [[nodiscard]] bool is_gathering() const { return core_.is_gathering(); }
  void propose_anywhere(Proposal command, Deadline deadline, IndexCompletion completion);
  void ask_locks(codec::LockRequest request, Deadline deadline, LocksCompletion completion);
  void change_members(const MemberChange& change, Deadline deadline, MemberCompletion completion);
  void raise_feature_level(uint32_t level, Deadline deadline, MemberCompletion completion);
  void inquire(NodeId member, SharedBytes question, Clock::duration silence, AnswerCompletion completion) {
    state_queries_.ask(member, std::move(question), silence, std::move(completion));
  }
  void confirm_leadership(Term term, const StatusCompletion& completion);
  // Completed with an index: a state machine that has applied it holds all that was committed anywhere before
  // this call.
  void read_index(const IndexCompletion& completion);
  // See Leaving::await.
  void prepare_stop(LeaveStep step, Deadline until, StatusCompletion completion);
  // Completed when this node leads and the no-op of its term is applied.
  void when_leading(StatusCompletion completion) { leading_waiters_.push_back(std::move(completion)); }
  void durable_point_moved() { compactor_.ask(); }
  void drop_prefix(BytesCompletion completion) { compactor_.ask(std::move(completion)); }
  void read_committed(Index from, size_t max_bytes, const EntriesCompletion& completion);
  void set_corruption(const std::string& reason);

  // --- leaving a cluster that has lost its majority (raft/recovery/force_new_cluster.h) ---
  // Finds out whether a majority answers. Ok: none does.
  void probe_quorum(QuorumProbe::Done done) { quorum_probe_.begin(std::move(done)); }
  // Returns the other members that accept connections, including those that joined after the end of this node's log.
  [[nodiscard]] std::vector<Member> reachable_members() const;
  // Asks one of them where its log ends now. `done` is not called if the node ends first.
  void ask_survivor(const Member& member, const std::function<void(const Survivor&)>& done);
  [[nodiscard]] NewClusterPlan new_cluster_plan() const;
  // False for a member whose vote is suspended or that installs a snapshot: what its log lacks can only be
  // determined when its files are opened again.
  [[nodiscard]] bool can_force_new_cluster() const {
    return !core_.is_vote_suspended() && !core_.is_installing();
  }
  // Forgets the other members and makes this one a cluster of one, as its identity already says. Returns the
  // index of the entry that does it. `feature_level`: that of the directory.
  Result<Index> force_new_cluster(const Identity& identity, uint32_t feature_level);

  // --- returning after a removal (raft/bootstrap/rejoiner.h) ---
  [[nodiscard]] bool wants_to_rejoin() const { return services_.may_rejoin && (removed_ || is_excluded_); }
  void rejoin_refused() { become_removed(); }
  // Continues under the id that the identity already has.
  void rejoin_as(NodeId id);

  // --- from the other threads, by way of the loop ---
  void ticket_decided(uint64_t ticket, const Result<Index>& outcome) { forwarder_.decided(ticket, outcome); }

  void tick();
  // Does what could wait for a moment (`EventLoop::call_soon`).
  void soon();
  // Carries out what follows from all that arrived in this iteration.
  void iterate();
  // Wakes the log writer and the applier for what the iteration left to them. Called when the iteration's
  // messages are sent.
  void wake_threads();
  // Answers everybody who waits for this member: the node has failed, or stops.
  void fail_all(const Status& reason);

  // Called when every thread of the node has ended.
  void close_log() { log_->close(); }
  bool wait_log_closed(Deadline deadline) { return log_->wait_closed(deadline); }

  [[nodiscard]] Index commit_index() const { return core_.commit_index(); }
  [[nodiscard]] const Core& core() const { return core_; }
  // True if the cluster agreed to remove this node, unless the node may still be readmitted.
  [[nodiscard]] bool is_removed() const {
    return removed_ || (core_.was_removed(core_.self()) && !may_have_expired());
  }
  // True if the cluster agreed to remove that member.
  [[nodiscard]] bool was_removed(NodeId id) const { return core_.was_removed(id); }
  // State of the link to the member with that address: ok, or why one of the two refuses to talk to the
  // other. Nothing: there is no such member.
  [[nodiscard]] std::optional<Status> link_to(const std::string& address) const;
  std::optional<net::LagReply> handle_lag_report(NodeId from, const net::LagReport& report);
  void handle_lag_reply(NodeId from, const net::LagReply& reply);
  std::optional<net::CopyProgress> handle_copy_report(NodeId from, const net::CopyProgress& report);
  void handle_copy_reply(const net::CopyProgress& reply) { copies_.set_log_size(reply.total_bytes); }
  [[nodiscard]] bool hears_leader() const;
  // Fills in the part of the status that only the loop knows.
  void fill(NodeStatus& status) const;

 private:
  struct Outstanding {
    uint64_t token = 0;
    std::vector<Message> after;
  };

  void handle_join(net::ConnectionId from, const net::JoinRequest& request);
  void confirm_term(Term term, std::function<void(const Status&)> done);
  void begin_read(std::function<void(const Status&, Index)> done, Term term = 0);
  void handle_member_reply(NodeId from, const net::MemberReply& reply);
  bool process_outputs();
  void drop_links();
  void tell_core_persisted();
  void process(Output& output);
  void process_configuration();
  void watch_progress();
  void give_way();
  [[nodiscard]] bool leads_others() const;
  [[nodiscard]] bool may_have_expired() const {
    return services_.may_rejoin && !member_client_.has_asked_to_leave();
  }
  // Returns the leader that replicates to this node, or 0.
  [[nodiscard]] NodeId own_leader() const { return removed_ || is_excluded_ ? 0 : core_.leader(); }
  void become_excluded();
  void become_removed();
  void process_leadership(const LeadershipEvent& event);
  [[nodiscard]] bool process_persist(Persist& persist);
  void note_log_read(Index from, const Status& outcome);
  void read_log(const LogReadRequest& request);
  void installed(const LogStart& start);
  void repaired();
  void restored(const RepairMarker& marker);
  [[nodiscard]] std::string own_trouble() const;
  [[nodiscard]] uint64_t silent_ms(NodeId id) const;
  [[nodiscard]] Status lasting_refusal(NodeId id) const;
  [[nodiscard]] std::string problem_of(const Member& member) const;
  [[nodiscard]] bool has_followers() const;
  void update_shared_state();
  void tell_lags();
  void watch_copy();
  [[nodiscard]] CopyMonitor::Sample copy_sample() const;
  [[nodiscard]] net::CopyProgress copy_of(const PeerStatus& peer) const;
  [[nodiscard]] std::optional<net::LagReport> lag_report() const;
  [[nodiscard]] bool is_ready_to_lead() const;
  [[nodiscard]] bool has_trouble() const;
  [[nodiscard]] std::vector<NodeId> troubled_members() const;
  [[nodiscard]] std::optional<uint64_t> lag_of(const PeerStatus& peer) const;
  [[nodiscard]] Index report_at() const;
  [[nodiscard]] NodeState node_state() const;

  const MemberServices services_;
  const std::string own_address_;
  const std::shared_ptr<Log> log_;
  Core core_;
  PeerLinks links_;
  FeatureLevels levels_;
  Replicas replicas_;
  SnapshotSender sender_;
  SnapshotReceiver receiver_;
  Compactor compactor_;
  MemberReplacement replacement_;
  JoinHandler handler_;
  RoleManager role_manager_;
  MembershipHandler membership_handler_;
  MemberClient member_client_;
  QuorumProbe quorum_probe_;
  StateQueries state_queries_;
  LockServer lock_server_;
  LockClient lock_client_;
  DiskSpaceMonitor space_;
  Proposer proposer_{core_, services_.applier, space_, compactor_};
  Forwarder forwarder_{core_, services_.network, services_.loop, proposer_};
  PeerRecords peer_records_;
  Departures departures_;
  ReadLeases read_leases_;
  PeerSilence silence_{core_.self(), services_.network, services_.options.election_ticks};
  ProgressMonitor progress_;
  SlowDiskMonitor slow_disk_{services_.options.election_ticks};
  FitnessMonitor fitness_{services_.options.election_ticks};
  ApplyScheduler applies_{core_, services_.applier, services_.shared, services_.loop};
  CatchUp catch_up_{core_, services_.shared};
  FirstSync first_sync_{core_, services_.shared};
  LagReports lags_{services_.options.election_ticks};
  CopyMonitor copies_{services_.options.election_ticks};
  LeaderChanges leader_changes_{services_.options.election_ticks};
  std::optional<Leaving> leaving_;  // set once this member is stopping

  std::deque<Outstanding> outstanding_;  // handed to the log writer
  std::string damage_;                   // message about the damaged log, while the vote is suspended
  std::string lost_;                     // message about the damage alone
  Index held_ = 0;                       // newest entry that the state machine held at the start
  std::string log_read_failure_;         // why entries for a follower cannot be read; empty if they can
  Index unreadable_from_ = 0;            // first entry of that read
  std::string corruption_;               // reason why the state machine's state is corrupt
  bool removed_ = false;                 // told by another member, or found in the log
  bool is_excluded_ = false;             // told of its removal, and not yet whether it may rejoin
  Index noop_ = 0;                       // first entry of the term that this node leads
  uint64_t next_read_ = 1;
  std::unordered_map<uint64_t, std::function<void(const Status&, Index)>> reads_;
  std::vector<StatusCompletion> leading_waiters_;
};

}  // namespace dqlite::raft
