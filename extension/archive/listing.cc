#include "extension/archive/listing.h"

#include <algorithm>
#include <array>
#include <map>
#include <tuple>

namespace dqlite::extension::archive {
namespace {

// A piece every ten seconds gives three million objects a year.
constexpr size_t kMostObjects = 32'000'000;
// Each branch is searched among all pieces, and has a copy of those on it.
constexpr size_t kMostBranches = 1000;
constexpr size_t kMostSearchedPieces = 200'000'000;
constexpr size_t kMostSharedPieces = 1'000'000;
constexpr size_t kMostClusters = 1'000'000;  // a job that starts each minute adds half as many in a year

Result<std::vector<Listing>> list_objects(Store& store, const std::string& prefix, const std::string& after,
                                          const Cancel& is_cancelled) {
  std::map<std::pair<uint64_t, uint64_t>, Listing> clusters;
  size_t count = 0;
  const auto visit = [&](const std::string& name, uint64_t size_bytes) -> Status {
    if (++count > kMostObjects || clusters.size() > kMostClusters)
      return {Code::kRefused,
              "cannot list " + store.description() + ": it has too many objects; delete old ones"};
    if (std::optional<ListedObject> parsed = parse_name(name)) {
      const raft::ClusterId id = parsed->cluster;
      parsed->object.size_bytes = std::min<uint64_t>(size_bytes, kMostObjectBytes);
      clusters.try_emplace({id.high, id.low}, Listing{id}).first->second.add(parsed->object);
    }
    return Status::ok();
  };
  DQLITE_TRY(store.list(prefix, after, visit, is_cancelled));
  std::vector<Listing> listings;
  listings.reserve(clusters.size());
  for (auto& [id, listing] : clusters) listings.push_back(std::move(listing));
  return listings;
}

}  // namespace

void Listing::add(const Object& object) {
  const std::array lists = {&pieces, &heads, &parts, &drills};  // by ObjectKind
  (object.is_link() ? links : *lists[static_cast<size_t>(object.kind)]).push_back(object);
}

uint64_t Listing::base_bytes(const Object& head) const {
  uint64_t bytes = head.size_bytes;
  for (const Object& part : parts) bytes += is_same_base(part, head) ? part.size_bytes : 0;
  return bytes;
}

const Object* Listing::newest_drill() const {
  const auto order = [](const Object& drill) { return std::pair(drill.time, drill.last); };
  return drills.empty() ? nullptr : &*std::ranges::max_element(drills, {}, order);
}

const Object* Listing::parent() const {
  const auto found =
      std::ranges::find_if(links, [](const Object& link) { return link.is_origin() && link.other.is_set(); });
  return found != links.end() ? &*found : nullptr;
}

Result<std::vector<Listing>> list_clusters(Store& store, const Cancel& is_cancelled) {
  return list_objects(store, "", "", is_cancelled);
}

Result<bool> has_any_base(Store& store, const Cancel& is_cancelled) {
  bool has_base = false;
  const auto visit = [&](const std::string& name, uint64_t) {
    const std::optional<ListedObject> parsed = parse_name(name);
    has_base = parsed && (parsed->object.kind == ObjectKind::kHead || parsed->object.other.is_set());
    return has_base ? interrupted() : Status::ok();
  };
  const Status listed = store.list("", "", visit, is_cancelled);
  return has_base || listed ? Result<bool>(has_base) : listed;
}

Result<Listing> list_pieces(Store& store, const raft::ClusterId& cluster, raft::Index after,
                            const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(std::vector<Listing> listings,
                   list_objects(store, folder_of(cluster, ObjectKind::kPiece),
                                name_of(cluster, {.last = {after + 1, 0}}), is_cancelled));
  const auto own = std::ranges::find(listings, cluster, &Listing::cluster);
  return own != listings.end() ? std::move(*own) : Listing{cluster};
}

Branch::Branch(const Listing& listing, raft::EntryId tip) : cluster_(listing.cluster) {
  walk_back(listing, tip);
  for (const Object& piece : listing.pieces) {
    if (contains({piece.previous.index + 1, piece.last.term}) && piece.previous.index >= start().index)
      pieces_.push_back(piece);
  }
  for (const Object& head : listing.heads) {
    if (contains(head.previous) && contains(head.last)) heads_.push_back(head);
  }
  std::ranges::sort(pieces_, {},
                    [](const Object& piece) { return std::tuple(piece.previous, piece.last, piece.time); });
  std::ranges::sort(heads_, {}, [](const Object& head) { return std::pair(head.last, head.time); });
  for (const Object& object : heads_.empty() ? pieces_ : heads_)
    first_time_ = std::min(first_time_, object.time);
  // The time is displayed in hundredths of a second, and the displayed time must be restorable.
  if (!heads_.empty())
    first_time_ = std::chrono::ceil<std::chrono::duration<int64_t, std::centi>>(first_time_);
  last_time_ = first_time_;
  for (const Object& piece : pieces_) last_time_ = std::max(last_time_, piece.time);
}

// In descending order of their first entries, each piece that holds the oldest entry so far extends the branch.
void Branch::walk_back(const Listing& listing, raft::EntryId tip) {
  std::vector<const Object*> pieces;
  pieces.reserve(listing.pieces.size());
  for (const Object& piece : listing.pieces) pieces.push_back(&piece);
  std::ranges::sort(pieces, std::greater(), [](const Object* piece) { return piece->previous; });
  raft::EntryId oldest = tip;
  for (const Object* piece : pieces) {
    if (piece->last.term != oldest.term || piece->previous.index >= oldest.index ||
        piece->last.index < oldest.index)
      continue;
    if (steps_.empty() || steps_.back().term != oldest.term) steps_.push_back(oldest);
    oldest = piece->previous;
  }
  steps_.push_back(oldest);
  std::ranges::reverse(steps_);
}

std::optional<raft::EntryId> Branch::entry_at(raft::Index index) const {
  if (index < start().index || index > tip().index) return std::nullopt;
  return raft::EntryId{index, std::ranges::lower_bound(steps_, index, {}, &raft::EntryId::index)->term};
}

// The entries of a term are shared up to the earlier of its two ends.
std::optional<raft::Index> Branch::last_shared(const Branch& other) const {
  std::optional<raft::Index> last;
  for (const std::vector<raft::EntryId>* steps : {&steps_, &other.steps_}) {
    for (const raft::EntryId step : *steps) {
      if (contains(step) && other.contains(step)) last = std::max(last.value_or(0), step.index);
    }
  }
  return last;
}

raft::Index Branch::last_in(const Object& piece) const {
  const auto step = std::ranges::upper_bound(steps_, piece.previous.index, {}, &raft::EntryId::index);
  return std::min(piece.last.index, step->index);
}

Result<std::vector<Branch>> find_branches(const Listing& listing) {
  std::vector<raft::EntryId> ends;
  for (const std::vector<Object>* objects : {&listing.pieces, &listing.heads}) {
    for (const Object& object : *objects) ends.push_back(object.last);
  }
  std::ranges::sort(ends, std::greater());
  std::vector<Branch> branches;
  size_t copied = 0;
  for (const raft::EntryId end : ends) {
    if (std::ranges::any_of(branches, [end](const Branch& branch) { return branch.contains(end); })) continue;
    if (branches.size() == kMostBranches || branches.size() * ends.size() > kMostSearchedPieces ||
        copied > ends.size() + kMostSharedPieces) {
      return Status(Code::kCorrupt, formatted("the archive of cluster {} has more than {} forks or gaps; "
                                              "move the objects of old ones out of the store",
                                              listing.cluster.text(), branches.size()));
    }
    const Branch& added = branches.emplace_back(listing, end);
    copied += added.pieces().size() + added.heads().size();
  }
  return branches;
}

}  // namespace dqlite::extension::archive
