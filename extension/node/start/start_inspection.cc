#include "extension/node/start/start_inspection.h"

#include <filesystem>
#include <set>
#include <system_error>

#include "codec/base/io/node_files.h"
#include "extension/node/start/archive_survey.h"
#include "extension/node/start/descent_file.h"
#include "extension/node/start/remembered_parameters.h"
#include "raft/log/unchanged_disk.h"
#include "raft/recovery/member_files.h"
#include "vfs/file/changed_file.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/options/environment.h"
#include "vfs/os/mount_point.h"
#include "vfs/sqlite/adopter.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::extension {
namespace {

StartFacts::Node node_fact_of(const raft::Identity& identity) {
  if (identity.node_id != 0) return StartFacts::Node::kMember;
  if (!identity.join_target.empty() && !identity.listen.empty()) return StartFacts::Node::kJoining;
  return identity.cluster_id.is_set() ? StartFacts::Node::kFounding : StartFacts::Node::kNew;
}

Status inspect_identity(StartInspection& inspection) {
  DQLITE_TRY_VALUE(const auto file,
                   raft::IdentityFile::inspect(raft::posix_disk(), inspection.paths.node_directory));
  inspection.identity = file->identity();

  StartFacts& facts = inspection.facts;
  facts.node = node_fact_of(inspection.identity);
  facts.listen = inspection.identity.listen;
  facts.join_target = inspection.identity.join_target;
  if (file->was_copied()) facts.location = StartFacts::Location::kCopiedElsewhere;
  if (file->was_copied_here()) facts.location = StartFacts::Location::kCopiedHere;
  return Status::ok();
}

Status inspect_node_files(StartInspection& inspection) {
  const std::string& node_directory = inspection.paths.node_directory;
  StartFacts& facts = inspection.facts;

  DQLITE_TRY_VALUE(const RememberedParameters remembered, RememberedParameters::read(node_directory));
  facts.archive = remembered.value(kArchiveParameter);
  facts.must_join = !remembered.value(kMustJoinParameter).empty();
  facts.drops_deleted = remembered.values().text(parameter::kOnDelete) == "drop";

  DescentFile descent(node_directory);
  DQLITE_TRY(descent.load());
  inspection.descent = descent.of(inspection.identity);
  using Duty = archive::Descent::Duty;
  facts.replaces_archive = inspection.identity.forces_new_cluster ||
                           inspection.descent.duty == Duty::kAbandon ||
                           inspection.descent.duty == Duty::kClose;

  DQLITE_TRY_VALUE(facts.unfinished_restore, read_unfinished_restore(node_directory));
  DQLITE_TRY(inspect_provisional(node_directory, inspection.identity, facts));
  if (facts.node == StartFacts::Node::kMember) return Status::ok();

  DQLITE_TRY_VALUE(const auto recorded, vfs::RecordStore::list(vfs::posix_files(), node_directory));
  facts.has_adopted = !recorded.empty();
  return Status::ok();
}

void inspect_raft_log(StartInspection& inspection) {
  if (inspection.facts.members) return;

  raft::NodeOptions options;
  options.directory = inspection.paths.node_directory;
  raft::UnchangedDisk disk(raft::posix_disk());
  const Result<raft::OfflineLog> log = raft::read_offline_log(disk, options, inspection.identity, {});

  using Members = StartFacts::Members;
  inspection.facts.members = Members::kUnreadable;
  if (!log.is_ok()) return;
  inspection.facts.members = log->is_alone ? Members::kAlone : Members::kSeveral;
  inspection.log_end = log->last;
}

StartFacts::History inspect_history(StartInspection& inspection, const std::string& location) {
  inspect_raft_log(inspection);
  if (inspection.facts.members == StartFacts::Members::kUnreadable) return StartFacts::History::kUnanswered;
  return compare_history(location, {inspection.identity.cluster_id, inspection.log_end}, inspection.descent);
}

// A start completes a drop or the recreation of a file by itself.
bool is_file_needed(const vfs::NodePaths& paths, const std::string& name) {
  const auto files = vfs::known_files(vfs::posix_files(), paths.directory, paths.node_directory);
  if (!files.is_ok()) return false;

  for (const vfs::KnownFile& file : *files) {
    if (file.record.name != name || file.record.page_count == 0) continue;
    const vfs::RecordStore records(vfs::posix_files(), paths.node_directory, file.record.database);
    return base::inode_at(records.dropped_path()) == 0 && base::inode_at(records.copy_path()) == 0;
  }
  return false;
}

StartFacts::Restorable inspect_restorable(const StartInspection& inspection, const StartPlan& plan) {
  using Restorable = StartFacts::Restorable;
  if (const std::optional<archive::Object>& origin = inspection.descent.origin)
    return plan.archive.empty() ? Restorable::kNo : probe_restore(plan.archive, origin->target().text());

  // A restore from another archive than the node's own leaves no origin.
  const RestoreRequest& request = inspection.facts.provisional_request;
  if (!request.from.empty() && request == plan.restore) return probe_restore(request.from, request.moment());

  // An interrupted undo may have removed the origin.
  return inspection.facts.unfinished_restore.wants_data() ? Restorable::kUnknown : Restorable::kNo;
}

void verify_all_files(StartInspection& inspection) {
  inspection.verified_files = verify_restored_files(inspection.paths);
  StartFacts& facts = inspection.facts;
  facts.are_files_restored = false;
  if (!facts.archived_names) return;

  std::set<std::string> unverified(facts.archived_names->begin(), facts.archived_names->end());
  facts.are_files_restored = unverified.size() == inspection.verified_files.size();

  for (const VerifiedFile& file : inspection.verified_files) unverified.erase(file.record.name);
  for (const std::string& name : unverified) {
    if (vfs::is_occupied(vfs::posix_files(), facts.directory + "/" + name)) facts.changed_file = name;
  }
}

void inspect_archived_file(StartFacts& facts, const StartPlan& plan) {
  const std::string& source = plan.restore.from.empty() ? plan.archive : plan.restore.from;
  const ArchivedFile found = find_archived_file(source, plan.restore.moment(), facts.caller.database);
  facts.is_file_archived = found.is_written;
  if (!facts.archived_names) facts.archived_names = found.names;
}

void answer_question(StartInspection& inspection, const StartPlan& plan) {
  using Question = StartPlan::Question;
  StartFacts& facts = inspection.facts;
  switch (plan.question) {
    case Question::kNone:
      break;
    case Question::kMembers:
      inspect_raft_log(inspection);
      break;
    case Question::kHistory:
      facts.history = inspect_history(inspection, plan.archive);
      break;
    case Question::kLostFile:
      facts.has_lost_file = is_file_needed(inspection.paths, facts.caller.database);
      break;
    case Question::kRestorable:
      facts.restorable = inspect_restorable(inspection, plan);
      break;
    case Question::kChecksums:
      verify_all_files(inspection);
      break;
    case Question::kArchivedFile:
      inspect_archived_file(facts, plan);
      break;
    case Question::kArchive:
      facts.archive_has_data = probe_archive(plan.archive);
      break;
    case Question::kSource:
      facts.source_has_data = probe_archive(plan.restore.from);
      break;
  }
}

// Returns the database that DQLITE_DATABASE names in `directory`, or an empty text.
std::string selected_name_in(const std::string& directory) {
  const std::filesystem::path selected = vfs::named_database();
  if (!selected.has_filename()) return "";

  const base::Path path = vfs::locate_with_environment(selected);
  return path.directory == directory ? path.name : "";
}

}  // namespace

StartCaller caller_of(const vfs::OpenRequest& request, StartCaller::Kind kind) {
  const std::string& directory = request.path.directory;
  const bool is_in_uri =
      !request.variables.contains("restore") && !request.variables.contains("restore_from");

  StartCaller caller{kind, selected_name_in(directory)};
  caller.is_main_database = !caller.database.empty();
  if (caller.database.empty() && request.path.name != vfs::kNodeOnly) {
    caller.database = request.path.name;
    caller.is_main_database = is_in_uri;
    caller.may_be_new = request.parameters.restore != "required";
  }
  if (request.parameters.values.boolean(parameter::kSubdirectories) == true) caller.is_main_database = false;

  // dqlite-run knows only the variables (extension/programs/run/first_restore.h).
  caller.was_compared = !is_in_uri && request.variables.contains("archive") &&
                        vfs::environment_of(directory)["run_compared"] == directory;
  return caller;
}

StartFacts::File inspect_plain_file(const std::string& directory, const std::string& name) {
  if (vfs::bytes_to_adopt(vfs::posix_files(), directory + "/" + name) == 0) return StartFacts::File::kEmpty;

  const auto with_data = vfs::find_unreplicated_files({.directory = directory, .names = {name}},
                                                      [](const std::string&) { return false; });
  return with_data.empty() ? StartFacts::File::kWithoutTables : StartFacts::File::kUnrecorded;
}

Result<StartInspection> inspect(const vfs::NodePaths& paths, const StartCaller& caller) {
  StartInspection inspection{paths, {.caller = caller, .directory = paths.directory}};
  if (std::error_code ignored; std::filesystem::is_directory(paths.node_directory, ignored)) {
    DQLITE_TRY(inspect_identity(inspection));
    DQLITE_TRY(inspect_node_files(inspection));
  }

  if (caller.database.empty()) return inspection;

  StartFacts& facts = inspection.facts;
  const std::string path = paths.directory + "/" + caller.database;
  if (facts.node != StartFacts::Node::kMember) {
    facts.file = inspect_plain_file(paths.directory, caller.database);
  } else if (vfs::bytes_to_adopt(vfs::posix_files(), path) != 0) {
    facts.file = StartFacts::File::kOfMember;
  }
  facts.mount = vfs::check_not_mounted(path);
  return inspection;
}

Result<StartPlan> complete_plan(StartInspection& inspection, const vfs::OpenParameters& parameters) {
  for (;;) {
    Result<StartPlan> plan = plan_start(inspection.facts, parameters);
    if (!plan.is_ok() || plan->question == StartPlan::Question::kNone) return plan;
    answer_question(inspection, *plan);
  }
}

}  // namespace dqlite::extension
