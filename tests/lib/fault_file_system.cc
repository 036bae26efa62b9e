#include "tests/lib/fault_file_system.h"

#include <sys/stat.h>

#include <algorithm>
#include <set>
#include <stdexcept>
#include <utility>

namespace dqlite {
namespace {

using vfs::LockKind;

constexpr uint64_t kSectorBytes = 512;

std::string parent_of(const std::string& path) {
  const size_t slash = path.rfind('/');
  return slash == std::string::npos ? "." : slash == 0 ? "/" : path.substr(0, slash);
}

bool is_root(const std::string& path) {
  return path == "." || path == "/";
}

uint64_t next_random(uint64_t& state) {  // splitmix64
  uint64_t z = (state += 0x9E3779B97F4A7C15ULL);
  z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9ULL;
  z = (z ^ (z >> 27)) * 0x94D049BB133111EBULL;
  return z ^ (z >> 31);
}

bool coin(uint64_t& random) {
  return next_random(random) % 2 == 0;
}

void overwrite(Bytes& content, uint64_t offset, ByteView bytes) {
  if (bytes.empty()) return;
  if (content.size() < offset + bytes.size()) content.resize(offset + bytes.size());
  std::copy(bytes.begin(), bytes.end(), content.begin() + static_cast<ptrdiff_t>(offset));
}

Status missing(const std::string& path) {
  return {Code::kNotFound, path + " does not exist"};
}

Status taken(const std::string& path) {
  return {Code::kRefused, path + " exists"};
}

// A write, or a truncation to `offset` if there are no bytes.
struct Change {
  uint64_t offset = 0;
  Bytes bytes;
  bool may_cut_sectors = false;
  bool is_dropped = false;  // true if its sync has failed

  void apply(Bytes& content) const {
    bytes.empty() ? content.resize(offset) : overwrite(content, offset, bytes);
  }

  void apply_in_part(Bytes& content, uint64_t& random) const {
    if (bytes.empty() && coin(random)) content.resize(offset);
    for (uint64_t done = 0; done < bytes.size();) {
      const uint64_t at = offset + done;
      const ByteView sector =
          ByteView(bytes).subspan(done, std::min(kSectorBytes - at % kSectorBytes, bytes.size() - done));
      const uint64_t choice = next_random(random);
      const uint64_t cut = (choice >> 8) % sector.size();
      if (choice % 8 < (may_cut_sectors ? 3U : 4U)) overwrite(content, at, sector);
      if (may_cut_sectors && choice % 8 == 3) overwrite(content, at, sector.first(cut));
      if (may_cut_sectors && choice % 8 == 4) overwrite(content, at + cut, sector.subspan(cut));
      done += sector.size();
    }
  }
};

struct HeldLock {
  std::weak_ptr<const void> owner;  // expires when the file is closed
  uint64_t generation = 0;
  uint64_t begin = 0;
  uint64_t end = 0;
  LockKind kind = LockKind::kRead;
};

}  // namespace

struct FaultDisk::Inode {
  bool is_directory = false;
  uint64_t number = 0;
  int64_t changed = 0;
  Bytes cached;
  Bytes durable;
  std::vector<Change> pending;
  std::vector<HeldLock> locks;
  bool forgets_writes = false;
  std::vector<std::pair<uint64_t, uint64_t>> unreadable;  // offset and length

  [[nodiscard]] vfs::FileInfo info() const { return {1, number, cached.size(), changed}; }

  void make_durable() {
    for (const Change& change : pending) {
      if (!change.is_dropped) change.apply(durable);
    }
    durable.resize(cached.size());
    pending.clear();
  }

  void keep_random_part(uint64_t& random) {
    // In a large file, a choice for each sector would hardly ever keep all of them or none.
    const uint64_t choice = next_random(random) % 6;
    if (choice == 0) return;
    if (choice == 1) return make_durable();
    const size_t old_size = durable.size();
    for (const Change& change : pending) change.apply_in_part(durable, random);
    const uint64_t size_choice = next_random(random) % 3;
    if (size_choice == 0) durable.resize(cached.size());
    if (size_choice == 1) durable.resize(std::min(old_size, durable.size()));
  }
};

// One class serves both layers, so that they cannot see different models.
class FaultDisk::OpenFile final : public raft::File, public vfs::DataFile {
 public:
  OpenFile(FaultDisk& disk, Caller caller, std::string path, std::shared_ptr<Inode> inode)
      : disk_(disk), caller_(caller), path_(std::move(path)), inode_(std::move(inode)) {}

  Result<size_t> read(uint64_t offset, std::span<uint8_t> out) override {
    std::unique_lock guard(disk_.mutex_);
    DQLITE_TRY(disk_.look(caller_, "read of", path_));
    if (const std::function<void()> action = std::exchange(disk_.at_next_read_, nullptr)) {
      guard.unlock();
      action();
      guard.lock();
    }
    for (const auto& [from, length] : inode_->unreadable) {
      if (offset < from + length && from < offset + out.size())
        return Status(Code::kIo, "read of " + path_ + " failed: injected fault");
    }
    disk_.state_.largest_read = std::max(disk_.state_.largest_read, out.size());
    const Bytes& bytes = inode_->cached;
    if (offset >= bytes.size()) return size_t{0};
    const size_t got = std::min<uint64_t>(out.size(), bytes.size() - offset);
    std::copy_n(bytes.begin() + static_cast<ptrdiff_t>(offset), got, out.begin());
    return got;
  }

  Status write(uint64_t offset, ByteView bytes) override {
    const std::lock_guard guard(disk_.mutex_);
    const Outcome outcome = disk_.next_call(caller_, Call::kNeedsSpace);
    Status status = disk_.status_of(outcome, "write to", path_);
    if (outcome == Outcome::kDead || (outcome == Outcome::kNormal && inode_->forgets_writes)) return status;
    if (outcome != Outcome::kCrash && !fits(offset + bytes.size()))
      return status ? Status(Code::kFull, "write to " + path_ + " failed: no space left") : status;
    // The databases' tests kill processes in the middle of a write. They also stop at the reads between two writes, and so
    // do not miss the state after a whole one.
    if (outcome == Outcome::kFail ||
        (outcome == Outcome::kCrash && caller_.is_databases && coin(disk_.state_.random)))
      bytes = bytes.first(caller_.is_databases ? bytes.size() / 2 / kSectorBytes * kSectorBytes
                                               : bytes.size() / 2);
    if (!bytes.empty()) change({offset, Bytes(bytes.begin(), bytes.end()), !caller_.is_databases});
    return status;
  }

  Status truncate(uint64_t size) override {
    const std::lock_guard guard(disk_.mutex_);
    const Outcome outcome = disk_.next_call(caller_, Call::kChanges);
    if (outcome == Outcome::kNormal || outcome == Outcome::kCrash) change({size, {}});
    return disk_.status_of(outcome, "truncation of", path_);
  }

  Status sync() override {
    const std::lock_guard guard(disk_.mutex_);
    const Outcome outcome = disk_.next_call(caller_, Call::kChanges);
    if (outcome == Outcome::kFail) {
      for (Change& each : inode_->pending) each.is_dropped = true;
    }
    if (outcome != Outcome::kNormal) return {Code::kIo, disk_.status_of(outcome, "sync of", path_).message()};
    disk_.state_.file_syncs++;
    inode_->make_durable();
    return Status::ok();
  }

  Result<vfs::FileInfo> info() override {
    const std::lock_guard guard(disk_.mutex_);
    DQLITE_TRY(disk_.look(caller_, "stat of", path_));
    return inode_->info();
  }

  Result<uint64_t> size() override { return DataFile::size(); }
  bool is_open_elsewhere() override { return false; }
  Status copy_owner_to(const std::string&) override { return Status::ok(); }

  Status lock(uint64_t offset, uint64_t length, LockKind kind) override {
    const std::lock_guard guard(disk_.mutex_);
    const uint64_t generation = disk_.generation_;
    if (caller_.generation != generation) return disk_.status_of(Outcome::kDead, "locking of", path_);
    const uint64_t end = offset + length;
    std::vector<HeldLock> locks;
    for (const HeldLock& held : inode_->locks) {
      if (held.owner.expired() || held.generation != generation) continue;
      if (end <= held.begin || held.end <= offset) {
        locks.push_back(held);
      } else if (held.owner.lock() != identity_) {
        if (kind != LockKind::kNone && (kind == LockKind::kWrite || held.kind == LockKind::kWrite))
          return {Code::kBusy, path_ + " is locked by another process"};
        locks.push_back(held);
      } else {
        if (held.begin < offset) locks.push_back({identity_, generation, held.begin, offset, held.kind});
        if (end < held.end) locks.push_back({identity_, generation, end, held.end, held.kind});
      }
    }
    if (kind != LockKind::kNone) locks.push_back({identity_, generation, offset, end, kind});
    inode_->locks = std::move(locks);
    return Status::ok();
  }

 private:
  friend class FaultFiles;

  [[nodiscard]] bool fits(uint64_t end) const {
    const uint64_t space = disk_.state_.space;
    return space == UINT64_MAX || end <= inode_->cached.size() ||
           disk_.used_space() + end - inode_->cached.size() <= space;
  }

  void change(Change made) {
    made.apply(inode_->cached);
    inode_->pending.push_back(std::move(made));
    inode_->changed = ++disk_.state_.clock;
  }

  FaultDisk& disk_;
  const Caller caller_;
  const std::string path_;
  const std::shared_ptr<Inode> inode_;
  const std::shared_ptr<const void> identity_ = std::make_shared<char>();
};

// --- calls ---

FaultDisk::Outcome FaultDisk::next_call(Caller caller, Call call) {
  if (state_.is_off || caller.generation != generation_) return Outcome::kDead;
  if (call == Call::kLooks && !caller.is_databases) return Outcome::kNormal;
  state_.calls++;
  if (state_.calls == state_.crash_call) {
    state_.is_off = true;
    return Outcome::kCrash;
  }
  const bool is_spared = caller.is_databases && state_.fail_code == Code::kFull && call != Call::kNeedsSpace;
  return state_.calls == state_.fail_call && !is_spared ? Outcome::kFail : Outcome::kNormal;
}

Status FaultDisk::status_of(Outcome outcome, const char* action, const std::string& path) const {
  if (outcome == Outcome::kNormal) return Status::ok();
  const std::string what = action + (" " + path);
  if (outcome == Outcome::kFail) return {state_.fail_code, what + " failed: injected fault"};
  return {Code::kIo, what + " failed: the power is off"};
}

Status FaultDisk::look(Caller caller, const char* action, const std::string& path) {
  return status_of(next_call(caller, Call::kLooks), action, path);
}

Status FaultDisk::change_names(Caller caller, const char* action, NameChange change) {
  const std::string path = change.to.empty() ? change.from : change.to;
  const Outcome outcome = next_call(caller, change.to.empty() ? Call::kChanges : Call::kNeedsSpace);
  Status status = status_of(outcome, action, change.from.empty() ? path : change.from);
  if (outcome == Outcome::kDead || outcome == Outcome::kFail) return status;
  const std::string directory = parent_of(path);
  if (caller.is_databases) assume_directory(directory);
  if (!is_root(directory) && !state_.names.contains(directory)) return missing(directory);
  state_.names.erase(change.from);
  if (!change.to.empty()) state_.names[change.to] = change.inode;
  state_.pending.push_back(std::move(change));
  return status;
}

std::shared_ptr<FaultDisk::Inode> FaultDisk::new_inode(bool is_directory) {
  auto inode = std::make_shared<Inode>();
  inode->is_directory = is_directory;
  inode->number = state_.next_inode++;
  inode->changed = ++state_.clock;
  return inode;
}

void FaultDisk::assume_directory(const std::string& path) {
  for (std::string each = path; !is_root(each) && !state_.names.contains(each); each = parent_of(each))
    state_.durable_names[each] = state_.names[each] = new_inode(true);
}

Result<std::shared_ptr<FaultDisk::Inode>> FaultDisk::create(Caller caller, const std::string& path,
                                                            bool is_directory) {
  std::shared_ptr<Inode> inode = new_inode(is_directory);
  DQLITE_TRY(change_names(caller, "creation of", {"", path, inode}));
  return inode;
}

Result<std::vector<std::string>> FaultDisk::list(Caller caller, const std::string& directory) {
  DQLITE_TRY(look(caller, "listing of", directory));
  std::vector<std::string> names;
  for (const auto& [path, inode] : state_.names) {
    if (parent_of(path) == directory) names.push_back(path.substr(path.rfind('/') + 1));
  }
  std::ranges::reverse(names);  // real disks promise no order either
  return names;
}

Status FaultDisk::rename(Caller caller, const std::string& from, const std::string& to) {
  const auto found = state_.names.find(from);
  if (found != state_.names.end()) return change_names(caller, "renaming of", {from, to, found->second});
  DQLITE_TRY(look(caller, "renaming of", from));
  return missing(from);
}

Status FaultDisk::remove(Caller caller, const std::string& path) {
  if (state_.names.contains(path)) return change_names(caller, "removal of", {path, "", nullptr});
  DQLITE_TRY(look(caller, "removal of", path));
  return missing(path);
}

Status FaultDisk::sync_directory(Caller caller, const std::string& path) {
  DQLITE_TRY(status_of(next_call(caller, Call::kChanges), "sync of", path));
  if (caller.is_databases) assume_directory(path);
  if (!is_root(path) && !state_.names.contains(path)) return missing(path);
  state_.directory_syncs++;
  const auto is_here = [&](const NameChange& change) {
    return parent_of(change.to.empty() ? change.from : change.to) == path;
  };
  for (const NameChange& change : state_.pending) {
    if (!is_here(change)) continue;
    state_.durable_names.erase(change.from);
    if (!change.to.empty()) state_.durable_names[change.to] = change.inode;
  }
  std::erase_if(state_.pending, is_here);
  return Status::ok();
}

// --- the Raft log's view ---

Result<std::unique_ptr<raft::File>> FaultDisk::open(const std::string& path, bool is_new) {
  const std::lock_guard guard(mutex_);
  DQLITE_TRY(look(self(), "opening of", path));
  const auto found = state_.names.find(path);
  if (is_new && found != state_.names.end()) return taken(path);
  if (!is_new && (found == state_.names.end() || found->second->is_directory)) return missing(path);
  DQLITE_TRY_VALUE(std::shared_ptr<Inode> inode, is_new ? create(self(), path, false) : found->second);
  return std::unique_ptr<raft::File>(std::make_unique<OpenFile>(*this, self(), path, std::move(inode)));
}

Result<bool> FaultDisk::exists(const std::string& path) {
  const std::lock_guard guard(mutex_);
  DQLITE_TRY(look(self(), "stat of", path));
  return state_.names.contains(path);
}

Result<std::vector<std::string>> FaultDisk::list(const std::string& directory) {
  const std::lock_guard guard(mutex_);
  return list(self(), directory);
}

Result<uint64_t> FaultDisk::free_bytes(const std::string&) {
  const std::lock_guard guard(mutex_);
  return state_.space == UINT64_MAX ? UINT64_MAX : state_.space - std::min(state_.space, used_space());
}

Status FaultDisk::make_directory(const std::string& path) {
  const std::lock_guard guard(mutex_);
  return state_.names.contains(path) ? Status::ok() : create(self(), path, true).status();
}

Status FaultDisk::rename(const std::string& from, const std::string& to) {
  const std::lock_guard guard(mutex_);
  return rename(self(), from, to);
}

Status FaultDisk::link(const std::string& from, const std::string& to) {
  const std::lock_guard guard(mutex_);
  DQLITE_TRY(look(self(), "second name of", from));
  if (!state_.names.contains(from)) return missing(from);
  if (state_.names.contains(to)) return taken(to);
  return change_names(self(), "second name", {"", to, state_.names.at(from)});
}

Status FaultDisk::remove(const std::string& path) {
  const std::lock_guard guard(mutex_);
  return remove(self(), path);
}

Status FaultDisk::sync_directory(const std::string& path) {
  const std::lock_guard guard(mutex_);
  return sync_directory(self(), path);
}

// --- the databases' view ---

FaultFiles::FaultFiles(FaultDisk& disk) : disk_(disk) {
  const std::lock_guard guard(disk_.mutex_);
  caller_ = {disk_.generation_, true};
}

Result<std::shared_ptr<FaultDisk::OpenFile>> FaultFiles::open_or_create(const std::string& path,
                                                                        bool create) {
  const auto found = disk_.state_.names.find(path);
  std::shared_ptr<FaultDisk::Inode> inode = found == disk_.state_.names.end() ? nullptr : found->second;
  if (!inode && create) {
    DQLITE_TRY_VALUE(inode, disk_.create(caller_, path, false));
  } else {
    const FaultDisk::Call call = create ? FaultDisk::Call::kNeedsSpace : FaultDisk::Call::kLooks;
    DQLITE_TRY(disk_.status_of(disk_.next_call(caller_, call), "opening of", path));
  }
  if (!inode) return missing(path);
  if (inode->is_directory) return Status(Code::kRefused, path + " is a directory");
  return std::make_shared<FaultDisk::OpenFile>(disk_, caller_, path, std::move(inode));
}

Result<std::shared_ptr<vfs::DataFile>> FaultFiles::open_database(const std::string& path, bool create) {
  const std::lock_guard guard(disk_.mutex_);
  const auto found = disk_.state_.names.find(path);
  if (found != disk_.state_.names.end() && caller_.generation == disk_.generation_) {
    if (const auto known = databases_.find(found->second); known != databases_.end()) return known->second;
  }
  DQLITE_TRY_VALUE(const auto file, open_or_create(path, create));
  return databases_[file->inode_] = file;
}

Result<std::shared_ptr<vfs::DataFile>> FaultFiles::open(const std::string& path, bool create) {
  const std::lock_guard guard(disk_.mutex_);
  DQLITE_TRY_VALUE(const auto file, open_or_create(path, create));
  if (create && !file->inode_->cached.empty()) file->change({0, {}});
  return std::shared_ptr<vfs::DataFile>(file);
}

Result<std::shared_ptr<vfs::DataFile>> FaultFiles::create_new(const std::string& path) {
  const std::lock_guard guard(disk_.mutex_);
  if (disk_.state_.names.contains(path)) return taken(path);
  DQLITE_TRY_VALUE(std::shared_ptr<vfs::DataFile> file, open_or_create(path, true));
  return file;
}

Result<bool> FaultFiles::exists(const std::string& path) {
  const std::lock_guard guard(disk_.mutex_);
  DQLITE_TRY(disk_.look(caller_, "stat of", path));
  return disk_.state_.names.contains(path);
}

Result<vfs::FileInfo> FaultFiles::path_info(const std::string& path) {
  const std::lock_guard guard(disk_.mutex_);
  DQLITE_TRY(disk_.look(caller_, "stat of", path));
  if (!disk_.state_.names.contains(path)) return missing(path);
  return disk_.find(path).info();
}

Result<std::vector<std::string>> FaultFiles::list(const std::string& directory) {
  const std::lock_guard guard(disk_.mutex_);
  return disk_.list(caller_, directory);
}

Status FaultFiles::rename(const std::string& from, const std::string& to) {
  const std::lock_guard guard(disk_.mutex_);
  return disk_.rename(caller_, from, to);
}

Status FaultFiles::rename_new(const std::string& from, const std::string& to) {
  const std::lock_guard guard(disk_.mutex_);
  return disk_.state_.names.contains(to) ? taken(to) : disk_.rename(caller_, from, to);
}

Status FaultFiles::remove(const std::string& path) {
  const std::lock_guard guard(disk_.mutex_);
  const Status removed = disk_.remove(caller_, path);
  return removed.code() == Code::kNotFound ? Status::ok() : removed;
}

Result<uint32_t> FaultFiles::mode_at(const std::string& path) {
  const std::lock_guard guard(disk_.mutex_);
  DQLITE_TRY(disk_.look(caller_, "lstat of", path));
  if (!disk_.state_.names.contains(path)) return missing(path);
  return static_cast<uint32_t>(disk_.find(path).is_directory ? S_IFDIR : S_IFREG);
}

Status FaultFiles::make_subdirectory(const std::string& path, uint32_t /*mode*/) {
  const std::lock_guard guard(disk_.mutex_);
  return disk_.state_.names.contains(path) ? Status::ok() : disk_.create(caller_, path, true).status();
}

Status FaultFiles::remove_directory(const std::string& path) {
  const std::lock_guard guard(disk_.mutex_);
  DQLITE_TRY_VALUE(const std::vector<std::string> names, disk_.list(caller_, path));
  return names.empty() ? disk_.remove(caller_, path) : taken(path + "/" + names.front());
}

Status FaultFiles::sync_directory(const std::string& path) {
  const std::lock_guard guard(disk_.mutex_);
  return disk_.sync_directory(caller_, path);
}

// --- failures to come ---

void FaultDisk::crash_at(uint64_t call) {
  const std::lock_guard guard(mutex_);
  state_.calls_before_recent = state_.calls;
  state_.crash_call = state_.calls + call;
}

void FaultDisk::fail_call(uint64_t call, Code code) {
  const std::lock_guard guard(mutex_);
  state_.calls_before_recent = state_.calls;
  state_.fail_call = state_.calls + call;
  state_.fail_code = code;
}

void FaultDisk::cancel_failures() {
  state_.calls_before_recent = state_.calls;
  state_.crash_call = state_.fail_call = 0;
}

void FaultDisk::forgive() {
  const std::lock_guard guard(mutex_);
  cancel_failures();
}

void FaultDisk::set_space(uint64_t bytes) {
  const std::lock_guard guard(mutex_);
  state_.space = bytes;
}

void FaultDisk::fail_reads(const std::string& path, uint64_t offset, uint64_t length) {
  const std::lock_guard guard(mutex_);
  find(path).unreadable.emplace_back(offset, length);
}

void FaultDisk::lose_writes(const std::string& path) {
  const std::lock_guard guard(mutex_);
  find(path).forgets_writes = true;
}

void FaultDisk::at_next_read(std::function<void()> action) {
  const std::lock_guard guard(mutex_);
  at_next_read_ = std::move(action);
}

// --- the end of all processes ---

void FaultDisk::end_processes() {
  generation_++;
  state_.is_off = false;
  cancel_failures();
}

void FaultDisk::kill() {
  const std::lock_guard guard(mutex_);
  end_processes();
}

void FaultDisk::keep_some_names(Survival survival, uint64_t& random) {
  Names& names = state_.durable_names;
  const bool is_random = survival == Survival::kRandom;
  // Some file systems keep the order of the changes, and others do not.
  const bool is_subset = is_random && next_random(random) % 3 != 0;
  // A rename may move whichever file has the old name on the disk, or record the file that had it in the cache.
  const bool renames_by_name = is_random && coin(random);
  size_t count = survival == Survival::kNothing ? 0 : state_.pending.size();
  if (is_random && !is_subset) count = next_random(random) % (count + 1);
  for (NameChange& change : std::span(state_.pending).first(count)) {
    if (is_subset && coin(random)) continue;
    if (renames_by_name && !change.from.empty()) {
      if (!names.contains(change.from)) continue;
      change.inode = names.at(change.from);
    }
    names.erase(change.from);
    if (!change.to.empty()) names[change.to] = change.inode;
  }
  state_.pending.clear();
  // A directory is sorted before its files.
  std::erase_if(names, [&](const auto& name) {
    const std::string parent = parent_of(name.first);
    return !is_root(parent) && !names.contains(parent);
  });
  state_.names = names;
}

void FaultDisk::power_loss(Survival survival, uint64_t seed) {
  const std::lock_guard guard(mutex_);
  uint64_t random = seed;
  keep_some_names(survival, random);
  std::set<Inode*> done;
  for (const auto& [path, inode] : state_.names) {
    if (!done.insert(inode.get()).second) continue;
    if (!inode->pending.empty() && survival == Survival::kEverything) inode->make_durable();
    if (!inode->pending.empty() && survival == Survival::kRandom) inode->keep_random_part(random);
    inode->pending.clear();
    if (inode->cached == inode->durable) continue;
    inode->cached = inode->durable;
    if (coin(random)) inode->changed = ++state_.clock;
  }
  end_processes();
}

void FaultDisk::power_loss() {
  std::unique_lock guard(mutex_);
  const uint64_t seed = next_random(state_.random);
  guard.unlock();
  power_loss(Survival::kRandom, seed);
}

void FaultDisk::reset(uint64_t seed) {
  const std::lock_guard guard(mutex_);
  state_ = State();
  state_.random = seed;
  at_next_read_ = nullptr;
  end_processes();
}

// --- corruption and other programs ---

void FaultDisk::flip_bit(const std::string& path, uint64_t offset, int bit) {
  const std::lock_guard guard(mutex_);
  Inode& inode = find(path);
  const auto flipped = static_cast<uint8_t>(inode.cached.at(offset) ^ (1U << bit));
  inode.cached[offset] = flipped;
  if (offset < inode.durable.size()) inode.durable[offset] = flipped;
  for (Change& change : inode.pending) {
    if (offset >= change.offset && offset - change.offset < change.bytes.size())
      change.bytes[offset - change.offset] = flipped;
  }
}

void FaultDisk::put(const std::string& path, uint64_t offset, ByteView bytes) {
  const std::lock_guard guard(mutex_);
  Inode& inode = find(path);
  overwrite(inode.cached, offset, bytes);
  overwrite(inode.durable, offset, bytes);
  // Otherwise an earlier write that is still pending would undo this one.
  if (!inode.pending.empty() && !bytes.empty())
    inode.pending.push_back({offset, Bytes(bytes.begin(), bytes.end())});
  inode.changed = ++state_.clock;
}

void FaultDisk::put(const std::string& path, Bytes bytes) {
  const std::lock_guard guard(mutex_);
  assume_directory(parent_of(path));
  std::shared_ptr<Inode>& inode = state_.names[path];
  if (!inode) inode = new_inode(false);
  state_.durable_names[path] = inode;
  inode->cached = bytes;
  inode->durable = std::move(bytes);
  inode->pending.clear();
  inode->changed = ++state_.clock;
}

void FaultDisk::resize(const std::string& path, uint64_t size) {
  const std::lock_guard guard(mutex_);
  Inode& inode = find(path);
  inode.cached.resize(size);
  inode.durable.resize(size);
  if (!inode.pending.empty()) inode.pending.push_back({size, {}});
  inode.changed = ++state_.clock;
}

void FaultDisk::drop_file(const std::string& path) {
  const std::lock_guard guard(mutex_);
  static_cast<void>(find(path));
  state_.names.erase(path);
  state_.durable_names.erase(path);
}

void FaultDisk::touch(const std::string& path) {
  const std::lock_guard guard(mutex_);
  find(path).changed = ++state_.clock;
}

void FaultDisk::set_changed(const std::string& path, int64_t changed_ns) {
  const std::lock_guard guard(mutex_);
  find(path).changed = changed_ns;
}

void FaultDisk::sync_all() {
  const std::lock_guard guard(mutex_);
  state_.pending.clear();
  state_.durable_names = state_.names;
  for (const auto& [path, inode] : state_.names) inode->make_durable();
}

// --- inspection ---

FaultDisk::Inode& FaultDisk::find(const std::string& path) const {
  const auto found = state_.names.find(path);
  if (found == state_.names.end())
    throw std::out_of_range("the test names a file that does not exist: " + path);
  return *found->second;
}

uint64_t FaultDisk::used_space() const {
  uint64_t bytes = 0;
  for (const auto& [path, inode] : state_.names) bytes += inode->cached.size();
  return bytes;
}

Bytes FaultDisk::content(const std::string& path) const {
  const std::lock_guard guard(mutex_);
  return find(path).cached;
}

std::optional<Bytes> FaultDisk::content_if_any(const std::string& path) const {
  const std::lock_guard guard(mutex_);
  return state_.names.contains(path) ? std::optional(find(path).cached) : std::nullopt;
}

std::vector<std::string> FaultDisk::files() const {
  const std::lock_guard guard(mutex_);
  std::vector<std::string> paths;
  for (const auto& [path, inode] : state_.names) {
    if (!inode->is_directory) paths.push_back(path);
  }
  return paths;
}

uint64_t FaultDisk::used() const {
  const std::lock_guard guard(mutex_);
  return used_space();
}

bool FaultDisk::is_off() const {
  const std::lock_guard guard(mutex_);
  return state_.is_off;
}

uint64_t FaultDisk::calls() const {
  const std::lock_guard guard(mutex_);
  return state_.calls;
}

uint64_t FaultDisk::recent_calls() const {
  const std::lock_guard guard(mutex_);
  return state_.calls - state_.calls_before_recent;
}

uint64_t FaultDisk::file_syncs() const {
  const std::lock_guard guard(mutex_);
  return state_.file_syncs;
}

uint64_t FaultDisk::sync_calls() const {
  const std::lock_guard guard(mutex_);
  return state_.file_syncs + state_.directory_syncs;
}

size_t FaultDisk::largest_read() const {
  const std::lock_guard guard(mutex_);
  return state_.largest_read;
}

void FaultDisk::forget_counts() {
  const std::lock_guard guard(mutex_);
  state_.largest_read = state_.file_syncs = state_.directory_syncs = 0;
}

std::unique_ptr<FaultDisk> FaultDisk::clone() const {
  const std::lock_guard guard(mutex_);
  auto copy = std::make_unique<FaultDisk>();
  copy->state_ = state_;
  std::map<Inode*, std::shared_ptr<Inode>> inodes;
  const auto detach = [&inodes](std::shared_ptr<Inode>& inode) {
    if (!inode) return;
    std::shared_ptr<Inode>& own = inodes[inode.get()];
    if (!own) own = std::make_shared<Inode>(*inode);
    own->locks.clear();
    inode = own;
  };
  for (auto& [path, inode] : copy->state_.names) detach(inode);
  for (auto& [path, inode] : copy->state_.durable_names) detach(inode);
  for (NameChange& change : copy->state_.pending) detach(change.inode);
  copy->forget_counts();
  copy->end_processes();
  return copy;
}

void FaultDisk::go_back_to(const FaultDisk& earlier) {
  const std::unique_ptr<FaultDisk> copy = earlier.clone();
  const std::lock_guard guard(mutex_);
  state_.names = std::move(copy->state_.names);
  state_.durable_names = std::move(copy->state_.durable_names);
  state_.pending = std::move(copy->state_.pending);
  end_processes();
}

}  // namespace dqlite
