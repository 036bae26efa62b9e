#include "extension/sql/remote_backup.h"

#include <algorithm>
#include <cstring>

#include "extension/client/remote_node.h"
#include "vfs/file/backup_file.h"

namespace dqlite::extension {
namespace {

constexpr std::chrono::seconds kConnectTimeout{10};
// Time limit for the first byte, before which the node writes the whole copy.
constexpr std::chrono::minutes kFirstByteTimeout{30};
constexpr size_t kWord = 8;
constexpr uint64_t kBytesAtOnce = 256 << 10;
constexpr size_t kLongestName = 4096;

// The body of an answer with files: their number, and for each its name, size and content.
class FilesAnswer {
 public:
  FilesAnswer(RemoteNode& node, uint64_t size) : node_(node), left_(size) {}

  Result<uint64_t> number() {
    DQLITE_TRY(take(kWord));
    codec::Reader reader(bytes_);
    return reader.u64();
  }
  // A name ends with a NUL, and is padded to whole words.
  Status skip_name() {
    for (size_t size = 0; size < kLongestName; size += kWord) {
      DQLITE_TRY(take(kWord));
      if (std::memchr(bytes_.data(), 0, kWord) != nullptr) return Status::ok();
    }
    return {Code::kCorrupt, "malformed backup response: a file name is not terminated"};
  }
  // Returns the next piece of the content, of at most `size` bytes.
  Result<ByteView> content(uint64_t size) {
    DQLITE_TRY(take(std::min(size, kBytesAtOnce)));
    return ByteView(bytes_);
  }

 private:
  Status take(uint64_t size) {
    if (size > left_)
      return {Code::kCorrupt, "malformed backup response: the file sizes exceed the message size"};
    left_ -= size;
    return node_.receive_part(bytes_, size);
  }

  RemoteNode& node_;
  uint64_t left_;
  Bytes bytes_;
};

}  // namespace

bool is_remote_database(const std::string& text) {
  const size_t slash = text.find('/');
  return slash != std::string::npos && slash > 0 && slash + 1 < text.size();
}

Result<uint64_t> fetch_backup(const std::string& location, const raft::tls::Security& security,
                              const std::string& path, const std::function<Status()>& pause) {
  vfs::BackupFile file(vfs::posix_files(), path);
  DQLITE_TRY(file.begin());
  const size_t slash = location.find('/');
  const std::string name = location.substr(slash + 1);
  DQLITE_TRY_VALUE(RemoteNode node,
                   RemoteNode::connect(location.substr(0, slash), security, kConnectTimeout, pause));
  node.set_timeout(kFirstByteTimeout);
  const Result<uint64_t> body =
      node.ask_for_parts({.type = codec::RequestType::kDump, .text = name}, codec::ResponseType::kFiles);
  if (!body) return body.status().in(location);
  FilesAnswer answer(node, *body);
  // Only the first file counts. Others may follow, such as an empty WAL.
  if (const Result<uint64_t> count = answer.number(); !count || *count == 0) {
    return count ? Status(Code::kNotFound, "backup failed: " + location + " sent no file") : count.status();
  }
  DQLITE_TRY(answer.skip_name());
  DQLITE_TRY_VALUE(const uint64_t size, answer.number());
  // A node of an older version sends such a database.
  if (size == 0)
    return Status(Code::kNotFound, "no such database: " + location +
                                       " does not exist on that node or has never been written to");
  for (uint64_t offset = 0; offset < size;) {
    DQLITE_TRY_VALUE(const ByteView part, answer.content(size - offset));
    DQLITE_TRY(file.write(offset, part));
    DQLITE_TRY(file.maybe_sync());
    offset += part.size();
  }
  DQLITE_TRY(file.finish(size));
  return size;
}

}  // namespace dqlite::extension
