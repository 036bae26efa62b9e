#include "extension/archive/lineage.h"

#include <algorithm>
#include <set>
#include <utility>

#include "codec/command.h"
#include "extension/archive/fetcher.h"

namespace dqlite::extension::archive {
namespace {

using Fate = Tip::Fate;

// With overlap=successor, a parent that commits for longer than this after all other clusters have stopped writing is still in
// production. A shorter time would make forks of ordinary deployments, in which the parent finishes its last requests.
constexpr std::chrono::minutes kLongestDrain{1};

std::pair<uint64_t, uint64_t> folder_key(const raft::ClusterId& cluster) {
  return {cluster.high, cluster.low};
}

// A search of a branch for its first transaction after an entry.
struct Search {
  const Branch* branch = nullptr;
  raft::Index searched = 0;  // up to this entry
  bool ends_at_change = true;
  bool ends_at_choice = true;
  bool has_found = false;
  size_t changes = 0;    // that it has passed
  UtcTime changed_at{};  // the time of the piece with the last of them

  // Returns null when the search has ended.
  [[nodiscard]] const Object* next_piece() const {
    const auto is_next = [this](const Object& piece) { return branch->last_in(piece) > searched; };
    const auto piece = std::ranges::find_if(branch->pieces(), is_next);
    return has_found || piece == branch->pieces().end() ? nullptr : &*piece;
  }

  // A piece that cannot be read may have a transaction.
  void take(const Object& piece, const Result<Bytes>& content) {
    const Result<std::vector<PieceEntry>> entries =
        content ? decode_piece(piece, *content) : content.status();
    has_found = !entries;
    for (; !has_found && searched < branch->last_in(piece); searched++) {
      const PieceEntry& entry = (*entries)[searched - piece.previous.index];
      if (entry.kind != raft::EntryKind::kCommand) continue;
      const bool is_change = codec::changes_databases(entry.payload);
      changes += is_change ? 1 : 0;
      if (is_change) changed_at = piece.time;
      has_found = is_change ? ends_at_change
                            : ends_at_choice && codec::decode_short<codec::ChoiceMark>(entry.payload);
    }
  }
};

// Each round fetches the next piece of all searches at once.
Status run_searches(ObjectStore& objects, std::vector<Search>& searches, const Cancel& is_cancelled) {
  for (;;) {
    std::vector<Search*> open;
    std::vector<ListedObject> pieces;
    for (Search& search : searches) {
      const Object* piece = search.next_piece();
      if (piece == nullptr) continue;
      open.push_back(&search);
      pieces.push_back({search.branch->cluster(), *piece});
    }
    if (open.empty()) return Status::ok();
    Fetcher fetcher(objects, pieces);
    for (size_t i = 0; i < open.size(); i++) {
      const Result<Bytes> content = fetcher.next(is_cancelled);
      if (!content && !is_damage(content.status())) return content.status();
      open[i]->take(pieces[i].object, content);
    }
  }
}

// Returns the link that closes most of `branch`. If the entry of a link has expired or is lost, the link closes the
// branches before it.
std::optional<Object> closing_link(const Lineage::Folder& folder, const Branch& branch) {
  const auto is_listed = [&](raft::EntryId entry) {
    return std::ranges::any_of(folder.tips, [entry](const Tip& tip) { return tip.branch.contains(entry); });
  };
  std::optional<Object> best;
  for (const Object& link : folder.incoming) {
    const raft::EntryId entry = link.previous;
    const bool is_after =
        entry.index > branch.tip().index && entry.term >= branch.tip().term && !is_listed(entry);
    if (!is_after && !branch.contains(entry)) continue;
    if (!best || entry.index > best->previous.index || (entry == best->previous && link.time < best->time))
      best = link;
  }
  return best;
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

std::pair<UtcTime, raft::EntryId> order_of_writing(const Tip* tip) {
  return {tip->branch.last_time(), tip->branch.tip()};
}

// A directory that was set back behind the expired part of its cluster also leaves a branch before a gap. That branch
// gets pieces after the other one began, so their times must agree with the indexes.
bool is_superseded_by(const Tip& tip, const Tip& other) {
  if (other.fate == Fate::kVoid) return false;
  const Branch& branch = tip.branch;
  const raft::EntryId start = other.branch.start();
  if (other.branch.cluster() == branch.cluster() && start.index > branch.tip().index &&
      start.term >= branch.tip().term) {
    const UtcTime began = time_of_fork(other.branch, branch);
    return std::ranges::all_of(branch.pieces(), [began](const Object& piece) { return piece.time <= began; });
  }
  return tip.is_format_1 && !tip.link && order_of_writing(&tip) < order_of_writing(&other) &&
         branch.last_time() <= time_of_fork(other.branch, branch);
}

}  // namespace

bool is_format_1(const Listing& listing, const Branch& branch) {
  return std::ranges::none_of(listing.links, [&](const Object& link) {
    return link.is_origin() && (branch.contains(link.last) || link.last.index < branch.start().index);
  });
}

Result<bool> has_transaction(ObjectStore& objects, const Branch& branch, raft::Index after,
                             bool counts_choices, const Cancel& is_cancelled) {
  std::vector<Search> search{{.branch = &branch, .searched = after, .ends_at_choice = counts_choices}};
  DQLITE_TRY(run_searches(objects, search, is_cancelled));
  return search.front().has_found;
}

struct Lineage::Reader {
  ObjectStore& objects;
  const Cancel& is_cancelled;

  [[nodiscard]] Result<bool> finds_transaction(const Branch& branch, raft::Index after) const {
    return has_transaction(objects, branch, after, true, is_cancelled);
  }
};

Result<Lineage> Lineage::read(ObjectStore& objects, const OwnCluster& own, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(std::vector<Listing> listings, list_clusters(objects.store(), is_cancelled));
  Lineage lineage;
  for (Listing& listing : listings) {
    DQLITE_TRY_VALUE(std::vector<Branch> branches, find_branches(listing));
    Folder folder{std::move(listing)};
    for (Branch& branch : branches) {
      const bool has_no_origin = is_format_1(folder.listing, branch);
      folder.tips.push_back({std::move(branch), has_no_origin});
    }
    lineage.folders_.emplace(folder_key(folder.listing.cluster), std::move(folder));
  }
  if (own.cluster.is_set()) {
    Listing& listing =
        lineage.folders_.try_emplace(folder_key(own.cluster), Folder{{own.cluster}}).first->second.listing;
    lineage.has_assumed_origin_ = own.origin && listing.parent() == nullptr;
    if (own.origin && lineage.has_assumed_origin_) listing.add(*own.origin);
  }
  const Reader reader{objects, is_cancelled};
  lineage.connect_links();
  DQLITE_TRY(lineage.remove_void_clusters(reader, own.cluster));
  DQLITE_TRY(lineage.follow_links(reader));
  for (auto& [key, folder] : lineage.folders_) DQLITE_TRY(merge_branches(reader, folder));
  lineage.supersede();
  return lineage;
}

const Lineage::Folder* Lineage::find(const raft::ClusterId& cluster) const {
  const auto found = folders_.find(folder_key(cluster));
  return found != folders_.end() ? &found->second : nullptr;
}

Lineage::Folder* Lineage::find_to_change(const raft::ClusterId& cluster) {
  return const_cast<Folder*>(find(cluster));
}

// The links of a choice are written before its mark, and count once that is in the store, so that a choice is atomic.
// When the mark has expired, a link to it or to a later entry shows that it was there.
void Lineage::connect_links() {
  std::map<std::pair<uint64_t, uint64_t>, raft::Index> reached;
  for (const auto& [key, folder] : folders_) {
    for (const Tip& tip : folder.tips) reached[key] = std::max(reached[key], tip.branch.tip().index);
    for (const Object& link : folder.listing.links) {
      raft::Index& index = reached[folder_key(link.other)];
      index = std::max(index, link.previous.index);
    }
  }
  for (const auto& [key, folder] : folders_) {
    for (const Object& link : folder.listing.links) {
      Folder* target = find_to_change(link.other);
      if (target != nullptr && (link.kind != ObjectKind::kAbandon || reached[key] >= link.last.index))
        target->incoming.push_back(link);
    }
  }
}

// A cluster that a link names is never void. The parent of a void cluster may be void, too.
Status Lineage::remove_void_clusters(const Reader& reader, const raft::ClusterId& own) {
  for (auto& [key, first] : folders_) {
    for (Folder* folder = &first; folder != nullptr;) {
      if (folder->is_void || !folder->incoming.empty() || folder->listing.cluster == own) break;
      DQLITE_TRY_VALUE(folder->is_void, is_void(reader, *folder));
      if (!folder->is_void) break;
      for (Tip& tip : folder->tips) {
        tip.fate = Fate::kVoid;
        tip.closed_at = tip.branch.start().index;
      }
      const Object* origin = folder->listing.parent();
      folder = origin != nullptr ? find_to_change(origin->other) : nullptr;
      if (folder == nullptr) break;
      const auto is_it = [origin](const Object& link) {
        return link.kind == origin->kind && is_same_base(link, *origin);
      };
      folder->incoming.erase(std::ranges::find_if(folder->incoming, is_it));
    }
  }
  return Status::ok();
}

Result<bool> Lineage::is_void(const Reader& reader, const Folder& folder) {
  const Object* origin = folder.listing.parent();
  if (!folder.listing.heads.empty()) return false;
  if (origin == nullptr) return std::ranges::none_of(folder.tips, &Tip::is_format_1);
  for (const Tip& tip : folder.tips) {
    if (tip.branch.start() != origin->last) return false;
    DQLITE_TRY_VALUE(const bool has_written, reader.finds_transaction(tip.branch, origin->last.index));
    if (has_written) return false;
  }
  return true;
}

Status Lineage::follow_links(const Reader& reader) {
  std::vector<Tip*> linked;
  std::vector<Search> searches;
  for (auto& [key, folder] : folders_) {
    for (Tip& tip : folder.tips) {
      tip.link = closing_link(folder, tip.branch);
      if (!tip.link) continue;
      tip.closed_at = tip.link->previous.index;
      const bool prefers_child =
          reader.objects.settings().prefers_successor && tip.link->kind == ObjectKind::kOrigin;
      linked.push_back(&tip);
      searches.push_back(
          {.branch = &tip.branch, .searched = tip.closed_at, .ends_at_change = !prefers_child});
    }
  }
  DQLITE_TRY(run_searches(reader.objects, searches, reader.is_cancelled));
  for (size_t i = 0; i < linked.size(); i++) {
    Tip& tip = *linked[i];
    if (searches[i].has_found) continue;
    tip.outlives_child =
        searches[i].changes != 0 && searches[i].changed_at - last_write_of_others(tip) > kLongestDrain;
    if (tip.outlives_child) continue;

    tip.discarded = searches[i].changes;
    tip.fate = tip.discarded != 0                  ? Fate::kOverlapped
               : tip.link && tip.link->is_origin() ? Fate::kContinued
                                                   : Fate::kAbandoned;
  }
  return Status::ok();
}

UtcTime Lineage::last_write_of_others(const Tip& tip) const {
  UtcTime last = tip.link ? tip.link->time : UtcTime();
  for (const auto& [key, folder] : folders_) {
    if (folder.is_void || folder.listing.cluster == tip.branch.cluster()) continue;
    for (const Tip& other : folder.tips) last = std::max(last, other.branch.last_time());
  }
  return last;
}

// A directory that was set back, and then only read, leaves a branch without a transaction of its own.
Status Lineage::merge_branches(const Reader& reader, Folder& folder) {
  for (Tip& tip : folder.tips) {
    if (tip.fate != Fate::kEnd || tip.is_format_1) continue;
    std::optional<raft::Index> shared;
    for (const Tip& other : folder.tips) {
      if (&other != &tip && (other.link || other.fate == Fate::kEnd))
        shared = std::max(shared, tip.branch.last_shared(other.branch));
    }
    if (!shared) continue;
    DQLITE_TRY_VALUE(const bool has_written, reader.finds_transaction(tip.branch, *shared));
    if (has_written) continue;
    tip.fate = Fate::kContinued;
    tip.closed_at = *shared;
  }
  return Status::ok();
}

void Lineage::supersede() {
  const std::vector<const Tip*> all = tips();
  for (auto& [key, folder] : folders_) {
    for (Tip& tip : folder.tips) {
      const auto supersedes = [&tip](const Tip* other) { return is_superseded_by(tip, *other); };
      if (tip.fate == Fate::kEnd && std::any_of(all.rbegin(), all.rend(), supersedes))
        tip.fate = Fate::kSuperseded;
    }
  }
}

std::vector<const Tip*> Lineage::tips() const {
  std::vector<const Tip*> tips;
  for (const auto& [key, folder] : folders_) {
    for (const Tip& tip : folder.tips) tips.push_back(&tip);
  }
  std::ranges::sort(tips, {}, order_of_writing);
  return tips;
}

std::vector<const Tip*> Lineage::ends() const {
  std::vector<const Tip*> ends = tips();
  std::erase_if(ends, [](const Tip* tip) { return tip->fate != Fate::kEnd; });
  return ends;
}

std::vector<const Tip*> Lineage::rivals_of(const Position& own) const {
  std::vector<const Tip*> rivals = ends();
  std::erase_if(rivals, [&](const Tip* end) {
    return end->branch.cluster() == own.cluster && end->branch.contains(own.entry);
  });
  return rivals;
}

Line Lineage::line_to(const Position& tip) const {
  std::vector<Branch> branches;
  std::set<const Folder*> visited;  // links that were not written by nodes may form a circle
  Position position = tip;
  for (const Folder* folder = find(tip.cluster); folder != nullptr && visited.insert(folder).second;) {
    const Branch& branch = branches.emplace_back(folder->listing, position.entry);
    const Object* origin = folder->listing.parent();
    if (origin == nullptr || origin->last != branch.start()) break;
    position = origin->target();
    folder = find(position.cluster);
  }
  if (branches.empty()) branches.emplace_back(Listing{tip.cluster}, tip.entry);
  std::ranges::reverse(branches);
  return Line(std::move(branches));
}

}  // namespace dqlite::extension::archive
