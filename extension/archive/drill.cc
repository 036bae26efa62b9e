#include "extension/archive/drill.h"

#include <algorithm>
#include <map>
#include <set>
#include <tuple>
#include <vector>

#include "codec/base/memory_retry.h"
#include "codec/base/thread.h"
#include "codec/base/worker.h"
#include "extension/archive/fetcher.h"
#include "extension/archive/listing.h"
#include "extension/archive/replay.h"

namespace dqlite::extension::archive {
namespace {

// The files of the restored databases. They have names, because there may be more of them than descriptors. A node
// removes files with their prefix when it starts (vfs/pages/spill_file.h).
class DrillFiles {
 public:
  // The names have the drill's time, because the drill of an earlier host may still hang in the store.
  DrillFiles(const std::string& directory, UtcTime time)
      : prefix_(directory + "/spill-drill-" + std::to_string(time.time_since_epoch().count()) + "-") {}
  ~DrillFiles() {
    for (const auto& [name, path] : paths_) (void)vfs::posix_files().remove(path);
  }
  DrillFiles(const DrillFiles&) = delete;
  DrillFiles& operator=(const DrillFiles&) = delete;

  Result<std::shared_ptr<vfs::DataFile>> open(const std::string& name) {
    const auto [path, is_new] = paths_.try_emplace(name, prefix_ + std::to_string(paths_.size()));
    return is_new ? vfs::posix_files().create_copy(path->second, "")
                  : vfs::posix_files().open(path->second, false);
  }

 private:
  const std::string prefix_;
  std::map<std::string, std::string> paths_;
};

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

// Decides which objects of a cluster are deleted. A pure function of names.
//
// The node's own branch, and each branch with an object younger than `keep`, retains its newest base that is older than
// that, and all that follows. The two newest bases and all young objects are retained, too. Because a clock may jump, at
// most two bases are deleted at a time.
//
// Objects up to the time `oldest_kept` are old. Returns the objects in the order in which they must be deleted: heads
// first, so that no base is listed that cannot be restored.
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

}  // namespace

std::future<Result<Drill::Outcome>> Drill::start() const {
  const base::BlockedSignals blocked;
  return std::async(std::launch::async, [drill = *this] {
    base::have_thread_data();
    base::lower_thread_priority();
    return drill.run();
  });
}

Result<Drill::Outcome> Drill::run() const {
  DQLITE_TRY_VALUE(const Listing listing, list_cluster(objects->store(), cluster, is_cancelled));
  Result<Outcome> outcome = restore_and_delete(listing);
  if (is_cancelled()) return interrupted();
  if (!outcome) return outcome;
  // The error is ignored, because a store that refuses the report also refuses the next piece, which is reported.
  (void)objects->write(name_of(cluster, {.kind = ObjectKind::kDrill, .last = tip, .time = now}),
                       Bytes(outcome->problem.begin(), outcome->problem.end()), is_cancelled);
  return outcome;
}

Result<Drill::Outcome> Drill::restore_and_delete(const Listing& listing) const {
  const Result<uint64_t> free = vfs::posix_files().free_bytes(scratch_directory);
  if (free && *free / 2 < database_bytes) {
    return Outcome{false, "the archive's drill was skipped, and nothing was deleted from it: " +
                              scratch_directory + " needs twice the size of the databases in free space"};
  }
  const Result<std::vector<std::string>> missing = restore(listing);
  const Status restored = missing.status();
  if (!restored && !is_damage(restored)) {
    const Status interrupted = restored.in("the archive's drill could not be completed");
    return is_last_attempt ? Result(Outcome{false, interrupted.message()}) : interrupted;
  }
  if (!restored)
    return Outcome{true, "the archive's drill has failed, so states before the next base may be lost: " +
                             restored.message()};
  // An older base may have the only copy.
  if (!missing->empty()) {
    return Outcome{
        false,
        missing->front() +
            " is missing from the newest base of the archive, so nothing was deleted from the archive; make that database available, or drop it"};
  }
  return Outcome{false,
                 delete_expired(listing).in("cannot delete expired objects from the archive").message()};
}

Result<std::vector<std::string>> Drill::restore(const Listing& listing) const {
  DrillFiles files(scratch_directory, now);
  const Result<std::unique_ptr<Replay>> replay =
      Replay::begin(*objects, {Branch(listing, tip), tip.index, tip.index},
                    {.open_image = std::bind_front(&DrillFiles::open, &files),
                     .scratch_directory = scratch_directory,
                     .may_use_older_base = false,
                     .is_cancelled = is_cancelled});
  DQLITE_TRY(replay ? (*replay)->finish() : replay.status());
  return (*replay)->missing();
}

Status Drill::delete_expired(const Listing& listing) const {
  const std::optional<std::chrono::milliseconds> keep = objects->settings().keep;
  if (!keep) return Status::ok();
  DQLITE_TRY_VALUE(const std::vector<Object> expired, expired_objects(listing, tip, now - *keep));
  for (const Object& object : expired)
    DQLITE_TRY(is_cancelled() ? interrupted()
                              : objects->store().remove(name_of(cluster, object), is_cancelled));
  return Status::ok();
}

}  // namespace dqlite::extension::archive
