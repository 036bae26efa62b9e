// Part of the driver for lists of machines: a node without a cluster finds one there, or founds it together
// with the others (raft/bootstrap/founding.h), and members find each other again after all of them have moved.
#include "raft/bootstrap/promise_marker.h"
#include "raft/net/address_list.h"
#include "raft/node/driver.h"

namespace dqlite::raft {

namespace {

net::FoundingReply without_list(net::FoundingCode code) {
  net::FoundingReply reply;
  reply.code = code;
  return reply;
}

}  // namespace

// --- without a cluster ---

void Driver::begin_asking_all(const net::Addresses& list) {
  founding_client_ = std::make_unique<FoundingClient>(
      loop_.context(), list, handshake_.make_hello(), promise_, parts_.options.roles.voters,
      FoundingClient::Events{[this](const net::Address& member) { ask_member(member); },
                             [this] { found_with_list(); },
                             [this] { parts_.shared.set_warning(founding_client_->problem()); }});
}

// Finds out whether the name at which this node was refused is a list. With a list no refusal is final, and a
// node may take the place of a lost member. The join client pauses meanwhile: after a request without an
// answer the node could not become new again.
void Driver::look_up_target() {
  if (target_lookup_) return;
  target_lookup_ = std::make_unique<net::Lookup>([this](const Result<net::Addresses>& found) {
    if (phase_ != Phase::kJoining || !join_client_ || founding_client_) return;
    target_is_one_machine_ = !found || net::is_one_machine(*found);
    join_client_->set_paused(false);
    if (target_is_one_machine_) return join_held_up();
    const net::Address name = join_client_->target();
    if (!join_client_->is_without_effect()) join_may_have_effect_ = true;
    join_client_.reset();
    begin_asking_all({name});
  });
  if (!target_lookup_->begin(loop_.context().loop, join_client_->target())) target_lookup_.reset();
  join_client_->set_paused(target_lookup_ != nullptr);
}

void Driver::ask_member(const net::Address& member) {
  join_client_ = std::make_unique<JoinClient>(
      loop_.context(), member, handshake_.make_hello(),
      JoinClient::Events{[this](const net::JoinReply& reply) { taken_in(reply); },
                         [this] { join_held_up(); }},
      net::text(founding_client_->places()));
}

// Begins to look at all machines again, since the one that was asked may be the wrong one, or gone. The
// caller of `join` gets the reason only at its deadline: another machine of the list may do better.
void Driver::member_held_up() {
  parts_.shared.set_warning("joining the cluster at " + join_client_->target().text() + ": " +
                            join_client_->problem().message());
  if (!join_client_->is_without_effect()) join_may_have_effect_ = true;
  finished_join_client_ = std::move(join_client_);
  founding_client_->go_on();
}

void Driver::found_with_list() {
  phase_ = Phase::kFounding;
  parts_.reader.post([this, address = address_] {
    auto files = std::make_shared<Result<MemberFiles>>(
        found_cluster(parts_.disk, parts_.options, parts_.file, address, false, parts_.state_machine));
    loop_.post([this, files] { founded(*files); });
  });
}

void Driver::found_without_missing(StatusCompletion completion) {
  if (member()) {
    return completion->complete(
        {Code::kRefused, "this node is a member of cluster " + identity_.cluster_id.text() + " already"});
  }
  if (phase_ == Phase::kEnded) return completion->complete(end_reason_);
  if (phase_ == Phase::kJoining && !founding_client_) {
    return completion->complete(
        {Code::kRefused,
         "this node was told to join the cluster at " + identity_.join_target +
             ", and only of a list of machines can some be left out: open it with all of them in "
             "join=, this one included, as in join=db1:9001,db2:9001"});
  }
  if (!founding_client_) return completion->complete(refusal());
  founding_waiters_.push_back(std::move(completion));
  founding_client_->force();
}

void Driver::handle_founding(net::ConnectionId from, const net::FoundingRequest& request) {
  if (phase_ == Phase::kNew || (phase_ == Phase::kJoining && !founding_client_)) {
    return transport_.reply(from, without_list(net::FoundingCode::kOtherList));
  }
  if (phase_ != Phase::kJoining) {
    return transport_.reply(from, without_list(net::FoundingCode::kFounding));
  }
  std::optional<FoundingPromise> promise;
  const net::FoundingReply reply = founding_client_->answer(request, promise);
  if (!promise) return transport_.reply(from, reply);
  promise_ = *promise;
  // A node that has promised must found nothing from now on, even if it is told to join somewhere else.
  join_may_have_effect_ = true;
  parts_.reader.post([this, from, reply, promise = *promise] {
    const Status stored = write_promise_marker(parts_.disk, parts_.options.directory, promise);
    if (!stored) return;  // no promise: the other node asks again
    loop_.post([this, from, reply] { transport_.reply(from, reply); });
  });
}

}  // namespace dqlite::raft
