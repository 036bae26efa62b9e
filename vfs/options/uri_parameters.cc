#include "vfs/options/uri_parameters.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>

#include "vfs/options/environment.h"
#include "vfs/options/parameter_names.h"
#include "vfs/options/path_values.h"
#include "vfs/options/similar_names.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {
namespace {

constexpr std::string_view kEssentialNames[] = {"listen", "join", "tls"};
// Ordinary words that are one letter away from `listen` or `join`.
constexpr std::string_view kWordsNearEssential[] = {"coin",   "loin",   "john",   "joint",
                                                    "listed", "lister", "glisten"};

constexpr Unit kCount[] = {{"", 1}};
constexpr Unit kBytes[] = {{"", 1}, {"b", 1}, {"k", 1024}, {"kb", 1024}, {"kib", 1024}};

bool is_known(std::string_view name) {
  return std::ranges::count(kParameterNames, name) != 0;
}

// Many applications have a `role` of their own, which deserves no warning.
bool is_role_of_application(std::string_view name, const std::string& value) {
  return name == "role" && lower_case(value) != "standby";
}

// The next functions take a value in lower case.
bool is_all_digits(std::string_view word) {
  return !word.empty() && word.find_first_not_of("0123456789") == word.npos;
}

bool is_decimal_number(std::string_view word) {
  return word.find_first_not_of("-0123456789.") == word.npos && std::ranges::count(word, '.') <= 1;
}

// True if `word` is one of the keywords, or a typo of one.
bool resembles(std::string_view word, std::initializer_list<std::string_view> keywords) {
  return std::ranges::any_of(keywords, [word](std::string_view keyword) {
    return edit_distance(word, keyword) <= keyword.size() / 3;
  });
}

bool resembles_boolean(std::string_view word) {
  return is_all_digits(word) || resembles(word, {"on", "off", "true", "false", "yes", "no"});
}

bool resembles_address(std::string_view word) {
  return word == "localhost" || (word.find_first_of(":.") != word.npos && !is_decimal_number(word));
}

bool resembles_restore(std::string_view word) {
  const bool is_time = is_all_digits(word.substr(0, 1)) && word.find_first_of("-:") != word.npos;
  return is_time || word.starts_with("p-") || word == "required" || resembles(word, {"latest", "none"});
}

// Takes the value as it was typed. A single word, such as `zip`, is a path only if it names a file.
bool resembles_archive(const std::string& value) {
  if (means_on(lower_case(value))) return false;
  return value.find_first_of("/.:~") != value.npos || ::access(value.c_str(), F_OK) == 0;
}

// Stricter than `resembles_archive`, because an application may have had a date or a URL in `restore_from`.
bool is_archive_location(const std::string& value) {
  const bool is_path =
      value.find('/') != value.npos && value.find("://") == value.npos && !is_all_digits(value.substr(0, 1));
  return is_path || value.starts_with("s3://") || ::access(value.c_str(), F_OK) == 0;
}

// Tells a misspelled `listen`, `join` or `tls` from a parameter of the application, such as `json=1`,
// `login=ann` or `ssl=false`.
bool is_severe_typo(std::string_view name, std::string_view meant, const std::string& value) {
  const std::string word = lower_case(value);
  if (!is_essential_parameter(meant) || word.empty() || means_off(word)) return false;
  if (meant == "tls") return true;
  // An address ends with a port or is numeric. A host name alone looks like any other word.
  const bool is_address = resembles_address(word) && word.find_first_of("@/") == std::string::npos &&
                          word.find_last_of("0123456789]") == word.size() - 1;
  const bool is_typo =
      edit_distance(without_entity(name), meant) <= 1 && std::ranges::count(kWordsNearEssential, name) == 0;
  return is_address || (is_typo && !means_on(word));
}

// Returns the essential parameter that a wrong separator has made part of `text`: `_fk=1;join=db1`. Empty if
// there is none.
std::string_view swallowed_parameter(const std::string& text) {
  const std::string word = lower_case(text);
  for (const std::string_view name : kEssentialNames) {
    for (const char separator : {';', '?', ',', ' '}) {
      if (word.find(separator + std::string(name) + "=") != std::string::npos) return name;
    }
  }
  return {};
}

}  // namespace

bool is_essential_parameter(std::string_view name) {
  return std::ranges::count(kEssentialNames, name) != 0;
}

// SQLite keeps names and values one after the other. `sqlite3_uri_parameter` finds only the first value of a
// name, so the value of a repeated name is read from after it.
UriParameters::UriParameters(const char* file_name) {
  std::vector<std::string_view> seen;
  for (int i = 0; const char* key = sqlite3_uri_key(file_name, i); i++) {
    const bool is_repeated = std::find(seen.begin(), seen.end(), key) != seen.end();
    const char* value = is_repeated ? key + std::strlen(key) + 1 : sqlite3_uri_parameter(file_name, key);
    seen.emplace_back(key);
    const std::string name = lower_case(std::string(trimmed(key)));
    std::string cleaned = clean_value(value == nullptr ? "" : value);
    if (!is_role_of_application(name, cleaned) || !swallowed_parameter(cleaned).empty())
      parameters_.push_back({name, std::move(cleaned), name == key});
  }
}

void UriParameters::add(const Settings& variables) {
  for (const auto& [name, value] : variables) {
    // Only a similar name is noticed, below: many programs have variables that begin with DQLITE_.
    if (find(name) || is_role_of_application(name, value)) continue;
    parameters_.push_back({name, value, true});
    variables_.insert(name);
  }
}

Status UriParameters::invalid(const std::string& name, const std::string& value,
                              const std::string& problem) const {
  return {Code::kInvalid, name + "=" + value + source_of(name, variables_.contains(name)) + problem};
}

std::vector<std::string> UriParameters::inexact_names() const {
  std::vector<std::string> names;
  for (const Parameter& parameter : parameters_) {
    if (!parameter.is_exact) names.push_back(parameter.name);
  }
  return names;
}

void UriParameters::drop_inexact(std::string_view name) {
  std::erase_if(parameters_, [name](const Parameter& each) { return each.name == name && !each.is_exact; });
}

// A URI that an earlier release has opened must still open, so every new parameter needs a line here. `log` accepts
// any value. `tls` is always ours, because a node must not run unencrypted by mistake.
bool UriParameters::is_foreign(const Parameter& parameter) const {
  const std::string& name = parameter.name;
  const std::string word = lower_case(parameter.value);
  if (name == "url") return word.size() > kLongestUrl || word.find('\n') != word.npos;
  if (name == "subdirectories")
    return !means_on(word) && !means_off(word) && swallowed_parameter(word).empty();
  if (name == "remove_after")
    return !find("role") && !means_off(word) && !amount_of(word, 1000, kLongestRemoveAfterMs, kTimeUnits);
  if (name == "file_delay")
    return !amount_of(word, kDefaultFileDelayMs, kHighestFileDelayMs, kTimeUnits) &&
           swallowed_parameter(word).empty();
  if (word.find('=') != word.npos) return false;  // a wrong separator, which hides another parameter
  if (name == "commit_timeout") return !is_all_digits(word.substr(0, 1));
  if (name == "plaintext") return !resembles_boolean(word) && !find("tls");
  if (name == "advertise") return means_on(word) || means_off(word);
  if (name == "http") return !word.empty() && !resembles_boolean(word) && !resembles_address(word);
  if (name == "may_host") return !resembles_boolean(word);
  if (name == "on_delete") return !resembles(word, {"restore", "drop"});
  // If `archive` or `restore` has a value for dqlite, both are parameters of dqlite.
  if (name == "archive")
    return !means_off(word) && !resembles_archive(parameter.value) &&
           !resembles_restore(lower_case(find("restore").value_or("")));
  if (name == "restore_from") return !means_off(word) && !is_archive_location(parameter.value);
  return name == "restore" && !resembles_restore(word) && !resembles_archive(find("archive").value_or("")) &&
         !is_archive_location(find("restore_from").value_or(""));
}

// The warning has no values, because those of an application may be secret.
std::string UriParameters::drop_foreign() {
  std::vector<Parameter> kept;
  std::string names;
  for (const Parameter& parameter : parameters_) {
    if (is_foreign(parameter)) {
      names += (names.empty() ? "" : ", ") + parameter.name + "=";
    } else {
      kept.push_back(parameter);
    }
  }
  parameters_ = std::move(kept);
  if (names.empty()) return "";
  return "ignored " + names +
         " in the URI: dqlite cannot use the value; correct it, or rename the parameter if it belongs to the application";
}

UriParameters UriParameters::only(std::string_view name) const {
  UriParameters copy = *this;
  std::erase_if(copy.parameters_, [name](const Parameter& each) { return each.name != name; });
  return copy;
}

// A name in lower case comes before others, and so does its value: existing URIs rely on that.
std::optional<std::string> UriParameters::find(std::string_view name) const {
  const Parameter* found = nullptr;
  for (const Parameter& parameter : parameters_) {
    if (parameter.name != name || (found != nullptr && !parameter.is_exact)) continue;
    if (found == nullptr || !found->is_exact) found = &parameter;
  }
  if (found == nullptr) return std::nullopt;
  return found->value;
}

Result<std::optional<std::string>> UriParameters::text(const std::string& name) const {
  std::optional<std::string> value = find(name);
  if (!value || !value->empty()) return value;
  return invalid(name, "", " is empty; set a value or omit the parameter");
}

Result<std::optional<int>> UriParameters::measure(const std::string& name, int lowest, int highest,
                                                  std::span<const Unit> units, const char* examples) const {
  DQLITE_TRY_VALUE(const std::optional<std::string> text, this->text(name));
  if (!text) return std::optional<int>();
  const std::string& typed = *text;
  if (const std::optional<int> amount = amount_of(typed, lowest, highest, units)) return amount;
  return invalid(
      name, typed,
      ": expected an integer from " + std::to_string(lowest) + " to " + std::to_string(highest) + examples);
}

Result<std::optional<int>> UriParameters::number(const std::string& name, int lowest, int highest) const {
  return measure(name, lowest, highest, kCount, "");
}

Result<std::optional<bool>> UriParameters::boolean(const std::string& name) const {
  DQLITE_TRY_VALUE(const std::optional<std::string> text, this->text(name));
  if (!text) return std::optional<bool>();
  const std::string word = lower_case(*text);
  if (means_on(word) || means_off(word)) return std::optional(means_on(word));
  return invalid(name, *text, ": expected 1 or 0");
}

Result<std::optional<int>> UriParameters::duration_ms(const std::string& name, int lowest,
                                                      int highest) const {
  return measure(name, lowest, highest, kTimeUnits, " (milliseconds), or with a unit: 500ms, 5s, 2min");
}

Result<std::optional<int>> UriParameters::size_bytes(const std::string& name, int lowest, int highest) const {
  return measure(name, lowest, highest, kBytes, " (bytes), or with a unit: 4KB");
}

Result<std::optional<int>> UriParameters::size_mb(const std::string& name, int lowest, int highest) const {
  return measure(name, lowest, highest, kMegabytes, " (MB), or with a unit: 500MB, 2GB");
}

ParameterMistake UriParameters::find_mistake() const {
  ParameterMistake first;
  for (const Parameter& parameter : parameters_) {
    ParameterMistake mistake = parameter_error_of(parameter);
    if (mistake.is_severe) return mistake;
    if (first.message.empty()) first = std::move(mistake);
  }
  return first;
}

ParameterMistake UriParameters::parameter_error_of(const Parameter& parameter) const {
  const std::string& name = parameter.name;
  const std::string typed = name + "=" + parameter.value;
  const bool is_variable = variables_.contains(name);
  // dqlite-run sets these. The search for similar names would take a tenth of each open.
  if (is_variable && (name.starts_with("run_") || name == "extension" || name == "watched")) return {};

  const std::string_view swallowed = is_variable ? "" : swallowed_parameter(typed);
  if (!swallowed.empty() && !find(swallowed) && without_entity(name) != swallowed) {
    // A URL may have a query of its own.
    return {"'" + typed + "' is parsed as one parameter; put & before " + std::string(swallowed) + "=",
            name != "url"};
  }
  if (!is_known(name)) {
    const std::string_view meant = nearest_parameter(name);
    if (meant.empty()) return {};
    return {is_variable
                ? "unknown variable " + variable_of(name) + "; did you mean " + variable_of(meant) + "?"
                : "unknown parameter '" + name + "'; did you mean '" + std::string(meant) + "'?",
            is_severe_typo(name, meant, parameter.value)};
  }
  const std::string first = *find(name);
  if (parameter.value == first) {
    const std::string problem = name == "log" ? mistake_in_log(first) : "";
    return {problem.empty() ? "" : invalid(name, first, ": " + problem).message()};
  }
  return {"duplicate parameter '" + name + "', with the values '" + first + "' and '" + parameter.value +
              "'; remove one of them",
          is_essential_parameter(name)};
}

std::string UriParameters::sign_of_lost_vfs() const {
  for (const Parameter& parameter : parameters_) {
    const std::string_view name = without_entity(parameter.name);
    const std::string typed = parameter.name + "=" + parameter.value;
    const std::string word = lower_case(typed);
    const bool is_misspelled = edit_distance(name, "vfs") <= 2 && lower_case(parameter.value) == "dqlite";
    const bool is_inside = word.find("vfs=dqlite") != std::string::npos || word.starts_with("vfs:dqlite");
    if (is_misspelled || is_inside) return "SQLite does not find vfs=dqlite in its URI";
    for (const std::string_view meant : {name, swallowed_parameter(typed)}) {
      if (meant == "listen" || meant == "join")
        return "its URI has " + std::string(meant) + "=, but not vfs=dqlite";
    }
  }
  return "";
}

}  // namespace dqlite::vfs
