// The disk of one machine, in memory. It distinguishes what was written from what would survive a power failure, and it
// fails on demand. The Raft log uses a FaultDisk directly, and the databases of one process use it through FaultFiles.
//
// - A write or a truncation changes the cache, which every process sees. A sync makes the file's changes durable.
// - A power failure keeps or drops each unsynced truncation, and each sector (512 bytes) of each unsynced write. A file that
//   has grown may get its new size without the data, or keep its old size.
// - A sector of the Raft log may also be cut at any byte. Those of the databases are written atomically, because recovery
//   takes a file whose header was cut for one that another program has changed, and refuses it.
// - The creation, renaming or removal of a name is durable only after its directory was synced. Of the other ones any
//   subset may survive. A directory whose name is lost takes its files with it.
// - After a failed sync the cache looks right, and later syncs succeed without writing the data, as on Linux.
//
// Faults are placed by counting calls. Through FaultDisk only calls that change something count, and reads fail by their
// offset. Through FaultFiles all calls count, except those for locks and free space. Thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "raft/log/disk.h"
#include "vfs/os/files.h"

namespace dqlite {

class FaultDisk : public raft::Disk {
 public:
  explicit FaultDisk(uint64_t seed = 1) { state_.random = seed; }
  // Makes this a new, empty disk. All open files are unusable afterwards.
  void reset(uint64_t seed = 1);

  Result<std::unique_ptr<raft::File>> open(const std::string& path, bool is_new) override;
  Result<bool> exists(const std::string& path) override;
  Result<std::vector<std::string>> list(const std::string& directory) override;
  Result<uint64_t> free_bytes(const std::string& path) override;
  Status make_directory(const std::string& path) override;
  Status rename(const std::string& from, const std::string& to) override;
  Status link(const std::string& from, const std::string& to) override;
  Status remove(const std::string& path) override;
  Status sync_directory(const std::string& path) override;

  // --- failures to come; calls are counted from 1, beginning with the next one ---
  // The machine stops in this call. The call may have any part of its effect, and everything fails until `power_loss` or
  // `kill`.
  void crash_at(uint64_t call);
  // Only this call fails. A write leaves half of its bytes, a sync makes nothing durable, and any other call has no
  // effect. Through FaultFiles, kFull spares a call that needs no space.
  void fail_call(uint64_t call, Code code);
  void forgive();  // cancels `crash_at` and `fail_call`
  // Limits all files together to this size. A write beyond it fails with kFull.
  void set_space(uint64_t bytes);
  // Makes reads fail that touch these bytes.
  void fail_reads(const std::string& path, uint64_t offset, uint64_t length);
  // From now on writes to this file succeed but are lost, as on a disk that lies.
  void lose_writes(const std::string& path);
  // Runs `action` once, within the next read of a file, as another thread might.
  void at_next_read(std::function<void()> action);

  // --- the end of all processes; open files and FaultFiles are unusable afterwards ---
  enum class Survival : uint8_t { kNothing, kEverything, kRandom };  // what is left of unsynced changes
  void power_loss(Survival survival, uint64_t seed = 0);
  void power_loss();  // kRandom, with a seed that follows from the disk's
  void kill();        // as by kill -9: the cache survives, and is still not durable

  // --- corruption and the work of other programs: these change the disk and the cache alike ---
  void flip_bit(const std::string& path, uint64_t offset, int bit = 0);  // does not change the ctime
  void put(const std::string& path, uint64_t offset, ByteView bytes);
  void put(const std::string& path, Bytes bytes);  // creates or overwrites the file
  void resize(const std::string& path, uint64_t size);
  void drop_file(const std::string& path);
  void touch(const std::string& path);  // changes only the ctime
  void set_changed(const std::string& path, int64_t changed_ns);
  void sync_all();

  // --- inspection ---
  [[nodiscard]] Bytes content(const std::string& path) const;  // throws if there is no such file
  [[nodiscard]] std::optional<Bytes> content_if_any(const std::string& path) const;
  [[nodiscard]] std::vector<std::string> files() const;  // paths, sorted
  [[nodiscard]] uint64_t used() const;                   // bytes in all files
  [[nodiscard]] bool is_off() const;                     // true from a crash until `power_loss` or `kill`
  [[nodiscard]] uint64_t calls() const;
  [[nodiscard]] uint64_t recent_calls() const;  // since a failure was last placed or cancelled
  [[nodiscard]] uint64_t file_syncs() const;
  [[nodiscard]] uint64_t sync_calls() const;  // of files and of directories
  [[nodiscard]] size_t largest_read() const;
  void forget_counts();  // of syncs and reads
  [[nodiscard]] std::unique_ptr<FaultDisk> clone() const;
  // Restores the files of `earlier`, a clone of this disk. All open files are unusable afterwards.
  void go_back_to(const FaultDisk& earlier);

 private:
  friend class FaultFiles;
  class OpenFile;
  struct Inode;
  using Names = std::map<std::string, std::shared_ptr<Inode>>;
  struct NameChange {
    std::string from;  // the removed name, or empty
    std::string to;    // the added name, or empty
    std::shared_ptr<Inode> inode;
  };
  struct Caller {
    uint64_t generation = 0;
    bool is_databases = false;  // true for FaultFiles
  };
  enum class Call : uint8_t { kLooks, kChanges, kNeedsSpace };
  enum class Outcome : uint8_t { kNormal, kFail, kCrash, kDead };
  struct State {
    Names names;
    Names durable_names;
    std::vector<NameChange> pending;
    uint64_t random = 0;
    uint64_t next_inode = 1;
    int64_t clock = 1;
    uint64_t space = UINT64_MAX;
    uint64_t calls = 0;
    uint64_t calls_before_recent = 0;
    uint64_t file_syncs = 0;
    uint64_t directory_syncs = 0;
    size_t largest_read = 0;
    uint64_t crash_call = 0;
    uint64_t fail_call = 0;
    Code fail_code = Code::kIo;
    bool is_off = false;
  };

  // The mutex must be held for all of these.
  [[nodiscard]] Caller self() const { return {generation_, false}; }
  Outcome next_call(Caller caller, Call call);
  [[nodiscard]] Status status_of(Outcome outcome, const char* action, const std::string& path) const;
  Status look(Caller caller, const char* action, const std::string& path);
  Result<std::shared_ptr<Inode>> create(Caller caller, const std::string& path, bool is_directory);
  Result<std::vector<std::string>> list(Caller caller, const std::string& directory);
  Status rename(Caller caller, const std::string& from, const std::string& to);
  Status remove(Caller caller, const std::string& path);
  Status sync_directory(Caller caller, const std::string& path);
  Status change_names(Caller caller, const char* action, NameChange change);
  void assume_directory(const std::string& path);
  std::shared_ptr<Inode> new_inode(bool is_directory);
  void keep_some_names(Survival survival, uint64_t& random);
  void cancel_failures();
  void end_processes();
  [[nodiscard]] uint64_t used_space() const;
  [[nodiscard]] Inode& find(const std::string& path) const;

  mutable std::mutex mutex_;  // guards everything, also in the open files and in FaultFiles
  State state_;
  uint64_t generation_ = 0;  // callers of an earlier one have ended
  std::function<void()> at_next_read_;
};

// One process on the machine. It finds a durable directory wherever it expects one, and the file system has no hard links.
class FaultFiles : public vfs::Files {
 public:
  explicit FaultFiles(FaultDisk& disk);

  Result<std::shared_ptr<vfs::DataFile>> open_database(const std::string& path, bool create) override;
  Result<std::shared_ptr<vfs::DataFile>> open(const std::string& path, bool create) override;
  Result<std::shared_ptr<vfs::DataFile>> create_new(const std::string& path) override;
  Result<bool> exists(const std::string& path) override;
  Result<vfs::FileInfo> path_info(const std::string& path) override;
  Result<std::vector<std::string>> list(const std::string& directory) override;
  Result<uint64_t> free_bytes(const std::string& path) override { return disk_.free_bytes(path); }
  Status make_directory(const std::string&) override { return Status::ok(); }
  Status rename(const std::string& from, const std::string& to) override;
  Status rename_new(const std::string& from, const std::string& to) override;
  Status link(const std::string& from, const std::string&) override {
    return {Code::kUnsupported, "cannot link " + from};
  }
  Status remove(const std::string& path) override;
  Status sync_directory(const std::string& path) override;
  Result<uint32_t> mode_at(const std::string& path) override;
  Status make_subdirectory(const std::string& path, uint32_t mode) override;  // is not durable at once
  Status remove_directory(const std::string& path) override;
  Status copy_owner(const std::string&, const std::string&) override { return Status::ok(); }
  void close_after_fork() override {}

 private:
  Result<std::shared_ptr<FaultDisk::OpenFile>> open_or_create(const std::string& path, bool create);

  FaultDisk& disk_;
  FaultDisk::Caller caller_;
  std::map<std::shared_ptr<FaultDisk::Inode>, std::shared_ptr<vfs::DataFile>> databases_;
};

}  // namespace dqlite
