// Reads the token from the terminal or from standard input. Main thread.
#pragma once

#include "extension/programs/ctl/setup/record/token.h"

namespace dqlite::ctl {

Result<Token> read_token();

}  // namespace dqlite::ctl
