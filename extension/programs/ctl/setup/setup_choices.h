// The operator's choices for --files and --forward, which --single requires (extension/programs/run/required_choices.h).
// Nothing is guessed. Pure.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/ctl/setup/record/setup_options.h"

namespace dqlite::ctl {

// The texts for one option.
struct Choice {
  std::string name;
  std::string requirement;  // with what would be lost
  std::string facts;        // about this service
  std::string question;
  std::string purpose;  // of `example`
  std::string example;
  std::string condition_for_off;
};

// Returns "files" or "forward" if that option needs a choice, and otherwise an empty text.
std::string missing_choice(const RunOptions& options);

// `names` are those of the other files in the database's `directory`, and `ports` are those on which the service listens.
Choice files_choice(const RunOptions& options, const std::string& directory,
                    const std::vector<std::string>& names, const std::vector<std::string>& ports);
Choice forward_choice(const std::vector<std::string>& ports);
// Returns kInvalid, with the facts of the choice and a command for each answer.
Status refuse_without(const Choice& choice, const SetupRequest& request);

// Fails if `given` has an `off` that would override a choice of the token.
Status check_choices_beside_token(const RunOptions& token, const RunOptions& given);

}  // namespace dqlite::ctl
