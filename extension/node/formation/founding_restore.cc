#include "extension/node/formation/founding_restore.h"

#include <algorithm>
#include <exception>
#include <utility>

#include "codec/base/log/log_queue.h"
#include "extension/node/start/archive_survey.h"
#include "vfs/os/launcher.h"

namespace dqlite::extension {
namespace {

vfs::OpenParameters parameters_for(const RestoreRequest& wanted) {
  vfs::OpenParameters parameters;
  parameters.restore = wanted.at;
  parameters.restore_from = wanted.from;
  return parameters;
}

}  // namespace

Result<raft::Index> FoundingRestore::begin(const PreparedStart& start) {
  const StartPlan& plan = start.plan;
  const bool is_member = plan.action == StartPlan::Action::kResume;
  if (plan.continues_restore && !start.download)
    DQLITE_TRY(files_.recover(is_member ? start.identity->identity().cluster_id : raft::ClusterId()));
  if (is_member) return raft::Index{0};

  caller_ = start.caller;
  DQLITE_TRY(descent_.store({.duty = plan.duty, .time = archive::utc_now()}));
  return start.download ? files_.reuse(*start.download) : 0;
}

StartFacts FoundingRestore::new_node_facts(StartCaller::Kind kind) const {
  return {.caller = {.kind = kind,
                     .database = caller_.database,
                     .is_main_database = caller_.is_main_database,
                     .may_be_new = caller_.may_be_new},
          .directory = paths_.directory,
          .node = StartFacts::Node::kNew,
          .archive = archive_};
}

Result<RestoreRequest> FoundingRestore::request_of(const vfs::OpenParameters& parameters) const {
  vfs::OpenParameters only_restore;
  only_restore.restore = parameters.restore;
  only_restore.restore_from = parameters.restore_from;
  DQLITE_TRY_VALUE(const StartPlan plan,
                   plan_start(new_node_facts(StartCaller::Kind::kOpenOrCreate), only_restore));
  return plan.restore;
}

Status FoundingRestore::store_duty(const RestoreRequest& wanted) {
  DQLITE_TRY_VALUE(const StartPlan plan,
                   plan_start(new_node_facts(StartCaller::Kind::kOpenOrCreate), parameters_for(wanted)));
  return descent_.store({.duty = plan.duty, .time = archive::utc_now()});
}

formation::ArchiveAnswered FoundingRestore::attempt(const RestoreRequest& wanted, bool was_interrupted,
                                                    const std::string& name, const Report& report) {
  try {
    StartFacts facts = new_node_facts(StartCaller::Kind::kFounder);
    facts.is_file_archived = false;  // the download finds that out
    if (!name.empty()) facts.caller.database = name;
    if (was_interrupted) facts.unfinished_restore = wanted;

    Result<raft::Index> outcome = list_and_download(facts, wanted, report);
    const bool is_denied =
        facts.archive_has_data && facts.archive_has_data->status().code() == Code::kRefused;
    return {std::move(outcome), is_denied, notice_};
  } catch (const std::exception&) {
    return {Status(Code::kFull, "out of memory")};
  }
}

Result<raft::Index> FoundingRestore::list_and_download(StartFacts& facts, const RestoreRequest& wanted,
                                                       const Report& report) {
  DQLITE_TRY_VALUE(const StartPlan plan, plan_founding(facts, wanted));
  show_notice(plan.notice);
  if (plan.action != StartPlan::Action::kRestore) return raft::Index{0};

  Result<raft::Index> restored = download(wanted, report);
  if (!restored.is_ok()) {
    return Status(Code::kRefused, formatted("cannot apply {}{}: {}", wanted.text(),
                                            wanted.from.empty() ? " with the archive " + archive_ : "",
                                            restored.status().message()));
  }

  facts.archived_names = files_.names();
  if (vfs::is_occupied(vfs::posix_files(), paths_.directory + "/" + facts.caller.database))
    facts.file = StartFacts::File::kUnrecorded;
  const Result<StartPlan> confirmed = plan_founding(facts, wanted);
  if (!confirmed.is_ok()) {
    (void)files_.discard();  // the next start repeats this
    return confirmed.status();
  }
  show_notice(confirmed->notice);
  return restored;
}

// Unlike an inspection, a founder waits for the store as long as that retries.
Result<StartPlan> FoundingRestore::plan_founding(StartFacts& facts, const RestoreRequest& wanted) {
  const Cancel is_cancelled = [this] { return is_cancelled_.load(); };
  for (;;) {
    DQLITE_TRY_VALUE(StartPlan plan, plan_start(facts, parameters_for(wanted)));
    if (plan.question == StartPlan::Question::kArchive) {
      facts.archive_has_data = archive_has_data(archive_, is_cancelled);
    } else if (plan.question == StartPlan::Question::kSource) {
      facts.source_has_data = archive_has_data(wanted.from, is_cancelled);
    } else {
      return plan;
    }
  }
}

void FoundingRestore::show_notice(const std::string& notice) {
  if (std::exchange(notice_, notice) == notice || notice.empty()) return;

  base::queue_log(notice);
  vfs::report_warning_to_launcher(notice);
}

Result<raft::Index> FoundingRestore::download(const RestoreRequest& wanted, const Report& report) {
  const std::string& location = wanted.from.empty() ? archive_ : wanted.from;
  DQLITE_TRY_VALUE(const std::unique_ptr<archive::ObjectStore> objects, archive::ObjectStore::open(location));
  const std::string what = "this node is restoring its databases from the archive " + location;
  report(what);
  DQLITE_TRY(remember_restore(paths_.node_directory, wanted));
  archive::ReplayOptions options;
  options.is_cancelled = [this] { return is_cancelled_.load(); };
  options.progress = [&](uint64_t done, uint64_t total) {
    report(what + " (" + std::to_string(done * 100 / std::max<uint64_t>(total, 1)) + " %)");
  };
  return files_.download(*objects, {wanted.moment(), !wanted.from.empty()}, std::move(options));
}

Status FoundingRestore::prepare(const raft::ClusterId& cluster) {
  DQLITE_TRY(descent_.store(files_.descent(), cluster));
  return files_.prepare(cluster);
}

}  // namespace dqlite::extension
