// Words the paths for which the promise of `dqlite-run --files` does not hold, for the launcher and the node alike. Pure.
#pragma once

#include <string>

#include "codec/file_store.h"

namespace dqlite::codec {

// Returns a clause such as "it is a link to /mnt/a, which is not replicated".
std::string unprotected_cause_text(const UnprotectedPath& path);
// Returns one sentence with the path, the cause and the remedy.
std::string unprotected_path_text(const UnprotectedPath& path);

}  // namespace dqlite::codec
