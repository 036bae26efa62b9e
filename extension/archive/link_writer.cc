#include "extension/archive/link_writer.h"

#include <algorithm>

#include "extension/archive/base_writer.h"

namespace dqlite::extension::archive {
namespace {

using namespace std::chrono_literals;

constexpr auto kLongestOverlap = 1h;
// A new cluster looks for its predecessor at these ages, so that the warning comes at the deployment.
constexpr std::chrono::minutes kFirstInspections[] = {1min, 10min};
constexpr auto kRivalInspectionInterval = 10min;
constexpr auto kOverlapShown = 24h;

std::string short_id(const raft::ClusterId& cluster) {
  return cluster.text().substr(0, 8);
}

}  // namespace

void LinkWriter::forget() {
  has_origin_ = expects_rivals_ = may_diverge_ = has_rivals_ = false;
  baseless_origin_.reset();
  others_.clear();
  displaced_since_.reset();
  warning_.clear();
  has_fork_ = false;
}

Status LinkWriter::inspect(ObjectStore& objects, const Lineage& lineage, const std::optional<Line>& line) {
  const Listing& listing = lineage.find(facts_.cluster)->listing;
  const Branch branch = line ? line->branches().back() : Branch({facts_.cluster}, facts_.start);
  const Position own{facts_.cluster, branch.tip()};
  has_origin_ = !lineage.has_assumed_origin() && !is_format_1(listing, branch);
  const Object* origin = listing.parent();
  baseless_origin_ = origin != nullptr && listing.heads.empty() ? std::optional(*origin) : std::nullopt;

  // Before its first piece a member cannot tell its own branch from others. After a gap, the earlier one is superseded.
  const auto is_own = [&](const Tip* tip) {
    return tip->branch.cluster() == facts_.cluster && (!line || tip->branch.contains(own.entry));
  };
  const std::vector<const Tip*> tips = lineage.tips();
  std::vector<const Tip*> rivals;
  others_.clear();
  for (const Tip* tip : tips) {
    if (is_own(tip) || (tip->fate != Tip::Fate::kEnd && tip->fate != Tip::Fate::kSuperseded)) continue;
    if (tip->fate == Tip::Fate::kEnd) rivals.push_back(tip);
    others_.push_back({tip->position(), !tip->is_format_1 || (line && line->branch_of(tip->branch.cluster())),
                       tip->fate == Tip::Fate::kEnd ? std::nullopt : std::optional(tip->branch.last_time())});
  }
  has_rivals_ = !rivals.empty();
  may_diverge_ =
      std::ranges::any_of(tips, [&](const Tip* tip) { return is_own(tip) && tip->position() != own; });
  expects_rivals_ = facts_.descent.origin || !line || has_rivals_ || may_diverge_;

  const Result<bool> displaced = line && has_rivals_ ? is_displaced(objects, lineage, *line, rivals) : false;
  DQLITE_TRY(displaced);
  inspected_at_ = source_.steady_now();
  displaced_since_ = *displaced ? std::optional(displaced_since_.value_or(inspected_at_)) : std::nullopt;
  warning_ = line ? overlap_warning(lineage, *line) : "";
  has_fork_ = false;
  if (!has_rivals_ || facts_.descent.duty != Descent::Duty::kNone) return Status::ok();
  // The cluster's first base supersedes branches of format 1.
  if (!line && std::ranges::all_of(rivals, &Tip::is_format_1)) return Status::ok();
  // Only the founder knows the predecessors. To a follower they look like rivals until the founder's links are in the store.
  const bool may_lack_links = !facts_.descent.origin && (!line || listing.pieces.empty());
  if (may_lack_links && facts_.role != LogFacts::Role::kLeader) return Status::ok();

  const raft::ClusterId rival = rivals.back()->branch.cluster();
  warning_ =
      (rival == facts_.cluster ? "another copy of this cluster" : "cluster " + short_id(rival)) +
      " has also written to the archive, so restore=latest does not give the data of this node, and nothing expires; "
      "stop one of the two, and choose the one whose data is to be kept";
  has_fork_ = true;
  return Status::ok();
}

// Returns true if other readers do not see this cluster as an end. A cluster without a transaction is displaced only
// by another child of the same state. If its parent has written more, it has merely read an older state.
Result<bool> LinkWriter::is_displaced(ObjectStore& objects, const Lineage& lineage, const Line& line,
                                      const std::vector<const Tip*>& rivals) const {
  const Lineage::Folder& folder = *lineage.find(facts_.cluster);
  const Branch& branch = line.branches().back();
  const Object* origin = folder.listing.parent();
  if (origin != nullptr && folder.incoming.empty() && folder.listing.heads.empty() &&
      origin->last == branch.start()) {
    DQLITE_TRY_VALUE(const bool has_written,
                     has_transaction(objects, branch, origin->last.index, true, is_cancelled_));
    const auto is_sibling = [&](const Tip* rival) {
      const Line other = lineage.line_to(rival->position());
      const std::optional<size_t> parent = other.branch_of(origin->other);
      return parent && *parent != other.end().branch && other.branches()[*parent].tip() == origin->previous;
    };
    return !has_written && std::ranges::any_of(rivals, is_sibling);
  }
  // A parent that outlives its child is an end only until the child writes again.
  return std::ranges::none_of(folder.tips, [&](const Tip& tip) {
    return tip.fate == Tip::Fate::kEnd && !tip.outlives_child && tip.branch.contains(branch.tip());
  });
}

std::string LinkWriter::overlap_warning(const Lineage& lineage, const Line& line) const {
  std::string warning;
  for (const Tip* tip : lineage.tips()) {
    if (tip->fate != Tip::Fate::kOverlapped ||
        time_between(source_.now(), tip->branch.last_time()) > kOverlapShown)
      continue;
    const raft::ClusterId& cluster = tip->branch.cluster();
    if (cluster == facts_.cluster || !line.branch_of(cluster)) continue;

    warning = formatted(
        "overlap=successor has discarded {} transactions that cluster {} wrote to the archive after its "
        "successor had started; restore the position {} to a file to get them",
        tip->discarded, short_id(cluster), tip->position().text());
  }
  return warning;  // about the newest overlap
}

bool LinkWriter::is_inspection_due() const {
  const Deadline now = source_.steady_now();
  const auto has_passed = [&](std::chrono::minutes age) {
    return inspected_at_ < began_at_ + age && now >= began_at_ + age;
  };
  return (expects_rivals_ && std::ranges::any_of(kFirstInspections, has_passed)) ||
         (has_rivals_ && now >= inspected_at_ + kRivalInspectionInterval);
}

bool LinkWriter::is_dormant() const {
  const std::optional<Object>& origin = facts_.descent.origin;
  return origin && !has_origin_ && facts_.is_alone && facts_.descent.duty == Descent::Duty::kNone &&
         source_.newest_change() <= origin->last.index;
}

bool LinkWriter::postpones_base(bool has_base) const {
  if (!baseless_origin_ || baseless_origin_->kind == ObjectKind::kChosenOrigin ||
      facts_.descent.duty != Descent::Duty::kNone || source_.newest_change() > baseless_origin_->last.index)
    return false;
  return has_rivals_ || (has_base && time_between(source_.now(), baseless_origin_->time) < kIdleBaseInterval);
}

Status LinkWriter::write(ObjectStore& objects, const Object& link) const {
  return objects.write(name_of(facts_.cluster, link), {}, is_cancelled_).status();
}

Status LinkWriter::write_origin(ObjectStore& objects, raft::EntryId first) {
  if (has_origin_) return Status::ok();
  DQLITE_TRY(write(objects, facts_.descent.origin.value_or(
                                Object{.kind = ObjectKind::kOrigin, .last = first, .time = facts_.time})));
  has_origin_ = true;
  return Status::ok();
}

bool LinkWriter::must_make_fork() const {
  return displaced_since_ && inspected_at_ - *displaced_since_ >= kLongestOverlap;
}

Result<raft::Index> LinkWriter::begin_choice(ObjectStore& objects, bool abandons, UtcTime time) {
  DQLITE_TRY_VALUE(const raft::EntryId mark, source_.append_choice_mark());
  for (const Other& other : abandons ? others_ : std::vector<Other>()) {
    DQLITE_TRY(write(objects, {.kind = other.may_expire ? ObjectKind::kAbandon : ObjectKind::kClose,
                               .last = mark,
                               .previous = other.tip.entry,
                               .time = other.ended_at.value_or(time),
                               .other = other.tip.cluster}));
  }
  return mark.index;
}

Status LinkWriter::close_others(ObjectStore& objects, raft::EntryId tip) {
  const Position& former = facts_.descent.former;
  for (const Other& other : others_) {
    const bool is_former = other.tip.cluster == former.cluster &&
                           other.tip.entry.index <= former.entry.index &&
                           other.tip.entry.term <= former.entry.term;
    if (facts_.descent.duty == Descent::Duty::kCloseFormer && !is_former) continue;
    DQLITE_TRY(write(objects, {.kind = ObjectKind::kClose,
                               .last = tip,
                               .previous = other.tip.entry,
                               .time = other.ended_at.value_or(facts_.descent.time),
                               .other = other.tip.cluster}));
  }
  return Status::ok();
}

}  // namespace dqlite::extension::archive
