#include "extension/programs/files/local/files_order.h"

#include <unistd.h>

#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"
#include "codec/fields.h"
#include "codec/file_store.h"
#include "extension/programs/files/local/state_file.h"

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

std::optional<FilesOrder> OrderFiles::order() const {
  FilesOrder found;
  if (!read_fields(read(kOrderEnding), found)) return std::nullopt;
  return found;
}

Status OrderFiles::give(const FilesOrder& order) const {
  return replace_state_file(node_directory_, lock_, kOrderEnding, write_fields(order));
}

void OrderFiles::end(const OrderOutcome& outcome) const {
  if (const std::optional<FilesOrder> given = order(); given && given->id == outcome.id)
    base::remove_file(path(kOrderEnding));

  // This also syncs the removal, so that a power failure does not repeat the order.
  (void)replace_state_file(node_directory_, lock_, kOutcomeEnding, write_fields(outcome));
}

std::optional<OrderOutcome> OrderFiles::outcome_of(uint64_t id) const {
  OrderOutcome outcome;
  if (!read_fields(read(kOutcomeEnding), outcome) || outcome.id != id) return std::nullopt;
  return outcome;
}

}  // namespace dqlite::launcher::files
