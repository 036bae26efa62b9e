#include "raft/bootstrap/joiner.h"

#include <utility>

#include "codec/base/net/socket_address.h"
#include "raft/bootstrap/founding_client.h"
#include "raft/recovery/first_state.h"

namespace dqlite::raft {
namespace {

constexpr int kMaxRedirects = 5;
constexpr uint64_t kAnswerTimeoutMs = 10000;  // the leader answers when the cluster has agreed
constexpr uint64_t kSoonMs = 50;
constexpr uint64_t kLaterMs = 300;

// True if the name may stand for all machines: the others reach this node at another address.
bool is_service(const base::Address& name, const std::string& own_address) {
  return name.text() != own_address && name.host != "localhost" && !base::numeric_socket_address(name);
}

}  // namespace

JoinClient::JoinClient(net::Context& context, const base::Address& target, const net::Hello& hello,
                       Events events, std::string list)
    : context_(context),
      target_(target),
      hello_(hello),
      named_(list.empty() ? target.text() : std::move(list)),
      events_(std::move(events)),
      ask_at_(target) {}

void JoinClient::tick() {
  finished_.reset();
  const uint64_t now = uv_now(context_.loop);
  if (exchange_) {
    exchange_->tick(now);
  } else if (!done_ && !is_paused_ && now >= next_at_ms_) {
    ask();
  }
}

void JoinClient::ask() {
  std::optional<Bytes> introduction = events_.introduction ? events_.introduction() : Bytes();
  if (!introduction) return;

  net::JoinRequest request{hello_.instance, hello_.address, named_};
  request.introduction = std::move(*introduction);
  exchange_ =
      std::make_unique<net::JoinExchange>(context_, ask_at_, attempts_++, hello_, request, kAnswerTimeoutMs,
                                          [this](const Result<net::JoinReply>& reply) { answered(reply); });
}

void JoinClient::answered(const Result<net::JoinReply>& reply) {
  finished_ = std::move(exchange_);
  asked_ = ask_at_;
  ask_at_ = target_;
  is_not_admitted_ = reply.is_ok() && reply->code == net::JoinCode::kNotAdmitted;
  if (!reply) {
    // The request may have arrived although its answer did not.
    is_without_effect_ = false;
    return hold_up(reply.status(), kLaterMs);
  }
  // kLater may come from a leader that had appended the change before it lost leadership.
  if (reply->code == net::JoinCode::kLater) is_without_effect_ = false;
  switch (reply->code) {
    case net::JoinCode::kMember:
      done_ = true;
      return events_.taken_in(*reply);
    case net::JoinCode::kRedirect: {
      Result<base::Address> leader = base::parse_address(reply->redirect);
      if (!leader) return hold_up(leader.status().in(asked_.text()), kLaterMs);
      if (++redirects_ > kMaxRedirects) {
        redirects_ = 0;
        return hold_up({Code::kNoQuorum,
                        asked_.text() + " and the nodes that it redirects to disagree about the leader"},
                       kLaterMs);
      }
      ask_at_ = *leader;
      next_at_ms_ = 0;
      return;
    }
    case net::JoinCode::kLater:
      return hold_up({Code::kNoQuorum, reply->message}, kSoonMs);
    case net::JoinCode::kNew:
      return hold_up({Code::kNoQuorum, reply->message}, kLaterMs);
    case net::JoinCode::kRefused:
    case net::JoinCode::kNotAdmitted:
      return hold_up({Code::kRefused, reply->message}, kLaterMs);
  }
}

void JoinClient::hold_up(const Status& problem, uint64_t delay_ms) {
  problem_ = problem;
  next_at_ms_ = uv_now(context_.loop) + delay_ms;
  events_.held_up();
}

void Joiner::tick() {
  finished_join_client_.reset();
  if (join_client_) join_client_->tick();
  if (founding_client_) founding_client_->tick();
  if (phase_ == Phase::kFounding && awaits_first_state_) found(false);
}

void Joiner::stop(const Status& reason) {
  phase_ = Phase::kDone;
  join_client_.reset();
  finished_join_client_.reset();
  founding_client_.reset();
  answer_join_waiters(reason);
  for (const StatusCompletion& waiter : std::exchange(founding_waiters_, {})) waiter->complete(reason);
}

bool Joiner::lacks_founders() const {
  return founding_client_ && founding_client_->lacks_machines();
}

Status Joiner::refusal() const {
  if (!is_joining()) return {Code::kNoQuorum, "this node does not belong to a cluster yet"};
  return {Code::kNoQuorum,
          "this node is joining the cluster at " + join_target() + " and is not a member yet"};
}

void Joiner::become_member(const MemberFiles& files) {
  phase_ = Phase::kDone;
  events_.became_member(files, founding_client_ ? founding_client_->list() : base::Addresses());
  founding_client_.reset();
  parts_.shared.set_warning("");
}

void Joiner::answer_join_waiters(const Result<Index>& outcome) {
  for (const IndexCompletion& waiter : std::exchange(join_waiters_, {})) waiter->complete(outcome);
}

void Joiner::publish(NodeState node_state) {
  parts_.shared.node_state.store(node_state);
  parts_.shared.changed();
  events_.status_changed();
}

// --- founding ---

Status Joiner::check_may_found() const {
  if (!parts_.options.replica.is_standby) return Status::ok();
  return {
      Code::kNotLeader,
      "cannot create a cluster: this node has role=standby; give it listen= and join= to join a cluster that other "
      "nodes create or, if it should vote, stop it, move " +
          parts_.options.directory + " away, and start it without role=standby"};
}

void Joiner::bootstrap(bool adopted, StatusCompletion completion) {
  if (Status allowed = check_may_found(); !allowed) return completion->complete(allowed);
  if (is_joining()) {
    return completion->complete(
        {Code::kRefused, "cannot create a cluster: this node has started to join the cluster at " +
                             join_target() +
                             "; wait for the join to finish, or choose another target with dqlite_join()"});
  }

  founding_waiters_.push_back(std::move(completion));
  if (is_new()) found(adopted);
}

void Joiner::found_without_missing(StatusCompletion completion) {
  if (Status allowed = check_may_found(); !allowed) return completion->complete(allowed);
  if (phase_ == Phase::kJoining && !founding_client_) {
    return completion->complete(
        {Code::kRefused, "cannot create a cluster: this node is configured to join the cluster at " +
                             join_target() +
                             ", and nodes can be left out only if join= is a list; list all nodes in join=, "
                             "including this one, for example join=db1:9001,db2:9001"});
  }
  if (!founding_client_) return completion->complete(refusal());
  founding_waiters_.push_back(std::move(completion));
  parts_.shared.set_warning("");  // The missing nodes are no longer a reason to wait.
  founding_client_->force();
}

void Joiner::refuse_force() {
  const Status refused(Code::kRefused,
                       "cannot create the cluster on this machine: " + founding_client_->problem());
  for (const StatusCompletion& waiter : std::exchange(founding_waiters_, {})) waiter->complete(refused);
}

void Joiner::found(bool adopted) {
  phase_ = Phase::kFounding;
  FirstState* first_state = parts_.options.first_state;
  const Result<Index> supplied = adopted || first_state == nullptr ? Index{0} : first_state->poll();
  awaits_first_state_ = supplied.status().code() == Code::kBusy;
  if (awaits_first_state_ && founding_client_) parts_.shared.set_warning(supplied.status().message());
  if (awaits_first_state_) return;
  if (!supplied) return not_founded(supplied.status());

  LocalData* data = founding_client_ ? parts_.options.local_data : nullptr;
  std::vector<MachineData> machines;
  if (data != nullptr) machines = founding_client_->machines_with_data();
  parts_.reader.post(
      [this, adopted, data, machines, supplied = *supplied, address = parts_.handshake.address()] {
        const Status reserved = data == nullptr ? Status::ok() : data->reserve(machines);
        Result<MemberFiles> files = reserved;
        if (reserved.is_ok())
          files = found_cluster(parts_.disk, parts_.options, parts_.file, address, adopted,
                                parts_.state_machine, supplied);
        parts_.loop.post([this, files = std::move(files)] { founded(files); });
      });
}

// The founder of a list releases the other machines from their promises, and tries again.
void Joiner::not_founded(const Status& reason) {
  phase_ = founding_client_ ? Phase::kJoining : Phase::kNew;
  if (founding_client_) {
    parts_.shared.set_warning(reason.message());
    founding_client_->resume_later();
  }
  for (const StatusCompletion& waiter : std::exchange(founding_waiters_, {})) waiter->complete(reason);
}

void Joiner::founded(const Result<MemberFiles>& files) {
  if (phase_ != Phase::kFounding) return;
  if (!files) {
    const Status reason = files.status().in("creating a cluster");
    // The node is still new, unless the last step may have been taken. In that case the node fails, and the
    // other machines stay bound by their promises to follow it.
    if (reason.code() != Code::kPoisoned && parts_.file.identity().node_id == 0) return not_founded(reason);
    const std::vector<StatusCompletion> waiters = std::exchange(founding_waiters_, {});
    events_.poison(reason);
    for (const StatusCompletion& waiter : waiters) waiter->complete(reason);
    return;
  }
  const std::vector<StatusCompletion> waiters = std::exchange(founding_waiters_, {});
  become_member(*files);
  for (const StatusCompletion& waiter : waiters) events_.wait_for_leadership(waiter);
  answer_join_waiters(files->recovered.last_index + 1);  // the no-op after the first configuration
}

void Joiner::answer_founding(const net::FoundingRequest& request,
                             const std::function<void(const net::FoundingReply&)>& reply) {
  if (phase_ != Phase::kJoining || !founding_client_) {
    const bool has_no_list = is_new() || phase_ == Phase::kJoining;
    net::FoundingReply refusal;
    refusal.code = has_no_list ? net::FoundingCode::kOtherList : net::FoundingCode::kFounding;
    return reply(refusal);
  }
  const Founding::Answer answer = founding_client_->answer(request);
  if (!answer.promise) return reply(answer.reply);
  promise_ = *answer.promise;
  // A node that has promised must found nothing from now on, even if it is told to join somewhere else.
  join_may_have_effect_ = true;
  parts_.reader.post([this, reply, answer] {
    const Status stored = write_promise_marker(parts_.disk, parts_.options.directory, *answer.promise);
    if (stored)
      parts_.loop.post([reply, answer] { reply(answer.reply); });  // otherwise the other node asks again
  });
}

// --- joining ---

void Joiner::join(const base::Addresses& targets, IndexCompletion completion) {
  if (phase_ == Phase::kFounding && !founding_client_)
    return completion->complete(Status(Code::kRefused, "this node is currently creating its own cluster"));
  join_waiters_.push_back(std::move(completion));
  if (phase_ == Phase::kEntering || phase_ == Phase::kFounding) return;
  const bool is_asked = founding_client_ ? founding_client_->list() == targets
                                         : join_client_ && targets == base::Addresses{join_client_->target()};
  if (phase_ == Phase::kJoining && is_asked) return;
  retire_join_client();
  founding_client_.reset();
  // The targets are durable before the first request leaves [B7].
  save_target(base::list_text(targets), Phase::kJoining, [this, targets](const Status& saved) {
    if (!saved.is_ok()) return target_not_saved(saved.in("saving the join target"));
    begin_asking(targets);
  });
}

// The join of an earlier process may have had an effect, because its answers are not known.
void Joiner::resume_join(const base::Addresses& targets, const FoundingPromise& promise) {
  join_may_have_effect_ = !parts_.options.is_first_join;
  promise_ = promise;
  begin_asking(targets);
}

// Enters `phase` and saves `target` in the identity. Calls `done` unless the phase has changed meanwhile.
void Joiner::save_target(const std::string& target, Phase phase, std::function<void(const Status&)> done) {
  phase_ = phase;
  parts_.reader.post([this, target, phase, done = std::move(done)] {
    Identity identity = parts_.file.identity();
    identity.join_target = target;
    const Status saved = parts_.file.save(identity);
    parts_.loop.post([this, phase, identity, saved, done] {
      if (phase_ != phase) return;
      if (saved) parts_.handshake.set_identity(identity, parts_.handshake.address());
      done(saved);
    });
  });
}

// Returns to the previous state: new, or joining the cluster that this node asked before.
void Joiner::target_not_saved(const Status& reason) {
  retire_join_client();
  Result<base::Addresses> earlier = base::parse_address_list(join_target());
  if (!join_may_have_effect_ || !earlier) return abandon_join(reason);
  answer_join_waiters(reason);
  begin_asking(*earlier);
}

// Stops asking the target, and records whether its cluster may count this node as a member. Must not be called
// from a callback of the client.
void Joiner::retire_join_client() {
  if (join_client_ && !join_client_->is_without_effect()) join_may_have_effect_ = true;
  join_client_.reset();
}

void Joiner::begin_asking(const base::Addresses& targets) {
  retire_join_client();
  founding_client_.reset();
  reached_itself_ = false;
  target_lookup_.reset();
  target_is_one_machine_ = false;
  phase_ = Phase::kJoining;
  publish(NodeState::kJoining);
  if (targets.size() > 1) return ask_all(targets);
  ask_member(targets.front(), "");
}

void Joiner::ask_member(const base::Address& member, std::string list) {
  join_client_ = std::make_unique<JoinClient>(
      parts_.context, member, parts_.handshake.make_hello(),
      JoinClient::Events{[this](const net::JoinReply& reply) { enter(reply); }, [this] { join_held_up(); },
                         [this] { return introduction(); }},
      std::move(list));
}

std::optional<Bytes> Joiner::introduction() {
  LocalData* data = parts_.options.local_data;
  if (data == nullptr) return Bytes();
  return data->introduction(founding_client_ != nullptr && promise_.instance == 0);
}

void Joiner::ask_all(const base::Addresses& list) {
  founding_client_ = std::make_unique<FoundingClient>(
      parts_.context, list, parts_.handshake.make_hello(), promise_, parts_.options.roles.voters,
      parts_.options.local_data,
      FoundingClient::Events{[this](const base::Address& member) {
                               ask_member(member, base::list_text(founding_client_->addresses()));
                             },
                             [this] { found(false); },
                             [this] { parts_.shared.set_warning(founding_client_->problem()); },
                             [this] { refuse_force(); }});
}

// Reports why the join has not succeeded yet. The client continues to ask unless it is replaced here.
void Joiner::join_held_up() {
  const base::Address target = join_client_->target();
  const bool may_be_list = is_service(target, parts_.handshake.address());
  if (!founding_client_ && reached_itself_ && may_be_list) {
    finished_join_client_ = std::move(join_client_);
    return ask_all({target});
  }
  const Status problem = join_client_->problem();
  parts_.shared.set_warning("joining the cluster at " + target.text() + ": " + problem.message());
  if (join_client_->is_not_admitted() && parts_.options.local_data != nullptr) {
    // The node keeps asking, because as a new node it would create a cluster with its next write.
    parts_.options.local_data->not_admitted();
    return answer_join_waiters(problem);
  }
  if (founding_client_) {
    // Another machine of the list may accept this node, so the caller of `join` gets the reason only at its
    // deadline.
    if (!join_client_->is_without_effect()) join_may_have_effect_ = true;
    finished_join_client_ = std::move(join_client_);
    return founding_client_->resume();
  }
  if (failure_class(problem.code()) != FailureClass::kCaller) return;
  if (!target_is_one_machine_ && may_be_list) return look_up_target();
  if (!join_may_have_effect_ && join_client_->is_without_effect()) return abandon_join(problem);
  answer_join_waiters(problem);
}

// Finds out whether the name at which this node was refused is a list. With a list no refusal is final, and a
// node may replace a lost member. The join client pauses meanwhile, because after a request without an answer
// the node could not become new again.
void Joiner::look_up_target() {
  if (target_lookup_) return;
  target_lookup_ = std::make_unique<net::Lookup>([this](const Result<base::Addresses>& addresses) {
    if (phase_ != Phase::kJoining || !join_client_ || founding_client_) return;
    target_is_one_machine_ = !addresses || base::is_one_machine(*addresses);
    join_client_->set_paused(false);
    if (target_is_one_machine_) return join_held_up();
    const base::Address name = join_client_->target();
    retire_join_client();
    ask_all({name});
  });
  if (!target_lookup_->begin(parts_.context.loop, join_client_->target())) target_lookup_.reset();
  join_client_->set_paused(target_lookup_ != nullptr);
}

// Makes this node new again. No cluster can know of it, so it may found one or join another.
void Joiner::abandon_join(const Status& reason) {
  parts_.shared.set_warning("");
  finished_join_client_ = std::move(join_client_);
  save_target("", Phase::kEntering, [this, reason](const Status& saved) {
    phase_ = saved ? Phase::kNew : Phase::kJoining;
    publish(saved ? NodeState::kNew : NodeState::kJoining);
    answer_join_waiters(reason);
  });
}

void Joiner::enter(const net::JoinReply& reply) {
  const base::Address leader = join_client_->asked();
  phase_ = Phase::kEntering;
  finished_join_client_ = std::move(join_client_);
  parts_.reader.post([this, reply, leader] {
    LocalData* data = parts_.options.local_data;
    const Status reserved = data == nullptr ? Status::ok() : data->receive_reservations(reply.reservations);
    Result<MemberFiles> files = reserved;
    if (reserved.is_ok())
      files = enter_cluster(parts_.disk, parts_.options, parts_.file, reply.cluster_id, reply.node_id,
                            parts_.state_machine);
    parts_.loop.post([this, reply, leader, files = std::move(files)] { entered(reply, leader, files); });
  });
}

void Joiner::entered(const net::JoinReply& reply, const base::Address& leader,
                     const Result<MemberFiles>& files) {
  if (phase_ != Phase::kEntering) return;
  // The cluster counts this node as a member already. If the node cannot store that, it must not continue as
  // if it were new.
  if (!files) return events_.poison(files.status().in("saving the cluster membership"));
  become_member(*files);
  parts_.network.set_peer(reply.leader, leader);
  parts_.network.wake(reply.leader);  // sends a hello, so that the leader's own link needs no back-off
  answer_join_waiters(reply.commit);
  for (const StatusCompletion& waiter : std::exchange(founding_waiters_, {})) waiter->complete(Status::ok());
}

net::JoinReply Joiner::answer_join(const net::JoinRequest& request) {
  net::JoinReply reply;
  reply.code = net::JoinCode::kRefused;
  if (request.instance == parts_.handshake.identity().instance) {
    reached_itself_ = true;
    reply.message = request.target + " is this node's own address; specify a member of the cluster to join";
  } else if (phase_ == Phase::kJoining && join_target() == request.address) {
    reply.message = formatted(
        "the nodes at {} and {} are both new and are trying to join each other; write to one of them first "
        "to create a cluster, then join it from the other",
        request.address, parts_.handshake.address());
  } else if (is_joining()) {
    reply.code = net::JoinCode::kNew;
    reply.message = "no cluster at " + request.target + " yet: that node is itself joining " + join_target();
  } else {
    reply.code = net::JoinCode::kNew;
    reply.message = "no cluster at " + request.target + " yet; write to that node first to create one";
  }
  return reply;
}

}  // namespace dqlite::raft
