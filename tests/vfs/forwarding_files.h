// Files that pass every call on to other files. Tests derive from these classes to change some of the calls.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "vfs/os/files.h"

namespace dqlite::vfs::test {

class ForwardingFile : public DataFile {
 public:
  explicit ForwardingFile(std::shared_ptr<DataFile> below) : below_(std::move(below)) {}

  Result<size_t> read(uint64_t offset, std::span<uint8_t> out) override { return below_->read(offset, out); }
  Status write(uint64_t offset, ByteView bytes) override { return below_->write(offset, bytes); }
  Status truncate(uint64_t size) override { return below_->truncate(size); }
  Status sync() override { return below_->sync(); }
  Result<FileInfo> info() override { return below_->info(); }
  void begin_write_back() override { below_->begin_write_back(); }
  Extent next_data(uint64_t offset) override { return below_->next_data(offset); }
  void forget_cached() override { below_->forget_cached(); }
  bool is_open_elsewhere() override { return below_->is_open_elsewhere(); }
  Status lock(uint64_t offset, uint64_t length, LockKind kind) override {
    return below_->lock(offset, length, kind);
  }
  Status copy_owner_to(const std::string& path) override { return below_->copy_owner_to(path); }

 private:
  const std::shared_ptr<DataFile> below_;
};

class ForwardingFiles : public Files {
 public:
  explicit ForwardingFiles(Files& below = posix_files()) : below_(below) {}

  Result<std::shared_ptr<DataFile>> open_database(const std::string& path, bool create) override {
    return below_.open_database(path, create);
  }
  Result<std::shared_ptr<DataFile>> open(const std::string& path, bool create) override {
    return below_.open(path, create);
  }
  Result<std::shared_ptr<DataFile>> create_new(const std::string& path) override {
    return below_.create_new(path);
  }
  Result<bool> exists(const std::string& path) override { return below_.exists(path); }
  Result<FileInfo> path_info(const std::string& path) override { return below_.path_info(path); }
  Result<std::vector<std::string>> list(const std::string& directory) override {
    return below_.list(directory);
  }
  Status rename(const std::string& from, const std::string& to) override { return below_.rename(from, to); }
  Status copy_owner(const std::string& from, const std::string& to) override {
    return below_.copy_owner(from, to);
  }
  Status rename_new(const std::string& from, const std::string& to) override {
    return below_.rename_new(from, to);
  }
  Status link(const std::string& from, const std::string& to) override { return below_.link(from, to); }
  Status make_directory(const std::string& path) override { return below_.make_directory(path); }
  Result<uint32_t> mode_at(const std::string& path) override { return below_.mode_at(path); }
  Status make_subdirectory(const std::string& path, uint32_t mode) override {
    return below_.make_subdirectory(path, mode);
  }
  Status remove_directory(const std::string& path) override { return below_.remove_directory(path); }
  Status remove(const std::string& path) override { return below_.remove(path); }
  Status sync_directory(const std::string& path) override { return below_.sync_directory(path); }
  Result<uint64_t> free_bytes(const std::string& path) override { return below_.free_bytes(path); }
  void close_after_fork() override { below_.close_after_fork(); }

 private:
  Files& below_;
};

}  // namespace dqlite::vfs::test
