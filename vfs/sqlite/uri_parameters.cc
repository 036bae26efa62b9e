#include "vfs/sqlite/uri_parameters.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cstring>
#include <numeric>

#include "vfs/sqlite/parameter_names.h"
#include "vfs/sqlite/sqlite_api.h"

namespace dqlite::vfs {
namespace {

constexpr const auto& kNames = kParameterNames;

// Too many words of SQLite and of drivers are two letters away from these names, such as `vfs` and `uri`.
constexpr std::string_view kShortNames[] = {"tls", "url", "http", "log"};
constexpr std::string_view kMistakenForTls[] = {"tsl", "lts", "ssl", "tlss", "ttls", "mtls"};

constexpr UriParameters::Unit kCount[] = {{"", 1}};
constexpr UriParameters::Unit kTimes[] = {{"", 1},      {"ms", 1},      {"s", 1000},    {"sec", 1000},
                                          {"m", 60000}, {"min", 60000}, {"h", 3600000}, {"d", 86400000}};
constexpr UriParameters::Unit kBytes[] = {{"", 1}, {"b", 1}, {"k", 1024}, {"kb", 1024}, {"kib", 1024}};
constexpr UriParameters::Unit kMegabytes[] = {{"", 1},       {"m", 1},       {"mb", 1},
                                              {"mib", 1},    {"g", 1024},    {"gb", 1024},
                                              {"gib", 1024}, {"t", 1 << 20}, {"tb", 1 << 20}};

bool is_known(std::string_view name) {
  return std::find(kNames.begin(), kNames.end(), name) != kNames.end();
}

std::string trimmed(std::string_view text) {
  constexpr std::string_view kSpaces = " \t\r\n";
  const size_t begin = text.find_first_not_of(kSpaces);
  if (begin == std::string_view::npos) return "";
  return std::string(text.substr(begin, text.find_last_not_of(kSpaces) - begin + 1));
}

// Returns the number of letters to insert, remove or replace (Levenshtein distance).
size_t distance(std::string_view a, std::string_view b) {
  std::vector<size_t> row(b.size() + 1);
  std::iota(row.begin(), row.end(), size_t{0});
  for (size_t i = 0; i < a.size(); i++) {
    size_t diagonal = row[0];
    row[0] = i + 1;
    for (size_t j = 0; j < b.size(); j++) {
      const size_t replaced = diagonal + (a[i] == b[j] ? 0 : 1);
      diagonal = row[j + 1];
      row[j + 1] = std::min({replaced, row[j] + 1, diagonal + 1});
    }
  }
  return row.back();
}

// Returns the parameter that was probably meant; empty if none is similar. Names that begin with an
// underscore, such as `_timeout`, belong to drivers for Go.
std::string_view nearest(std::string_view name) {
  constexpr std::string_view kEscapedSeparator = "amp;";  // a URI from an XML file has `&amp;`
  if (name.starts_with(kEscapedSeparator)) name.remove_prefix(kEscapedSeparator.size());
  if (name.starts_with('_') || name.size() < 3) return {};
  if (std::ranges::count(kMistakenForTls, name) != 0) return "tls";
  const auto remoteness = [name](std::string_view known) {
    return name != known && std::ranges::count(kShortNames, known) != 0 ? SIZE_MAX : distance(name, known);
  };
  const std::string_view found = std::ranges::min(kNames, {}, remoteness);
  return remoteness(found) <= 2 ? found : std::string_view();
}

}  // namespace

const char* UriParameters::misspelt_vfs(const char* file_name) {
  for (int i = 0; const char* key = sqlite3_uri_key(file_name, i); i++) {
    if (std::string_view(key) == "vfs" || distance(lower_case(trimmed(key)), "vfs") > 2) continue;
    if (lower_case(trimmed(sqlite3_uri_parameter(file_name, key))) == "dqlite") return key;
  }
  return nullptr;
}

// SQLite keeps names and values one after the other. `sqlite3_uri_parameter` finds only the first value of a
// name, so the value of a repeated name is read from after it.
UriParameters::UriParameters(const char* file_name) {
  std::vector<std::string_view> seen;
  for (int i = 0; const char* key = sqlite3_uri_key(file_name, i); i++) {
    const bool is_repeated = std::find(seen.begin(), seen.end(), key) != seen.end();
    const char* value = is_repeated ? key + std::strlen(key) + 1 : sqlite3_uri_parameter(file_name, key);
    seen.emplace_back(key);
    const std::string name = lower_case(trimmed(key));
    parameters_.push_back({name, trimmed(value == nullptr ? "" : value), name == key});
  }
}

void UriParameters::add(const std::vector<EnvironmentVariable>& variables) {
  for (const EnvironmentVariable& variable : variables) {
    // Only a similar name is noticed, below: many programs have variables that begin with DQLITE_.
    if (find(variable.parameter)) continue;
    parameters_.push_back({variable.parameter, trimmed(variable.value), true, true});
  }
}

void UriParameters::keep_exact_names() {
  std::erase_if(parameters_, [](const Parameter& parameter) { return !parameter.is_exact; });
}

std::string UriParameters::place_of(std::string_view name) const {
  for (const Parameter& parameter : parameters_) {
    if (parameter.name == name && parameter.is_variable)
      return " in the environment (" + variable_of(name) + ")";
  }
  return " in the URI";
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

Result<std::optional<std::string>> UriParameters::text(std::string_view name) const {
  std::optional<std::string> value = find(name);
  if (!value || !value->empty()) return value;
  return Status(Code::kInvalid,
                std::string(name) + "=" + place_of(name) + " is empty: give it a value, or leave it out");
}

Result<std::optional<int>> UriParameters::measure(std::string_view name, int lowest, int highest,
                                                  std::span<const Unit> units, const char* examples) const {
  const Result<std::optional<std::string>> text = this->text(name);
  if (!text) return text.status();
  if (!*text) return std::optional<int>();
  const std::string& typed = **text;
  const char* const typed_end = typed.data() + typed.size();
  int64_t value = 0;
  const auto [end, error] = std::from_chars(typed.data(), typed_end, value);
  const std::string unit = lower_case(trimmed({end, typed_end}));
  const auto known =
      std::find_if(units.begin(), units.end(), [&unit](const Unit& each) { return each.name == unit; });
  if (error == std::errc() && known != units.end() && value >= 0 && value <= highest) {
    value *= known->factor;
    if (value >= lowest && value <= highest) return std::optional<int>(static_cast<int>(value));
  }
  return Status(Code::kInvalid, std::string(name) + "=" + typed + place_of(name) +
                                    ": expected a whole number from " + std::to_string(lowest) + " to " +
                                    std::to_string(highest) + examples);
}

Result<std::optional<int>> UriParameters::number(std::string_view name, int lowest, int highest) const {
  return measure(name, lowest, highest, kCount, "");
}

Result<std::optional<bool>> UriParameters::boolean(std::string_view name) const {
  const Result<std::optional<std::string>> text = this->text(name);
  if (!text) return text.status();
  if (!*text) return std::optional<bool>();
  const std::string word = lower_case(**text);
  if (means_on(word) || means_off(word)) return std::optional(means_on(word));
  return Status(Code::kInvalid, std::string(name) + "=" + **text + place_of(name) + ": expected 1 or 0");
}

Result<std::optional<int>> UriParameters::duration_ms(std::string_view name, int lowest, int highest) const {
  return measure(name, lowest, highest, kTimes, " (milliseconds), or with a unit: 500ms, 5s, 2min");
}

Result<std::optional<int>> UriParameters::size_bytes(std::string_view name, int lowest, int highest) const {
  return measure(name, lowest, highest, kBytes, " (bytes), or with a unit: 4KB");
}

Result<std::optional<int>> UriParameters::size_mb(std::string_view name, int lowest, int highest) const {
  return measure(name, lowest, highest, kMegabytes, " (MB), or with a unit: 500MB, 2GB");
}

std::string UriParameters::doubt() const {
  for (const Parameter& parameter : parameters_) {
    std::string doubt = doubt_of(parameter);
    if (!doubt.empty()) return doubt;
  }
  return "";
}

std::string UriParameters::doubt_of(const Parameter& parameter) const {
  const std::string& name = parameter.name;
  if (!is_known(name)) {
    const std::string_view meant = nearest(name);
    if (meant.empty()) return "";
    if (parameter.is_variable) {
      return "the environment has " + variable_of(name) + ": is " + variable_of(meant) + " meant?";
    }
    return "'" + name + "=' is no parameter: is '" + std::string(meant) + "=' meant?";
  }
  const std::string first = *find(name);
  if (parameter.value == first) return "";
  return name + "= stands there twice, as '" + first + "' and as '" + parameter.value +
         "': keep the right one";
}

}  // namespace dqlite::vfs
