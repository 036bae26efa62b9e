// Supplies the first state of a new cluster from the archive, or the refusal to found one, as start_plan.h decides.
//
// An *attempt* lists the store and downloads the databases on a thread of its own. Any thread, unless raft::FirstState
// says otherwise.
#pragma once

#include <atomic>
#include <optional>
#include <string>
#include <thread>

#include "codec/base/clock.h"
#include "codec/base/mutex.h"
#include "extension/start/descent_file.h"
#include "extension/start/node_start.h"
#include "extension/start/restored_files.h"
#include "raft/log/identity.h"
#include "raft/recovery/first_state.h"
#include "vfs/options/open_request.h"

namespace dqlite::extension {

class FoundingRestore : public raft::FirstState {
 public:
  // `archive` is the node's value of `archive=`, or empty. The references must outlive this object.
  FoundingRestore(vfs::DatabaseSet& databases, DescentFile& descent, std::string archive)
      : paths_(databases.paths()), archive_(std::move(archive)), descent_(descent), files_(databases) {}
  ~FoundingRestore() override { stop(); }

  // Continues what an earlier start has begun, and takes `restore=` unless the node is a member. Called before the
  // consensus is opened.
  Status begin(const PreparedStart& start);
  // Takes `restore=` and `restore_from=` for the next attempt. Called only on a node that is not a member.
  Status request(const vfs::OpenRequest& open);
  // True if `restore=` asks for a state from the archive.
  [[nodiscard]] bool is_requested();
  // Returns the request, with the location that it reads.
  [[nodiscard]] RestoreRequest source();
  // Returns the refusal to found a cluster with `file` and without a restore. Makes no attempt once the archive was found to be empty.
  Status check_empty(StartFacts::File file, Deadline deadline);
  // Makes an attempt, and returns what `poll` would. `deadline` limits only the listing of the store.
  Result<raft::Index> wait(Deadline deadline);

  Result<raft::Index> poll() override;
  uint32_t feature_level() override { return files_.feature_level(); }
  Status prepare(const raft::ClusterId& cluster) override;
  Status install() override;

  // Returns why a new node is not ready: the progress of a restore, or the last refusal. Otherwise
  // returns an empty text. Never waits.
  [[nodiscard]] std::string obstacle();
  // True if statements must wait because of the obstacle. If the store denies access, writes fail at once instead.
  [[nodiscard]] bool hides_databases() { return !obstacle().empty() && !is_denied_; }
  // Returns the plan's notice for a day.
  [[nodiscard]] std::string warning();
  // True while databases are downloaded or installed, which ends without anybody's help.
  [[nodiscard]] bool is_working();
  // Interrupts an attempt, and refuses further ones. `stop` also waits for its thread.
  void cancel() { is_cancelled_ = true; }
  void stop();

 private:
  enum class Phase : uint8_t { kIdle, kListing, kDownloading, kDownloaded, kInstalling };

  [[nodiscard]] bool is_skipped() const DQLITE_REQUIRES(mutex_) {
    return (archive_.empty() && wanted_.from.empty()) || wanted_.at == "none";
  }
  [[nodiscard]] StartFacts new_node_facts(StartCaller::Kind kind);
  Status take(const StartPlan& plan);
  void begin_attempt() DQLITE_REQUIRES(mutex_);
  void run(const RestoreRequest& wanted, bool was_interrupted);
  Result<raft::Index> attempt(const RestoreRequest& wanted, bool was_interrupted);
  Result<StartPlan> plan_founding(StartFacts& facts, const RestoreRequest& wanted);
  Result<raft::Index> download(const RestoreRequest& wanted);
  void show_notice(const std::string& notice);
  void enter(Phase phase, std::string progress);

  const vfs::NodePaths& paths_;
  const std::string archive_;
  DescentFile& descent_;
  RestoredFiles files_;  // belongs to the attempt's thread, and after kDownloaded to the reader thread
  std::atomic<bool> is_cancelled_{false};
  std::atomic<bool> is_denied_{false};
  Mutex mutex_;
  Condition changed_;
  std::thread thread_ DQLITE_GUARDED_BY(mutex_);
  StartCaller caller_ DQLITE_GUARDED_BY(mutex_);
  RestoreRequest wanted_ DQLITE_GUARDED_BY(mutex_);
  bool was_interrupted_ DQLITE_GUARDED_BY(mutex_) = false;
  bool was_empty_ DQLITE_GUARDED_BY(mutex_) = false;
  std::string notice_ DQLITE_GUARDED_BY(mutex_);
  Deadline warns_until_ DQLITE_GUARDED_BY(mutex_) = Deadline::min();
  Phase phase_ DQLITE_GUARDED_BY(mutex_) = Phase::kIdle;
  std::string progress_ DQLITE_GUARDED_BY(mutex_);
  // The result of the last attempt, and until when `poll` returns it in kIdle instead of making a new one.
  Result<raft::Index> outcome_ DQLITE_GUARDED_BY(mutex_) = raft::Index{0};
  Deadline valid_until_ DQLITE_GUARDED_BY(mutex_) = Deadline::min();
};

}  // namespace dqlite::extension
