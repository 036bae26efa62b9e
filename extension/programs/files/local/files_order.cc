#include "extension/programs/files/local/files_order.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>

#include "codec/base/io/node_files.h"
#include "codec/base/io/small_file.h"
#include "codec/fields.h"
#include "codec/file_store.h"

namespace dqlite::launcher::files {
namespace {

constexpr const char* kOrderEnding = ".order";
constexpr const char* kOutcomeEnding = ".outcome";

}  // namespace

bool FilesOrder::has_expired(int64_t now_ns) const {
  const int64_t lifetime_ns = std::chrono::nanoseconds(kOrderLifetime).count();
  return given_ns <= now_ns - lifetime_ns || given_ns >= now_ns + lifetime_ns;
}

std::string OrderFiles::path(const char* ending) const {
  return codec::files_state_path(node_directory_, lock_, ending);
}

Bytes OrderFiles::read(const char* ending) const {
  return base::read_small_file(path(ending), {.must_be_regular = true, .follows_link = false}).bytes;
}

Status OrderFiles::write(const char* ending, const Bytes& content) const {
  // A link of the node's user must not lead root's writes elsewhere.
  DQLITE_TRY_VALUE(const Directory directory, Directory::open(node_directory_ + base::kFilesStateDirectory));

  const std::string temporary = path(ending) + "-new";
  ::unlink(temporary.c_str());
  const Descriptor file(base::create_node_file(temporary, O_WRONLY));
  if (!file.is_open()) return failed_to("create", temporary);

  errno =
      base::rename_or_discard(base::write_durably(file.get(), content), AT_FDCWD, temporary, path(ending));
  if (errno != 0) return failed_to("write", path(ending));

  DQLITE_TRY_VALUE(const Descriptor opened, directory.open_directory(""));
  return ::fsync(opened.get()) == 0 ? Status::ok() : failed_to("sync", directory.path());
}

std::optional<FilesOrder> OrderFiles::order() const {
  FilesOrder found;
  if (!read_fields(read(kOrderEnding), found)) return std::nullopt;
  return found;
}

Status OrderFiles::give(const FilesOrder& order) const {
  return write(kOrderEnding, write_fields(order));
}

void OrderFiles::end(const OrderOutcome& outcome) const {
  if (const std::optional<FilesOrder> given = order(); given && given->id == outcome.id)
    ::unlink(path(kOrderEnding).c_str());

  // This also syncs the removal, so that a power failure does not repeat the order.
  (void)write(kOutcomeEnding, write_fields(outcome));
}

std::optional<OrderOutcome> OrderFiles::outcome_of(uint64_t id) const {
  OrderOutcome outcome;
  if (!read_fields(read(kOutcomeEnding), outcome) || outcome.id != id) return std::nullopt;
  return outcome;
}

}  // namespace dqlite::launcher::files
