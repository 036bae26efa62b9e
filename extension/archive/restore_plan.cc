#include "extension/archive/restore_plan.h"

#include <algorithm>
#include <cstdlib>

#include "codec/command.h"
#include "codec/options/settings.h"
#include "extension/archive/entry_reader.h"

namespace dqlite::extension::archive {
namespace {

using Fate = Tip::Fate;

constexpr size_t kMostListed = 8;                  // choices or spans in a message
constexpr std::chrono::seconds kToleratedSkew{1};  // of the clock from which a program takes "now"

std::string period_of(const Line& line) {
  return time_text(line.first_time()) + " to " + time_text(line.last_time());
}

// Returns the time from which the branch, and not its parent, has the state of the databases.
UtcTime begin_of(const Lineage& lineage, const Branch& branch) {
  const Object* origin = lineage.find(branch.cluster())->listing.parent();
  return origin != nullptr && origin->last == branch.start() ? origin->time : branch.first_time();
}

// Returns the time up to which it has. A cluster that has stopped keeps its state until its successor starts. That
// does not hold if later entries of the cluster are known, and missing.
UtcTime end_of(const Lineage& lineage, const Tip& tip) {
  const Branch& branch = tip.branch;
  if (tip.fate == Fate::kEnd) return tip.is_format_1 ? branch.last_time() : UtcTime::max();
  const auto is_after_gap = [&](const Tip& other) { return other.branch.start().index > branch.tip().index; };
  if (!tip.link || !branch.contains(tip.link->previous) ||
      std::ranges::any_of(lineage.find(branch.cluster())->tips, is_after_gap))
    return branch.last_time();
  return tip.fate == Fate::kContinued ? tip.link->time : std::max(tip.link->time, branch.last_time());
}

}  // namespace

// What the user has typed. With neither a time nor a position it is 'latest'.
struct Planner::Moment {
  std::optional<UtcTime> time{};
  std::optional<LogPosition> position{};
  raft::Term term = 0;  // 0: any

  [[nodiscard]] std::optional<raft::EntryId> entry_on(const Branch& branch) const {
    if (!position || position->cluster != LogPosition::prefix_of(branch.cluster())) return std::nullopt;
    const std::optional<raft::EntryId> entry = branch.entry_at(position->index);
    return entry && (term == 0 || term == entry->term) ? entry : std::nullopt;
  }
};

// A listing is not atomic, so one that is taken while a cluster starts may show a fork that never was.
Result<Planner> Planner::open(ObjectStore& objects, const Asker& asker, const Cancel& is_cancelled) {
  Result<Lineage> lineage = Lineage::read(objects, {asker.cluster}, is_cancelled);
  if (lineage && lineage->ends().size() > 1) lineage = Lineage::read(objects, {asker.cluster}, is_cancelled);
  DQLITE_TRY(lineage);
  return Planner(objects, asker, is_cancelled, std::move(*lineage));
}

Result<Planner::Moment> Planner::parse_moment(std::string text, UtcTime now) {
  text.erase(text.find_last_not_of(" \t\r\n") + 1);
  text.erase(0, text.find_first_not_of(" \t"));
  if (const std::optional<UtcTime> time = parse_time(text)) return Moment{time};
  text = codec::lower_case(text);
  if (text == "latest") return Moment{};
  if (const std::optional<std::chrono::seconds> age = parse_age(text)) return Moment{now - *age};
  const size_t slash = text.find('/');
  Moment moment{.position = LogPosition::parse(text.substr(0, slash))};
  if (moment.position && moment.position->name == 0) {
    if (slash != text.npos) moment.term = std::strtoull(text.c_str() + slash + 1, nullptr, 10);
    const std::string term = moment.term != 0 ? "/" + std::to_string(moment.term) : "";
    if (text == moment.position->text() + term) return moment;
  }
  return Status(
      Code::kInvalid,
      "invalid moment: expected 'latest', a position such as 'p-50b7b80a-28c', an age such as '1h30m', or a time such as "
      "'2026-12-26 14:02:11', which is UTC unless it has an offset such as +01:00");
}

Status Planner::check_moment(const std::string& at) {
  return parse_moment(at, {}).status();
}

bool Planner::is_position(const std::string& at) {
  const Result<Moment> moment = parse_moment(at, {});
  return moment && moment->position.has_value();
}

UtcTime Planner::last_time() const {
  UtcTime time;
  for (const Tip* tip : lineage_.tips()) {
    if (tip->fate != Fate::kVoid) time = std::max(time, tip->branch.last_time());
  }
  return time;
}

// A time in the future is usually a local time. The clock of the machine that asks may be behind the cluster's.
Status Planner::check_past(const Moment& moment) const {
  if (!moment.time || *moment.time <= std::max(asker_.now, last_time()) + kToleratedSkew) return Status::ok();
  const std::string typed = time_text(*moment.time);
  return {Code::kRefused, formatted("{} UTC is in the future: it is now {} UTC; give a local time with its "
                                    "offset, as in '{}+01:00', or an age such as '10m'",
                                    typed, time_text(asker_.now), typed.substr(0, typed.find('.')))};
}

// Adds what can be restored to `cause`.
Status Planner::refuse(const std::string& cause) const {
  const std::vector<const Tip*> tips = lineage_.tips();
  std::string spans;
  size_t count = 0;
  for (auto tip = tips.rbegin(); tip != tips.rend() && count < kMostListed; ++tip) {
    if (!(*tip)->is_leaf()) continue;
    const Line line = lineage_.line_to((*tip)->position());
    if (line.heads().empty()) continue;
    spans += formatted("{}{} ({} to {})", ++count == 1 ? "" : ", and ", period_of(line),
                       line.text_at(line.heads().front().last), line.text_at(line.end()));
  }
  return {Code::kRefused,
          cause + (count == 0 ? "; nothing can be restored" : "; what can be restored is " + spans)};
}

Result<Planner::Choice> Planner::only_one(const std::vector<Choice>& choices) const {
  if (std::ranges::count(choices, choices.front().position, &Choice::position) == std::ssize(choices))
    return choices.front();
  std::string list;
  for (size_t i = 0; i < std::min(choices.size(), kMostListed); i++) {
    list += formatted("{}{} (archived {})", i == 0 ? "" : " or ", choices[i].position.text(),
                      period_of(lineage_.line_to(choices[i].tip->position())));
  }
  return Status(Code::kRefused,
                "the archive has several histories of that moment; choose the position " + list);
}

Result<Planner::Choice> Planner::choose_latest() const {
  std::vector<Choice> choices;
  for (const Tip* end : lineage_.ends()) choices.insert(choices.begin(), {end, end->position()});
  if (choices.empty())
    return refuse("no history of the archive is the newest, because each one was abandoned or has no base");
  for (const Choice& choice : choices) {
    // The caller says what is missing.
    if (choices.size() > 1 && lineage_.line_to(choice.position).heads().empty()) return choice;
  }
  Result<Choice> choice = only_one(choices);
  if (choice) return choice;
  return Status(Code::kRefused,
                choice.status().message() +
                    ". To end this fork, start a new node with that position, as in restore=" +
                    choices.front().position.text() +
                    ", or run 'dqlite-ctl archive choose' on a node of the cluster that is to be kept");
}

Result<Planner::Choice> Planner::choose_position(const Moment& moment) const {
  std::vector<Choice> choices;
  for (const Tip* tip : lineage_.tips()) {
    if (const std::optional<raft::EntryId> entry = moment.entry_on(tip->branch))
      choices.push_back({tip, {tip->branch.cluster(), *entry}});
  }
  return choices.empty() ? refuse("the archive does not have the position " +
                                  moment.position.value_or(LogPosition()).text())
                         : only_one(choices);
}

// Returns the state at `time` of each branch that may have been running then, the last written first.
Result<std::vector<Planner::Choice>> Planner::states_at(UtcTime time) const {
  const std::vector<const Tip*> tips = lineage_.tips();
  std::vector<Choice> choices;
  for (auto each = tips.rbegin(); each != tips.rend(); ++each) {
    const Tip& tip = **each;
    // In format 1, a branch that ends earlier is still a choice if it has the entry that was found on another branch.
    const auto is_on_it = [&](const Choice& choice) {
      return tip.is_format_1 && choice.position.cluster == tip.branch.cluster() &&
             tip.branch.contains(choice.position.entry);
    };
    if (tip.fate == Fate::kVoid || time < begin_of(lineage_, tip.branch) ||
        (time > end_of(lineage_, tip) && std::ranges::none_of(choices, is_on_it)))
      continue;
    const Line line = lineage_.line_to(tip.position());
    // An end that has lost its base must not leave the answer to another one.
    if (line.heads().empty() && tip.fate == Fate::kEnd && !tip.is_format_1)
      choices.push_back({&tip, tip.position()});
    if (line.heads().empty() || time < line.first_time()) continue;
    DQLITE_TRY_VALUE(const Place place, locate(line, time));
    choices.push_back({&tip, line.position_at(place)});
  }
  return choices;
}

// With a wrong clock, a cluster seems to have run beside its own successor. A descendant that lacks some of its
// transactions is no successor, but another history.
Result<bool> Planner::has_successor(const Tip& tip, const std::vector<Choice>& states) const {
  if (tip.fate != Fate::kContinued) return false;
  for (const Choice& other : states) {
    const Line line = lineage_.line_to(other.tip->position());
    const std::optional<size_t> shared = line.branch_of(tip.branch.cluster());
    if (!shared || *shared == line.end().branch) continue;
    DQLITE_TRY_VALUE(
        const bool lacks_some,
        has_transaction(objects_, tip.branch, line.branches()[*shared].tip().index, false, is_cancelled_));
    if (!lacks_some) return true;
  }
  return false;
}

Result<Planner::Choice> Planner::choose_time(UtcTime time) const {
  if (time > last_time()) return choose_latest();
  DQLITE_TRY_VALUE(const std::vector<Choice> states, states_at(time));
  std::vector<Choice> choices;
  for (const Choice& state : states) {
    DQLITE_TRY_VALUE(const bool is_outdated, has_successor(*state.tip, states));
    if (!is_outdated) choices.push_back(state);
  }
  return choices.empty() ? refuse("the archive does not have the state of " + time_text(time) + " UTC")
                         : only_one(choices);
}

// Returns the entry with the last change that is certainly not later than `time`, which is not before the first base.
Result<Place> Planner::locate(const Line& line, UtcTime time) const {
  Place place;
  for (const Line::Item& head : line.heads()) place = head.object.time <= time ? head.last : place;
  // The last piece that is early enough as a whole is read, too, because its last mark counts for the next one.
  for (const Line::Item& piece : line.pieces()) {
    if (piece.object.time + std::chrono::milliseconds(codec::TimeMark::kStepMs) > time) break;
    place = std::max(place, piece.previous());
  }
  for (EntryReader reader(objects_, line, place); !reader.is_at_end();) {
    DQLITE_TRY_VALUE(const TimedEntry entry, reader.next(is_cancelled_));
    if (!codec::changes_databases(entry.command)) continue;
    if (entry.latest > time) break;
    place = reader.place();
  }
  return place;
}

// A running cluster is not given the state of another one for a moment at which it was running itself.
Status Planner::check_own(const Moment& moment, const Choice& choice) const {
  if (moment.position || choice.position.cluster == asker_.cluster ||
      choice.tip->branch.cluster() == asker_.cluster)
    return Status::ok();
  const std::vector<const Tip*> tips = lineage_.tips();
  const auto own = std::find_if(tips.rbegin(), tips.rend(), [&](const Tip* tip) {
    return tip->branch.cluster() == asker_.cluster &&
           begin_of(lineage_, tip->branch) <= moment.time.value_or(UtcTime::max());
  });
  return own == tips.rend() ? Status::ok() : only_one({{*own, (*own)->position()}, choice}).status();
}

Result<RestorePlan> Planner::plan(const Moment& moment) const {
  if (lineage_.tips().empty()) {
    return Status(Code::kNotFound, "there is no archive in " + objects_.store().description() +
                                       "; pass the value of archive= that the nodes have");
  }
  DQLITE_TRY_VALUE(const Choice choice, moment.time       ? choose_time(*moment.time)
                                        : moment.position ? choose_position(moment)
                                                          : choose_latest());
  DQLITE_TRY(check_own(moment, choice));
  Line line = lineage_.line_to(choice.position);
  if (!line.heads().empty()) return RestorePlan(std::move(line));
  if (!lineage_.line_to(choice.tip->position()).heads().empty())
    return refuse("the archive has no base as old as " + choice.position.text());
  const Branch& oldest = line.branches().front();
  const std::string piece = name_of(oldest.cluster(), {.last = oldest.start()});
  constexpr size_t kEntryDigits = 2 * 17;  // an index and a term, each with its dash
  return refuse(formatted("no base leads to {}: its base, its origin, or the piece {}*, is missing",
                          choice.position.text(), piece.substr(0, piece.rfind('/') + 1 + kEntryDigits)));
}

Result<RestorePlan> Planner::plan_restore(const std::string& at) const {
  DQLITE_TRY_VALUE(const Moment moment, parse_moment(at, asker_.now));
  DQLITE_TRY(check_past(moment));
  return plan(moment);
}

// An end in the future is no mistake, because nothing is left out.
Result<RestorePlan> Planner::plan_history(const std::string& from, const std::string& to) const {
  DQLITE_TRY_VALUE(const Moment begin, parse_moment(from, asker_.now));
  DQLITE_TRY_VALUE(const Moment end, parse_moment(to, asker_.now));
  DQLITE_TRY(check_past(begin));
  DQLITE_TRY_VALUE(RestorePlan planned, plan(end));
  DQLITE_TRY_VALUE(planned.from, begin_of_history(planned.line, begin));
  return planned;
}

Result<Place> Planner::begin_of_history(const Line& line, const Moment& from) const {
  const Place first = line.heads().front().last;
  if (!from.time && !from.position) return line.end();
  if (!from.time) {
    for (size_t i = 0; i < line.branches().size(); i++) {
      const std::optional<raft::EntryId> entry = from.entry_on(line.branches()[i]);
      if (entry && Place{i, entry->index} >= first) return Place{i, entry->index};
    }
    return refuse("the history that ends at " + line.tip().text() + " does not have the position " +
                  from.position->text());
  }
  if (*from.time >= line.first_time()) return locate(line, *from.time);
  for (const Tip* tip : lineage_.tips()) {
    const Branch& other = tip->branch;
    if (!tip->is_leaf() || other.first_time() >= line.first_time() || other.last_time() < *from.time)
      continue;
    // The history of a running cluster begins with its oldest ancestor.
    const std::optional<size_t> shared = line.branch_of(other.cluster());
    if (shared ? !other.contains(line.branches()[*shared].tip()) : line.tip().cluster != asker_.cluster)
      return refuse("that period has more than one history, or a gap; ask for one span at a time");
  }
  return first;
}

Result<Planner::Span> Planner::span_of(const Line& line) const {
  const Position tip = line.tip();
  const Moment without_term{.position = LogPosition{LogPosition::prefix_of(tip.cluster), tip.entry.index}};
  Span span{tip.cluster, line.first_time(), line.last_time(),
            choose_position(without_term) ? line.text_at(line.end()) : tip.text()};
  for (const Line::Item& piece : line.pieces()) span.size_bytes += piece.object.size_bytes;
  for (const Line::Item& head : line.heads())
    span.size_bytes += lineage_.find(line.listed(head).cluster)->listing.base_bytes(head.object);
  // A base that a later cluster has written is the result of a restore that passed, or the repair after one that failed.
  for (size_t i = line.branches().size(); i-- > line.heads().back().last.branch && !span.drill_time;) {
    const raft::ClusterId cluster = line.branches()[i].cluster();
    const Object* drill = lineage_.find(cluster)->listing.newest_drill();
    if (drill == nullptr) continue;
    const Result<Bytes> report = objects_.read(name_of(cluster, *drill), is_cancelled_);
    if (!report && !is_damage(report.status())) return report.status();
    span.drill_time = drill->time;
    span.drill_problem = report ? drill_problem_in(*report) : report.status().message();
  }
  return span;
}

Result<std::vector<Planner::Span>> Planner::spans() const {
  std::vector<const Tip*> tips = lineage_.tips();
  std::stable_partition(tips.begin(), tips.end(), [](const Tip* tip) { return tip->fate != Fate::kEnd; });
  std::vector<Span> spans;
  for (const Tip* tip : tips) {
    if (!tip->is_leaf()) continue;
    const Line line = lineage_.line_to(tip->position());
    if (line.heads().empty()) continue;
    DQLITE_TRY_VALUE(Span span, span_of(line));
    spans.push_back(std::move(span));
  }
  return spans;
}

Result<RestorePlan> plan_restore(ObjectStore& objects, const std::string& at, const Cancel& is_cancelled,
                                 const Asker& asker) {
  DQLITE_TRY_VALUE(const Planner planner, Planner::open(objects, asker, is_cancelled));
  return planner.plan_restore(at);
}

Result<RestorePlan> plan_history(ObjectStore& objects, const std::string& from, const std::string& to,
                                 const Cancel& is_cancelled, const Asker& asker) {
  DQLITE_TRY_VALUE(const Planner planner, Planner::open(objects, asker, is_cancelled));
  return planner.plan_history(from, to);
}

Result<std::vector<Planner::Span>> list_spans(ObjectStore& objects, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const Planner planner, Planner::open(objects, {}, is_cancelled));
  return planner.spans();
}

}  // namespace dqlite::extension::archive
