// Keeps a node with `archive=` from founding an empty cluster by accident, and carries out `restore=`.
//
//   restore=             the archive has no base       it has one
//   (not given)          an empty cluster              refused
//   none                 an empty cluster, and the store is not asked
//   latest               an empty cluster              restored
//   a position or time   refused                       restored
//
// A store that does not answer refuses the founding, too. So does an empty one after a restore was interrupted.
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
#include "extension/node/restored_files.h"
#include "raft/log/identity.h"
#include "raft/recovery/first_state.h"

namespace dqlite::extension {

class FoundingRestore : public raft::FirstState {
 public:
  // `archive` is the node's value of `archive=`, or empty. `databases` must outlive this object.
  FoundingRestore(vfs::DatabaseSet& databases, std::string archive)
      : archive_(std::move(archive)), files_(databases) {}
  ~FoundingRestore() override { stop(); }

  // Continues what an earlier start has begun, and takes `restore=` unless the node is a member. Called before the
  // consensus is opened.
  Status begin(const raft::Identity& identity, const std::optional<std::string>& at);
  // Takes the value of `restore=` for the next attempt. Called only on a node that is not a member.
  Status request(const std::optional<std::string>& at);
  // True if `restore=` asks for a state from the archive.
  [[nodiscard]] bool is_requested();
  // Makes an attempt, and returns what `poll` would. `deadline` limits only the listing of the store.
  Result<raft::Index> wait(Deadline deadline);

  Result<raft::Index> poll() override;
  Status prepare(const raft::ClusterId& cluster) override { return files_.prepare(cluster); }
  Status install() override;

  // Returns the progress from the start of a download until the databases are installed, and otherwise an empty text.
  [[nodiscard]] std::string progress();
  // True while databases are downloaded or installed, which ends without anybody's help.
  [[nodiscard]] bool is_working();
  // Interrupts an attempt, and refuses further ones. `stop` also waits for its thread.
  void cancel() { is_cancelled_ = true; }
  void stop();

 private:
  enum class Phase : uint8_t { kIdle, kListing, kDownloading, kDownloaded, kInstalling };

  [[nodiscard]] bool is_skipped() const DQLITE_REQUIRES(mutex_) { return archive_.empty() || at_ == "none"; }
  void begin_attempt() DQLITE_REQUIRES(mutex_);
  void run(const std::string& at, bool may_be_empty);
  Result<raft::Index> attempt(const std::string& at, bool may_be_empty);
  Result<raft::Index> restore(archive::ObjectStore& objects, const std::string& at);
  [[nodiscard]] Status unanswered(const std::string& cause) const;
  void enter(Phase phase, std::string progress);

  const std::string archive_;
  RestoredFiles files_;  // belongs to the attempt's thread, and after kDownloaded to the reader thread
  std::atomic<bool> is_cancelled_{false};
  Mutex mutex_;
  Condition changed_;
  std::thread thread_ DQLITE_GUARDED_BY(mutex_);
  std::string at_ DQLITE_GUARDED_BY(mutex_);
  bool was_interrupted_ DQLITE_GUARDED_BY(mutex_) = false;
  Phase phase_ DQLITE_GUARDED_BY(mutex_) = Phase::kIdle;
  std::string progress_ DQLITE_GUARDED_BY(mutex_);
  // The result of the last attempt, and until when `poll` returns it in kIdle instead of making a new one.
  Result<raft::Index> outcome_ DQLITE_GUARDED_BY(mutex_) = raft::Index{0};
  Deadline valid_until_ DQLITE_GUARDED_BY(mutex_) = Deadline::min();
};

}  // namespace dqlite::extension
