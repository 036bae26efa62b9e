// The settings of an archive: where its store is, and how the nodes write to it.
#pragma once

#include <chrono>
#include <optional>

namespace dqlite::extension::archive {

struct Settings {
  std::chrono::milliseconds every = std::chrono::seconds(10);
  std::optional<std::chrono::milliseconds> keep = std::chrono::days(7);  // unset: forever
};

}  // namespace dqlite::extension::archive
