#include "extension/archive/drill.h"

#include <utility>

#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "extension/archive/expiry.h"
#include "extension/archive/fetcher.h"
#include "extension/archive/replay.h"

namespace dqlite::extension::archive {
namespace {

// Returns the databases that the base lacks.
Result<std::vector<std::string>> read_line(ObjectStore& objects, Line line, ReplayOptions options) {
  options.may_use_older_base = false;
  DQLITE_TRY_VALUE(const std::unique_ptr<Replay> replay,
                   Replay::begin(objects, RestorePlan(std::move(line)), std::move(options)));
  DQLITE_TRY(replay->finish());
  return replay->missing();
}

// An older base may have the only copy.
std::string missing_database_text(const std::string& name) {
  return name +
         " is missing from the newest base of the archive, so nothing was deleted from the archive; make that database available, or drop it";
}

}  // namespace

Status verify_line(ObjectStore& objects, Line line, const Cancel& is_cancelled,
                   std::function<void(uint64_t, uint64_t)> progress) {
  DQLITE_TRY_VALUE(
      const std::vector<std::string> missing,
      read_line(objects, std::move(line), {.is_cancelled = is_cancelled, .progress = std::move(progress)}));
  return missing.empty() ? Status::ok() : Status(Code::kRefused, missing_database_text(missing.front()));
}

std::future<Result<Drill::Outcome>> Drill::start() const {
  const base::BlockedSignals blocked;
  return std::async(std::launch::async, [drill = *this] {
    base::have_thread_data();
    base::lower_thread_priority();
    return drill.run();
  });
}

Result<Drill::Outcome> Drill::run() const {
  DQLITE_TRY_VALUE(const Lineage lineage, Lineage::read(*objects, own, is_cancelled));
  Result<Outcome> outcome = follows_start ? delete_expired(lineage, 0) : restore_and_delete(lineage);
  if (is_cancelled()) return interrupted();
  if (!outcome || follows_start) return outcome;
  // The error is ignored, because a store that refuses the report also refuses the next piece, which is reported.
  (void)objects->write(name_of(own.cluster, {.kind = ObjectKind::kDrill, .last = tip, .time = now}),
                       Bytes(outcome->problem.begin(), outcome->problem.end()), is_cancelled);
  return outcome;
}

Result<Drill::Outcome> Drill::restore_and_delete(const Lineage& lineage) const {
  const Result<std::vector<std::string>> missing =
      read_line(*objects, lineage.line_to({own.cluster, tip}), {.is_cancelled = is_cancelled});
  const Status restored = missing.status();
  if (!restored && !is_damage(restored)) {
    const Status interrupted = restored.in("the archive's drill could not be completed");
    return is_last_attempt ? Result(Outcome{false, interrupted.message()}) : interrupted;
  }
  if (!restored)
    return Outcome{true, "the archive's drill has failed, so states before the next base may be lost: " +
                             restored.message()};
  if (!missing->empty()) return Outcome{false, missing_database_text(missing->front())};
  return delete_expired(lineage, kMostBasesDeleted);
}

Drill::Outcome Drill::delete_expired(const Lineage& lineage, size_t most_bases) const {
  const std::optional<std::chrono::milliseconds> keep = objects->settings().keep;
  if (!keep) return {};
  const Retention retention{{own.cluster, tip}, now - *keep, most_bases, now};
  const std::vector<ListedObject> expired = expired_objects(lineage, retention);
  return {false, remove_expired(objects->store(), lineage, retention, expired, is_cancelled).message()};
}

}  // namespace dqlite::extension::archive
