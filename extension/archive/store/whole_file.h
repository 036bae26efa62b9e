// The files of an archive and of its settings, with the archive's rules and messages. Any thread; blocks on the disk.
#pragma once

#include <string>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::extension::archive {

// kNotFound: there is no such file. kCorrupt: it is no regular file, or is larger than `most_bytes`.
Result<Bytes> load_file(const std::string& path, size_t most_bytes);

// Returns the failure "cannot <action> <path>: <errno's text>".
Status file_failure(const char* action, const std::string& path, int error);

}  // namespace dqlite::extension::archive
