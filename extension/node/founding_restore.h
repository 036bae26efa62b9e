// Keeps a node with `archive=` from founding an empty cluster by accident, and carries out `restore=`.
//
//   restore=             the archive has no base       it has one
//   (not given)          an empty cluster              refused
//   none                 an empty cluster, and the store is not asked
//   latest               an empty cluster; a warning   restored
//   required             refused                       restored as for `latest`
//   a position or time   refused                       restored
//
// A store that does not answer refuses the founding, too. So does an empty one after a restore was interrupted.
//
// With `restore_from=` the state comes from that archive, which must have it. The node's own archive must then be empty.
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
#include "extension/node/descent_file.h"
#include "extension/node/restored_files.h"
#include "raft/log/identity.h"
#include "raft/recovery/first_state.h"
#include "vfs/options/open_request.h"

namespace dqlite::extension {

class FoundingRestore : public raft::FirstState {
 public:
  // `archive` is the node's value of `archive=`, or empty. The references must outlive this object.
  FoundingRestore(vfs::DatabaseSet& databases, DescentFile& descent, std::string archive)
      : archive_(std::move(archive)), descent_(descent), files_(databases) {}
  ~FoundingRestore() override { stop(); }

  // Continues what an earlier start has begun, and takes `restore=` unless the node is a member. Called before the
  // consensus is opened.
  Status begin(const raft::Identity& identity, const vfs::OpenParameters& parameters);
  // Takes `restore=` and `restore_from=` for the next attempt. Called only on a node that is not a member.
  Status request(const vfs::OpenParameters& parameters);
  // True if `restore=` asks for a state from the archive.
  [[nodiscard]] bool is_requested();
  // Makes an attempt, and returns what `poll` would. `deadline` limits only the listing of the store.
  Result<raft::Index> wait(Deadline deadline);

  Result<raft::Index> poll() override;
  uint32_t feature_level() override { return files_.feature_level(); }
  Status prepare(const raft::ClusterId& cluster) override;
  Status install() override;

  // Returns the progress from the start of a download until the databases are installed, and otherwise an empty text.
  [[nodiscard]] std::string progress();
  // Returns a text for a day after `restore=latest` has found the archive empty.
  [[nodiscard]] std::string warning();
  // True while databases are downloaded or installed, which ends without anybody's help.
  [[nodiscard]] bool is_working();
  // Interrupts an attempt, and refuses further ones. `stop` also waits for its thread.
  void cancel() { is_cancelled_ = true; }
  void stop();

 private:
  enum class Phase : uint8_t { kIdle, kListing, kDownloading, kDownloaded, kInstalling };

  struct Wanted {
    std::string at{};
    std::string from{};  // empty: from the node's own archive
    bool operator==(const Wanted&) const = default;
    [[nodiscard]] std::string text() const { return from.empty() ? "restore=" + at : "restore_from=" + from; }
  };

  [[nodiscard]] bool is_skipped() const DQLITE_REQUIRES(mutex_) {
    return (archive_.empty() && wanted_.from.empty()) || wanted_.at == "none";
  }
  Status take(const Wanted& wanted);
  void begin_attempt() DQLITE_REQUIRES(mutex_);
  void run(const Wanted& wanted, bool may_be_empty);
  Result<raft::Index> attempt(const Wanted& wanted, bool may_be_empty);
  Result<bool> has_base(const std::string& location);
  Result<raft::Index> restore(const std::string& location, const Wanted& wanted);
  [[nodiscard]] Status unanswered(const std::string& cause) const;
  void enter(Phase phase, std::string progress);

  const std::string archive_;
  DescentFile& descent_;
  RestoredFiles files_;  // belongs to the attempt's thread, and after kDownloaded to the reader thread
  std::atomic<bool> is_cancelled_{false};
  Mutex mutex_;
  Condition changed_;
  std::thread thread_ DQLITE_GUARDED_BY(mutex_);
  Wanted wanted_ DQLITE_GUARDED_BY(mutex_);
  bool was_interrupted_ DQLITE_GUARDED_BY(mutex_) = false;
  Deadline warns_until_ DQLITE_GUARDED_BY(mutex_) = Deadline::min();
  Phase phase_ DQLITE_GUARDED_BY(mutex_) = Phase::kIdle;
  std::string progress_ DQLITE_GUARDED_BY(mutex_);
  // The result of the last attempt, and until when `poll` returns it in kIdle instead of making a new one.
  Result<raft::Index> outcome_ DQLITE_GUARDED_BY(mutex_) = raft::Index{0};
  Deadline valid_until_ DQLITE_GUARDED_BY(mutex_) = Deadline::min();
};

}  // namespace dqlite::extension
