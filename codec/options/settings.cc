#include "codec/options/settings.h"

#include <algorithm>
#include <cstdlib>

#include "codec/base/text/key_text.h"

namespace dqlite::codec {
namespace {

constexpr std::string_view kVariablePrefix = "dqlite_";

// Returns the name of an entry `NAME=VALUE` of the environment, trimmed and in lower case. Empty if it has no value.
std::string name_in_entry(std::string_view entry) {
  const size_t equals = entry.find('=');
  if (equals == std::string_view::npos) return "";
  constexpr std::string_view kExport = "export ";
  const std::string name = lower_case(std::string(trimmed(entry.substr(0, equals))));
  return name.starts_with(kExport) ? std::string(trimmed(name.substr(kExport.size()))) : name;
}

}  // namespace

std::string lower_case(std::string text) {
  std::transform(text.begin(), text.end(), text.begin(),
                 [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; });
  return text;
}

std::string_view trimmed(std::string_view text) {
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

std::string clean_value(std::string_view text) {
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

bool means_on(std::string_view word) {
  return word == "1" || word == "on" || word == "true" || word == "yes";
}

bool means_off(std::string_view word) {
  return word == "0" || word == "off" || word == "false" || word == "no";
}

bool is_switch_word(std::string_view word) {
  return word == "none" || (word.size() > 1 && (means_on(word) || means_off(word)));
}

std::string with_home(const std::string& path) {
  const char* home = path == "~" || path.starts_with("~/") ? ::secure_getenv("HOME") : nullptr;
  return home != nullptr && *home != 0 ? home + path.substr(1) : path;
}

std::string variable_of(std::string_view name) {
  std::string variable = "DQLITE_";
  for (const char c : name) variable += c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c;
  return variable;
}

Settings settings_in(const char* const* environment) {
  Settings exact;
  Settings others;
  for (; environment != nullptr && *environment != nullptr; environment++) {
    const std::string_view entry = *environment;
    std::string name = name_in_entry(entry);
    if (!name.starts_with(kVariablePrefix)) continue;
    name.erase(0, kVariablePrefix.size());

    std::string_view value = entry.substr(entry.find('=') + 1);
    if (name == "tls" && base::is_key_text(value)) value = base::kKeyInVariable;
    // The path of a database may contain " # ", so path_values.h looks at the file system first.
    if (name != "database") value = value.substr(0, std::min(value.find(" # "), value.find("\t# ")));

    const bool is_exact = entry.starts_with(variable_of(name) + "=");
    (is_exact ? exact : others).emplace(name, clean_value(value));
  }

  exact.merge(others);
  std::erase_if(exact,
                [](const auto& setting) { return setting.second.empty() && setting.first != "archive_key"; });
  return exact;
}

}  // namespace dqlite::codec
