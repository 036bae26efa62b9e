#include "extension/archive/retention.h"

#include <algorithm>
#include <set>
#include <tuple>

namespace dqlite::extension::archive {
namespace {

constexpr size_t kNewestBasesKept = 2;
constexpr size_t kMostBasesDeleted = 2;

// Identifies a piece, or a base with its parts. The order is that of age.
using ObjectKey = std::tuple<UtcTime, raft::EntryId, raft::EntryId>;

ObjectKey key_of(const Object& object) {
  return {object.time, object.last, object.previous};
}

bool is_in_use(const Branch& branch, raft::EntryId own_tip, UtcTime oldest_kept) {
  const auto is_young = [oldest_kept](const Object& object) { return object.time > oldest_kept; };
  return branch.contains(own_tip) || std::ranges::any_of(branch.pieces(), is_young) ||
         std::ranges::any_of(branch.heads(), is_young);
}

}  // namespace

Result<std::vector<Object>> expired_objects(const Listing& listing, raft::EntryId own_tip,
                                            UtcTime oldest_kept) {
  DQLITE_TRY_VALUE(const std::vector<Branch> branches, find_branches(listing));
  const auto is_old = [oldest_kept](const Object& object) { return object.time <= oldest_kept; };

  std::set<ObjectKey> bases;  // those that are retained
  for (const Branch& branch : branches) {
    if (!is_in_use(branch, own_tip, oldest_kept)) continue;
    for (auto head = branch.heads().rbegin(); head != branch.heads().rend(); ++head) {
      bases.insert(key_of(*head));
      if (is_old(*head)) break;
    }
  }
  std::vector<Object> expired;
  std::vector<Object> heads = listing.heads;
  std::ranges::sort(heads, {}, key_of);
  for (size_t i = 0; i < heads.size(); i++) {
    const bool goes = is_old(heads[i]) && i + kNewestBasesKept < heads.size() &&
                      expired.size() < kMostBasesDeleted && !bases.contains(key_of(heads[i]));
    if (goes) {
      expired.push_back(heads[i]);
    } else {
      bases.insert(key_of(heads[i]));
    }
  }

  // Parts that are newer than every head may be those of a base that is being written.
  for (const Object& part : listing.parts) {
    if (is_old(part) && !bases.contains(key_of(part)) && !heads.empty() && part.time <= heads.back().time)
      expired.push_back(part);
  }
  std::set<ObjectKey> pieces;  // those that are retained
  for (const Branch& branch : branches) {
    const bool awaits_base = branch.heads().empty() && is_in_use(branch, own_tip, oldest_kept);
    raft::Index needed_after = awaits_base ? 0 : branch.tip().index;
    for (const Object& head : branch.heads()) {
      if (bases.contains(key_of(head))) needed_after = std::min(needed_after, head.previous.index);
    }
    for (const Object& piece : branch.pieces()) {
      // All pieces after an unexpired piece are retained, so that the branch is not split.
      if (!is_old(piece)) needed_after = std::min(needed_after, piece.previous.index);
      if (branch.last_in(piece) > needed_after) pieces.insert(key_of(piece));
    }
  }
  const size_t first_piece = expired.size();
  for (const Object& piece : listing.pieces) {
    if (is_old(piece) && !pieces.contains(key_of(piece))) expired.push_back(piece);
  }
  std::sort(expired.begin() + static_cast<ptrdiff_t>(first_piece), expired.end(),
            [](const Object& a, const Object& b) { return a.last < b.last; });
  const Object* newest_drill = listing.newest_drill();
  for (const Object& drill : listing.drills) {
    if (is_old(drill) && &drill != newest_drill) expired.push_back(drill);
  }
  return expired;
}

}  // namespace dqlite::extension::archive
