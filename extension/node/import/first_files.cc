#include "extension/node/import/first_files.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "codec/base/log/log_queue.h"
#include "codec/command.h"
#include "codec/fields.h"
#include "raft/log/node_files.h"
#include "raft/recovery/member_files.h"
#include "vfs/os/launcher.h"
#include "vfs/os/mount_point.h"
#include "vfs/sqlite/adopter.h"

namespace dqlite::extension {
namespace {

using raft::node_files::kFirstFiles;

struct FirstFileList {
  std::string cluster{};
  std::vector<std::string> names{};
  static void fields(auto& m, auto& each) { each(m.cluster, m.names); }
};

// No cluster is founded while this object exists.
struct FileCheck {
  explicit FileCheck(FormationDriver& owner) : driver(owner) { driver.note(formation::FilesChecked{false}); }
  ~FileCheck() { driver.note(formation::FilesChecked{true}); }
  FormationDriver& driver;
};

// True if the Raft log has only its first entry. An older version, which ignores the list, may have run the node since.
bool has_never_run(const std::string& node_directory, const raft::Identity& identity, raft::Index start) {
  raft::NodeOptions options;
  options.directory = node_directory;
  const Result<raft::OfflineLog> log = raft::read_offline_log(
      raft::posix_disk(), options, identity, [](const raft::Entry&) { return Status::ok(); });
  return log.is_ok() && log->last.index == start + 1;
}

std::vector<vfs::FileInfo> version_of_file(vfs::Files& files, const std::string& path) {
  std::vector<vfs::FileInfo> version;
  for (const char* suffix : {"", "-wal"}) {
    if (const Result<vfs::FileInfo> info = files.path_info(path + suffix); info.is_ok())
      version.push_back(*info);
  }
  return version;
}

// The refusals about the archive are worded for a node without files.
Status with_advice_for_files(const Status& refusal) {
  return {refusal.code(),
          refusal.message() + "; with restore=none, the cluster begins with this node's existing files"};
}

}  // namespace

FirstFiles::FirstFiles(vfs::DatabaseSet& set, vfs::Replicator& replicator, vfs::LogApplier& applier,
                       FormationDriver& formation)
    : set_(set),
      replicator_(replicator),
      applier_(applier),
      formation_(formation),
      progress_(vfs::is_import_ordered(databases_.paths().directory)),
      must_offer_all_(vfs::is_import_ordered(databases_.paths().directory)) {}

// Without a valid list the remaining files stay plain, and are adopted through the Raft log.
Status FirstFiles::begin(const raft::Identity& identity) {
  const std::string& node_directory = databases_.paths().node_directory;
  if (base::inode_at(node_directory + "/" + kFirstFiles.name) == 0) return Status::ok();

  DQLITE_TRY_VALUE(const std::optional<FirstFileList> list,
                   raft::read_node_file<FirstFileList>(raft::posix_disk(), node_directory, kFirstFiles));
  const bool is_own =
      list.has_value() && identity.node_id != 0 && list->cluster == identity.cluster_id.text();
  if (is_own && has_never_run(node_directory, identity, list->names.size())) return adopt_all(list->names);
  return raft::remove_node_file(raft::posix_disk(), node_directory, kFirstFiles);
}

// --- offers ---

bool FirstFiles::has_cluster() {
  const vfs::NodeState state = replicator_.node_state();
  return state != vfs::NodeState::kNew && state != vfs::NodeState::kJoining;
}

void FirstFiles::offer_for(const vfs::OpenRequest& request) {
  if (has_cluster() || request.is_read_only) return;

  const std::string& directory = databases_.paths().directory;
  const std::string& name = request.path.name;
  const bool is_joining = request.parameters.join || formation_.get(&Formation::is_join_pending);
  const bool offers_all = must_offer_all_.exchange(false);

  std::optional<FirstAdoption::Step> step;
  if (offers_all) step.emplace(adoption_);

  vfs::Selection selection = offers_all ? vfs::selection_of(directory, name) : vfs::Selection{directory};
  if (is_joining && name != vfs::kNodeOnly) selection.names.insert(name);
  const std::vector<vfs::UnreplicatedFile> files = vfs::find_unreplicated_files(selection);
  offer(files, request.may_call_sqlite);
  if (step && !files.empty()) step->expect_successor();  // the import
}

void FirstFiles::offer(const std::vector<vfs::UnreplicatedFile>& files, bool may_call_sqlite,
                       const Cancel& is_cancelled) {
  if (files.empty()) return;

  const MutexLock working(working_);
  const FileCheck file_check(formation_);
  size_t done = 0;
  for (const vfs::UnreplicatedFile& file : files) {
    if (has_cluster() || is_cancelled_ || is_cancelled()) return;
    progress_.set("checked", done++, files.size());
    // The Raft log makes a copy, which two names of one file need, and which gives a candidate its name.
    const bool needs_copy =
        vfs::has_other_names(file.path) || file.path != databases_.paths().directory + "/" + file.name;
    if (!needs_copy && !is_checked(file)) add_offer(file, may_call_sqlite, {});
  }
}

void FirstFiles::offer_alone(const vfs::UnreplicatedFile& file, bool may_call_sqlite) {
  const MutexLock working(working_);
  const FileCheck file_check(formation_);
  if (!has_cluster() && !is_cancelled_ && accepted_names().empty())
    add_offer(file, may_call_sqlite, {.is_alone = true});
}

bool FirstFiles::is_checked(const vfs::UnreplicatedFile& file) {
  const std::vector<vfs::FileInfo> version = version_of_file(databases_.files(), file.path);
  const MutexLock lock(mutex_);
  const auto known = offers_.find(file.name);
  const bool is_unchanged = known != offers_.end() && known->second.version == version;
  return is_unchanged && failure_class(known->second.outcome.code()) != FailureClass::kTemporary;
}

void FirstFiles::add_offer(const vfs::UnreplicatedFile& file, bool may_call_sqlite, Offer offer) {
  offer.outcome = check(file, may_call_sqlite, offer);
  offer.version = version_of_file(databases_.files(), file.path);
  const MutexLock lock(mutex_);
  offers_[file.name] = std::move(offer);
}

Status FirstFiles::check(const vfs::UnreplicatedFile& file, bool may_call_sqlite, Offer& offer) {
  if (!codec::is_database_name(file.name))
    return {Code::kRefused, std::string("invalid name: ") + codec::kDatabaseNameRule};
  DQLITE_TRY(vfs::check_not_mounted(file.path));

  // Keeps a snapshot from replacing the file meanwhile, if the node joins.
  const MutexLock applying(databases_.applying());
  if (const vfs::SharedDatabase known = databases_.find_name(file.name)) {
    if (known->id() != 0) return Status::ok();
    known->close_unrecorded();
  }

  Status damage;
  DQLITE_TRY_VALUE(auto locked, vfs::open_checked_file(databases_, file.name, may_call_sqlite, damage));
  if (offer.is_alone) offer.locked = std::move(locked);
  if (damage.is_ok() || !offer.is_alone) return damage;

  const std::string text = file.path + " is corrupt, and is replicated as it is: " + damage.message();
  base::queue_log(text);
  vfs::report_warning_to_launcher(text);
  const MutexLock lock(mutex_);
  warning_ = text;
  return Status::ok();
}

Status FirstFiles::refusal_of(const std::string& name) {
  const MutexLock lock(mutex_);
  const auto known = offers_.find(name);
  return known == offers_.end() ? Status::ok() : known->second.outcome;
}

bool FirstFiles::has_offers() {
  const MutexLock lock(mutex_);
  return !offers_.empty();
}

std::vector<std::string> FirstFiles::accepted_names() {
  std::vector<std::string> names;
  const MutexLock lock(mutex_);
  for (const auto& [name, offer] : offers_) {
    if (offer.outcome.is_ok()) names.push_back(name);
  }
  return names;
}

// --- a cluster of one ---

bool FirstFiles::is_importing() {
  const MutexLock lock(mutex_);
  return std::ranges::any_of(
      offers_, [](const auto& each) { return each.second.outcome.is_ok() && !each.second.is_alone; });
}

Status FirstFiles::found(int timeout_ms) {
  if (accepted_names().empty()) return Status::ok();

  formation::Request request{.kind = FormationDriver::Kind::kFound, .has_offers = true};
  if (!is_importing()) request.file = StartFacts::File::kUnrecorded;

  const Status founded = formation_.run(request, Clock::now() + std::chrono::milliseconds(timeout_ms));
  const bool is_hidden =
      formation_.admit(FormationDriver::Kind::kRead).kind != formation::Verdict::Kind::kProceed;
  return !founded.is_ok() && is_hidden ? with_advice_for_files(founded) : founded;
}

Status FirstFiles::found_for(const vfs::OpenRequest& request, int timeout_ms) {
  if (has_cluster() || request.is_import || formation_.get(&Formation::is_join_pending)) return Status::ok();

  // A name in a subdirectory must follow the entry that raises the feature level.
  const std::string& name = request.path.name;
  const std::string path = databases_.paths().directory + "/" + name;
  if (!vfs::is_occupied(databases_.files(), path) || codec::is_in_subdirectory(name))
    return found(timeout_ms);

  offer_alone({.name = name, .path = path}, request.may_call_sqlite);
  Status founded = refusal_of(name).in("cannot import " + name);
  if (founded.is_ok() || is_importing()) founded = found(timeout_ms);

  // The offer holds only for this open.
  const MutexLock lock(mutex_);
  std::erase_if(offers_, [&](const auto& each) { return each.first == name && each.second.is_alone; });
  return founded;
}

std::string FirstFiles::warning() {
  const MutexLock lock(mutex_);
  return warning_;
}

// --- the first state ---

Result<raft::Index> FirstFiles::poll() {
  const Result<raft::Index> polled = formation_.poll();
  if (polled.status().code() == Code::kNotLeader && has_offers())
    return with_advice_for_files(polled.status());
  DQLITE_TRY_VALUE(const raft::Index restored, polled);
  std::vector<std::string> names;
  if (restored == 0) names = accepted_names();
  if (is_excluded_) std::erase_if(names, is_excluded_);

  const MutexLock lock(mutex_);
  chosen_ = std::move(names);
  return restored + chosen_.size();
}

std::vector<std::string> FirstFiles::chosen_names() {
  const MutexLock lock(mutex_);
  return chosen_;
}

uint32_t FirstFiles::feature_level() {
  if (std::ranges::any_of(chosen_names(), codec::is_in_subdirectory))
    return raft::kFeatureLevelSubdirectories;
  return formation_.feature_level();
}

Status FirstFiles::prepare(const raft::ClusterId& cluster) {
  const FirstFileList list{cluster.text(), chosen_names()};
  if (list.names.empty()) return formation_.prepare(cluster);
  return raft::write_node_file(raft::posix_disk(), databases_.paths().node_directory, kFirstFiles,
                               write_fields(list));
}

Status FirstFiles::install() {
  const std::vector<std::string> names = chosen_names();
  return names.empty() ? formation_.install() : adopt_all(names);
}

Status FirstFiles::adopt_all(const std::vector<std::string>& names) {
  const MutexLock working(working_);
  const vfs::NodePaths& paths = databases_.paths();
  if (std::ranges::any_of(names, codec::is_in_subdirectory))
    DQLITE_TRY(vfs::mark_subdirectories(databases_.files(), paths.directory, true));

  for (size_t i = 0; i < names.size(); i++) {
    if (is_cancelled_)
      return {Code::kRefused, "the import was interrupted; the next start of this node continues it"};
    progress_.set("imported", i, names.size());

    const Status adopted = adopt(names[i], i + 1).in("cannot import " + names[i]);
    // After a failed write, only a start can tell whether the file has a record.
    if (adopted.code() == Code::kFull || adopted.code() == Code::kIo)
      return {adopted.code(), adopted.message() + "; the next start of this node continues with that file"};
    if (!adopted.is_ok()) base::queue_log(adopted.message());
  }

  applier_.installed({names.size(), 1});
  return raft::remove_node_file(raft::posix_disk(), paths.node_directory, kFirstFiles);
}

Status FirstFiles::adopt(const std::string& name, uint64_t id) {
  if (const MutexLock lock(mutex_); offers_.contains(name)) offers_[name].locked.reset();
  if (const vfs::SharedDatabase known = databases_.find_name(name)) {
    if (known->id() != 0) return Status::ok();
    known->close_unrecorded();
  }
  if (!vfs::is_occupied(databases_.files(), databases_.paths().directory + "/" + name))
    return {Code::kNotFound, "the file is missing or empty"};

  const Result<vfs::SharedDatabase> database = set_.open_database(name, false);
  Status adopted = database.is_ok() ? set_.adopt(name, id) : database.status();
  const bool has_failed_write = database.is_ok() && !(*database)->versions().file().failure().is_ok();
  if (database.is_ok()) (*database)->close_unrecorded();

  // A file that cannot be read must not stop the other files.
  if (adopted.code() == Code::kIo && !has_failed_write) return {Code::kRefused, adopted.message()};
  return adopted;
}

}  // namespace dqlite::extension
