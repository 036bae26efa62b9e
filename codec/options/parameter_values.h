// The values that each parameter takes. The library checks a URI and the variables with this file, and the programs check their
// options. Addresses, moments and the existence of paths are left to the node. Inline, because the programs do not link vfs.
#pragma once

#include <algorithm>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "codec/base/status.h"
#include "codec/options/amounts.h"
#include "codec/options/parameters.h"
#include "codec/options/path_values.h"
#include "codec/page.h"

namespace dqlite::codec {

constexpr size_t kLongestUrl = 1000;
// Ends the refusal of a value in a URI or a variable, where a name such as `role` may be meant for the application.
constexpr const char* kRenameAdvice = "; if the name belongs to the application, rename it there";

struct Measure {
  std::span<const Unit> units;
  const char* examples;
};

inline constexpr Unit kCountUnits[] = {{"", 1}};
inline constexpr Unit kByteUnits[] = {{"", 1}, {"b", 1}, {"k", 1024}, {"kb", 1024}, {"kib", 1024}};
inline constexpr Measure kAsCount{kCountUnits, ""};
inline constexpr Measure kAsDuration{kTimeUnits, " (milliseconds), or with a unit: 500ms, 5s, 2min"};
inline constexpr Measure kAsBytes{kByteUnits, " (bytes), or with a unit: 4KB"};
inline constexpr Measure kAsMegabytes{kMegabytes, " (MB), or with a unit: 500MB, 2GB"};

struct NumericParameter {
  std::string_view name;
  int lowest;
  int highest;
  const Measure* measure;

  // Returns the value in the measure's smallest unit. Unset if `typed` is invalid.
  [[nodiscard]] std::optional<int> amount(const std::string& typed) const {
    if (name == "remove_after" && means_off(lower_case(typed))) return 0;
    return amount_of(typed, lowest, highest, measure->units);
  }
};

inline constexpr NumericParameter kNumericParameters[] = {
    {"timeout", 1, 3600000, &kAsDuration},
    {"commit_timeout", 1, 3600000, &kAsDuration},
    {"voters", 1, 99, &kAsCount},
    {"standbys", 0, 99, &kAsCount},
    {"grace", 1000, 86400000, &kAsDuration},
    {"weight", 0, 1000000, &kAsCount},
    {"clients", 0, 10000, &kAsCount},
    {"idle", 1, 86400000, &kAsDuration},
    {"remove_after", 1000, 21 * 86400000, &kAsDuration},
    {"file_delay", kDefaultFileDelayMs, kHighestFileDelayMs, &kAsDuration},
    {"page_size", static_cast<int>(kMinPageSize), static_cast<int>(kMaxPageSize), &kAsBytes},
    {"max_transaction", 1, kHighestTransactionMb, &kAsMegabytes}};

// Returns null for any other parameter.
inline const NumericParameter* numeric_parameter(std::string_view name) {
  const auto* found = std::ranges::find(kNumericParameters, name, &NumericParameter::name);
  return found == std::end(kNumericParameters) ? nullptr : found;
}

inline std::string mistake_in_number(const NumericParameter& parameter, const std::string& typed) {
  const std::optional<int> amount = parameter.amount(typed);
  if (!amount) {
    return "expected an integer from " + std::to_string(parameter.lowest) + " to " +
           std::to_string(parameter.highest) + parameter.measure->examples;
  }

  if (parameter.name == "page_size" && !is_page_size(static_cast<uint32_t>(*amount)))
    return "expected a power of two from 512 to 65536";
  return "";
}

// True if an empty value is valid. It turns `log` off, and removes the value of the others that the node remembers.
inline bool may_be_empty(std::string_view name) {
  return name == "advertise" || name == "url" || name == "failure_domain" || name == "log";
}

// Returns what is expected instead of `typed`, which is a clean_value() and not empty. Returns an empty text if the value is
// valid, or if `name` is no parameter.
inline std::string mistake_in_value(std::string_view name, const std::string& typed) {
  if (const NumericParameter* numeric = numeric_parameter(name)) return mistake_in_number(*numeric, typed);
  if (name == "log") return mistake_in_log(typed);

  const std::string word = lower_case(typed);
  const bool is_boolean =
      name == "may_host" || name == "plaintext" || name == "subdirectories" || name == "import";
  if (is_boolean && !means_on(word) && !means_off(word)) return "expected 1 or 0";
  if (name == "read" && word != "local" && word != "linearizable") return "expected local or linearizable";
  if (name == "on_delete" && word != "restore" && word != "drop") return "expected restore or drop";
  if (name == "unchecked_commit" && word != "exit" && word != "report") return "expected exit or report";
  if (name == "role" && word != "standby") return "expected standby; omit it for a member that may vote";

  if (name == "url" && (typed.size() > kLongestUrl || typed.find('\n') != std::string::npos))
    return "expected one line of at most " + std::to_string(kLongestUrl) + " bytes";
  if (name == "listen" && is_switch_word(word))
    return "expected an address, such as 127.0.0.1:9001; if it is omitted, a new node uses no network, and an "
           "existing node keeps its address";
  if ((name == "join" || name == "advertise") && is_switch_word(word))
    return "expected an address, such as 10.0.0.1:9001; give one, or omit it";
  return "";
}

}  // namespace dqlite::codec
