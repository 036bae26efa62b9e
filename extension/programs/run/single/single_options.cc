#include "extension/programs/run/single/single_options.h"

#include <algorithm>
#include <cstdlib>

#include "codec/base/net/address.h"
#include "codec/base/text/lists.h"
#include "codec/cluster_lock.h"
#include "codec/options/amounts.h"
#include "codec/options/settings.h"

namespace dqlite::launcher {
namespace {

constexpr int kHourMs = 3600 * 1000;
constexpr int kMaxStopTimeoutHours = 24;

Result<uint32_t> read_duration(const CommandLine& line, const char* option, int max_hours) {
  const std::string& typed = line.values.at(option);
  // A number alone would count as milliseconds, where most users mean seconds.
  const std::optional<int> milliseconds = codec::amount_with_unit(
      typed, codec::kMinTakeoverMs, max_hours * kHourMs, codec::Measure::kMilliseconds);
  if (milliseconds) return static_cast<uint32_t>(*milliseconds);
  return Status(Code::kInvalid,
                formatted("invalid {} '{}': expected a whole number with a unit from 1s to {}h, as in {} 10s",
                          option_text(option), typed, max_hours, option_text(option)));
}

// Returns the options that `typed` may mean: "--forward 80:8000" for "80:localhost:8000" or "80->8000/tcp".
std::string suggest_forward(std::string_view typed) {
  std::vector<std::string> ports;
  for (const std::string& word : base::parts_of(typed, ":,;=->/ ")) {
    if (base::parse_host_and_port(word)) ports.push_back(word);
  }
  if (ports.empty() || ports.size() % 2 != 0 || ports[0] == ports[1]) ports = {"8080", "8000"};

  std::string options;
  for (size_t index = 0; index < ports.size(); index += 2)
    options += (index == 0 ? "--forward " : " --forward ") + ports[index] + ":" + ports[index + 1];
  return options;
}

// True if the relay of `rule` would take the port of the program of `other`.
bool takes_program_port(const ForwardRule& rule, const ForwardRule& other) {
  if (!rule.is_mapped() || !other.is_mapped() || rule.listen.port != other.program.port) return false;
  return rule.listen.is_wildcard() || rule.listen.is_loopback();
}

// The node and the relay of --forward, or the program, would take the port from each other.
Status check_port_of_node(const CommandLine& line, const base::Address& address, const std::string& invalid) {
  for (const char* name : {"listen", "http"}) {
    if (!line.values.contains(name)) continue;

    const std::string& typed = line.values.at(name);
    base::Address node = base::parse_host_and_port(typed).value_or(base::Address{});
    if (!node.is_set() && std::string_view(name) == "listen") node = {typed, base::kDefaultPort};

    const bool is_other_host = !address.host.empty() && !node.host.empty() && address.host != node.host;
    if (node.port != address.port || is_other_host) continue;
    return {Code::kInvalid, invalid + "the node uses that port for " + option_text(name) +
                                "; give a free port and then the program's, as in --forward 8080:8000"};
  }
  return Status::ok();
}

Result<ForwardRule> read_forward_rule(const CommandLine& line, const std::string& typed,
                                      const std::vector<ForwardRule>& earlier) {
  const std::string invalid = "invalid --forward '" + typed + "': ";
  const std::optional<ForwardRule> rule = parse_forward_rule(typed);
  if (!rule) {
    return Status(Code::kInvalid, invalid +
                                      "expected [HOST:]PORT:PROGRAM_PORT, once for each TCP port, as in " +
                                      suggest_forward(typed));
  }
  DQLITE_TRY(check_port_of_node(line, rule->listen, invalid));
  DQLITE_TRY(check_port_of_node(line, rule->program, invalid));

  if (takes_program_port(*rule, *rule)) {
    const std::string port = std::to_string(rule->program.port);
    return Status(Code::kInvalid,
                  formatted("{}dqlite-run and the program cannot both listen on that port; use two ports, as "
                            "in --forward {}{}; to keep your clients' port, move the program to another one, "
                            "or without --files DIR give --forward {}",
                            invalid, port == "8080" ? "8000:" : "8080:", port, port));
  }
  for (const ForwardRule& other : earlier) {
    if (rule->listen.overlaps(other.listen) || takes_program_port(*rule, other) ||
        takes_program_port(other, *rule)) {
      return Status(
          Code::kInvalid,
          invalid +
              "another --forward uses that port; give each its own ports, as in --forward 8080:8000 --forward 2525:2500");
    }
  }
  return *rule;
}

Result<std::vector<ForwardRule>> read_forward(const CommandLine& line) {
  // The list of the ports is part of each lock request.
  constexpr size_t kMaxPorts = 32;

  const std::vector<std::string>& values = line.lists.at("forward");
  if (values.size() > kMaxPorts)
    return Status(Code::kInvalid,
                  "too many --forward options: the limit is 32; use a load balancer that checks /active");
  if (line.last_option == "forward" && !line.words.empty() && parse_forward_rule(line.words[0])) {
    return Status(Code::kInvalid, "'" + line.words[0] + "' follows the value of --forward; write " +
                                      suggest_forward(values.back() + " " + line.words[0]));
  }

  std::vector<ForwardRule> rules;
  for (const std::string& typed : values) {
    DQLITE_TRY_VALUE(ForwardRule rule, read_forward_rule(line, typed, rules));
    rules.push_back(std::move(rule));
  }
  return rules;
}

Status apply_forward_to(const CommandLine& line, std::vector<ForwardRule>& rules) {
  if (rules.size() != 1 || !rules[0].shares_port()) {
    return {
        Code::kInvalid,
        "--forward-to requires --forward with a single port; omit it, and put the program's port last, as in --forward 8080:8000"};
  }

  const std::string& typed = line.values.at("forward_to");
  const std::string invalid = "invalid --forward-to '" + typed + "': ";
  const std::optional<ForwardRule> parsed = parse_forward_rule(typed);
  if (!parsed || parsed->is_mapped())
    return {Code::kInvalid, invalid + "expected PORT or HOST:PORT, as in --forward-to 3000"};
  DQLITE_TRY(check_port_of_node(line, parsed->program, invalid));
  if (parsed->program.port == rules[0].listen.port) {
    return {
        Code::kInvalid,
        "--forward and --forward-to have the same port; give --forward another one, or omit --forward-to"};
  }

  rules[0].form = ForwardRule::Form::kDirect;
  rules[0].program = parsed->program;
  return Status::ok();
}

Status apply_forward_as_remote(const CommandLine& line, std::vector<ForwardRule>& rules) {
  const bool is_flag = line.flags.contains("forward_as_remote");
  const bool has_value = line.values.contains("forward_as_remote");
  if (!is_flag && !has_value) return Status::ok();

  if (std::ranges::none_of(rules, &ForwardRule::is_mapped))
    return {Code::kInvalid,
            "--forward-as-remote requires --forward with two ports, as in --forward 8080:8000"};

  const std::string typed = has_value ? line.values.at("forward_as_remote") : "on";
  if (codec::means_on(codec::lower_case(typed))) return Status::ok();
  if (!codec::means_off(codec::lower_case(typed)))
    return {Code::kInvalid, "invalid --forward-as-remote '" + typed + "': expected on or off"};
  if (is_flag) return {Code::kInvalid, "--forward-as-remote is given twice, as on and as off; give it once"};

  for (ForwardRule& rule : rules) rule.is_remote = false;
  return Status::ok();
}

Result<HealthCheck> read_health_check(const CommandLine& line, const std::vector<ForwardRule>& rules) {
  const std::string& typed = line.values.at("health_check");
  const std::string invalid = "invalid --health-check: ";  // the value may contain a password or a key
  Result<HealthCheck> check = HealthCheck::parse(typed);
  if (!check.is_ok()) return Status(Code::kInvalid, invalid + check.status().message());
  if (!check_port_of_node(line, {.port = check->address.port}, invalid).is_ok())
    return Status(Code::kInvalid, invalid + "that is the node's port; give the program's");

  for (const ForwardRule& rule : rules) {
    if (rule.shares_port() || rule.listen.port != check->address.port ||
        rule.program.port == rule.listen.port)
      continue;
    return Status(Code::kInvalid, invalid +
                                      "dqlite-run itself listens on that port; give the program's port, " +
                                      std::to_string(rule.program.port));
  }
  return check;
}

Status read_health_options(const CommandLine& line, SingleOptions& options) {
  if (line.values.contains("health_check")) {
    DQLITE_TRY_VALUE(options.health_check, read_health_check(line, options.forward));
  }

  HealthLimits& limits = options.health_limits;
  for (const auto& [name, limit] :
       {std::pair("health_timeout", &limits.timeout), {"health_start_period", &limits.start_period}}) {
    if (!line.values.contains(name)) continue;
    if (!options.health_check)
      return {Code::kInvalid, option_text(name) + " requires --health-check; add that option"};

    const std::string& typed = line.values.at(name);
    const bool is_zero = limit == &limits.start_period && (typed == "0" || typed == "0s");
    DQLITE_TRY_VALUE(const uint32_t time_ms,
                     is_zero ? Result<uint32_t>(0U) : read_duration(line, name, kMaxStopTimeoutHours));
    *limit = std::chrono::milliseconds(time_ms);
  }
  return Status::ok();
}

Result<bool> is_switched_off(const CommandLine& line, const std::string& name) {
  if (!line.lists.contains(name) || !std::ranges::contains(line.lists.at(name), kOffValue)) return false;
  if (line.lists.at(name).size() == 1) return true;
  return Status(Code::kInvalid, option_text(name) + " off cannot be combined with another " +
                                    option_text(name) + "; omit one of them");
}

Status read_files_options(const CommandLine& line, SingleOptions& options) {
  DQLITE_TRY_VALUE(options.is_files_off, is_switched_off(line, "files"));
  if (line.lists.contains("files") && !options.is_files_off) options.files = line.lists.at("files");

  for (const auto& [name, list] :
       {std::pair("files_exclude", &options.files_exclude), {"accept_loss", &options.accept_loss}}) {
    if (!line.lists.contains(name)) continue;
    if (options.files.empty())
      return {Code::kInvalid, option_text(name) + " requires --files DIR; add that option"};
    *list = line.lists.at(name);
  }
  return Status::ok();
}

Status check_single_program(const CommandLine& line) {
  // A process has one fence, so the child of a replaced instance could commit with that of a second lock.
  if (std::getenv("DQLITE_RUN_FENCE") != nullptr && !line.flags.contains("check") &&
      !line.flags.contains("tool")) {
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
                                 std::ranges::contains(line.words, "--") && line.words[1].starts_with("--");
  if (!has_separate_name) return Status::ok();
  return {Code::kInvalid, formatted("'{}' follows --single; if it is the lock's name, write --single={}; if "
                                    "it is the program, put -- before it",
                                    line.words[0], line.words[0])};
}

}  // namespace

Result<std::optional<SingleOptions>> read_single_options(const CommandLine& line) {
  const bool has_name = line.values.contains("single");
  if (!has_name && !line.flags.contains("single")) {
    for (const std::string_view name : kSingleOptionNames) {
      if (name != "accept_loss" && line.values.contains(std::string(name)))
        return Status(Code::kInvalid, option_text(name) + " requires --single; add that option");
    }
    if (line.flags.contains("forward_as_remote"))
      return Status(Code::kInvalid, "--forward-as-remote requires --single; add that option");
    return std::optional<SingleOptions>();
  }
  DQLITE_TRY(check_single_program(line));

  SingleOptions options{has_name ? line.values.at("single") : codec::kDefaultLockName};
  if (!codec::is_lock_name(options.name)) {
    return Status(Code::kInvalid, formatted("invalid --single '{}': {}, as in --single=scheduler",
                                            options.name, codec::kLockNameRule));
  }
  if (codec::is_connection_lock(options.name)) {
    return Status(
        Code::kInvalid,
        formatted(
            "invalid --single '{}': names that begin with '{}' belong to dqlite_lock(); choose another name",
            options.name, codec::kConnectionLockPrefix));
  }
  if (line.values.contains("takeover")) {
    DQLITE_TRY_VALUE(options.takeover_ms, read_duration(line, "takeover", codec::kMaxTakeoverMs / kHourMs));
  }
  if (line.values.contains("stop_timeout")) {
    DQLITE_TRY_VALUE(const uint32_t timeout_ms, read_duration(line, "stop_timeout", kMaxStopTimeoutHours));
    options.stop_timeout = std::chrono::milliseconds(timeout_ms);
  }
  DQLITE_TRY_VALUE(options.is_forward_off, is_switched_off(line, "forward"));
  if (line.values.contains("forward") && !options.is_forward_off) {
    DQLITE_TRY_VALUE(options.forward, read_forward(line));
  }
  if (line.values.contains("forward_to")) DQLITE_TRY(apply_forward_to(line, options.forward));
  DQLITE_TRY(apply_forward_as_remote(line, options.forward));
  DQLITE_TRY(read_health_options(line, options));
  DQLITE_TRY(read_files_options(line, options));
  return std::optional(options);
}

std::string describe(const SingleOptions& options) {
  std::string text = "The program would run only while this machine holds the lock '" + options.name + "'.";
  for (const ForwardRule& rule : options.forward) {
    text += " Connections to " + rule.listen.text() + " would be forwarded to its port " +
            std::to_string(rule.program.port);
    text += rule.shares_port() ? " while it runs elsewhere." : ", wherever it runs.";
  }
  for (const std::string& directory : options.files)
    text += " The files in " + directory + " would be replicated.";
  if (options.is_files_off) text += " No files would be replicated besides the database.";
  if (options.health_check) {
    text += formatted(" It would be moved or restarted if its port {} fails the health check for {} s.",
                      options.health_check->address.port,
                      options.health_limits.timeout / std::chrono::seconds(1));
  }
  return text;
}

}  // namespace dqlite::launcher
