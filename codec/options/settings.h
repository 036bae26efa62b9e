// Reads settings as env files, YAML, Windows editors and people leave them. URI parameters, variables and the
// options of dqlite-run all pass through here, so that a value means the same in each. Any thread.
//
// These are inline functions, because dqlite-run uses them without linking this module.
#pragma once

#include <algorithm>
#include <cstdlib>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "codec/base/text/key_text.h"
#include "codec/options/parameters.h"

namespace dqlite::codec {

// Removes white space at both ends, and the invisible characters that editors and web pages add in UTF-8: byte
// order mark, no-break space and zero-width space.
inline std::string_view trimmed(std::string_view text) {
  constexpr std::string_view kBlanks[] = {" ", "\t", "\r", "\n", "\xEF\xBB\xBF", "\xC2\xA0", "\xE2\x80\x8B"};
  for (size_t before = 0; before != text.size();) {
    before = text.size();
    for (const std::string_view blank : kBlanks) {
      if (text.starts_with(blank)) text.remove_prefix(blank.size());
      if (text.ends_with(blank)) text.remove_suffix(blank.size());
    }
  }
  return text;
}

// Returns a value without white space and quotes around it. A second call changes nothing.
inline std::string clean_value(std::string_view text) {
  constexpr std::pair<std::string_view, std::string_view> kQuotes[] = {
      {"\"", "\""}, {"'", "'"}, {"\xE2\x80\x9C", "\xE2\x80\x9D"}, {"\xE2\x80\x98", "\xE2\x80\x99"}};
  text = trimmed(text);
  for (size_t before = 0; before != text.size();) {
    before = text.size();
    for (const auto& [open, close] : kQuotes) {
      const size_t both = open.size() + close.size();
      if (text.size() >= both && text.starts_with(open) &&
          text.find(close, open.size()) == text.size() - close.size())
        text = trimmed(text.substr(open.size(), text.size() - both));
    }
  }
  return std::string(text);
}

// Replaces a leading `~` by the home directory, which Docker and systemd do not do. Without HOME it stays.
inline std::string with_home(const std::string& path) {
  const char* home = path == "~" || path.starts_with("~/") ? ::secure_getenv("HOME") : nullptr;
  return home != nullptr && *home != 0 ? home + path.substr(1) : path;
}

// Values by the name of the parameter in lower case: `listen` for DQLITE_LISTEN, `database` for DQLITE_DATABASE.
using Settings = std::map<std::string, std::string>;

// Returns what the variables DQLITE_* say. A name that is written as in the manual takes precedence over other spellings of it.
// An empty variable counts as none. DQLITE_ARCHIVE_KEY is the exception, because a secret that a deployment has failed to fill in
// must not turn encryption off.
inline Settings settings_in(const char* const* environment) {
  constexpr std::string_view kExport = "export ";
  constexpr std::string_view kPrefix = "dqlite_";
  Settings exact;
  Settings others;
  for (; environment != nullptr && *environment != nullptr; environment++) {
    const std::string_view variable = *environment;
    const size_t equals = variable.find('=');
    if (equals == std::string_view::npos) continue;
    std::string name = lower_case(std::string(trimmed(variable.substr(0, equals))));
    if (name.starts_with(kExport)) name = std::string(trimmed(name.substr(kExport.size())));
    if (!name.starts_with(kPrefix)) continue;
    name.erase(0, kPrefix.size());
    std::string_view value = variable.substr(equals + 1);
    if (name == "tls" && base::is_key_text(value)) value = base::kKeyInVariable;
    // The path of a database may contain " # ", so path_values.h looks at the file system first.
    if (name != "database") value = value.substr(0, std::min(value.find(" # "), value.find("\t# ")));
    (variable.substr(0, equals) == variable_of(name) ? exact : others).emplace(name, clean_value(value));
  }
  exact.merge(others);
  std::erase_if(exact,
                [](const auto& setting) { return setting.second.empty() && setting.first != "archive_key"; });
  return exact;
}

}  // namespace dqlite::codec
