#include "codec/base/io/file_system.h"

namespace dqlite::base {

Result<std::vector<uint8_t>> read_whole_file(FileSystem& files, const std::string& path,
                                             uint64_t most_bytes) {
  DQLITE_TRY_VALUE(const std::shared_ptr<File> file, files.open_existing(path));
  DQLITE_TRY_VALUE(const uint64_t size, file->size());
  if (size > most_bytes) {
    return Status(Code::kCorrupt, formatted("{} is corrupt: it is {} bytes long, but the maximum is {}", path,
                                            size, most_bytes));
  }
  std::vector<uint8_t> bytes(size);
  DQLITE_TRY_VALUE(const size_t got, file->read(0, bytes));
  bytes.resize(got);
  return bytes;
}

Status write_whole_file(FileSystem& files, const std::string& path, std::span<const uint8_t> bytes) {
  DQLITE_TRY_VALUE(const std::shared_ptr<File> file, files.create_empty(path));
  DQLITE_TRY(file->write(0, bytes));
  return file->sync();
}

Status replace_file(FileSystem& files, const std::string& directory, const std::string& name,
                    std::span<const uint8_t> bytes, const std::string& unfinished_name) {
  const std::string unfinished =
      directory + "/" + (unfinished_name.empty() ? name + ".new" : unfinished_name);
  DQLITE_TRY(write_whole_file(files, unfinished, bytes));
  DQLITE_TRY(files.rename(unfinished, directory + "/" + name));
  return files.sync_directory(directory);
}

}  // namespace dqlite::base
