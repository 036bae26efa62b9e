#include "raft/log/node_files.h"

#include "codec/base/log/log_queue.h"

namespace dqlite::raft {
namespace {

// Returns ok if the file counts as missing.
Status respond_to_unreadable(const NodeFile& file, const Status& cause) {
  const bool is_damage = is_file_damage(cause);
  const bool is_tolerated = file.on_damage == NodeFile::OnDamage::kWarnAlways ||
                            (file.on_damage == NodeFile::OnDamage::kWarn && is_damage);
  if (is_tolerated) {
    base::queue_log(file.damage(cause).message());
    return Status::ok();
  }

  if (is_damage) return file.damage(cause);
  if (cause.code() == Code::kUnsupported) return cause;
  return {cause.code(),
          cause.message() + "; check the file's permissions and the limit of open files, and retry"};
}

}  // namespace

std::string NodeFile::name_of_copy(int copy) const {
  if (copies == Copies::kSlots) return std::string(name) + "-" + std::to_string(copy);
  if (copy == 0) return name;
  return std::string(name) + ".copy";
}

Status NodeFile::damage(const Status& cause) const {
  return {cause.code(), std::string(loss) + ": " + cause.message() + "; " + remedy};
}

Result<CheckedContent> read_node_file_copy(Disk& disk, const std::string& directory, const NodeFile& file,
                                           int copy, const BodyCheck& is_well_formed) {
  const std::string path = directory + "/" + file.name_of_copy(copy);
  DQLITE_TRY_VALUE(const bool exists, disk.exists(path));
  if (!exists) return Status(Code::kNotFound, path + " does not exist");

  DQLITE_TRY_VALUE(const Bytes bytes, base::read_whole_file(disk, path));
  DQLITE_TRY_VALUE(CheckedContent content, decode_checked(file.magic, bytes, path, file.newest_version));
  if (is_well_formed && !is_well_formed(content.body))
    return Status(Code::kCorrupt, path + " is corrupt: the checksum is valid, but the content is malformed");
  return content;
}

Result<std::vector<CheckedContent>> read_node_file_copies(Disk& disk, const std::string& directory,
                                                          const NodeFile& file,
                                                          const BodyCheck& is_well_formed) {
  std::vector<CheckedContent> valid;
  Status failure;
  for (int copy = 0; copy < file.copy_count() && failure.code() != Code::kUnsupported; copy++) {
    Result<CheckedContent> content = read_node_file_copy(disk, directory, file, copy, is_well_formed);
    if (content) {
      valid.push_back(std::move(*content));
      continue;
    }
    if (content.status().code() == Code::kNotFound) continue;

    // The file is not lost while a copy may still become readable.
    if (failure.is_ok() || !is_file_damage(content.status())) failure = content.status();
  }

  // A copy in a newer format may be newer than the valid one.
  if (failure.code() == Code::kUnsupported) valid.clear();
  if (valid.empty() && !failure.is_ok()) DQLITE_TRY(respond_to_unreadable(file, failure));
  return valid;
}

Status write_node_file(Disk& disk, const std::string& directory, const NodeFile& file, ByteView body,
                       uint64_t sequence) {
  const Bytes bytes = encode_checked(file.magic, sequence, body);
  for (int copy = 0; copy < file.copy_count(); copy++)
    DQLITE_TRY(base::replace_file(disk, directory, file.name_of_copy(copy), bytes));
  return Status::ok();
}

Status remove_node_file(Disk& disk, const std::string& directory, const NodeFile& file) {
  for (int copy = file.copy_count() - 1; copy >= 0; copy--)
    DQLITE_TRY(remove_file(disk, directory, file.name_of_copy(copy)));
  return Status::ok();
}

}  // namespace dqlite::raft
