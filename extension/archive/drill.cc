#include "extension/archive/drill.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <map>

#include "codec/base/memory_retry.h"
#include "codec/base/thread.h"
#include "extension/archive/fetcher.h"
#include "extension/archive/replay.h"
#include "extension/archive/retention.h"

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

}  // namespace

std::future<Result<Drill::Outcome>> Drill::start() const {
  const base::BlockedSignals blocked;
  return std::async(std::launch::async, [drill = *this] {
    base::have_thread_data();
    (void)::setpriority(PRIO_PROCESS, static_cast<id_t>(::syscall(SYS_gettid)), 19);
    return drill.run();
  });
}

Result<Drill::Outcome> Drill::run() const {
  DQLITE_TRY_VALUE(const Listing listing, list_cluster(objects->store(), cluster, is_cancelled));
  Result<Outcome> outcome = restore_and_delete(listing);
  if (is_cancelled()) return cancelled();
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
    DQLITE_TRY(is_cancelled() ? cancelled()
                              : objects->store().remove(name_of(cluster, object), is_cancelled));
  return Status::ok();
}

}  // namespace dqlite::extension::archive
