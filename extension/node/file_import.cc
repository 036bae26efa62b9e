#include "extension/node/file_import.h"

#include "codec/command.h"
#include "extension/node/database_opener.h"
#include "extension/node/local_node.h"
#include "extension/node/start/backoff.h"
#include "vfs/os/mount_point.h"
#include "vfs/sqlite/adopter.h"

namespace dqlite::extension {
namespace {

uint64_t received_log_bytes(LocalNode& node) {
  const raft::NodeStatus status = node.consensus().status();
  return status.log_bytes + status.log_bytes_dropped;
}

class FileImport {
 public:
  FileImport(LocalNode& node, const ImportOrder& order) : node_(node), order_(order) {}

  Result<ImportReport> run() {
    const FirstAdoption::Step step(node_.first_files().adoption());
    vfs::complete_moved_files(node_.databases());
    std::vector<Status> failures;
    const std::vector<vfs::UnreplicatedFile> files =
        node_.file_survey().search(order_.selection, Deadline::max(), &failures);
    std::vector<std::string> former_warnings;
    former_warnings.reserve(files.size());
    uint64_t total_bytes = 0;
    for (const vfs::UnreplicatedFile& file : files) {
      former_warnings.push_back(node_.storage().database_set().strays().warning_about(file.name));
      total_bytes += file.size_bytes;
    }
    node_.first_files().progress().begin(total_bytes, received_log_bytes(node_));

    const bool is_new = !files.empty() && !is_member();
    if (is_new) DQLITE_TRY(begin_cluster(files).in("cannot import the databases"));

    ImportReport report;
    for (const Status& failure : failures) report.problems.push_back(failure.message());
    for (size_t i = 0; i < files.size(); i++) {
      const std::string& name = files[i].name;
      Status outcome = is_new ? lasting_refusal(files[i]) : Status::ok();
      if (outcome.is_ok() && !is_replicated(name)) {
        node_.first_files().progress().set("imported", report.imported, files.size());
        if (const Status ready = await_cluster(); !ready.is_ok())
          return stopped(ready, report.imported, files.size());
        outcome = adopt(name);
        if (outcome.code() == Code::kFull) return stopped(outcome, report.imported, files.size());
      }

      const std::string aside = node_.storage().database_set().strays().warning_about(name);
      if (!aside.empty() && aside != former_warnings[i]) outcome = {Code::kRefused, aside};
      if (outcome.is_ok()) {
        report.imported++;
      } else {
        report.problems.push_back(outcome.message());
      }
    }
    return report;
  }

 private:
  static Status stopped(const Status& cause, size_t imported, size_t total) {
    return {cause.code(),
            formatted("the import stopped after {} of {} databases: {}; the next import continues it",
                      imported, total, cause.message())};
  }

  bool is_member() { return node_.consensus().node_state() > raft::NodeState::kJoining; }
  bool is_cancelled() { return order_.is_cancelled() || node_.shutdown().has_begun(); }
  [[nodiscard]] Deadline deadline() const {
    return Clock::now() + std::chrono::milliseconds(order_.timeout_ms);
  }

  bool is_replicated(const std::string& name) {
    const vfs::SharedDatabase database = node_.databases().find_name(name);
    return database != nullptr && database->committed().mark.page_count != 0;
  }

  // A file that was busy before the wait for the cluster gets another attempt.
  Status lasting_refusal(const vfs::UnreplicatedFile& file) {
    const Status refusal = node_.first_files().refusal_of(file.name);
    const bool may_pass = failure_class(refusal.code()) == FailureClass::kTemporary && is_member();
    if (may_pass || is_replicated(file.name)) return Status::ok();
    DQLITE_TRY(vfs::check_not_mounted(file.path));  // its message needs no context
    return refusal.in("cannot import " + file.path);
  }

  Status begin_cluster(const std::vector<vfs::UnreplicatedFile>& files) {
    node_.first_files().offer(files, order_.may_call_sqlite, order_.is_cancelled);
    if (is_cancelled()) return interrupted();

    if (!node_.formation().get(&Formation::is_join_pending))
      return node_.first_files().found(order_.timeout_ms);

    const Deadline end = order_.waits_for_cluster ? Deadline::max() : deadline();
    const auto check_cancel = [this](formation::Request&) {
      return is_cancelled() ? interrupted() : Status::ok();
    };
    return node_.formation()
        .run({.kind = FormationDriver::Kind::kMembership}, end, check_cancel)
        .in("this node has not joined its cluster yet");
  }

  // Fails unless the cluster takes writes. Otherwise each remaining file would wait for its own timeout.
  Status await_cluster() {
    const bool has_no_limit = order_.waits_for_cluster && node_.first_files().has_offers();
    const Deadline end = has_no_limit ? Deadline::max() : deadline();
    for (Backoff backoff; !is_cancelled();) {
      Status ready = node_.access().become_writable(true, order_.timeout_ms, {});
      if (ready.is_ok()) ready = node_.access().read_barrier(deadline());
      if (failure_class(ready.code()) != FailureClass::kTemporary || !backoff.pause(end)) return ready;
    }
    return interrupted();
  }

  Status adopt(const std::string& name) {
    const std::string path = node_.directory() + "/" + name;
    if (!codec::is_database_name(name))
      return {Code::kRefused, "cannot import " + path + ": " + codec::kDatabaseNameRule};

    vfs::OpenRequest request;
    request.path = {node_.directory(), name};
    request.parameters.timeout_ms = order_.timeout_ms;
    request.may_call_sqlite = order_.may_call_sqlite;
    request.is_import = true;
    return node_.opener().open(request, false);
  }

  LocalNode& node_;
  const ImportOrder& order_;
};

}  // namespace

Result<ImportReport> import_files(LocalNode& node, const ImportOrder& order) {
  return FileImport(node, order).run();
}

std::string import_progress_text(LocalNode& node) {
  return node.first_files().progress().text(received_log_bytes(node));
}

}  // namespace dqlite::extension
