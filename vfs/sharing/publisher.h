// The host's side of the shared memory of one database (shared_layout.h): copies each new state and its frames
// there, and answers for what is not.
//
// A publisher is made for the first guest. It retires when the copy is replaced, or when its last guest has gone,
// so that a process alone pays nothing. The publisher of a large database first waits for the next guest, until as
// many frames have been written as the file has pages. The database owns it, and its other owners keep the database
// alive.
// Any thread; `mutex_` is taken after the database's.
#pragma once

#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "codec/base/threads/mutex.h"
#include "vfs/database/database.h"
#include "vfs/link/link.h"
#include "vfs/sharing/shared_layout.h"
#include "vfs/sharing/shared_memory.h"

namespace dqlite::vfs {

class Publisher final : public DatabaseObserver {
 public:
  static Result<std::shared_ptr<Publisher>> start(Database& database, const std::string& node_directory);
  Publisher(Database& database, HeldDescriptor descriptor, SharedMemory memory);
  ~Publisher() override;

  [[nodiscard]] int descriptor() const { return descriptor_.number(); }
  [[nodiscard]] bool is_retired() const { return published_.is_retired != 0; }

  // Keeps what the ReaderSlots in `slots` hold, until `remove_guest` is called with the same `key`.
  void add_guest(const void* key, std::string who, SharedMemory slots);
  void remove_guest(const void* key);
  // Must not run at the same time as `add_guest`.
  void retire_if_unused();
  // Called before an exiting host removes a guest, whose snapshots continue to read the ring.
  void stop_freeing() { may_free_ = false; }
  Result<sharing::Done> read(const sharing::Read& request);

  bool changed(const MemoryWal& wal, const PinnedVersion& file, bool is_served) noexcept override;
  void file_changed(const std::vector<PageImage>& pages, const CommitMark& target) noexcept override;
  void frames_released(uint64_t sequence) noexcept override;
  void retire() noexcept override;
  void visit_readers(const std::function<void(ReadSnapshot&)>& visit) override;
  std::string longest_reader(Deadline& since) override;

 private:
  struct Guest {
    const void* key = nullptr;
    std::string who;
    SharedMemory slots;
  };
  struct Version {
    PinnedVersion file;
    Deadline replaced_at = Deadline::max();
    bool is_read = false;
  };

  void add_version(const PinnedVersion& file);
  void publish_cost();
  void set_ring_bytes(size_t bytes);
  void add_frames(const MemoryWal& wal);
  void fit_ring_to_budget();
  void free_ring_before(uint64_t first_kept);
  void fill_file_pages() DQLITE_REQUIRES(file_mutex_);
  void note_file_page(uint32_t page_number, uint64_t written_at) DQLITE_REQUIRES(file_mutex_);
  template <typename Visit>
  void visit_slots(Visit visit) DQLITE_REQUIRES(mutex_);
  Result<sharing::Done> read_file(uint64_t file_version, uint32_t page_number);

  Database& database_;
  Checks& checks_ = database_.checks();
  const HeldDescriptor descriptor_;
  const SharedMemory memory_;
  Published& published_;
  // The next four are guarded by the database's mutex.
  PublishedState state_;
  const FileVersion* file_ = nullptr;
  uint64_t first_kept_ = 0;            // the content of earlier frames was freed
  std::optional<uint64_t> retire_at_;  // a sequence; set only while there is no guest
  const size_t most_cheap_;            // with more publishers in the process, this one is not cheap
  std::atomic<bool> may_free_;         // never for a file, in which a hole would be SIGBUS on a full disk
  std::atomic<size_t> ring_bytes_{0};  // of the memory that the ring has taken
  Mutex file_mutex_;                   // also guards changes of the PublishedFilePages
  uint32_t file_page_count_ DQLITE_GUARDED_BY(file_mutex_) = 0;
  Mutex mutex_;
  std::list<Guest> guests_ DQLITE_GUARDED_BY(mutex_);
  std::map<uint64_t, Version> versions_
      DQLITE_GUARDED_BY(mutex_);  // the newest one, and those that slots name
};

}  // namespace dqlite::vfs
