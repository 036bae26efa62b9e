// A view of a disk that changes nothing, so that a Raft log can be read without the directory's lock.
//
// Recovery rewrites what it has read, to make that durable. Such calls succeed here without an effect. Calls whose result the
// caller would read back are refused. Any thread.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "raft/log/disk.h"

namespace dqlite::raft {

class UnchangedDisk final : public Disk {
 public:
  explicit UnchangedDisk(Disk& below) : below_(below) {}

  Result<std::unique_ptr<File>> open(const std::string& path, bool create) override {
    if (create) return refusal(path);

    DQLITE_TRY_VALUE(std::unique_ptr<File> file, below_.open(path, false));
    return std::unique_ptr<File>(std::make_unique<UnchangedFile>(std::move(file)));
  }
  Result<bool> exists(const std::string& path) override { return below_.exists(path); }
  Result<std::vector<std::string>> list(const std::string& directory) override {
    return below_.list(directory);
  }
  Result<uint64_t> free_bytes(const std::string& path) override { return below_.free_bytes(path); }

  Status make_directory(const std::string&) override { return Status::ok(); }
  Status remove(const std::string&) override { return Status::ok(); }
  Status sync_directory(const std::string&) override { return Status::ok(); }
  Status rename(const std::string&, const std::string& to) override { return refusal(to); }
  Status link(const std::string&, const std::string& to) override { return refusal(to); }

 private:
  class UnchangedFile final : public File {
   public:
    explicit UnchangedFile(std::unique_ptr<raft::File> below) : below_(std::move(below)) {}

    Result<size_t> read(uint64_t offset, std::span<uint8_t> out) override {
      return below_->read(offset, out);
    }
    Result<uint64_t> size() override { return below_->size(); }
    Status write(uint64_t, std::span<const uint8_t>) override { return Status::ok(); }
    Status truncate(uint64_t) override { return Status::ok(); }
    Status sync() override { return Status::ok(); }

   private:
    const std::unique_ptr<raft::File> below_;
  };

  // Callers take kFull for a disk on which they may still read.
  static Status refusal(const std::string& path) {
    return {Code::kFull, "cannot create " + path + ": the directory is only being inspected"};
  }

  Disk& below_;
};

}  // namespace dqlite::raft
