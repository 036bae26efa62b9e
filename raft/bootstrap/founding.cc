#include "raft/bootstrap/founding.h"

#include <algorithm>
#include <map>
#include <utility>

#include "codec/base/text/lists.h"

namespace dqlite::raft {

namespace {

using net::FoundingCode;
using net::FoundingWish;
using Kind = Founding::Sighting::Kind;

uint64_t digest_of(const SharedSummary& summary) {
  return summary == nullptr ? DataSummary::kUnknown : summary->digest();
}

}  // namespace

void Founding::set_list(std::vector<std::string> addresses, size_t least, bool counts_standbys) {
  least_ = least;
  counts_standbys_ = counts_standbys;
  if (addresses == addresses_) return;
  addresses_ = std::move(addresses);
  list_ = base::join(addresses_, ",");
  // Answers from other addresses no longer count, and promises that were asked for with another list are not
  // enough.
  stage_ = Stage::kIdentifying;
  round_++;
  waiting_for_.clear();
  sightings_.assign(addresses_.size(), {});
  summaries_.assign(addresses_.size(), nullptr);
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
    questions.push_back({position, {wish, instance_, address_, list_, digest_of(summaries_[position])}});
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
  note_summary(position, sighting.reply);
  sightings_[position] = std::move(sighting);
}

void Founding::note_summary(size_t position, const net::FoundingReply& reply) {
  SharedSummary& known = summaries_[position];
  if (reply.digest != digest_of(known)) known = DataSummary::decode(reply.summary);
}

// The comparison is repeated only after a change, because it may cover many thousands of files.
void Founding::compare_summaries() {
  std::vector<MachineData> machines;
  const auto add = [&machines](const MachineData& machine) {
    const bool is_listed = std::ranges::contains(machines, machine.instance, &MachineData::instance);
    if (!is_listed && machine.summary != nullptr && machine.summary->has_data()) machines.push_back(machine);
  };
  add({instance_, address_, summary_, is_forced_});
  for (size_t position = 0; position < addresses_.size(); position++) {
    const Sighting& seen = sightings_[position];
    if (seen.instance != instance_) add({seen.instance, seen.address, summaries_[position]});
  }

  compared_digest_ = digest_of(summary_);
  if (machines == with_data_) return;
  with_data_ = std::move(machines);
  comparison_ = compare_data(with_data_);
}

Founding::Step Founding::next() {
  if (stage_ == Stage::kAskingPromises) return promises_counted();
  maybe_release();
  if (std::optional<Step> found = join_if_found()) return *found;

  compare_summaries();
  if (is_standby_) return wait({standby_problem()});
  if (Problem in_the_way = obstacle(); !in_the_way.text.empty()) return wait(std::move(in_the_way));
  if (std::string unfinished = unfinished_summary(); !unfinished.empty())
    return wait({std::move(unfinished)});

  const bool is_chosen = is_forced_ && comparison_.parties.contains(instance_);
  if (needs_choice() && !is_chosen) {
    problem_ = {conflict_problem()};
    return {std::exchange(is_forced_, false) ? Step::Kind::kRefuseForce : Step::Kind::kWait};
  }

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

// See (D2). Files that no program has opened may be meant to stay plain, and to differ.
bool Founding::needs_choice() const {
  if (comparison_.conflict.empty()) return false;

  std::vector<SharedSummary> summaries = summaries_;
  summaries.push_back(summary_);
  std::erase(summaries, nullptr);

  bool has_waiting_program = false;
  for (const SharedSummary& summary : summaries) {
    if (summary->is_partial() || summary->requests().imports_all) return true;

    for (const std::string& name : summary->requests().opened) {
      if (comparison_.differing.contains(name)) return true;
      has_waiting_program = true;
    }
  }
  return !has_waiting_program;
}

// Returns for whose summary this node waits, or an empty text.
std::string Founding::unfinished_summary() const {
  std::string address = summary_ == nullptr ? address_ : comparison_.unfinished;
  for (size_t position = 0; position < addresses_.size(); position++) {
    const bool takes_part = sightings_[position].reply.digest != DataSummary::kAbsent;
    if (takes_part && summaries_[position] == nullptr) address = addresses_[position];
  }
  if (address.empty()) return {};
  return "waiting for " + address + " to read its existing database files; if this persists, check its disk";
}

std::string Founding::conflict_problem() const {
  return "existing databases differ: " + comparison_.conflict +
         "; no cluster is created until you run dqlite-ctl found on the machine whose files are to be used, "
         "or move the other files away";
}

std::string Founding::standby_problem() const {
  if (needs_choice()) return conflict_problem();

  return "waiting for a cluster: no member answers at " + list_ +
         ", and a node with role=standby never creates a cluster; start the other nodes, or see their warnings";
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
    return wait(
        {formatted("the nodes in join= belong to different clusters: {} to {} and {} to {}; list only the "
                   "nodes of one cluster",
                   addresses_[members.front()], first.cluster.text(), addresses_[position],
                   sightings_[position].cluster.text())});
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
  for (size_t position = 0; position < addresses_.size(); position++) {
    if (sightings_[position].kind == Kind::kSilent) base::append_item(silent, name(position));
  }
  if (silent.empty()) return {};

  return "waiting for " + silent + ": the cluster is created when all nodes in join= are reachable" +
         (is_refused() ? "" : "; start the missing nodes");
}

// Finds two nodes with the same instance: both would count the promises that were given to one of them.
std::string Founding::copies() const {
  std::map<uint64_t, std::string> addresses{{instance_, address_}};
  for (const Sighting& each : sightings_) {
    if (each.kind == Kind::kSilent) continue;
    const std::string& first = addresses.try_emplace(each.instance, each.address).first->second;
    if (first == each.address) continue;
    return formatted(
        "duplicate node identity: the nodes at {} and {} have the same identity because one directory is a "
        "copy of the other; stop the node that uses the copy, move its dqlite-node away, and restart it",
        first, each.address);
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
    if (seen.reply.list.empty()) {
      return {
          formatted("waiting for {}: it is still checking its existing databases, or it has no list; if it "
                    "was started without join={}, restart it with that list",
                    addresses_[position], list_)};
    }
    return {
        formatted("join= lists differ: the node at {} has join={}, but this node has join={}; give all nodes "
                  "the same list, and restart them",
                  addresses_[position], seen.reply.list, list_)};
  }
  if (!machines.contains(instance_)) {
    return {"this node is missing from join=: no listed address reaches this node, which listens on " +
            address_ + ", and no listed node belongs to a cluster yet; list all nodes, including this one"};
  }
  if (machines.size() < least_) {
    return {formatted("waiting for more nodes: creating a cluster requires {}, but join= currently resolves "
                      "to only {}; start more nodes",
                      least_, machines.size()),
            true};
  }
  if (!is_bound) return {};
  return {"waiting for the node at " + promise_.address +
              ": this node has promised to join it, and it may already have created a cluster; "
              "start that node",
          true};
}

Founding::Rank Founding::rank_of(const SharedSummary& summary, uint64_t instance) {
  enum : uint8_t { kSelectedData, kArchiveAndOtherData, kArchive, kOtherData, kNoData };
  if (summary == nullptr) return {kNoData, instance};
  if (summary->has_selected()) return {kSelectedData, instance};
  if (summary->requests().restores)
    return {summary->files().empty() ? kArchive : kArchiveAndOtherData, instance};
  return {summary->files().empty() ? kNoData : kOtherData, instance};
}

// True if this node has the lowest rank. By force only other nodes that were forced count.
bool Founding::comes_first() const {
  for (size_t position = 0; position < addresses_.size(); position++) {
    const Sighting& seen = sightings_[position];
    if (seen.instance == instance_ || seen.is_standby || (is_forced_ && !seen.reply.is_forced)) continue;
    if (rank_of(summaries_[position], seen.instance) < rank_of(summary_, instance_)) return false;
  }
  return true;
}

Founding::Step Founding::promises_counted() {
  stage_ = Stage::kIdentifying;
  if (has_given_way_) return wait({"the node at " + promise_.address + " is creating the cluster"});
  std::string refused;
  for (size_t position : asked_) {
    const Sighting& seen = sightings_[position];
    if (seen.kind != Kind::kNew || seen.reply.code != FoundingCode::kPromised)
      base::append_item(refused, name(position));
  }
  if (!refused.empty())
    return wait({"waiting for " + refused + " to agree that this node creates the cluster"});
  if (digest_of(summary_) != compared_digest_) return {Step::Kind::kContinue};
  is_founding_ = true;
  problem_ = {};
  return {Step::Kind::kFound};
}

Founding::Step Founding::wait(Problem problem) {
  problem_ = std::move(problem);
  return {};
}

// See (D1).
bool Founding::accepts_as_founder(const net::FoundingRequest& request) const {
  if (summary_ == nullptr) return false;
  return request.known_digest == summary_->digest();
}

Founding::Answer Founding::answer(const net::FoundingRequest& request) {
  const bool seeks = stage_ == Stage::kAskingPromises && !has_given_way_;
  Answer answer{{FoundingCode::kNew, seeks, is_forced_, "", list_}};
  const auto say = [&answer](FoundingCode code) {
    answer.reply.code = code;
    return answer;
  };

  answer.reply.digest = digest_of(summary_);
  if (summary_ != nullptr && answer.reply.digest != request.known_digest)
    answer.reply.summary = summary_->bytes();

  if (is_founding_ || is_joining_) return say(FoundingCode::kFounding);
  if (request.list != list_ && request.wish != FoundingWish::kForce) return say(FoundingCode::kOtherList);
  const bool is_bound = promise_.instance != 0 && promise_.instance != request.instance;
  const bool is_void = request.wish == FoundingWish::kForce && !may_hear_promised();
  answer.reply.address = promise_.address;
  if (request.wish == FoundingWish::kIdentify || request.instance == instance_)
    return say(FoundingCode::kNew);
  if (is_bound && !is_void) return say(FoundingCode::kBound);
  if (seeks && instance_ < request.instance) return say(FoundingCode::kRival);
  if (!accepts_as_founder(request)) return say(FoundingCode::kRival);
  has_given_way_ = true;  // promises to this node in its own round are void
  promised_in_round_ = round_;
  promise_ = {request.instance, request.address};
  answer.promise = promise_;  // a repeated one, too: it may not be durable yet
  answer.reply.seeks = false;
  return say(FoundingCode::kPromised);
}

}  // namespace dqlite::raft
