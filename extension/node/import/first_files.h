// The existing files with which a new node begins its cluster. They are adopted in place, so no page passes through the Raft log,
// and no other machine can write first [B8].
//
//   1. `offer` recovers and checks a file, which stays plain, because the node may still join another cluster
//   2. if this node founds the cluster, its Raft log begins after entry (N, 1), where N is the number of offered files
//   3. their names are stored in dqlite-node/first-files, and the node becomes a member
//   4. file number i becomes the database with ID i; a file that has become busy or invalid is skipped
//   5. the list is removed, and the consensus begins
//
// A start that finds the list continues with step 4. A state from the archive comes before the files.
//
// Any thread, unless raft::FirstState says otherwise. Calls block on the disk.
#pragma once

#include <atomic>
#include <map>
#include <string>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "extension/node/formation/formation_driver.h"
#include "extension/node/import/first_adoption.h"
#include "extension/node/import/import_progress.h"
#include "raft/log/identity.h"
#include "raft/recovery/first_state.h"
#include "vfs/options/open_request.h"
#include "vfs/replica/database_set.h"
#include "vfs/replica/log_applier.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::extension {

class FirstFiles : public raft::FirstState {
 public:
  // The references must outlive this object.
  FirstFiles(vfs::DatabaseSet& set, vfs::Replicator& replicator, vfs::LogApplier& applier,
             FormationDriver& formation);

  // Completes an interrupted installation. Called before the consensus is opened.
  Status begin(const raft::Identity& identity);
  // Keeps files out of the first state, because other machines may have different ones. Called before the consensus is opened.
  void exclude(std::function<bool(const std::string& name)> is_excluded) {
    is_excluded_ = std::move(is_excluded);
  }
  // Offers the file of an open with join=, or all selected files after --import. Does nothing on a member.
  void offer_for(const vfs::OpenRequest& request);
  // A file that is unchanged since its last offer is not read again.
  void offer(const std::vector<vfs::UnreplicatedFile>& files, bool may_call_sqlite,
             const Cancel& is_cancelled = {});
  // Returns why the file was refused when it was last offered; otherwise ok.
  [[nodiscard]] Status refusal_of(const std::string& name);
  // True if this process has offered a file, so the node began without a cluster.
  [[nodiscard]] bool has_offers();
  // Founds a cluster of one if any file was accepted. The timeout does not limit the installation.
  Status found(int timeout_ms);
  // See vfs::Adopter::Found.
  Status found_for(const vfs::OpenRequest& request, int timeout_ms);
  // Returns the warning about a corrupt file that was adopted, or an empty text.
  [[nodiscard]] std::string warning();

  Result<raft::Index> poll() override;
  uint32_t feature_level() override;
  Status prepare(const raft::ClusterId& cluster) override;
  Status install() override;

  [[nodiscard]] ImportProgress& progress() { return progress_; }
  [[nodiscard]] FirstAdoption& adoption() { return adoption_; }
  // Interrupts the work, because the node is stopping.
  void cancel() { is_cancelled_ = true; }

 private:
  struct Offer {
    std::vector<vfs::FileInfo> version{};  // of the file and its -wal, after the check
    Status outcome{};
    // True if an open founds a cluster of one with the file. Plain SQLite would open it even if it is corrupt.
    bool is_alone = false;
    std::unique_ptr<vfs::DatabaseFile> locked{};  // keeps other programs from such a file until step 4
  };

  [[nodiscard]] bool has_cluster();
  [[nodiscard]] bool is_importing();
  [[nodiscard]] std::vector<std::string> accepted_names();
  [[nodiscard]] std::vector<std::string> chosen_names();
  [[nodiscard]] bool is_checked(const vfs::UnreplicatedFile& file);
  void offer_alone(const vfs::UnreplicatedFile& file, bool may_call_sqlite);
  void add_offer(const vfs::UnreplicatedFile& file, bool may_call_sqlite, Offer offer)
      DQLITE_REQUIRES(working_);
  Status check(const vfs::UnreplicatedFile& file, bool may_call_sqlite, Offer& offer)
      DQLITE_REQUIRES(working_);
  Status adopt_all(const std::vector<std::string>& names);
  Status adopt(const std::string& name, uint64_t id) DQLITE_REQUIRES(working_);

  vfs::DatabaseSet& set_;
  vfs::DatabaseDirectory& databases_ = set_.directory();
  vfs::Replicator& replicator_;
  vfs::LogApplier& applier_;
  FormationDriver& formation_;
  std::function<bool(const std::string&)> is_excluded_;
  ImportProgress progress_;
  FirstAdoption adoption_{databases_};
  std::atomic<bool> is_cancelled_{false};
  std::atomic<bool> must_offer_all_;
  Mutex working_;  // held while files are checked or adopted; taken before DatabaseDirectory::applying
  Mutex mutex_;
  std::string warning_ DQLITE_GUARDED_BY(mutex_);
  std::map<std::string, Offer> offers_ DQLITE_GUARDED_BY(mutex_);
  std::vector<std::string> chosen_
      DQLITE_GUARDED_BY(mutex_);  // by the last poll; empty if the archive has the state
};

}  // namespace dqlite::extension
