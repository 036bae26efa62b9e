// Reads and writes the syntax of systemd's unit files (systemd.syntax(7), and "Command lines" in systemd.service(5)). Pure.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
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
std::string joined_unit_words(const std::vector<std::string>& words);
// Returns `text` with each `special` character doubled, which is how % and $ are escaped.
std::string with_doubled(std::string_view text, char special);

// One command of ExecStart= or a similar setting.
struct UnitCommand {
  std::string prefixes;   // such as "-" or "+"
  std::string program;    // without quotes, but with specifiers
  std::string arguments;  // as written

  [[nodiscard]] bool has_prefix(char prefix) const { return prefixes.contains(prefix); }
  // Returns the prefixes that give the command more privileges than its unit has.
  [[nodiscard]] std::string privileges() const;
  [[nodiscard]] bool is_launcher() const { return program.ends_with("dqlite-run"); }
  // Splits a command of dqlite-run at `--`. Returns its options as written, and the command that it runs. Unset without those.
  [[nodiscard]] std::optional<std::pair<std::string, UnitCommand>> split_launcher() const;
  // Returns the command as further arguments of a command without the prefix `:`. systemd leaves ${MAINPID} in them.
  [[nodiscard]] std::string as_arguments() const;
  // Returns the value of a setting in which the command `wrapper` runs this command. Nothing in `wrapper` is expanded.
  [[nodiscard]] std::string wrapped_in(const std::vector<std::string>& wrapper) const;
};

// Returns the commands that a setting has after all its assignments.
std::vector<UnitCommand> commands_of(const UnitSettings& settings, std::string_view name);
// Returns the value of a setting that runs exactly these words.
std::string command_value(const std::vector<std::string>& words, bool expands_variables = true);

// Expands the specifiers that stand for the name of a service, such as %n.
std::string with_service_names(const std::string& value, const std::string& service);
// Returns the names of the mount units of an absolute path and of the directories above it, except the root.
std::vector<std::string> mount_units_of(const std::string& path);
// Returns 0 for an unknown name.
int signal_number(std::string_view name);

// Reads a time of systemd.time(7), such as "90" or "1min 30s". Drops fractions of a second. Returns nothing for "infinity".
std::optional<std::chrono::seconds> parse_time_span(std::string_view text);

}  // namespace dqlite::ctl
