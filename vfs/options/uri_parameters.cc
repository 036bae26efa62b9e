#include "vfs/options/uri_parameters.h"

#include <algorithm>
#include <array>
#include <cstring>

#include "vfs/options/parameter_names.h"
#include "vfs/options/similar_names.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {
namespace {

constexpr std::string_view kEssentialNames[] = {"listen", "join", "tls"};

constexpr Unit kCount[] = {{"", 1}};
constexpr Unit kBytes[] = {{"", 1}, {"b", 1}, {"k", 1024}, {"kb", 1024}, {"kib", 1024}};
constexpr Unit kMegabytes[] = {{"", 1},      {"m", 1},      {"mb", 1},      {"mib", 1},     {"g", 1024},
                               {"gb", 1024}, {"gib", 1024}, {"t", 1 << 20}, {"tb", 1 << 20}};

bool is_known(std::string_view name) {
  return std::ranges::count(kParameterNames, name) != 0;
}

// Tells a misspelled `listen`, `join` or `tls` from a parameter of the application, such as `json=1`,
// `login=ann` or `ssl=false`.
bool is_severe_typo(std::string_view name, std::string_view meant, const std::string& value) {
  const std::string word = lower_case(value);
  if (!is_essential_parameter(meant) || word.empty() || means_off(word)) return false;
  if (meant == "tls") return true;
  // An address ends with a port or is numeric. A host name alone looks like any other word.
  const bool is_address = word.find_first_of(":.") != std::string::npos &&
                          word.find_first_of("@/") == std::string::npos &&
                          word.find_last_of("0123456789]") == word.size() - 1;
  return is_address || (edit_distance(without_entity(name), meant) <= 1 && !means_on(word));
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
    parameters_.push_back({name, clean_value(value == nullptr ? "" : value), name == key});
  }
}

void UriParameters::add(const Settings& variables) {
  for (const auto& [name, value] : variables) {
    // Only a similar name is noticed, below: many programs have variables that begin with DQLITE_.
    if (find(name)) continue;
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
  if (parameter.value == first) return {};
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
