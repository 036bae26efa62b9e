// Part of the driver that makes a node a member: it founds a cluster or joins one.
#include "raft/net/address_list.h"
#include "raft/node/driver.h"

namespace dqlite::raft {

namespace {

// True if the name may stand for all machines: the others reach this node at another address.
bool is_service(const net::Address& name, const std::string& own_address) {
  sockaddr_storage ignored;
  return name.text() != own_address && name.host != "localhost" &&
         !net::numeric_socket_address(name, ignored);
}

}  // namespace

// --- founding ---

void Driver::bootstrap(bool adopted, StatusCompletion completion) {
  switch (phase_) {
    case Phase::kMember:
      if (!member()) return completion->complete(refusal());
      return member_->when_leading(std::move(completion));  // another thread was faster
    case Phase::kFounding:
      founding_waiters_.push_back(std::move(completion));
      return;
    case Phase::kJoining:
    case Phase::kEntering:
      return completion->complete(
          {Code::kRefused, "this node began to join the cluster at " + identity_.join_target +
                               " and must not found another: wait for the join, or name "
                               "another target with dqlite_join"});
    case Phase::kEnded:
      return completion->complete(end_reason_);
    case Phase::kNew:
      break;
  }
  phase_ = Phase::kFounding;
  founding_waiters_.push_back(std::move(completion));
  parts_.reader.post([this, adopted, address = address_] {
    auto files = std::make_shared<Result<MemberFiles>>(
        found_cluster(parts_.disk, parts_.options, parts_.file, address, adopted, parts_.state_machine));
    loop_.post([this, files] { founded(*files); });
  });
}

void Driver::founded(const Result<MemberFiles>& files) {
  if (phase_ != Phase::kFounding) return;
  std::vector<StatusCompletion> waiters;
  waiters.swap(founding_waiters_);
  if (!files) {
    const Status reason = files.status().in("founding a cluster");
    // The node is still new, unless the last step may have been taken. If it may, the node fails, and the
    // others stay bound by their promises to follow it.
    if (reason.code() == Code::kPoisoned || parts_.file.identity().node_id != 0) {
      poison(reason);
    } else {
      phase_ = founding_client_ ? Phase::kJoining : Phase::kNew;
      if (founding_client_) founding_client_->go_on();
    }
    for (const StatusCompletion& waiter : waiters) waiter->complete(reason);
    return;
  }
  become_member(*files);
  for (StatusCompletion& waiter : waiters) member_->when_leading(std::move(waiter));
  // Index of the leader's first entry, which follows the first configuration.
  constexpr Index kLeads = 2;
  for (const IndexCompletion& waiter : join_waiters_) waiter->complete(kLeads);
  join_waiters_.clear();
}

void Driver::become_member(const MemberFiles& files) {
  set_identity(files.identity);
  const MemberServices services{parts_.options,
                                parts_.state_machine,
                                parts_.shared,
                                loop_,
                                parts_.reader,
                                parts_.writer,
                                parts_.applier,
                                transport_,
                                parts_.disk,
                                handshake_,
                                [this](const Status& reason) { poison(reason); },
                                [this] { store_removal(); },
                                [this](uint64_t start) { renumber(start); },
                                [this](const net::Address& address, net::Probes::Done done) {
                                  discovery_.identify(address, std::move(done));
                                }};
  member_ = std::make_unique<MemberRuntime>(services, identity_, address_, files);
  recovery_ = std::make_unique<ForcedRecovery>(
      *member_, parts_.file, parts_.shared, loop_, parts_.reader,
      ForcedRecovery::Events{[this](const Identity& identity) { set_identity(identity); },
                             [this] { identity_.forces_new_cluster = false; }, services.poison});
  phase_ = Phase::kMember;
  if (founding_client_) discovery_.set_addresses(founding_client_->list());
  founding_client_.reset();
  parts_.shared.set_warning("");
  discovery_.forget_claims();
}

// Stores the removal, so that the next process knows it from its first moment on. A failure loses nothing
// else: any member tells it again.
void Driver::store_removal() {
  if (identity_.removed) return;
  identity_.removed = true;
  parts_.reader.post([this] {
    Identity identity = parts_.file.identity();
    identity.removed = true;
    (void)parts_.file.save(identity);
  });
}

// Raises this start's number, so that the others take this process for newer than the last one that they know
// (raft/membership/peer_records.h). After a failure they report that one again.
void Driver::renumber(uint64_t start) {
  parts_.reader.post([this, start] {
    Identity identity = parts_.file.identity();
    if (identity.boot_counter >= start) return;
    identity.boot_counter = start;
    if (!parts_.file.save(identity)) return;
    loop_.post([this, start] {
      identity_.boot_counter = start;
      set_identity(identity_);
    });
  });
}

// --- joining ---

void Driver::join(const net::Addresses& targets, IndexCompletion completion) {
  switch (phase_) {
    case Phase::kEnded:
      return completion->complete(end_reason_);
    case Phase::kFounding:
      if (founding_client_) break;
      return completion->complete(
          Status(Code::kRefused, "this node is founding a cluster of its own just now"));
    case Phase::kMember:
      if (!member()) return completion->complete(refusal());
      return join_as_member(targets, completion);
    case Phase::kEntering:
    case Phase::kNew:
    case Phase::kJoining:
      break;
  }
  join_waiters_.push_back(std::move(completion));
  if (phase_ == Phase::kEntering || phase_ == Phase::kFounding) return;
  const bool is_asked = founding_client_ ? founding_client_->list() == targets
                                         : join_client_ && targets == net::Addresses{join_client_->target()};
  if (phase_ == Phase::kJoining && is_asked) return;
  phase_ = Phase::kJoining;
  retire_join_client();
  founding_client_.reset();
  store_targets(targets);
}

// Gives up the target. If its cluster may count this node as a member, that is remembered. Must not be called
// from inside a call of the client.
void Driver::retire_join_client() {
  if (!join_client_) return;
  if (!join_client_->is_without_effect()) join_may_have_effect_ = true;
  join_client_.reset();
}

// Goes on with a join that an earlier process began. It may have had an effect, since what was answered then
// is not known.
void Driver::resume_join(const net::Addresses& targets, const FoundingPromise& promise) {
  join_may_have_effect_ = true;
  promise_ = promise;
  begin_asking(targets);
}

// Stores the targets before the first request leaves [B7].
void Driver::store_targets(const net::Addresses& targets) {
  parts_.reader.post([this, targets] {
    Identity identity = parts_.file.identity();
    identity.join_target = net::text(targets);
    Status saved = parts_.file.save(identity);
    loop_.post([this, targets, identity, saved] {
      if (phase_ != Phase::kJoining) return;
      if (!saved) return target_not_stored(saved.in("storing the target of the join"));
      set_identity(identity);
      begin_asking(targets);
    });
  });
}

// Makes this node what it was before: new, or on its way into the cluster that it asked first.
void Driver::target_not_stored(const Status& reason) {
  retire_join_client();
  Result<net::Addresses> earlier = net::parse_address_list(identity_.join_target);
  if (!join_may_have_effect_ || !earlier) return abandon_join(reason);
  for (const IndexCompletion& waiter : join_waiters_) waiter->complete(reason);
  join_waiters_.clear();
  begin_asking(*earlier);
}

void Driver::begin_asking(const net::Addresses& targets) {
  retire_join_client();
  founding_client_.reset();
  reached_itself_ = false;
  target_lookup_.reset();
  target_is_one_machine_ = false;
  phase_ = Phase::kJoining;
  publish_node_state(NodeState::kJoining);
  if (targets.size() > 1) return begin_asking_all(targets);
  join_client_ = std::make_unique<JoinClient>(
      loop_.context(), targets.front(), handshake_.make_hello(),
      JoinClient::Events{[this](const net::JoinReply& reply) { taken_in(reply); },
                         [this] { join_held_up(); }});
}

// Reports what is in the way. The client goes on asking all the same.
void Driver::join_held_up() {
  if (founding_client_) return member_held_up();
  if (reached_itself_ && is_service(join_client_->target(), address_)) {
    finished_join_client_ = std::move(join_client_);
    return begin_asking_all({finished_join_client_->target()});
  }
  const Status& problem = join_client_->problem();
  parts_.shared.set_warning("joining the cluster at " + join_client_->target().text() + ": " +
                            problem.message());
  if (failure_class(problem.code()) != FailureClass::kCaller) return;
  if (!target_is_one_machine_ && is_service(join_client_->target(), address_)) return look_up_target();
  if (!join_may_have_effect_ && join_client_->is_without_effect()) return abandon_join(problem);
  for (const IndexCompletion& waiter : join_waiters_) waiter->complete(problem);
  join_waiters_.clear();
}

void Driver::set_identity(const Identity& identity) {
  identity_ = identity;
  handshake_.set_identity(identity_, address_);
  details_are_stale_ = true;
}

void Driver::publish_node_state(NodeState node_state) {
  parts_.shared.node_state.store(node_state);
  parts_.shared.changed();
  details_are_stale_ = true;
}

// Makes this node new again. No cluster can know of it, so it may found one or join another.
void Driver::abandon_join(const Status& reason) {
  phase_ = Phase::kEntering;  // until the target is removed from the disk, too
  parts_.shared.set_warning("");
  finished_join_client_ = std::move(join_client_);
  parts_.reader.post([this, reason] {
    Identity identity = parts_.file.identity();
    identity.join_target.clear();
    Status saved = parts_.file.save(identity);
    loop_.post([this, reason, identity, saved] {
      if (phase_ != Phase::kEntering) return;
      phase_ = saved ? Phase::kNew : Phase::kJoining;
      if (saved) set_identity(identity);
      publish_node_state(saved ? NodeState::kNew : NodeState::kJoining);
      for (const IndexCompletion& waiter : join_waiters_) waiter->complete(reason);
      join_waiters_.clear();
    });
  });
}

void Driver::taken_in(const net::JoinReply& reply) {
  const net::Address leader = join_client_->asked();
  phase_ = Phase::kEntering;
  finished_join_client_ = std::move(join_client_);
  parts_.reader.post([this, reply, leader] {
    auto files = std::make_shared<Result<MemberFiles>>(enter_cluster(
        parts_.disk, parts_.options, parts_.file, reply.cluster_id, reply.node_id, parts_.state_machine));
    loop_.post([this, reply, leader, files] { entered(reply, leader, *files); });
  });
}

void Driver::entered(const net::JoinReply& reply, const net::Address& leader,
                     const Result<MemberFiles>& files) {
  if (phase_ != Phase::kEntering) return;
  // The cluster counts this node as a member already. If the node cannot store that, it must not go on as if
  // it were new.
  if (!files) return poison(files.status().in("entering the cluster"));
  become_member(*files);
  transport_.set_peer(reply.leader, leader);
  transport_.wake(reply.leader);  // greets the leader, whose own link then needs no back-off
  for (const IndexCompletion& waiter : join_waiters_) waiter->complete(reply.commit);
  for (const StatusCompletion& waiter : founding_waiters_) waiter->complete(Status::ok());
  join_waiters_.clear();
  founding_waiters_.clear();
}

// Accepts a repeated join if the target is of the same cluster.
void Driver::join_as_member(const net::Addresses& targets, const IndexCompletion& completion) {
  if (member_->is_removed()) return completion->complete(refusal_of_removed());
  discovery_.set_addresses(targets);
  const net::Address& target = targets.front();
  if (targets.size() > 1 || target.text() == address_) return completion->complete(member_->commit_index());
  if (const std::optional<Status> link = member_->link_to(target.text())) {
    if (!*link) return completion->complete(Status(Code::kRefused, link->message()));
    return completion->complete(member_->commit_index());
  }
  discovery_.find_member(target, 0, [this, target, completion](const Status& same) {
    if (same) return completion->complete(member_->commit_index());
    completion->complete(Status(
        Code::kRefused, "this node is a member of cluster " + identity_.cluster_id.text() +
                            " already and cannot join the one at " + target.text() + ": " + same.message()));
  });
}

net::JoinReply Driver::answer_without_cluster(const net::JoinRequest& request) {
  net::JoinReply reply;
  reply.code = net::JoinCode::kRefused;
  if (request.instance == identity_.instance) {
    reached_itself_ = true;
    reply.message = request.target + " is this node itself: name a member of the cluster to join";
  } else if (phase_ == Phase::kJoining && identity_.join_target == request.address) {
    reply.message =
        "the nodes at " + request.address + " and " + address_ +
        " are both new and join each other: write on one of them first, then join it from the other";
  } else if (phase_ == Phase::kMember) {
    reply.code = net::JoinCode::kLater;
    reply.message = refusal().message();
  } else if (phase_ == Phase::kJoining || phase_ == Phase::kEntering) {
    reply.code = net::JoinCode::kNew;
    reply.message =
        "no cluster at " + request.target + " yet: that node is itself joining " + identity_.join_target;
  } else {
    reply.code = net::JoinCode::kNew;
    reply.message = "no cluster at " + request.target + " yet: write there first";
  }
  return reply;
}

}  // namespace dqlite::raft
