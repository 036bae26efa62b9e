// Real files, except that the spill files of large transactions can be full or damaged, and journals
// can find no space.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <thread>
#include <utility>

#include "tests/vfs/forwarding_files.h"

namespace dqlite::vfs::test {

// Faults that a test switches on. Any thread.
struct SpillFaults {
  std::atomic<bool> full{false};  // writes find no space
  std::atomic<bool> journals_full{false};
  std::atomic<bool> corrupt{false};  // every read returns one wrong bit
  std::atomic<size_t> writes{0};
  std::atomic<int> next_read_ms{0};  // the time that the next read takes
};

class FaultySpillFile : public ForwardingFile {
 public:
  FaultySpillFile(std::shared_ptr<DataFile> below, SpillFaults& faults)
      : ForwardingFile(std::move(below)), faults_(faults) {}

  Result<size_t> read(uint64_t offset, std::span<uint8_t> out) override {
    if (const int delay_ms = faults_.next_read_ms.exchange(0))
      std::this_thread::sleep_for(std::chrono::milliseconds(delay_ms));
    Result<size_t> got = ForwardingFile::read(offset, out);
    if (got && faults_.corrupt && !out.empty()) out[out.size() / 2] ^= 1;
    return got;
  }
  Status write(uint64_t offset, ByteView bytes) override {
    faults_.writes++;
    if (faults_.full) return {Code::kFull, "No space left on device"};
    return ForwardingFile::write(offset, bytes);
  }

 private:
  SpillFaults& faults_;
};

class FaultySpills : public ForwardingFiles {
 public:
  explicit FaultySpills(SpillFaults& faults) : faults_(faults) {}

  Result<std::shared_ptr<DataFile>> open(const std::string& path, bool create) override {
    if (create && faults_.journals_full && path.ends_with("-journal")) {
      return Status(Code::kFull, "No space left on device");
    }
    return ForwardingFiles::open(path, create);
  }
  Result<std::shared_ptr<DataFile>> create_new(const std::string& path) override {
    Result<std::shared_ptr<DataFile>> file = ForwardingFiles::create_new(path);
    if (!file || path.find("/spill-") == std::string::npos) return file;
    return std::shared_ptr<DataFile>(std::make_shared<FaultySpillFile>(std::move(*file), faults_));
  }

 private:
  SpillFaults& faults_;
};

}  // namespace dqlite::vfs::test
