// Splits the arguments of dqlite-run and dqlite-ctl into options and other words.
//
// An option is `--name value` or `--name=value`. Hyphens and underscores in a name are interchangeable. Values are
// cleaned like URI parameters (codec/options/settings.h). Everything after `--` is a word.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Names are written with underscores, and without the leading hyphens. A name in both lists is a flag that may have a value.
struct CommandSyntax {
  std::vector<std::string_view> flags;    // options without a value
  std::vector<std::string_view> options;  // options with a value
  // True if the first word ends the options, because the remaining ones belong to another program.
  bool stops_at_first_word = false;
  // Returns the advice for an unknown option, which it gets as it was typed. If it is unset or returns an empty text,
  // the advice is a list of all options, which packaging/completion.bash reads.
  std::function<std::string(const std::string&)> advise{};
  std::vector<std::string_view> repeatable{};  // those of `options` that may have several values
};

struct CommandLine {
  // `--help` and `--version` end the reading, so that they work whatever follows them.
  bool wants_help = false;
  bool wants_version = false;
  std::set<std::string> flags;
  std::map<std::string, std::string> values;
  // The distinct values of each repeatable option, in order. `values` has the first.
  std::map<std::string, std::vector<std::string>> lists;
  std::vector<std::string> words;
  std::string last_option;  // the name of the option directly before the words; empty after `--`
};

// Returns kInvalid for an unknown option, a missing value, or two different values of an option that is not repeatable.
Result<CommandLine> read_command_line(const std::vector<std::string>& arguments, const CommandSyntax& syntax);
// Returns an option as users type it: `--read-only` for `read_only`.
std::string option_text(std::string_view name);
// Returns a word of a command as a message may repeat it: quoted for a shell and, if it is a URL, without its secrets.
std::string shown_word(const std::string& word);

}  // namespace dqlite::launcher
