#include "vfs/options/uri_parameters.h"

#include <algorithm>
#include <cstring>

#include "codec/options/parameters.h"
#include "codec/options/settings.h"
#include "codec/options/similar_names.h"
#include "vfs/options/environment.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {
namespace {

constexpr std::string_view kEssentialNames[] = {"listen", "join", "tls"};
// Ordinary words that are one letter away from `listen` or `join`.
constexpr std::string_view kWordsNearEssential[] = {"coin",   "loin",   "john",   "joint",
                                                    "listed", "lister", "glisten"};

constexpr const char* kCommitTimeoutAdvice =
    "; if the value is meant for the driver or the application, add commit_timeout=5s, or set "
    "DQLITE_COMMIT_TIMEOUT=5s";

bool is_essential_parameter(std::string_view name) {
  return std::ranges::contains(kEssentialNames, name);
}

// The next two functions take a value in lower case.
bool is_decimal_number(std::string_view word) {
  return word.find_first_not_of("-0123456789.") == word.npos && std::ranges::count(word, '.') <= 1;
}

bool resembles_address(std::string_view word) {
  return word == "localhost" || (word.find_first_of(":.") != word.npos && !is_decimal_number(word));
}

// Tells a misspelled `listen`, `join` or `tls` from a parameter of the application, such as `json=1`,
// `login=ann` or `ssl=false`.
bool is_severe_typo(std::string_view name, std::string_view meant, const std::string& value) {
  const std::string word = codec::lower_case(value);
  if (!is_essential_parameter(meant) || word.empty() || codec::means_off(word)) return false;
  if (meant == "tls") return true;
  // An address ends with a port or is numeric. A host name alone looks like any other word.
  const bool is_address = resembles_address(word) && word.find_first_of("@/") == std::string::npos &&
                          word.find_last_of("0123456789]") == word.size() - 1;
  const bool is_typo = codec::edit_distance(codec::without_entity(name), meant) <= 1 &&
                       !std::ranges::contains(kWordsNearEssential, name);
  return is_address || (is_typo && !codec::means_on(word));
}

// Returns the essential parameter that a wrong separator has made part of `text`: `_fk=1;join=db1`. Empty if
// there is none.
std::string_view swallowed_parameter(const std::string& text) {
  const std::string word = codec::lower_case(text);
  for (const std::string_view name : kEssentialNames) {
    for (const char separator : {';', '?', ',', ' '}) {
      if (word.contains(separator + std::string(name) + "=")) return name;
    }
  }
  return {};
}

}  // namespace

// SQLite keeps names and values one after the other. `sqlite3_uri_parameter` finds only the first value of a
// name, so the value of a repeated name is read from after it.
UriParameters::UriParameters(const char* file_name) {
  std::vector<std::string_view> seen;
  int exact_names = 0;
  for (int i = 0; const char* key = sqlite3_uri_key(file_name, i); i++) {
    const bool is_repeated = std::find(seen.begin(), seen.end(), key) != seen.end();
    const char* value = is_repeated ? key + std::strlen(key) + 1 : sqlite3_uri_parameter(file_name, key);
    seen.emplace_back(key);

    // The manual's spelling comes first, because another one, such as `Timeout`, may be a driver's.
    const std::string name = codec::lower_case(std::string(codec::trimmed(key)));
    const auto place = name == key ? parameters_.begin() + exact_names++ : parameters_.end();
    parameters_.insert(place, {name, codec::clean_value(value == nullptr ? "" : value)});
  }
}

void UriParameters::add(const codec::Settings& variables) {
  for (const auto& [name, value] : variables) {
    // Only a similar name is noticed, below: many programs have variables that begin with DQLITE_.
    if (find(name)) continue;
    parameters_.push_back({name, value});
    variables_.insert(name);
  }
}

Status UriParameters::invalid(const std::string& name, const std::string& value,
                              const std::string& problem) const {
  return {Code::kInvalid, name + "=" + value + source_of(name, variables_.contains(name)) + problem};
}

std::optional<std::string> UriParameters::find(std::string_view name) const {
  const auto found = std::ranges::find(parameters_, name, &Parameter::name);
  if (found == parameters_.end()) return std::nullopt;
  return found->value;
}

Result<codec::ParameterValues> UriParameters::values() const {
  codec::ParameterValues values;
  for (const Parameter& each : parameters_) {
    const parameter::Declaration* declared = parameter::find(each.name);
    if (declared == nullptr) {
      DQLITE_TRY(check_unknown(each));
      continue;
    }

    // With `commit_timeout`, a `timeout` is the driver's, which may have another form.
    if (declared == &parameter::kTimeout && find(parameter::kCommitTimeout.name)) continue;

    DQLITE_TRY(check_value(*declared, each.value));
    if (!values.text(*declared)) values.set(*declared, each.value);  // the first of several values counts
  }
  return values;
}

Status UriParameters::check_value(const parameter::Declaration& declared, const std::string& value) const {
  const std::string name(declared.name);
  if (value.empty() && declared.may_be_empty) return Status::ok();
  if (value.empty()) return invalid(name, "", " is empty; set a value or omit the parameter");
  if (const Status clean = codec::check_stray_characters(value); !clean.is_ok())
    return invalid(name, "", ": " + clean.message());

  const std::string mistake = codec::mistake_in_value(declared, value);
  if (mistake.empty()) return Status::ok();

  const bool is_too_long_to_show = declared.type == parameter::Type::kLine;
  const bool may_be_drivers = &declared == &parameter::kTimeout && codec::lacks_unit(declared, value);
  const char* advice = may_be_drivers ? kCommitTimeoutAdvice : codec::kRenameAdvice;
  return invalid(name, is_too_long_to_show ? "" : value, ": " + mistake + advice);
}

// With only a warning, nothing would be archived. A word without a slash may be the application's, as in `archived=1`.
Status UriParameters::check_unknown(const Parameter& unknown) const {
  // Otherwise a `join` or `tls` that was pasted with an invisible space would be ignored.
  DQLITE_TRY(codec::check_stray_characters(unknown.name).in("invalid name of a URI parameter"));

  const std::string_view archive = parameter::kArchive.name;
  const bool has_location = unknown.value.contains('/');
  if (!has_location || codec::nearest_parameter(unknown.name) != archive || find(archive))
    return Status::ok();
  return {Code::kInvalid, unknown_name(unknown.name, archive)};
}

std::string UriParameters::unknown_name(const std::string& name, std::string_view meant) const {
  if (variables_.contains(name))
    return formatted("unknown variable {}; did you mean {}?", codec::variable_of(name),
                     codec::variable_of(meant));
  return formatted("unknown parameter '{}'; did you mean '{}'?", name, meant);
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
  if (!swallowed.empty() && !find(swallowed) && codec::without_entity(name) != swallowed) {
    // A URL may have a query of its own.
    return {formatted("'{}' is parsed as one parameter; put & before {}=", typed, swallowed), name != "url"};
  }
  if (parameter::find(name) == nullptr) {
    const std::string meant = codec::nearest_parameter(name);
    if (meant.empty()) return {};
    return {unknown_name(name, meant), is_severe_typo(name, meant, parameter.value)};
  }
  const std::string first = *find(name);
  if (parameter.value == first) return {};
  return {formatted("duplicate parameter '{}', with the values '{}' and '{}'; remove one of them", name,
                    first, parameter.value),
          is_essential_parameter(name)};
}

std::string UriParameters::sign_of_lost_vfs() const {
  for (const Parameter& parameter : parameters_) {
    const std::string_view name = codec::without_entity(parameter.name);
    const std::string typed = parameter.name + "=" + parameter.value;
    const std::string word = codec::lower_case(typed);
    const bool is_misspelled =
        codec::edit_distance(name, "vfs") <= 2 && codec::lower_case(parameter.value) == "dqlite";
    const bool is_inside = word.contains("vfs=dqlite") || word.starts_with("vfs:dqlite");
    if (is_misspelled || is_inside) return "SQLite does not find vfs=dqlite in its URI";
    for (const std::string_view meant : {name, swallowed_parameter(typed)}) {
      if (meant == "listen" || meant == "join")
        return "its URI has " + std::string(meant) + "=, but not vfs=dqlite";
    }
  }
  return "";
}

}  // namespace dqlite::vfs
