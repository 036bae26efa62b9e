#include "extension/archive/expiry.h"

#include <algorithm>
#include <array>
#include <functional>
#include <set>
#include <tuple>

#include "codec/base/log/check_evidence.h"
#include "extension/archive/base_writer.h"

namespace dqlite::extension::archive {
namespace {

using Folder = Lineage::Folder;
using FolderSet = std::set<const Folder*>;

constexpr size_t kNewestBasesKept = 2;
constexpr size_t kShortestPrefix = 8;  // of a cluster's ID, as positions have it

// Identifies a piece, or a base with its parts. The order is that of age.
using ObjectKey = std::tuple<UtcTime, raft::EntryId, raft::EntryId, uint64_t, uint64_t>;

ObjectKey key_of(const ListedObject& listed) {
  return {listed.object.time, listed.object.last, listed.object.previous, listed.cluster.high,
          listed.cluster.low};
}

// Returns `first`, and the clusters that it descends from or has abandoned.
FolderSet reachable_from(const Lineage& lineage, const Folder* first) {
  FolderSet reached;
  for (std::vector<const Folder*> open{first}; !open.empty();) {
    const Folder* folder = open.back();
    open.pop_back();
    if (folder == nullptr || !reached.insert(folder).second) continue;
    for (const Object& link : folder->listing.links) {
      if (link.kind != ObjectKind::kClose) open.push_back(lineage.find(link.other));
    }
  }
  return reached;
}

// Returns the shorter of the last two intervals between bases, because a jump of the clock lengthens only one. `heads` are
// in the order of age, and the present counts as the time of the next base.
std::chrono::milliseconds recent_base_interval(const std::vector<ListedObject>& heads, UtcTime now) {
  std::vector<UtcTime> times;
  for (const ListedObject& head : heads) {
    if (head.object.time < now) times.push_back(head.object.time);
  }
  if (times.size() < 2) return {};

  const UtcTime newest = times.back();
  const UtcTime previous = times[times.size() - 2];
  return std::min<std::chrono::milliseconds>(
      {time_between(now, newest), time_between(newest, previous), kIdleBaseInterval});
}

// One decision, for the clusters of `scope`.
class Expiry {
 public:
  // With `is_ordered`, an operator has named these clusters, and only what other clusters need is retained.
  Expiry(const Lineage& lineage, const Retention& retention, FolderSet scope, bool is_ordered)
      : lineage_(lineage), retention_(retention), scope_(std::move(scope)), is_ordered_(is_ordered) {}

  std::vector<ListedObject> decide() {
    for_each_line([this](const Line& line, const Tip* tip) { retain_bases(line, tip); });
    expire_bases();
    for_each_line([this](const Line& line, const Tip* tip) { retain_pieces(line, tip); });
    for (const Folder* folder : scope_) expire_pieces_and_drills(*folder);
    expire_links();
    return std::move(expired_);
  }

 private:
  [[nodiscard]] bool is_old(const Object& object) const { return object.time <= retention_.oldest_kept; }
  [[nodiscard]] bool is_in_use(const Line& line, const Tip* tip) const;
  // The line of the own cluster has no tip. Where a branch is no leaf, the line is only that branch.
  void for_each_line(const std::function<void(const Line&, const Tip*)>& visit) const;
  void retain_bases(const Line& line, const Tip* tip);
  void expire_bases();
  void retain_pieces(const Line& line, const Tip* tip);
  void expire_pieces_and_drills(const Folder& folder);
  void expire_links();
  void expire(const ListedObject& listed) {
    expired_.push_back(listed);
    expired_names_.insert(name_of(listed.cluster, listed.object));
  }
  [[nodiscard]] bool has_left(const Folder& folder, raft::Index up_to, bool counts_links) const;

  const Lineage& lineage_;
  const Retention retention_;
  const FolderSet scope_;
  const bool is_ordered_;
  std::set<ObjectKey> bases_;   // those that are retained
  std::set<ObjectKey> pieces_;  // the same
  std::vector<ListedObject> expired_;
  std::set<std::string> expired_names_;
};

void Expiry::for_each_line(const std::function<void(const Line&, const Tip*)>& visit) const {
  visit(lineage_.line_to(retention_.own), nullptr);
  for (const Tip* tip : lineage_.tips())
    visit(tip->is_leaf() ? lineage_.line_to(tip->position()) : Line({tip->branch}), tip);
}

bool Expiry::is_in_use(const Line& line, const Tip* tip) const {
  if (tip == nullptr) return true;
  if (!tip->is_leaf()) return false;
  const Folder* folder = lineage_.find(tip->branch.cluster());
  if (!scope_.contains(folder) || tip->fate == Tip::Fate::kEnd) return true;
  const auto can_be_undone = [&](const Object& link) {
    const bool lasts =
        link.kind == ObjectKind::kClose || (link.kind == ObjectKind::kAbandon && !is_old(link));
    return lasts && tip->branch.contains(link.previous);
  };
  const auto is_young = [this](const Line::Item& item) { return !is_old(item.object); };
  return !is_ordered_ &&
         (std::ranges::any_of(folder->incoming, can_be_undone) ||
          std::ranges::any_of(line.pieces(), is_young) || std::ranges::any_of(line.heads(), is_young));
}

void Expiry::retain_bases(const Line& line, const Tip* tip) {
  if (!is_in_use(line, tip)) return;
  for (auto head = line.heads().rbegin(); head != line.heads().rend(); ++head) {
    bases_.insert(key_of(line.listed(*head)));
    if (is_old(head->object)) break;
  }
}

// Heads go first, so that no base is listed that cannot be restored.
void Expiry::expire_bases() {
  std::vector<ListedObject> heads;
  for (const Folder* folder : scope_) {
    for (const Object& head : folder->listing.heads) heads.push_back({folder->listing.cluster, head});
  }
  std::ranges::sort(heads, {}, key_of);

  const std::chrono::milliseconds interval = recent_base_interval(heads, retention_.now);
  for (size_t i = 0; i < heads.size(); i++) {
    const bool is_newest = !is_ordered_ && i + kNewestBasesKept >= heads.size();
    const bool is_close =
        !expired_.empty() && time_between(heads[i].object.time, expired_.front().object.time) < interval;
    const bool exceeds_limit = expired_.size() >= retention_.most_bases && !is_close;
    const bool stays = !is_old(heads[i].object) || is_newest || exceeds_limit;
    if (stays) bases_.insert(key_of(heads[i]));
    if (!bases_.contains(key_of(heads[i]))) expire(heads[i]);
  }

  for (const Folder* folder : scope_) {
    for (const Object& part : folder->listing.parts) {
      const ListedObject listed{folder->listing.cluster, part};
      // Parts that are newer than every head may be those of a base that is being written.
      const bool may_be_unfinished = !is_ordered_ && (heads.empty() || part.time > heads.back().object.time);
      if (is_old(part) && !may_be_unfinished && !bases_.contains(key_of(listed))) expire(listed);
    }
  }
}

// All pieces after a retained object are retained, so that the line is not split. A branch that a link closes must
// still have the entry of that link, or its rest would be an end.
void Expiry::retain_pieces(const Line& line, const Tip* tip) {
  const bool awaits_base = line.heads().empty() && is_in_use(line, tip);
  Place needed_after = awaits_base ? Place() : line.end();
  for (const Line::Item& head : line.heads()) {
    if (bases_.contains(key_of(line.listed(head)))) needed_after = std::min(needed_after, head.previous());
  }
  for (const Line::Item& piece : line.pieces()) {
    if (!is_old(piece.object)) needed_after = std::min(needed_after, piece.previous());
  }
  const auto is_retained = [&](const Line::Item& head) { return bases_.contains(key_of(line.listed(head))); };
  const bool has_rest = needed_after < line.end() || std::ranges::any_of(line.heads(), is_retained);
  if (tip != nullptr && tip->fate != Tip::Fate::kEnd && tip->closed_at != 0 && has_rest)
    needed_after = std::min(needed_after, {line.end().branch, tip->closed_at});
  for (const Line::Item& piece : line.pieces()) {
    if (piece.last > needed_after) pieces_.insert(key_of(line.listed(piece)));
  }
}

// What is left of a branch stays in one part: its pieces go from the start up to those that are retained, and from the
// tip down.
void Expiry::expire_pieces_and_drills(const Folder& folder) {
  const Listing& listing = folder.listing;
  std::vector<Object> pieces;
  std::optional<raft::EntryId> first_retained;
  for (const Object& piece : listing.pieces) {
    if (is_old(piece) && !pieces_.contains(key_of({listing.cluster, piece}))) {
      pieces.push_back(piece);
    } else {
      first_retained = std::min(first_retained.value_or(piece.last), piece.last);
    }
  }
  std::ranges::sort(pieces, {}, &Object::last);
  std::reverse(std::ranges::lower_bound(pieces, first_retained.value_or(raft::EntryId()), {}, &Object::last),
               pieces.end());
  for (const Object& piece : pieces) expire({listing.cluster, piece});
  const Object* shown_drill = listing.cluster == retention_.own.cluster ? listing.newest_drill() : nullptr;
  for (const Object& drill : listing.drills) {
    if (is_old(drill) && &drill != shown_drill) expire({listing.cluster, drill});
  }
}

// True if the folder still has an object that begins at or before the entry `up_to`. A permanent link does not count.
bool Expiry::has_left(const Folder& folder, raft::Index up_to, bool counts_links) const {
  const Listing& listing = folder.listing;
  const auto is_left = [&](const Object& object) {
    const bool counts = object.is_link()
                            ? counts_links && object.kind != ObjectKind::kClose && object.last.index <= up_to
                            : object.previous.index <= up_to;
    return counts && !expired_names_.contains(name_of(listing.cluster, object));
  };
  return std::ranges::any_of(
      std::array{&listing.pieces, &listing.heads, &listing.parts, &listing.drills, &listing.links},
      [&](const std::vector<Object>* objects) { return std::ranges::any_of(*objects, is_left); });
}

// A link goes after the part of the other cluster that it closes, and an origin also after the objects of its own
// cluster. A void cluster closes nothing. In the order of age, one pass is enough unless a clock was wrong.
void Expiry::expire_links() {
  std::vector<ListedObject> links;
  for (const Folder* folder : scope_) {
    for (const Object& link : folder->listing.links) {
      const bool is_own_origin = link.is_origin() && folder->listing.cluster == retention_.own.cluster;
      if (is_old(link) && !is_own_origin) links.push_back({folder->listing.cluster, link});
    }
  }
  std::ranges::sort(links, {}, key_of);
  const auto expire_if_unneeded = [this](const ListedObject& listed) {
    const Object& link = listed.object;
    const Folder& folder = *lineage_.find(listed.cluster);
    const Folder* target =
        folder.is_void && link.kind != ObjectKind::kClose ? nullptr : lineage_.find(link.other);
    const bool is_needed = (link.is_origin() && has_left(folder, UINT64_MAX, false)) ||
                           (target != nullptr && has_left(*target, link.previous.index, true));
    if (!is_needed) expire(listed);
    return !is_needed;
  };
  while (std::erase_if(links, expire_if_unneeded) != 0) {
  }
}

// Returns the objects that a restore of `own` reads: the newest base of its line, and the pieces after that base.
std::set<std::string> names_of_newest_state(const Lineage& lineage, const Position& own) {
  const Line line = lineage.line_to(own);
  if (line.heads().empty()) return {};

  const Line::Item& head = line.heads().back();
  const raft::ClusterId cluster = line.listed(head).cluster;
  std::set<std::string> names{name_of(cluster, head.object)};
  for (const Object& part : lineage.find(cluster)->listing.parts) {
    if (is_same_base(part, head.object)) names.insert(name_of(cluster, part));
  }
  for (const Line::Item& piece : line.pieces()) {
    if (piece.last > head.previous()) names.insert(name_of(line.listed(piece).cluster, piece.object));
  }
  return names;
}

Status remove_objects(Store& store, std::span<const ListedObject> objects, const Cancel& is_cancelled) {
  for (const auto& [cluster, object] : objects) {
    const Status removed =
        is_cancelled() ? interrupted() : store.remove(name_of(cluster, object), is_cancelled);
    DQLITE_TRY(removed.in("cannot delete expired objects from the archive"));
  }
  return Status::ok();
}

}  // namespace

std::vector<ListedObject> expired_objects(const Lineage& lineage, const Retention& retention) {
  if (!lineage.rivals_of(retention.own).empty()) return {};
  FolderSet scope = reachable_from(lineage, lineage.find(retention.own.cluster));
  for (const auto& [key, folder] : lineage.folders()) {
    if (folder.is_void) scope.insert(&folder);
  }
  return Expiry(lineage, retention, std::move(scope), false).decide();
}

Result<std::vector<ListedObject>> objects_of_closed(const Lineage& lineage, const Position& own,
                                                    const std::string& prefix) {
  std::vector<const Folder*> named;
  for (const auto& [key, folder] : lineage.folders()) {
    if (prefix.size() >= kShortestPrefix && folder.listing.cluster.text().starts_with(prefix))
      named.push_back(&folder);
  }
  if (named.size() != 1) {
    return Status(
        Code::kRefused,
        std::string(named.empty() ? "no cluster" : "more than one cluster") +
            " in the archive has that ID; give at least 8 digits of a cluster_id in dqlite_archive");
  }
  FolderSet scope = reachable_from(lineage, named.front());
  for (const Folder* folder : reachable_from(lineage, lineage.find(own.cluster))) scope.erase(folder);
  if (!scope.contains(named.front())) {
    return Status(Code::kRefused,
                  "cluster " + prefix +
                      " belongs to the newest history, or was abandoned by it; its objects expire by keep=");
  }
  return Expiry(lineage, {own, UtcTime::max(), SIZE_MAX}, std::move(scope), true).decide();
}

Status remove_expired(Store& store, const Lineage& lineage, const Retention& retention,
                      std::span<const ListedObject> objects, const Cancel& is_cancelled) {
  if (objects.empty()) return Status::ok();
  DQLITE_TRY(DQLITE_CHECK_EVIDENCE(lineage.rivals_of(retention.own).empty()));

  const std::set<std::string> needed = names_of_newest_state(lineage, retention.own);
  for (const ListedObject& listed : objects) {
    DQLITE_TRY(DQLITE_CHECK_EVIDENCE(listed.object.time <= retention.oldest_kept));
    DQLITE_TRY(DQLITE_CHECK_EVIDENCE(!needed.contains(name_of(listed.cluster, listed.object))));
  }
  return remove_objects(store, objects, is_cancelled);
}

Status remove_closed(Store& store, const Lineage& lineage, const Position& own,
                     std::span<const ListedObject> objects, const Cancel& is_cancelled) {
  const Line own_line = lineage.line_to(own);
  for (const ListedObject& listed : objects)
    DQLITE_TRY(DQLITE_CHECK_EVIDENCE(!own_line.branch_of(listed.cluster).has_value()));
  return remove_objects(store, objects, is_cancelled);
}

}  // namespace dqlite::extension::archive
