#include "extension/launcher/single/single_options.h"

#include <algorithm>
#include <cstdlib>

#include "codec/cluster_lock.h"
#include "vfs/options/amounts.h"

namespace dqlite::launcher {
namespace {

constexpr int kHourMs = 3600 * 1000;
constexpr int kMaxStopTimeoutHours = 24;

Result<uint32_t> read_duration(const CommandLine& line, const char* option, int max_hours) {
  const std::string& typed = line.values.at(option);
  // A number alone would count as milliseconds, where most users mean seconds.
  const bool has_unit = typed.find_first_not_of("0123456789 ") != std::string::npos;
  const std::optional<int> milliseconds =
      vfs::amount_of(typed, codec::kMinTakeoverMs, max_hours * kHourMs, vfs::kTimeUnits);
  if (milliseconds && has_unit) return static_cast<uint32_t>(*milliseconds);
  return Status(Code::kInvalid, "invalid " + option_text(option) + " '" + typed +
                                    "': expected a whole number with a unit from 1s to " +
                                    std::to_string(max_hours) + "h, as in " + option_text(option) + " 10s");
}

// The node and the relay of --forward would take the port from each other.
Result<HostAndPort> read_forward(const CommandLine& line, const char* option) {
  const std::string& typed = line.values.at(option);
  const std::string invalid = "invalid " + option_text(option) + " '" + typed + "': ";
  const HostAndPort forward = parse_host_and_port(typed).value_or(HostAndPort{});
  if (!forward.is_set())
    return Status(Code::kInvalid,
                  invalid + "expected PORT or HOST:PORT, as in " + option_text(option) + " 3000");

  for (const char* name : {"listen", "http"}) {
    if (!line.values.contains(name)) continue;

    const HostAndPort node = parse_host_and_port(line.values.at(name)).value_or(HostAndPort{});
    const bool is_other_host = !forward.host.empty() && !node.host.empty() && forward.host != node.host;
    if (node.port != forward.port || is_other_host) continue;
    return Status(Code::kInvalid,
                  invalid + "the node uses that port for " + option_text(name) +
                      (line.values.contains("forward_to") ? "; choose another"
                                                          : "; give the port on which the program listens"));
  }
  return forward;
}

Result<HostAndPort> read_forward_to(const CommandLine& line, const HostAndPort& forward) {
  if (!forward.is_set())
    return Status(Code::kInvalid,
                  "--forward-to requires --forward; add that option with the port for clients");

  DQLITE_TRY_VALUE(HostAndPort program, read_forward(line, "forward_to"));
  if (program.port != forward.port) return program;
  return Status(
      Code::kInvalid,
      "--forward and --forward-to have the same port; give --forward another one, or omit --forward-to");
}

Status check_single_program(const CommandLine& line) {
  // A process has one fence, so the child of a replaced instance could commit with that of a second lock.
  if (std::getenv("DQLITE_RUN_FENCE") != nullptr && !line.flags.contains("check")) {
    return {
        Code::kInvalid,
        "--single cannot be nested: this command already runs under --single, and so on one machine at a time; omit "
        "the option here"};
  }

  if (line.words.empty() && !line.flags.contains("check")) {
    return {
        Code::kInvalid,
        "--single requires a program, as in: dqlite-run --single --database FILE -- PROGRAM; omit it to run only the node"};
  }

  // The name has ended the options, and so is the first word.
  const bool has_separate_name = line.flags.contains("single") && line.words.size() > 1 &&
                                 codec::is_lock_name(line.words[0]) && line.last_option == "single" &&
                                 std::ranges::count(line.words, "--") != 0 && line.words[1].starts_with("--");
  if (!has_separate_name) return Status::ok();
  return {Code::kInvalid, "'" + line.words[0] +
                              "' follows --single; if it is the lock's name, write --single=" +
                              line.words[0] + "; if it is the program, put -- before it"};
}

}  // namespace

Result<std::optional<SingleOptions>> read_single_options(const CommandLine& line) {
  const bool has_name = line.values.contains("single");
  if (!has_name && !line.flags.contains("single")) {
    for (const char* name : {"takeover", "stop_timeout", "forward", "forward_to"}) {
      if (line.values.contains(name))
        return Status(Code::kInvalid, option_text(name) + " requires --single; add that option");
    }
    return std::optional<SingleOptions>();
  }
  DQLITE_TRY(check_single_program(line));

  SingleOptions options{has_name ? line.values.at("single") : codec::kDefaultLockName};
  if (!codec::is_lock_name(options.name)) {
    return Status(Code::kInvalid, "invalid --single '" + options.name + "': " + codec::kLockNameRule +
                                      ", as in --single=scheduler");
  }
  if (line.values.contains("takeover")) {
    DQLITE_TRY_VALUE(options.takeover_ms, read_duration(line, "takeover", codec::kMaxTakeoverMs / kHourMs));
  }
  if (line.values.contains("stop_timeout")) {
    DQLITE_TRY_VALUE(const uint32_t timeout_ms, read_duration(line, "stop_timeout", kMaxStopTimeoutHours));
    options.stop_timeout = std::chrono::milliseconds(timeout_ms);
  }
  if (line.values.contains("forward")) {
    DQLITE_TRY_VALUE(options.forward, read_forward(line, "forward"));
  }
  if (line.values.contains("forward_to")) {
    DQLITE_TRY_VALUE(options.forward_to, read_forward_to(line, options.forward));
  }
  return std::optional(options);
}

std::string describe(const SingleOptions& options) {
  std::string text = "The program would run only while this machine holds the lock '" + options.name + "'.";
  if (options.forward_to.is_set())
    return text + " Connections to " + options.forward.text() +
           " would be forwarded to it, wherever it runs.";
  if (options.forward.is_set())
    text += " Otherwise, connections to " + options.forward.text() + " would be forwarded.";
  return text;
}

}  // namespace dqlite::launcher
