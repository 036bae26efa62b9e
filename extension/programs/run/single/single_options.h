// The options of dqlite-run for a program that must run once. They are no URI parameters, and are not passed on as variables.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "extension/programs/common/command_line.h"
#include "extension/programs/common/forward_route.h"
#include "extension/programs/common/health_check.h"
#include "extension/programs/run/single/service_record.h"

namespace dqlite::launcher {

struct SingleOptions {
  std::string name;
  uint32_t takeover_ms = 10000;
  std::vector<ForwardRule> forward{};
  std::optional<std::chrono::milliseconds> stop_timeout{};
  std::vector<std::string> files{};  // these three are as typed
  std::vector<std::string> files_exclude{};
  std::vector<std::string> accept_loss{};
  bool is_files_off =
      false;  // true with `--files off`, which differs from no option only in that it is a choice
  bool is_forward_off = false;
  std::optional<HealthCheck> health_check{};
  HealthLimits health_limits{};
  bool imports_late = false;  // see late_import.h
  // These repeat other options of dqlite-run.
  bool is_unit = false;
  bool is_tool = false;
  bool preserves_runtime_directory = true;
  std::string program{};  // the first word of the command
};

inline constexpr std::string_view kSingleOptionNames[] = {
    "single",      "takeover",         "stop_timeout", "forward",        "forward_to",
    "files",       "files_exclude",    "health_check", "health_timeout", "health_start_period",
    "accept_loss", "forward_as_remote"};
inline constexpr std::string_view kSingleFlagNames[] = {"paged", "forward_as_remote"};
inline constexpr std::string_view kRepeatableOptionNames[] = {"forward", "files", "files_exclude",
                                                              "accept_loss"};
// The value of --files or --forward that declines the option.
inline constexpr const char* kOffValue = "off";

// Returns nothing without --single.
Result<std::optional<SingleOptions>> read_single_options(const CommandLine& line);
// Returns the line for --check.
std::string describe(const SingleOptions& options);

}  // namespace dqlite::launcher
