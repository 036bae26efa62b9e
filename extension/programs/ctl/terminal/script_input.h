// Reads an SQL script from standard input. Main thread.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "codec/base/status.h"

namespace dqlite::ctl {

// Returns the whole input, so that no statement runs if its end is invalid or never arrives. Fails with kInvalid for a NUL byte,
// for a statement above 100 MB and for a script that does not fit in memory, and with kBusy after a stop signal.
Result<std::string> read_script();
// Returns the number of the first line that is not valid UTF-8, counted from 1.
std::optional<size_t> first_line_without_utf8(std::string_view text);

}  // namespace dqlite::ctl
