#include "extension/archive/restore_plan.h"

#include <algorithm>
#include <cstdlib>

#include "codec/command.h"
#include "extension/archive/entry_reader.h"
#include "vfs/options/parameter_names.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kMostListed = 8;  // choices or spans in a message

// What the user has typed. With neither a time nor a position it is 'latest'.
struct Moment {
  std::optional<UtcTime> time{};
  std::string position{};  // without the term
  raft::Index index = 0;
  raft::Term term = 0;  // 0: any

  [[nodiscard]] std::optional<raft::EntryId> entry_on(const Branch& branch) const {
    const std::optional<raft::EntryId> entry = branch.entry_at(index);
    const bool is_it =
        entry && position == position_text(branch.cluster(), index) && (term == 0 || term == entry->term);
    return is_it ? entry : std::nullopt;
  }
};

Result<Moment> parse_moment(std::string text) {
  text.erase(text.find_last_not_of(" \t\r\n") + 1);
  text.erase(0, text.find_first_not_of(" \t"));
  if (const std::optional<UtcTime> time = parse_time(text)) return Moment{time};
  text = vfs::lower_case(text);
  if (text == "latest") return Moment{};
  const size_t slash = text.find('/');
  Moment moment{.position = text.substr(0, slash)};
  if (const std::optional<LogPosition> position = LogPosition::parse(moment.position);
      position && position->name == 0) {
    moment.index = position->index;
    if (slash != text.npos) moment.term = std::strtoull(text.c_str() + slash + 1, nullptr, 10);
    const std::string term = moment.term != 0 ? "/" + std::to_string(moment.term) : "";
    if (text == moment.position + term) return moment;
  }
  return Status(Code::kInvalid,
                "invalid moment: expected 'latest', a position such as 'p-50b7b80a-28c', or a time such as "
                "'2026-12-26 14:02:11', which is UTC unless it has an offset such as +01:00");
}

// An entry of a branch.
struct Choice {
  const Branch* branch = nullptr;
  raft::EntryId entry;

  [[nodiscard]] std::string text() const {
    return position_text(branch->cluster(), entry.index) + "/" + std::to_string(entry.term);
  }
  bool operator==(const Choice& other) const {
    return branch->cluster() == other.branch->cluster() && entry == other.entry;
  }
};

std::string period_of(const Branch& branch) {
  return time_text(branch.first_time()) + " to " + time_text(branch.last_time());
}

// Returns the time of the first object of `branch` that does not also end on `other`, or that of its first base if
// that is later: after a forced recovery the first pieces have the transactions, and so the times, of the old cluster.
UtcTime time_of_fork(const Branch& branch, const Branch& other) {
  UtcTime time = UtcTime::max();
  for (const std::vector<Object>* objects : {&branch.pieces(), &branch.heads()}) {
    for (const Object& object : *objects) {
      const bool is_shared = other.cluster() == branch.cluster() && other.contains(object.last);
      if (!is_shared) time = std::min(time, object.time);
    }
  }
  return std::max(time, branch.first_time());
}

// All branches of all clusters in a store.
class Planner {
 public:
  Planner(ObjectStore& objects, const Cancel& is_cancelled)
      : objects_(objects), is_cancelled_(is_cancelled) {}

  Status list();
  Result<RestorePlan> plan(const Moment& moment, const std::string& own_cluster);
  Result<raft::Index> begin_of_history(const Branch& branch, const Moment& from,
                                       const std::string& own_cluster);
  Result<std::vector<Span>> spans();

 private:
  Result<Choice> choose_latest() const;
  Result<Choice> choose_position(const Moment& moment) const;
  Result<Choice> choose_time(UtcTime time);
  Result<Choice> locate(const Branch& branch, UtcTime time);
  static Result<Choice> only_one(const std::vector<Choice>& choices);
  [[nodiscard]] Status refuse(const std::string& cause) const;
  [[nodiscard]] const Listing& listing_of(const Branch& branch) const {
    return *std::ranges::find(listings_, branch.cluster(), &Listing::cluster);
  }

  ObjectStore& objects_;
  const Cancel& is_cancelled_;
  std::vector<Listing> listings_;
  std::vector<Branch> branches_;  // the one that was written last comes last
};

Status Planner::list() {
  DQLITE_TRY_VALUE(listings_, list_clusters(objects_.store(), is_cancelled_));
  for (const Listing& listing : listings_) {
    DQLITE_TRY_VALUE(std::vector<Branch> branches, find_branches(listing));
    for (Branch& branch : branches) branches_.push_back(std::move(branch));
  }
  std::ranges::sort(branches_, {},
                    [](const Branch& branch) { return std::pair(branch.last_time(), branch.tip()); });
  return Status::ok();
}

// Adds what can be restored to `cause`.
Status Planner::refuse(const std::string& cause) const {
  std::string spans;
  size_t count = 0;
  for (auto branch = branches_.rbegin(); branch != branches_.rend(); ++branch) {
    if (branch->heads().empty() || ++count > kMostListed) continue;
    spans += (count == 1 ? "" : ", and ") + period_of(*branch) + " (" +
             position_text(branch->cluster(), branch->heads().front().last.index) + " to " +
             position_text(branch->cluster(), branch->tip().index) + ")";
  }
  return {Code::kRefused,
          cause + (count == 0 ? "; nothing can be restored" : "; what can be restored is " + spans)};
}

Result<Choice> Planner::only_one(const std::vector<Choice>& choices) {
  if (std::ranges::count(choices, choices.front()) == std::ssize(choices)) return choices.front();
  std::string list;
  for (size_t i = 0; i < std::min(choices.size(), kMostListed); i++)
    list += (i == 0 ? "" : " or ") + choices[i].text() + " (archived " + period_of(*choices[i].branch) + ")";
  return Status(Code::kRefused,
                "the archive has several histories of that moment; choose the position " + list);
}

Result<Choice> Planner::choose_latest() const {
  const Branch& newest = branches_.back();
  std::vector<Choice> choices{{&newest, newest.tip()}};
  for (const Branch& other : branches_) {
    if (&other != &newest && other.last_time() > time_of_fork(newest, other))
      choices.push_back({&other, other.tip()});
  }
  for (const Choice& choice : choices) {
    if (choice.branch->heads().empty()) return choice;  // the caller says what is missing
  }
  return only_one(choices);
}

Result<Choice> Planner::choose_position(const Moment& moment) const {
  std::vector<Choice> choices;
  for (const Branch& branch : branches_) {
    if (const std::optional<raft::EntryId> entry = moment.entry_on(branch))
      choices.push_back({&branch, *entry});
  }
  return choices.empty() ? refuse("the archive does not have the position " + moment.position)
                         : only_one(choices);
}

Result<Choice> Planner::choose_time(UtcTime time) {
  if (time > branches_.back().last_time()) return choose_latest();
  std::vector<Choice> choices;
  // A branch that ends before `time` is still a choice if it contains the entry that was chosen on another branch.
  for (auto branch = branches_.rbegin(); branch != branches_.rend(); ++branch) {
    const auto is_on_it = [&](const Choice& choice) {
      return choice.branch->cluster() == branch->cluster() && branch->contains(choice.entry);
    };
    if (branch->heads().empty() || time < branch->first_time() ||
        (time > branch->last_time() && std::ranges::none_of(choices, is_on_it)))
      continue;
    Result<Choice> choice = locate(*branch, time);
    if (!choice) return choice;
    choices.push_back(*choice);
  }
  return choices.empty() ? refuse("the archive does not have the state of " + time_text(time) + " UTC")
                         : only_one(choices);
}

// Returns the entry with the last change that is certainly not later than `time`, which is not before the first base.
Result<Choice> Planner::locate(const Branch& branch, UtcTime time) {
  raft::Index index = 0;
  for (const Object& head : branch.heads()) index = head.time <= time ? head.last.index : index;
  // The last piece that is early enough as a whole is read, too, because its last mark counts for the next one.
  for (const Object& piece : branch.pieces()) {
    if (piece.time + std::chrono::milliseconds(codec::kTimeMarkMs) > time) break;
    index = std::max(index, piece.previous.index);
  }
  for (EntryReader reader(objects_, branch, index, branch.tip().index); !reader.is_at_end();) {
    DQLITE_TRY_VALUE(const TimedEntry entry, reader.next(is_cancelled_));
    if (!codec::changes_databases(entry.command)) continue;
    if (entry.latest > time) break;
    index = entry.id.index;
  }
  return Choice{&branch, branch.entry_at(index).value_or(branch.tip())};
}

Result<RestorePlan> Planner::plan(const Moment& moment, const std::string& own_cluster) {
  if (branches_.empty()) {
    return Status(Code::kNotFound, "there is no archive in " + objects_.store().description() +
                                       "; pass the value of archive= that the nodes have");
  }
  DQLITE_TRY_VALUE(const Choice choice, moment.time                ? choose_time(*moment.time)
                                        : !moment.position.empty() ? choose_position(moment)
                                                                   : choose_latest());
  const auto is_own = [&](const Branch& each) {
    return each.cluster().text() == own_cluster && each.first_time() <= moment.time.value_or(UtcTime::max());
  };
  const auto own = std::find_if(branches_.rbegin(), branches_.rend(), is_own);
  if (moment.position.empty() && own != branches_.rend() && own->cluster() != choice.branch->cluster())
    return only_one({{&*own, own->tip()}, choice}).status();
  Branch branch(listing_of(*choice.branch), choice.entry);
  if (!branch.heads().empty()) return RestorePlan{std::move(branch), choice.entry.index, choice.entry.index};
  if (!choice.branch->heads().empty()) return refuse("the archive has no base as old as " + choice.text());
  const std::string piece = name_of(branch.cluster(), {.last = branch.origin()});
  constexpr size_t kEntryDigits = 2 * 17;  // an index and a term, each with its dash
  return refuse("no base leads to " + choice.text() + ": its base, or the piece " +
                piece.substr(0, piece.rfind('/') + 1 + kEntryDigits) + "*, is missing");
}

Result<raft::Index> Planner::begin_of_history(const Branch& branch, const Moment& from,
                                              const std::string& own_cluster) {
  const raft::Index first = branch.heads().front().last.index;
  if (!from.time && from.position.empty()) return branch.tip().index;
  if (!from.time) {
    if (from.index >= first && from.entry_on(branch)) return from.index;
    return refuse("the history that ends at " + Choice{&branch, branch.tip()}.text() +
                  " does not have the position " + from.position);
  }
  if (*from.time >= branch.first_time()) {
    const Result<Choice> choice = locate(branch, *from.time);
    return choice ? Result<raft::Index>(choice->entry.index) : choice.status();
  }
  for (const Branch& other : branches_) {
    // The history of a running cluster begins with that cluster.
    if (branch.cluster().text() == own_cluster && other.cluster() != branch.cluster()) continue;
    if (other.first_time() < branch.first_time() && other.last_time() >= *from.time)
      return refuse("that period has more than one history, or a gap; ask for one span at a time");
  }
  return first;
}

Result<std::vector<Span>> Planner::spans() {
  std::vector<Span> spans;
  for (const Branch& branch : branches_) {
    if (branch.heads().empty()) continue;
    const Moment tip{.position = position_text(branch.cluster(), branch.tip().index),
                     .index = branch.tip().index};
    Span& span =
        spans.emplace_back(Span{branch.cluster(), branch.first_time(), branch.last_time(),
                                choose_position(tip) ? tip.position : Choice{&branch, branch.tip()}.text()});
    const Listing& listing = listing_of(branch);
    for (const Object& piece : branch.pieces()) span.size_bytes += piece.size_bytes;
    for (const Object& head : branch.heads()) span.size_bytes += listing.base_bytes(head);
    const Object* drill = listing.newest_drill();
    if (drill == nullptr) continue;
    const Result<Bytes> report = objects_.read(name_of(branch.cluster(), *drill), is_cancelled_);
    if (!report && !is_damage(report.status())) return report.status();
    span.drill_time = drill->time;
    span.drill_problem = report ? drill_problem_in(*report) : report.status().message();
  }
  return spans;
}

}  // namespace

Result<RestorePlan> plan_restore(ObjectStore& objects, const std::string& at, const Cancel& is_cancelled,
                                 const std::string& own_cluster) {
  DQLITE_TRY_VALUE(const Moment moment, parse_moment(at));
  Planner planner(objects, is_cancelled);
  DQLITE_TRY(planner.list());
  return planner.plan(moment, own_cluster);
}

Result<RestorePlan> plan_history(ObjectStore& objects, const std::string& from, const std::string& to,
                                 const Cancel& is_cancelled, const std::string& own_cluster) {
  DQLITE_TRY_VALUE(const Moment begin, parse_moment(from));
  DQLITE_TRY_VALUE(const Moment end, parse_moment(to));
  Planner planner(objects, is_cancelled);
  DQLITE_TRY(planner.list());
  DQLITE_TRY_VALUE(RestorePlan plan, planner.plan(end, own_cluster));
  DQLITE_TRY_VALUE(plan.from, planner.begin_of_history(plan.branch, begin, own_cluster));
  return plan;
}

Result<std::vector<Span>> list_spans(ObjectStore& objects, const Cancel& is_cancelled) {
  Planner planner(objects, is_cancelled);
  DQLITE_TRY(planner.list());
  return planner.spans();
}

}  // namespace dqlite::extension::archive
