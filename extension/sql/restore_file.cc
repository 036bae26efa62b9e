#include "extension/sql/restore_file.h"

#include <fcntl.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/posix_io.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/progress_function.h"
#include "vfs/access/page_restore.h"
#include "vfs/file/file_header.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::extension {
namespace {

constexpr size_t kRestoreReadBytes = 1 << 20;  // a multiple of every page size

// Reads a file from its beginning to its end, a large part at a time.
class SequentialFile {
 public:
  SequentialFile(int descriptor, std::string path) : descriptor_(descriptor), path_(std::move(path)) {}

  // `out` must not cross a multiple of kRestoreReadBytes. As in SQLite, bytes beyond the end are zeros.
  Status read(uint64_t offset, std::span<uint8_t> out) {
    const uint64_t begin = offset / kRestoreReadBytes * kRestoreReadBytes;
    if (part_.empty() || begin != begin_) {
      part_.assign(kRestoreReadBytes, 0);
      begin_ = begin;
      if (const int error = base::read_at(descriptor_.number(), begin, part_).error)
        return base::file_failure("read", path_, error);
    }

    std::ranges::copy(std::span(part_).subspan(offset - begin, out.size()), out.begin());
    return Status::ok();
  }

  // Returns the size of the file, if it still has this version.
  Result<uint64_t> size_at(const std::string& version) const {
    struct stat found {};
    if (::fstat(descriptor_.number(), &found) != 0) return base::file_failure("read", path_, errno);
    if (file_version(found) == version) return static_cast<uint64_t>(found.st_size);
    return Status(Code::kBusy,
                  "the file has changed since it was checked; try again when nothing writes to it");
  }

 private:
  const vfs::HeldDescriptor descriptor_;
  const std::string path_;
  uint64_t begin_ = 0;
  Bytes part_;
};

}  // namespace

Status restore_file(sqlite3* handle, const std::string& path, const std::string& checked_version) {
  const int descriptor = base::open_descriptor([&] { return ::open(path.c_str(), O_RDONLY | O_CLOEXEC); });
  if (descriptor < 0) return base::file_failure("read", path, errno);
  SequentialFile file(descriptor, path);
  DQLITE_TRY_VALUE(const uint64_t file_size, file.size_at(checked_version));

  Bytes first_bytes(vfs::kFileHeaderSize);
  DQLITE_TRY(file.read(0, first_bytes));
  const vfs::FileHeader header = vfs::parse_file_header(first_bytes, file_size);
  if (!header.is_sqlite || !header.is_plain) return {Code::kCorrupt, "the file is not an SQLite database"};

  const uint32_t size = header.page_size;
  const auto pages_in_file = static_cast<uint32_t>((header.file_size + size - 1) / size);
  const uint32_t page_count = header.page_count != 0 ? header.page_count : pages_in_file;
  const auto read = [&](uint32_t number, std::span<uint8_t> out) -> Status {
    DQLITE_TRY(file.read(uint64_t{number - 1} * size, out));
    return number == page_count ? file.size_at(checked_version).status() : Status::ok();
  };

  DQLITE_TRY_VALUE(const ConnectionNode node, node_of_connection(handle));
  vfs::Connection& connection = *node.connection;
  const int timeout_ms = connection.options().write_timeout_ms;
  DQLITE_TRY_VALUE(const vfs::DatabaseAccess database,
                   connection.node().access_id(connection.name(), connection.database_id(), timeout_ms));
  DQLITE_TRY(vfs::restore_pages(database, {size, page_count, read},
                                {.timeout_ms = timeout_ms, .fence = connection.fence()},
                                [&](uint32_t done) { return report_progress(handle, done, page_count); }));

  // As after the commit and the close of a connection, because a script may use the plain file next.
  const bool is_file_empty = database.state->committed().file_page_count == 0;
  database.node->update_file(connection.name(),
                             is_file_empty ? vfs::FileUpdate::kFirstContent : vfs::FileUpdate::kLastClose,
                             timeout_ms);
  return Status::ok();
}

}  // namespace dqlite::extension
