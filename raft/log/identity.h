// The identity of a node: the durable facts about its directory, which outlive every process, and the lock on
// it.
//
// Files in the node directory: `identity` and `peers` (raft/log/checked_file.h), and `lock`
// (raft/log/directory_lock.h). The boot counter is raised and durable before `open` returns. Peers remember
// the highest one that they saw, so that a copied or restored directory is found out [B7]. Methods are called
// from the thread that opens the node, unless they say otherwise. A failed write returns kIo or kFull, and
// leaves on disk what was there before.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "codec/options/parameters.h"
#include "raft/core/types.h"
#include "raft/log/directory_lock.h"
#include "raft/log/disk.h"

namespace dqlite::raft {

struct Identity {
  static constexpr uint32_t kNoLimit = 0xffffffff;

  uint64_t instance = 0;  // drawn once, when the directory is created
  NodeId node_id = 0;     // 0: a new node, not a member yet
  ClusterId cluster_id;
  uint64_t boot_counter = 0;  // number of the present start
  uint64_t boot_nonce = 0;    // drawn at each start, not stored
  std::string listen;         // the user's address, or empty
  std::string join_target;    // address of a join that has begun and not ended; forbids bootstrap
  int timeout_ms = parameter::kTimeout.default_amount;  // only earlier versions store another value
  // Options of the user; see raft::NodeOptions.
  uint32_t voters = parameter::kVoters.default_amount;
  uint32_t standbys = kNoLimit;
  uint32_t grace_ms = parameter::kGrace.default_amount;
  std::string failure_domain;
  uint32_t weight = parameter::kWeight.default_amount;
  bool removed = false;  // the cluster agreed to remove this node
  // Clusters to which this node belonged before it became a cluster of one, newest last. Their segments are
  // still in the log.
  std::vector<ClusterId> former_clusters;
  // True if it was decided that this node becomes a cluster of one, and its log does not say so yet
  // (raft/recovery/force_new_cluster.h).
  bool forces_new_cluster = false;
  // The location of the directory when it was created or last accepted. Another inode now means that it was
  // copied or moved. The machine-id only tells whether that was on the same machine: containers and read-only
  // roots draw a new one at each start. The device is stored for people who read the file: its number changes
  // with a reboot or another order of mounts, and a copy on another file system has another inode, too.
  std::string machine_id;
  uint64_t device = 0;
  uint64_t inode = 0;

  // Returns the timeout of a connection that gives none. A short stored value was probably meant as seconds.
  [[nodiscard]] int default_timeout_ms() const {
    return timeout_ms >= parameter::kLowestWithoutUnitMs ? timeout_ms : parameter::kTimeout.default_amount;
  }
  // True if the node is neither a member nor about to join a cluster: no other node counts on it.
  [[nodiscard]] bool belongs_to_nothing() const {
    return node_id == 0 && !cluster_id.is_set() && join_target.empty();
  }
};

// Returns Identity::default_timeout_ms for the node of `directory`, even while another process uses the
// directory; the default if it cannot be read.
int remembered_timeout_ms(Disk& disk, const std::string& directory);

// True if an older version has run the node of `directory` since the last `IdentityFile::mark_upgraded`, so that files
// which that version ignores may be stale. False if the identity cannot be read.
bool was_run_by_older_version(Disk& disk, const std::string& directory);

// What a node remembers of its peers' boot counters. Any thread may call the methods.
class BootMemory {
 public:
  virtual ~BootMemory() = default;
  // Remembers the highest boot counter that this peer has shown. It is durable on return, and written only
  // when raised, which is rare. A hello with a lower counter, or an equal one and another nonce, comes
  // from a copied or restored directory [B7].
  virtual Status remember_peer(uint64_t instance, uint64_t boot_counter) = 0;
  [[nodiscard]] virtual uint64_t peer_boot_counter(uint64_t instance) const = 0;  // 0: never seen
};

class IdentityFile final : public BootMemory {
 public:
  // Takes the lock, creates or reads the identity, and raises the boot counter. Returns kBusy if another
  // process holds the lock; the message names its pid, or "a child of exited process N" if that process is gone.
  // Returns kCorrupt if neither copy of the identity is valid, or if the file is missing where a log is, or dates
  // from before the node became a member.
  static Result<std::unique_ptr<IdentityFile>> open(Disk& disk, const std::string& directory);
  // Reads the identity as `open` would find it, without the lock and without a write.
  static Result<std::unique_ptr<const IdentityFile>> inspect(Disk& disk, const std::string& directory);
  ~IdentityFile() override;  // releases the lock

  [[nodiscard]] const Identity& identity() const { return identity_; }
  [[nodiscard]] Disk& disk() const { return disk_; }  // where all files of the member are
  // True if the directory has another inode than when it was created or last accepted. Also true if the node
  // belongs to no cluster and is on another machine: an image of a disk keeps the inodes, and the machines
  // made from it are many new nodes. It stays true from start to start until the location is accepted, since a
  // second start must not make a copy pass for the original [B7].
  [[nodiscard]] bool was_copied() const { return was_copied_; }
  // True if the directory was copied, and lies on the machine where it was created or last accepted.
  [[nodiscard]] bool was_copied_here() const { return was_copied_ && identity_.machine_id == machine_id_; }
  // The present identity with the directory's current location. To save it is to accept that location.
  [[nodiscard]] Identity at_current_location() const;
  // Accepts this directory as the original, wherever it lies now. Durable on return.
  Status accept_location() { return save(at_current_location()); }
  // Stores all but `boot_nonce`. Durable on return.
  Status save(const Identity& identity);

  // The directory's feature level (raft/core/configuration.h), which is stored as the format version of `identity`.
  // Every release reads that file first, and refuses a version that it does not know. Any thread may call these two.
  [[nodiscard]] uint32_t feature_level() const { return feature_level_.load(); }
  // Does nothing at or below the present level. Durable on return.
  Status raise_feature_level(uint32_t level);

  // Sets a flag in `identity` that every start of an older version clears. Durable on return.
  Status mark_upgraded();

  // Any thread may call these two, in parallel with each other and with everything else.
  Status remember_peer(uint64_t instance, uint64_t boot_counter) override;
  [[nodiscard]] uint64_t peer_boot_counter(uint64_t instance) const override;
  [[nodiscard]] bool knows_peers() const;  // true if a peer was seen since the last `forget_peers`
  // Forgets all peers, when this node has left their cluster. Durable on return.
  Status forget_peers();

  // In a forked child: closes the lock's descriptor. The parent keeps its lock.
  void close_after_fork();

 private:
  IdentityFile(Disk& disk, std::string directory) : disk_(disk), directory_(std::move(directory)) {}
  Status load();
  Status create();
  Status store(const Identity& identity, uint32_t level) DQLITE_REQUIRES(writing_);
  Status load_peers(bool may_repair);
  Status store_peers(std::map<uint64_t, uint64_t> peers) DQLITE_REQUIRES(writing_);
  Status find_location();
  [[nodiscard]] bool is_elsewhere(const Identity& identity) const;

  Disk& disk_;
  std::string directory_;
  DirectoryLock lock_;
  Identity identity_;
  std::atomic<uint32_t> feature_level_{kFirstFeatureLevel};
  bool was_copied_ = false;
  // Where the directory is now.
  std::string machine_id_;
  uint64_t device_ = 0;
  uint64_t inode_ = 0;

  // Lock order: writing_, then mutex_. `writing_` serialises writes of both files and changes of `identity_`, and is
  // held over their disk calls.
  Mutex writing_;
  mutable Mutex mutex_;  // never held over a disk call
  std::map<uint64_t, uint64_t> peers_ DQLITE_GUARDED_BY(mutex_);
  uint64_t sequence_ DQLITE_GUARDED_BY(writing_) = 0;  // sequence number of the last write of `identity`
  size_t in_place_size_ DQLITE_GUARDED_BY(writing_) =
      0;  // size of `identity` if both its copies are valid, else 0
  uint32_t flags_ DQLITE_GUARDED_BY(writing_) = 0;
  uint64_t peers_sequence_ DQLITE_GUARDED_BY(writing_) = 0;
};

}  // namespace dqlite::raft
