#include "raft/bootstrap/founding.h"

#include <algorithm>
#include <map>

namespace dqlite::raft {

namespace {

using net::FoundingCode;
using net::FoundingWish;
using Kind = Founding::Sighting::Kind;

void add_to(std::string& all, const std::string& one) {
  all += (all.empty() ? "" : ", ") + one;
}

}  // namespace

void Founding::set_list(std::vector<std::string> addresses, size_t least, bool counts_standbys) {
  least_ = least;
  counts_standbys_ = counts_standbys;
  if (addresses == addresses_) return;
  addresses_ = std::move(addresses);
  list_.clear();
  for (const std::string& position : addresses_) list_ += (list_.empty() ? "" : ",") + position;
  // Answers from other addresses no longer count, and promises that were asked for with another list are not
  // enough.
  stage_ = Stage::kIdentifying;
  round_++;
  waiting_for_.clear();
  sightings_.assign(addresses_.size(), {});
}

std::vector<Founding::Question> Founding::begin_round() {
  round_++;
  is_joining_ = false;
  has_given_way_ = false;
  std::vector<Question> questions;
  const bool identifies = stage_ == Stage::kIdentifying;
  FoundingWish wish = is_forced_ ? FoundingWish::kForce : FoundingWish::kPromise;
  if (identifies) wish = FoundingWish::kIdentify;
  waiting_for_.clear();
  asked_.clear();
  for (size_t position = 0; position < addresses_.size(); position++) {
    const Sighting& last = sightings_[position];
    const bool can_promise =
        last.kind == Kind::kNew && last.instance != instance_ && !last.reply.list.empty();
    if (!identifies && !can_promise) continue;
    waiting_for_.insert(position);
    asked_.insert(position);
    questions.push_back({position, {wish, instance_, address_, list_}});
  }
  if (identifies) sightings_.assign(addresses_.size(), {});
  return questions;
}

void Founding::heard(uint64_t round, size_t position, Sighting sighting) {
  if (round != round_ || waiting_for_.erase(position) == 0) return;
  // A name may lead to several machines: a promise counts only if it comes from the one that was found there
  // before.
  const bool is_another = stage_ == Stage::kAskingPromises && sighting.kind != Kind::kSilent &&
                          sighting.instance != sightings_[position].instance;
  if (is_another) sighting = {Kind::kSilent, "a different node now answers at this address"};
  sightings_[position] = std::move(sighting);
}

Founding::Step Founding::next() {
  if (stage_ == Stage::kAskingPromises) return promises_counted();
  maybe_release();
  if (std::optional<Step> found = join_if_found()) return *found;
  if (is_standby_) {
    return wait(
        {"waiting for a cluster: no member answers at " + list_ +
         ", and a node with role=standby never creates a cluster; start the other nodes, or see their warnings"});
  }
  if (Problem in_the_way = obstacle(); !in_the_way.text.empty()) return wait(std::move(in_the_way));
  if (!comes_first()) {
    return wait(
        {"all nodes in join= are reachable; waiting for one of them to create the cluster; if this "
         "persists, see the warnings of the other nodes"});
  }
  // The promise that this node gave is void here, see (F3). By force it is void, too, if nothing is heard of
  // the node that has it.
  promise_ = {};
  stage_ = Stage::kAskingPromises;
  return {Step::Kind::kContinue};
}

std::optional<Founding::Step> Founding::join_if_found() {
  std::vector<size_t> members;
  for (size_t position = 0; position < addresses_.size(); position++) {
    if (sightings_[position].kind == Kind::kMember) members.push_back(position);
  }
  if (members.empty()) return std::nullopt;
  const Sighting& first = sightings_[members.front()];
  for (size_t position : members) {
    if (sightings_[position].cluster == first.cluster) continue;
    return wait({"the nodes in join= belong to different clusters: " + addresses_[members.front()] + " to " +
                 first.cluster.text() + " and " + addresses_[position] + " to " +
                 sightings_[position].cluster.text() + "; list only the nodes of one cluster"});
  }
  is_joining_ = true;
  problem_.lacks_machines = false;
  // Members are asked in turn: the one that was asked last may have no way to the leader.
  return Step{Step::Kind::kJoin, members[next_member_++ % members.size()]};
}

// Releases this node from its promise if an answer allows it, see (F3).
void Founding::maybe_release() {
  heard_of_.clear();
  heard_in_round_ = round_;
  for (const Sighting& each : sightings_) {
    if (each.kind != Kind::kSilent) heard_of_.insert(each.instance);
  }
  if (promise_.instance == 0 || promised_in_round_ >= round_) return;
  for (const Sighting& each : sightings_) {
    if (each.kind != Kind::kNew || each.instance == instance_) continue;
    const bool is_it = each.instance == promise_.instance;
    const bool has_given_up = is_it && !each.reply.seeks && each.reply.code != FoundingCode::kFounding;
    const bool lost_its_disk = !is_it && each.address == promise_.address;
    if (has_given_up || lost_its_disk) {
      promise_ = {};
      return;
    }
  }
}

std::string Founding::name(size_t position) const {
  const Sighting& seen = sightings_[position];
  return addresses_[position] + (seen.failure.empty() ? "" : " (" + seen.failure + ")");
}

// A machine that refuses this node may belong to a cluster, so founding one without it is not advisable.
bool Founding::is_refused() const {
  return std::ranges::any_of(sightings_, &Sighting::has_refused);
}

std::string Founding::missing_machines() const {
  std::string silent;
  std::string older;
  for (size_t position = 0; position < addresses_.size(); position++) {
    if (sightings_[position].kind == Kind::kSilent) add_to(silent, name(position));
    if (sightings_[position].kind == Kind::kOlder) add_to(older, addresses_[position]);
  }
  if (!silent.empty())
    return "waiting for " + silent + ": the cluster is created when all nodes in join= are reachable" +
           (is_refused() ? "" : "; start the missing nodes");
  if (!older.empty()) {
    return "waiting for " + older +
           ", whose older version does not support a list of addresses in join=; upgrade it";
  }
  return {};
}

// Finds two nodes with the same instance: both would count the promises that were given to one of them.
std::string Founding::copies() const {
  std::map<uint64_t, std::string> addresses{{instance_, address_}};
  for (const Sighting& each : sightings_) {
    if (each.kind == Kind::kSilent) continue;
    const std::string& first = addresses.try_emplace(each.instance, each.address).first->second;
    if (first == each.address) continue;
    return "duplicate node identity: the nodes at " + first + " and " + each.address +
           " have the same identity because one directory is a copy of the other; stop the node "
           "that uses the copy, move its directory away, and restart it";
  }
  return {};
}

// False if the node that has the promise is lost. A round of identification that began before the promise
// cannot show that: the node may have started during that round.
bool Founding::may_hear_promised() const {
  return promised_in_round_ >= heard_in_round_ || heard_of_.contains(promise_.instance);
}

// Returns why this node cannot ask for promises. The text is empty if it can.
Founding::Problem Founding::obstacle() const {
  if (std::string copied = copies(); !copied.empty()) return {copied};
  // Such a machine may be founding a cluster without a list, and is not asked for a promise.
  for (size_t position = 0; position < addresses_.size(); position++) {
    if (sightings_[position].reply.code != FoundingCode::kFounding) continue;
    return {"the node at " + addresses_[position] +
            " is currently creating or joining a cluster; if this persists, see its warning"};
  }
  const bool is_bound = promise_.instance != 0 && promise_.instance != instance_;
  if (is_forced_) {
    if (!is_bound || !may_hear_promised()) return {};
    return {"the node at " + promise_.address + " is currently creating a cluster"};
  }
  if (std::string missing = missing_machines(); !missing.empty()) return {missing, !is_refused()};
  std::set<uint64_t> machines;
  for (size_t position = 0; position < addresses_.size(); position++) {
    const Sighting& seen = sightings_[position];
    if (counts_standbys_ || !seen.is_standby) machines.insert(seen.instance);
    if (seen.reply.code != FoundingCode::kOtherList) continue;
    return {"join= lists differ: the node at " + addresses_[position] +
            (seen.reply.list.empty() ? " has no list" : " has join=" + seen.reply.list) +
            ", but this node has join=" + list_ + "; give all nodes the same list, and restart them"};
  }
  if (!machines.contains(instance_)) {
    return {"this node is missing from join=: no listed address reaches this node, which listens on " +
            address_ + ", and no listed node belongs to a cluster yet; list all nodes, including this one"};
  }
  if (machines.size() < least_) {
    return {"waiting for more nodes: creating a cluster requires " + std::to_string(least_) +
                ", but join= currently resolves to only " + std::to_string(machines.size()) +
                "; start more nodes",
            true};
  }
  if (!is_bound) return {};
  return {"waiting for the node at " + promise_.address +
              ": this node has promised to join it, and it may already have created a cluster; "
              "start that node",
          true};
}

// True if this node has the lowest instance. By force only other nodes that were forced count.
bool Founding::comes_first() const {
  return std::all_of(sightings_.begin(), sightings_.end(), [this](const Sighting& each) {
    return each.instance >= instance_ || each.is_standby || (is_forced_ && !each.reply.is_forced);
  });
}

Founding::Step Founding::promises_counted() {
  stage_ = Stage::kIdentifying;
  if (has_given_way_) return wait({"the node at " + promise_.address + " is creating the cluster"});
  std::string refused;
  for (size_t position : asked_) {
    const Sighting& seen = sightings_[position];
    if (seen.kind != Kind::kNew || seen.reply.code != FoundingCode::kPromised)
      add_to(refused, name(position));
  }
  if (!refused.empty())
    return wait({"waiting for " + refused + " to agree that this node creates the cluster"});
  is_founding_ = true;
  problem_ = {};
  return {Step::Kind::kFound};
}

Founding::Step Founding::wait(Problem problem) {
  problem_ = std::move(problem);
  return {};
}

Founding::Answer Founding::answer(const net::FoundingRequest& request) {
  const bool seeks = stage_ == Stage::kAskingPromises && !has_given_way_;
  Answer answer{{FoundingCode::kNew, seeks, is_forced_, "", list_}};
  const auto say = [&answer](FoundingCode code) {
    answer.reply.code = code;
    return answer;
  };
  if (is_founding_ || is_joining_) return say(FoundingCode::kFounding);
  if (request.list != list_ && request.wish != FoundingWish::kForce) return say(FoundingCode::kOtherList);
  const bool is_bound = promise_.instance != 0 && promise_.instance != request.instance;
  const bool is_void = request.wish == FoundingWish::kForce && !may_hear_promised();
  answer.reply.address = promise_.address;
  if (request.wish == FoundingWish::kIdentify || request.instance == instance_)
    return say(FoundingCode::kNew);
  if (is_bound && !is_void) return say(FoundingCode::kBound);
  if (seeks && instance_ < request.instance) return say(FoundingCode::kRival);
  has_given_way_ = true;  // promises to this node in its own round are void
  promised_in_round_ = round_;
  promise_ = {request.instance, request.address};
  answer.promise = promise_;  // a repeated one, too: it may not be durable yet
  answer.reply.seeks = false;
  return say(FoundingCode::kPromised);
}

}  // namespace dqlite::raft
