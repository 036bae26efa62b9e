// Makes a node without a cluster a member: it founds a cluster, joins one, or founds one together with the
// other machines of a list (raft/bootstrap/founding.h).
//
//   new ──bootstrap──► founding ──► done
//   new ──join──► joining ──accepted by the leader──► entering ──► done
//                 joining ──all machines of its list have promised──► founding
//                 joining ──refused, and no request had an effect──► entering ──► new
//
// The driver has one for the lifetime of the node, and passes requests to it until `Events::became_member`.
// Loop thread, or the thread that opens the node before the loop runs. The reader does the disk work
// (raft/recovery/member_files.h).
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "codec/base/net/address.h"
#include "raft/bootstrap/founding_client.h"
#include "raft/loop/completion.h"
#include "raft/loop/event_loop.h"
#include "raft/membership/handshake_policy.h"
#include "raft/net/exchange.h"
#include "raft/net/network.h"
#include "raft/pipeline/shared_node_state.h"
#include "raft/recovery/member_files.h"

namespace dqlite::raft {

// Asks a cluster to take this node in: asks the target, follows redirects to the leader, and repeats the
// request until the node is a member. A join that was begun continues after a restart, too [B7]. `problem` says
// why the node is not a member yet. Loop thread.
class JoinClient {
 public:
  struct Events {
    // Called exactly once.
    std::function<void(const net::JoinReply&)> taken_in;
    // `problem` has changed.
    std::function<void()> held_up;
    // See LocalData::introduction. May be empty.
    std::function<std::optional<Bytes>()> introduction{};
  };

  // `list`: the machines that the user named, if the target is one of several.
  JoinClient(net::Context& context, const base::Address& target, const net::Hello& hello, Events events,
             std::string list = "");

  void tick();
  // Sends no further request while paused.
  void set_paused(bool is_paused) { is_paused_ = is_paused; }
  // Reason why the target did not take this node in at the last attempt; ok before the first answer. After
  // kRefused, or another of the caller's mistakes, asking again does not help until something is changed.
  [[nodiscard]] const Status& problem() const { return problem_; }
  [[nodiscard]] const base::Address& target() const { return target_; }
  // True if `problem` comes from LocalData::admit.
  [[nodiscard]] bool is_not_admitted() const { return is_not_admitted_; }
  // Address that the last answer came from.
  [[nodiscard]] const base::Address& asked() const { return asked_; }
  // True if no cluster can count this node as a member because of the requests that were sent here. A request
  // without an answer yet may have arrived.
  [[nodiscard]] bool is_without_effect() const { return is_without_effect_ && !exchange_; }

 private:
  void ask();
  void answered(const Result<net::JoinReply>& reply);
  void hold_up(const Status& problem, uint64_t delay_ms);

  net::Context& context_;
  const base::Address target_;
  const net::Hello hello_;
  const std::string named_;  // what the user named: the target, or the list
  const Events events_;
  base::Address ask_at_;  // the target, or the leader it named
  base::Address asked_;
  int redirects_ = 0;
  unsigned attempts_ = 0;
  uint64_t next_at_ms_ = 0;
  bool done_ = false;
  bool is_not_admitted_ = false;
  bool is_paused_ = false;
  bool is_without_effect_ = true;
  std::unique_ptr<net::JoinExchange> exchange_;
  std::unique_ptr<net::JoinExchange> finished_;  // its callback may still be on the stack
  Status problem_;
};

class Joiner {
 public:
  struct Parts {
    const NodeOptions& options;
    Disk& disk;
    IdentityFile& file;
    StateMachine& state_machine;
    SharedNodeState& shared;
    EventLoop& loop;
    JobQueue& reader;
    net::Context& context;
    net::Network& network;
    HandshakePolicy& handshake;  // holds the loop's copy of the identity
  };
  struct Events {
    // `list`: the machines that the user named, if there were several.
    std::function<void(const MemberFiles&, const base::Addresses& list)> became_member;
    // The callee completes the waiter when the new member leads.
    std::function<void(StatusCompletion)> wait_for_leadership;
    std::function<void()> status_changed;
    std::function<void(const Status&)> poison;
  };

  Joiner(const Parts& parts, Events events) : parts_(parts), events_(std::move(events)) {}

  // --- what the directory held at the start ---
  void become_member(const MemberFiles& files);
  void resume_join(const base::Addresses& targets, const FoundingPromise& promise);
  // Marks a member that is about to fail, so that nobody takes it for a new node meanwhile.
  void begin_as_failed() { phase_ = Phase::kEntering; }

  // --- requests of the application; see Node ---
  void bootstrap(bool adopted, StatusCompletion completion);
  // Completed with the index that must be applied here before the node counts as joined.
  void join(const base::Addresses& targets, IndexCompletion completion);
  void found_without_missing(StatusCompletion completion);

  // --- requests of other nodes ---
  net::JoinReply answer_join(const net::JoinRequest& request);
  // Calls `reply` at most once. A promise is durable before that.
  void answer_founding(const net::FoundingRequest& request,
                       const std::function<void(const net::FoundingReply&)>& reply);

  void tick();
  // Gives up for good, and answers all waiters with `reason`.
  void stop(const Status& reason);

  [[nodiscard]] bool is_new() const { return phase_ == Phase::kNew; }
  // See NodeStatus::lacks_founders.
  [[nodiscard]] bool lacks_founders() const;
  [[nodiscard]] bool is_joining() const { return phase_ == Phase::kJoining || phase_ == Phase::kEntering; }
  // Returns kNotLeader for a node with role=standby.
  [[nodiscard]] Status check_may_found() const;
  // Returns the error for requests that only a member can serve.
  [[nodiscard]] Status refusal() const;

 private:
  enum class Phase : uint8_t { kNew, kFounding, kJoining, kEntering, kDone };

  void found(bool adopted);
  void refuse_force();
  void not_founded(const Status& reason);
  void founded(const Result<MemberFiles>& files);
  void save_target(const std::string& target, Phase phase, std::function<void(const Status&)> done);
  void target_not_saved(const Status& reason);
  void begin_asking(const base::Addresses& targets);
  void ask_member(const base::Address& member, std::string list);
  std::optional<Bytes> introduction();
  void ask_all(const base::Addresses& list);
  void look_up_target();
  void join_held_up();
  void retire_join_client();
  void abandon_join(const Status& reason);
  void enter(const net::JoinReply& reply);
  void entered(const net::JoinReply& reply, const base::Address& leader, const Result<MemberFiles>& files);
  void answer_join_waiters(const Result<Index>& outcome);
  void publish(NodeState node_state);
  [[nodiscard]] const std::string& join_target() const { return parts_.handshake.identity().join_target; }

  const Parts parts_;
  const Events events_;
  Phase phase_ = Phase::kNew;
  bool awaits_first_state_ = false;  // true in kFounding until FirstState::poll has decided
  // True if some cluster may count this node as a member because of an earlier request.
  bool join_may_have_effect_ = false;
  std::unique_ptr<JoinClient> join_client_;
  std::unique_ptr<JoinClient> finished_join_client_;  // its callback may still be on the stack
  std::unique_ptr<FoundingClient> founding_client_;   // while joining, if several machines were named
  FoundingPromise promise_;
  bool reached_itself_ = false;  // true if the current join has led to this node
  std::unique_ptr<net::Lookup> target_lookup_;
  bool target_is_one_machine_ = false;  // as that lookup has shown
  std::vector<IndexCompletion> join_waiters_;
  std::vector<StatusCompletion> founding_waiters_;
};

}  // namespace dqlite::raft
