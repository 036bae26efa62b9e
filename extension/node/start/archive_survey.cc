#include "extension/node/start/archive_survey.h"

#include <atomic>
#include <exception>
#include <functional>
#include <memory>
#include <set>
#include <utility>

#include "extension/archive/replay.h"
#include "extension/archive/restore_plan.h"

namespace dqlite::extension {
namespace {

// A store that is down delays the start of a member by this time.
constexpr std::chrono::seconds kFirstAnswerTime{3};
// With a shorter time, the listing of a large archive would time out, and an outdated node would start.
constexpr std::chrono::seconds kSurveyTime{20};
// A bucket lists this many objects in one answer.
constexpr size_t kPiecesBeforeSkip = 1000;

// Returns `if_empty` for an archive without data, and otherwise the result of `read`, which may outlive this call.
template <typename Answer>
Result<Answer> survey(const std::string& location, const Answer& if_empty,
                      const std::function<Result<Answer>(archive::ObjectStore&, const Cancel&)>& read) {
  const Deadline begin = Clock::now();
  const auto deadline = std::make_shared<std::atomic<Deadline>>(begin + kFirstAnswerTime);
  const auto work = [=]() -> Result<Answer> {
    const Cancel is_late = [&] { return Clock::now() >= deadline->load(); };
    DQLITE_TRY_VALUE(const auto objects,
                     archive::ObjectStore::open(location, archive::ObjectStore::kBriefRetries));
    DQLITE_TRY_VALUE(const bool has_data, archive::has_any_base(objects->store(), is_late));
    if (!has_data) return if_empty;

    if (!is_late()) *deadline = begin + kSurveyTime;
    return read(*objects, is_late);
  };

  try {
    std::future<Result<Answer>> answer = base::run_detached("dqlite-survey", work);
    while (answer.wait_until(deadline->load()) != std::future_status::ready) {
      if (Clock::now() >= deadline->load()) return Status(Code::kTimeout, "timed out");
    }
    return answer.get();
  } catch (const std::exception& error) {
    return Status(Code::kFull, error.what());
  }
}

// The IDs of clusters, as text.
struct ArchiveOutline {
  std::set<std::string> with_data;
  std::set<std::string> linked_to;
};

// Most buckets list names in their order, so most pieces of a busy cluster can be skipped. A directory does not.
Result<ArchiveOutline> read_outline(archive::Store& store, const Cancel& is_cancelled) {
  bool is_sorted = !store.description().starts_with('/');
  ArchiveOutline outline;
  for (std::string after;;) {
    size_t pieces = 0;
    std::string previous;
    std::string skip_to;
    const auto visit = [&](const std::string& name, uint64_t) {
      is_sorted = is_sorted && std::exchange(previous, name) < name;
      const std::optional<archive::ListedObject> listed = archive::parse_name(name);
      if (!listed) return Status::ok();

      const archive::Object& object = listed->object;
      if (object.is_link()) outline.linked_to.insert(object.other.text());
      if (!object.is_link()) outline.with_data.insert(listed->cluster.text());

      pieces = object.kind == archive::ObjectKind::kPiece ? pieces + 1 : 0;
      if (!is_sorted || pieces < kPiecesBeforeSkip) return Status::ok();
      skip_to = archive::folder_of(listed->cluster, object.kind) + "z";
      return interrupted();
    };

    const Status listed = store.list("", after, visit, is_cancelled);
    if (listed.is_ok()) return outline;
    if (skip_to <= after) return listed;
    after = skip_to;
  }
}

// Returns true if `end` is a branch of the cluster of `own`, and has no later transaction.
Result<bool> ends_at(archive::ObjectStore& objects, const archive::Branch& end, const archive::Position& own,
                     const Cancel& is_cancelled) {
  if (end.cluster() != own.cluster || end.start().index > own.entry.index) return false;

  DQLITE_TRY_VALUE(const bool is_ahead,
                   archive::has_transaction(objects, end, own.entry.index, false, is_cancelled));
  return !is_ahead;
}

// A member at one end of a fork has its own history, because it must run for an operator to choose it.
Result<StartFacts::History> read_history(archive::ObjectStore& objects, archive::Position own,
                                         const archive::Descent& descent, const Cancel& is_cancelled) {
  using History = StartFacts::History;
  DQLITE_TRY_VALUE(const ArchiveOutline outline, read_outline(objects.store(), is_cancelled));
  const auto has_data = [&](const archive::Position& of) {
    return outline.with_data.contains(of.cluster.text());
  };

  // A cluster that has archived nothing is still at the state from which it was copied or restored.
  if (!has_data(own) && descent.duty == archive::Descent::Duty::kCloseFormer) own = descent.former;
  const archive::Position newest = !has_data(own) && descent.origin ? descent.origin->target() : own;
  const bool is_linked_to = outline.linked_to.contains(newest.cluster.text());

  // The usual restart needs no complete listing.
  if (has_data(newest) && !is_linked_to) {
    DQLITE_TRY_VALUE(const archive::Listing later,
                     archive::list_pieces(objects.store(), newest.cluster, newest.entry.index, is_cancelled));
    if (later.pieces.empty()) return History::kOwn;
  }

  DQLITE_TRY_VALUE(const archive::Lineage lineage,
                   archive::Lineage::read(objects, {own.cluster, descent.origin}, is_cancelled));
  const std::vector<const archive::Tip*> ends = lineage.ends();
  if (ends.empty()) return History::kOwn;
  for (const archive::Tip* end : ends) {
    DQLITE_TRY_VALUE(const bool is_own, ends_at(objects, end->branch, own, is_cancelled));
    if (is_own) return History::kOwn;
  }
  return has_data(newest) || is_linked_to ? History::kSuperseded : History::kUnrelated;
}

}  // namespace

Result<bool> archive_has_data(const std::string& location, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const auto objects, archive::ObjectStore::open(location));
  return archive::has_any_base(objects->store(), is_cancelled);
}

Result<bool> probe_archive(const std::string& location) {
  return survey<bool>(location, false, [](archive::ObjectStore&, const Cancel&) { return true; });
}

StartFacts::History compare_history(const std::string& location, const archive::Position& own,
                                    const archive::Descent& descent) {
  using History = StartFacts::History;
  const Result<History> history =
      survey<History>(location, History::kEmpty, [=](archive::ObjectStore& objects, const Cancel& is_late) {
        return read_history(objects, own, descent, is_late);
      });
  if (history.is_ok()) return *history;
  return history.status().code() == Code::kRefused ? History::kDenied : History::kUnanswered;
}

StartFacts::Restorable probe_restore(const std::string& location, const std::string& at) {
  using Restorable = StartFacts::Restorable;
  const auto read = [at](archive::ObjectStore& objects, const Cancel& is_late) -> Result<Restorable> {
    DQLITE_TRY_VALUE(const archive::Planner planner, archive::Planner::open(objects, {}, is_late));
    const Status planned = planner.plan_restore(at).status();
    if (planned.is_ok()) return Restorable::kYes;

    const bool is_missing = planned.code() == Code::kRefused || planned.code() == Code::kNotFound;
    return is_missing && !is_late() ? Restorable::kNo : Restorable::kUnknown;
  };

  const Result<Restorable> answer = survey<Restorable>(location, Restorable::kNo, read);
  return answer.is_ok() ? *answer : Restorable::kUnknown;
}

// The replay ends when it would open the file, as the restore would.
ArchivedFile find_archived_file(const std::string& location, const std::string& at, const std::string& name) {
  const auto read = [at, name](archive::ObjectStore& objects, const Cancel& is_late) -> Result<ArchivedFile> {
    ArchivedFile found;
    archive::ReplayOptions options{.database = name, .may_use_older_base = false, .is_cancelled = is_late};
    options.open_image = [&](const std::string&) -> Result<std::shared_ptr<vfs::DataFile>> {
      found.is_written = true;
      return interrupted();
    };

    DQLITE_TRY_VALUE(archive::RestorePlan plan, archive::plan_restore(objects, at, is_late));
    const auto replay = archive::Replay::begin(objects, std::move(plan), std::move(options));
    // The restore itself reports a corrupt archive.
    if (replay.is_ok() && (*replay)->finish().is_ok()) found.names = (*replay)->names();
    return found;
  };

  const Result<ArchivedFile> answer = survey<ArchivedFile>(location, {}, read);
  return answer.is_ok() ? *answer : ArchivedFile();
}

}  // namespace dqlite::extension
