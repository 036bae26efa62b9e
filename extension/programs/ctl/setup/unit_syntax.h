// Reads and writes the syntax of systemd's unit files (systemd.syntax(7), and "Command lines" in systemd.service(5)). Pure.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace dqlite::ctl {

struct UnitSetting {
  std::string name;
  std::string value;  // as written, with continuation lines joined
};
using UnitSettings = std::vector<UnitSetting>;

// Returns the settings of one section, such as "Service", in their order.
UnitSettings settings_of_section(std::string_view file, std::string_view section);

// Returns the words of a value, without their quotes and escapes. Specifiers and variables stay.
std::vector<std::string> split_unit_words(std::string_view value);
// Returns the word that `split_unit_words` reads as `text`.
std::string quote_unit_word(std::string_view text);
// Returns `text` with each `special` character doubled, which is how % and $ are escaped.
std::string with_doubled(std::string_view text, char special);

// One command of ExecStart= or a similar setting.
struct UnitCommand {
  std::string prefixes;   // such as "-" or "+"
  std::string program;    // without quotes, but with specifiers
  std::string arguments;  // as written

  [[nodiscard]] bool has_prefix(char prefix) const { return prefixes.find(prefix) != std::string::npos; }
  // Returns the value of a setting in which the command `wrapper` runs this command. Nothing in `wrapper` is expanded.
  [[nodiscard]] std::string wrapped_in(const std::vector<std::string>& wrapper) const;
};

// Returns the commands that a setting has after all its assignments.
std::vector<UnitCommand> commands_of(const UnitSettings& settings, std::string_view name);
// Returns the value of a setting that runs exactly these words.
std::string command_value(const std::vector<std::string>& words, bool expands_variables = true);

// Reads a time as `systemctl show` prints it, such as "1min 30s". Drops fractions of a second. Returns nothing for "infinity".
std::optional<std::chrono::seconds> parse_time_span(std::string_view text);

}  // namespace dqlite::ctl
