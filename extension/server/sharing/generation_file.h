// The file `dqlite-node/life`, by which the processes of a node know of each other without a message.
//
// Its 8 bytes are the host generation, which each new host increments. Guests map them, and compare them before each
// snapshot, so that none misses a commit of a new host. They mean nothing after a reboot, and are never synced.
//
// Each guest also read-locks the byte of its Rank. The kernel keeps that list right, whoever is killed and
// while there is no host. Locks on further bytes carry a resignation (extension/server/sharing/resignation.h),
// and the marks of vfs/sqlite/lock_mark.h.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "extension/server/sharing/held_directory.h"
#include "extension/server/sharing/resignation.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::extension {

// The order in which guests take over. Other versions read these numbers.
enum class Rank : uint8_t {
  kServing,  // is there for nothing else, or has volunteered
  kOrdinary,
  kYoung,   // may be gone in a moment
  kNice,    // would slow the whole cluster down [G36], or has resigned lately
  kUnable,  // has failed to start the node, or must not be the host
  kAbsent,
};

// How long a process leaves a free lock to guests of a better rank. Passes only if those are stopped.
constexpr std::chrono::milliseconds kHoldBack{500};

// True if the node has a guest of a better rank.
bool has_guests(const std::string& node_directory, Rank better_than = Rank::kAbsent);
// Returns why the host wants to resign.
ResignationCause announced_resignation(const std::string& node_directory);
// True if a guest offers to take the node from that host.
bool has_volunteer(const std::string& node_directory);

// These two are for the holder of the directory's lock. `prepare_generation` writes a file that is missing, short
// or unreadable, with a number above all earlier ones.
Status prepare_generation(const std::string& node_directory, uint64_t boot_counter);
Status raise_generation(const std::string& node_directory);

// The number, as a guest sees it. Any thread.
class GenerationView {
 public:
  explicit GenerationView(const std::string& node_directory);
  ~GenerationView();
  GenerationView(const GenerationView&) = delete;
  GenerationView& operator=(const GenerationView&) = delete;

  // 0 until a file is mapped.
  [[nodiscard]] uint64_t number() const { return number_.load(std::memory_order_acquire)->load(); }
  // Maps the file that has the name, if there is one and it is another than before.
  Status refresh(const HeldDirectory::Place& directory);

 private:
  const std::string path_;
  const std::atomic<uint64_t> none_{0};
  std::atomic<const std::atomic<uint64_t>*> number_{&none_};
  Mutex mutex_;
  uint64_t inode_ DQLITE_GUARDED_BY(mutex_) = 0;
  std::vector<void*> mapped_ DQLITE_GUARDED_BY(mutex_);  // threads may still read the older ones
};

// One entry of a process in the list. Each announcement replaces the one before. One thread at a time.
class Presence {
 public:
  explicit Presence(const std::string& node_directory);
  // Best effort: a guest that is not listed works, but nobody waits for it.
  void announce(Rank rank);
  void announce(ResignationCause cause);
  void announce_volunteer(bool is_volunteer);

 private:
  void hold(std::optional<off_t> byte);

  const std::string path_;
  std::optional<vfs::HeldDescriptor> file_;
  std::optional<off_t> byte_;
};

}  // namespace dqlite::extension
