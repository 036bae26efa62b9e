// Process of a simulated node: the production code from the log to the driver's iteration, on executors in virtual
// time.
//
// It takes the place of raft::Driver, RealNode and the transport, which are built on libuv. An iteration has the
// driver's order (what arrived, the core's outputs, the sends, then the log writer and the applier).
// Everything else is the node's own code.
#pragma once

#include <list>
#include <optional>

#include "codec/base/clock.h"
#include "raft/locks/lock_history.h"
#include "raft/node/member_runtime.h"
#include "tests/sim/sim_executor.h"
#include "tests/sim/sim_host.h"
#include "tests/sim/sim_lease_client.h"
#include "tests/sim/sim_reads.h"

namespace dqlite::raft::sim {

class SimProcess final : public EventLoop, public net::Network, public BootMemory, public NetworkHost {
 public:
  using LockCallback = std::function<void(const codec::LockAnswer&)>;

  explicit SimProcess(SimHost& host);
  ~SimProcess() override;

  // --- EventLoop ---
  bool post(Job job) override;
  void call_soon(int delay_ms) override;
  [[nodiscard]] Deadline now() const override;
  [[nodiscard]] Deadline boot_time() const override { return host_.boot_time(); }

  // --- net::Network ---
  void set_peer(NodeId peer, const base::Address& address) override { peers_[peer] = address.text(); }
  void keep_peers(const std::vector<NodeId>& peers) override;
  [[nodiscard]] std::vector<NodeId> peers() const override;
  [[nodiscard]] std::string address_of(NodeId peer) const override;
  bool send(const Message& message) override;
  void wake(NodeId peer) override;
  bool send_forward(NodeId peer, const net::ForwardRequest& request) override;
  bool send_member_request(NodeId peer, const net::MemberRequest& request) override;
  bool send_inquiry(NodeId, const net::Inquiry&) override { return false; }
  bool send_lock_call(NodeId peer, const net::LockCall& call) override;
  bool send_boot_report(NodeId peer, const net::BootReport& report) override;
  [[nodiscard]] bool hears(uint64_t instance, uint64_t boot_nonce) const override {
    return host_.world.network.hears(*this, instance, boot_nonce);
  }
  [[nodiscard]] bool answers(NodeId peer) const override;
  void refuse_members(const std::function<Status(const net::Hello&)>& judge) override;
  void reply(net::ConnectionId to, const net::JoinReply& reply) override;
  void reply(net::ConnectionId to, const net::MemberReply& reply) override;
  void reply(net::ConnectionId, const net::InquiryReply&) override {}
  void reply(net::ConnectionId to, const net::ForwardReply& reply) override;
  void reply(net::ConnectionId to, const net::LockReply& reply) override;
  [[nodiscard]] Status link_failure(NodeId peer) const override;
  [[nodiscard]] Status link_refusal(NodeId peer) const override { return link_failure(peer); }

  // --- BootMemory ---
  Status remember_peer(uint64_t instance, uint64_t boot_counter) override;
  [[nodiscard]] uint64_t peer_boot_counter(uint64_t instance) const override;

  // --- NetworkHost ---
  [[nodiscard]] int host() const override { return host_.number(); }
  [[nodiscard]] uint64_t generation() const override { return generation_; }
  void arrive(Micros delay, std::function<void()> job) override;
  net::Hello make_hello(NodeId peer) override;
  Status judge_hello(const net::Hello& hello) override;
  Status judge_answer(NodeId peer, const net::Hello& answer) override {
    return check_level(answer, handshake_.judge_answer(peer, answer));
  }
  void handle_frame(net::ConnectionId from, NodeId sender, const net::Frame& frame) override;
  void link_lost(NodeId peer) override;
  void link_judged(NodeId peer, const Status& status) override {
    link_status_[peer] = status;
    request_iteration();
  }

  // --- start and exit ---
  void begin();  // starts the ticks
  void become_member(const MemberFiles& files);
  void begin_joining();
  void stop_in_order();
  void shut_down();  // in order, and without a hand-over
  // Does the first work that is due on one of its executors. False: none is.
  bool work_now();
  // Makes many ticks at once, or none for a while.
  void jump_clock(int ticks);
  void starve(Micros duration) { starved_until_ = host_.world.timeline.now() + duration; }

  // --- requests of clients and operators; each outcome goes to the invariant checker ---
  // Changes the database `name`, or creates it if it was dropped. Name 0: a write that depends on nothing.
  void write(uint64_t name, size_t padding, const codec::Fence& fence = {});
  // `raises_level`: false for a caller that omits that step, which the leader must notice.
  void drop(uint64_t name, bool raises_level, Micros timeout, const codec::Fence& fence = {});
  void write_anywhere(size_t padding, Micros timeout, const codec::Fence& fence = {});
  // Does what extension/server/admin/lock_commands.cc does for a launcher. `done` is not called if the process ends first.
  void ask_about_lock(const codec::LockRequest& request, Micros timeout, LockCallback done);
  void confirm_leadership();
  // `done` gets index 0 or a failure. It is not called if the process ends or fails first.
  void confirm_leadership(Term term, SimLeaseServer::OnDecided done);
  IndexCompletion read_index();
  [[nodiscard]] SimReads& reads() { return fresh_reads_; }
  void hand_over();
  void change_members(const MemberChange& change, Micros timeout);
  // Changes the leader's core at once, for scenarios.
  Result<Index> change(const std::function<Result<Index>(Core&)>& change);
  // `blocked`: a stream whose file cannot be written, as under a reader of stock SQLite.
  void make_checkpoint(uint64_t blocked = 0);

  // --- leases of the write lock ---
  void propose(const Proposal& proposal);
  void request_iteration();
  void tell_commit();
  void expect_entry(Index index);
  [[nodiscard]] SimLeaseServer& lease_server() { return lease_server_; }
  [[nodiscard]] SimDatabase& database() { return database_; }
  [[nodiscard]] SimFollower& follower() { return follower_; }
  [[nodiscard]] std::string leader_address() const;  // empty: none is known

  [[nodiscard]] const MemberRuntime* member() const { return member_.get(); }
  // Valid for a member only.
  [[nodiscard]] const Core& core() const { return member_->core(); }
  [[nodiscard]] Log& log() const { return *log_; }
  [[nodiscard]] const SimStateMachine& state_machine() const { return state_machine_; }
  [[nodiscard]] const SharedNodeState& shared() const { return shared_; }
  [[nodiscard]] SharedNodeState& shared() { return shared_; }
  [[nodiscard]] bool is_poisoned() const { return poisoned_.has_value(); }
  [[nodiscard]] const Status& fault() const { return *poisoned_; }
  [[nodiscard]] SimStateMachine& state_machine() { return state_machine_; }
  [[nodiscard]] bool leads() const { return member_ && !poisoned_ && core().role() == Role::kLeader; }

 private:
  struct Command {
    uint64_t write;
    IndexCompletion completion;
    Count acked;
  };
  struct Drop {
    uint64_t stream;
    Micros timeout;
    MemberCompletion raised;
    codec::Fence fence;
  };
  struct LockQuestion {
    codec::LockRequest request;
    Deadline deadline;
    LockCallback done;
    MemberCompletion raised{};  // only for the claim of a launcher that waits
    LocksCompletion asked{};
  };
  struct Read {
    Index acked_before;
    StatusCompletion completion;
    SimLeaseServer::OnDecided done;
  };

  std::unique_ptr<SimExecutor> executor(SimExecutor*& kept, const SimExecutor::Latency& latency);
  void schedule(Micros delay, std::function<void()> event) {
    host_.schedule(delay, generation_, std::move(event));
  }
  bool send_or_wake(NodeId peer, Bytes request);
  void iterate();
  void tick();
  void poison(const Status& reason);
  Status check_level(const net::Hello& hello, Status judged);
  [[nodiscard]] bool understands(const Message& message) const;
  [[nodiscard]] Bytes encode_in_own_version(const Message& message) const;
  void maybe_skip_older_leases();
  void check_lease_reply(const Message& message);
  Status raise_directory_level(uint32_t level);
  void check_directory_level(uint32_t needed);
  void propose_anywhere(const Write& write, size_t padding, Micros timeout, const codec::Fence& fence);
  void end_stream(uint64_t stream, Micros timeout, const codec::Fence& fence);
  bool allow_subdirectories();
  void settle_drops();
  [[nodiscard]] bool is_ready_for_program() const;
  void ask_leader(LockQuestion& question);
  std::optional<codec::LockAnswer> pursue(LockQuestion& question);
  void ask_to_join(const std::string& target);
  void handle_join_reply(const net::JoinReply& reply);
  void enter(const net::JoinReply& reply);
  void handle_own_outcome(uint64_t write, const Result<Index>& outcome);
  void handle_applied(const Entry& entry, ProposalId own);
  void handle_leadership();
  void log_progressed();
  void settle_questions();
  void note_logged();
  void observe();
  void observe_commits();
  void check_replay();
  void begin_leave_step(LeaveStep step);
  void continue_stop();
  void wait_for_writer();

  static constexpr Index kNoIndex = UINT64_MAX;

  SimHost& host_;
  const uint64_t generation_;
  std::map<NodeId, std::string> peers_;
  std::map<NodeId, Status> link_status_;
  std::vector<Job> jobs_;
  bool iteration_is_due_ = false;
  bool soon_is_due_ = false;
  std::optional<Status> poisoned_;
  Micros clock_ahead_ = 0;
  Micros starved_until_ = 0;
  bool is_shutting_down_ = false;

  // --- joining ---
  bool joins_ = false;
  uint64_t join_attempt_ = 0;
  std::string asked_;
  std::map<uint64_t, net::Hello> joiner_hellos_;  // by instance

  // --- open requests ---
  std::vector<Command> commands_;
  std::vector<Drop> drops_;
  std::list<LockQuestion> lock_questions_;
  LockHistory lock_history_{host_.lock_history};
  MemberCompletion subdirectory_level_;
  std::vector<Read> reads_;
  std::vector<MemberCompletion> transfers_;
  std::vector<MemberCompletion> changes_;
  LeaveStep leave_step_ = LeaveStep::kServe;
  StatusCompletion leave_step_ended_;  // null unless a step is under way

  // --- what was observed ---
  std::map<Index, Term> logged_;
  std::optional<Index> replay_to_;  // until the replay has ended; unset if the log lacks an entry of a file
  Index seen_commit_ = 0;
  Index observed_commit_ = 0;
  Index seen_start_ = kNoIndex;
  Term seen_term_ = 0;
  Index seen_applied_ = 0;
  uint32_t seen_level_ = kFirstFeatureLevel;  // of the committed configuration
  Role seen_role_ = Role::kFollower;
  std::optional<Micros> votes_since_;

  // --- the production code ---
  SharedNodeState shared_;
  SimStateMachine state_machine_;
  SimExecutor* reader_executor_ = nullptr;
  SimExecutor* writer_executor_ = nullptr;
  SimExecutor* applier_executor_ = nullptr;
  JobQueue reader_;
  LogWriter writer_;
  Applier applier_;
  HandshakePolicy handshake_;
  std::shared_ptr<Log> log_;
  std::unique_ptr<MemberRuntime> member_;

  // --- the leased database ---
  SimDatabase database_{host_.world, state_machine_};
  SimLeaseServer lease_server_{host_, *this, database_};
  SimFollower follower_;

  SimReads fresh_reads_{host_, *this};
};

}  // namespace dqlite::raft::sim
