// Gets the operator's choices for --files and --forward, which --single requires (extension/programs/run/required_choices.h).
// Nothing is guessed. Main thread; reads the terminal.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/ctl/setup/record/setup_options.h"

namespace dqlite::ctl {

// Returns "files" or "forward" if that option needs a choice, and otherwise an empty text.
std::string missing_choice(const RunOptions& options);

// Lists the files beside the database or the service's `ports`, and asks for each missing choice. With --yes, with a token or without a
// terminal, it returns kInvalid instead, with the same lists and a command for each choice.
Result<RunOptions> with_required_choices(RunOptions options, const SetupRequest& request,
                                         const std::vector<std::string>& ports);

// Fails if `given` has an `off` that would override a choice of the token.
Status check_choices_beside_token(const RunOptions& token, const RunOptions& given);

}  // namespace dqlite::ctl
