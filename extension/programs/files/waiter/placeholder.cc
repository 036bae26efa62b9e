#include "extension/programs/files/waiter/placeholder.h"

#include <fcntl.h>

#include <cerrno>
#include <vector>

#include "codec/base/io/posix_io.h"
#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/waiter/patch.h"

namespace dqlite::launcher::files {
namespace {

// Each placeholder takes a descriptor, so further databases of one update get none.
constexpr size_t kMaxPlaceholders = 256;

// A tool that waits for the lock must never get it, because it would then find that the file is no database.
std::vector<Descriptor>& locked_placeholders() {
  static std::vector<Descriptor> files;
  return files;
}

Status create_placeholder(const Place& place, const Entry& entry) {
  DQLITE_TRY_VALUE(Descriptor file, create_private_file(place));
  errno = base::write_at(file.get(), 0, Bytes(kPlaceholderText.begin(), kPlaceholderText.end())).error;
  if (errno != 0 || !set_range_lock(file.get(), F_WRLCK, 0, 0)) return failed_to("write", place.path);

  locked_placeholders().push_back(std::move(file));
  return set_attributes(place, entry);
}

}  // namespace

Status displace_database(const Place& place, const Place& temporary, const Entry& entry) {
  DQLITE_TRY(delete_file(temporary));
  if (locked_placeholders().size() < kMaxPlaceholders && create_placeholder(temporary, entry).is_ok() &&
      exchange_places(place, temporary).is_ok())
    return Status::ok();

  DQLITE_TRY(delete_file(temporary));
  return rename_place(place, temporary);
}

void release_placeholders() {
  std::erase_if(locked_placeholders(), [](const Descriptor& file) {
    FileInfo info{};
    return ::fstat(file.get(), &info) != 0 || (info.st_nlink == 0 && is_sole_user(file));
  });
}

}  // namespace dqlite::launcher::files
