#include "codec/options/settings.h"

#include <algorithm>
#include <cstdlib>

#include "codec/base/text/key_text.h"

namespace dqlite::codec {
namespace {

constexpr std::string_view kVariablePrefix = "dqlite_";

bool is_in_quotes(std::string_view text) {
  const bool has_quote = text.starts_with('"') || text.starts_with('\'');
  return has_quote && text.find(text.front(), 1) == text.size() - 1;
}

// Returns the name of an entry `NAME=VALUE` of the environment, trimmed and in lower case. Empty if it has no value.
std::string name_in_entry(std::string_view entry) {
  const size_t equals = entry.find('=');
  if (equals == std::string_view::npos) return "";
  return lower_case(std::string(trimmed(entry.substr(0, equals))));
}

}  // namespace

std::string lower_case(std::string text) {
  std::transform(text.begin(), text.end(), text.begin(),
                 [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; });
  return text;
}

std::string_view trimmed(std::string_view text) {
  constexpr std::string_view kByteOrderMark = "\ufeff";
  constexpr std::string_view kBlanks = " \t\r\n";
  if (text.starts_with(kByteOrderMark)) text.remove_prefix(kByteOrderMark.size());

  text.remove_prefix(std::min(text.find_first_not_of(kBlanks), text.size()));
  return text.substr(0, text.find_last_not_of(kBlanks) + 1);
}

std::string clean_value(std::string_view text) {
  text = trimmed(text);
  if (is_in_quotes(text)) text = trimmed(text.substr(1, text.size() - 2));
  return std::string(text);
}

Status check_stray_characters(std::string_view value) {
  if (is_in_quotes(value)) return {Code::kInvalid, "it has two pairs of quotes; remove one"};
  if (value.starts_with("\u201c") || value.starts_with("\u2018"))
    return {Code::kInvalid, "it has typographic quotes; use straight quotes, or none"};

  for (const std::string_view space : {"\u00a0", "\u200b", "\ufeff"}) {
    if (value.starts_with(space) || value.ends_with(space))
      return {Code::kInvalid, "it begins or ends with a no-break or zero-width space; type it again"};
  }
  return Status::ok();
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

Status check_environment(const char* const* environment) {
  for (const char* const* entry = environment; entry != nullptr && *entry != nullptr; entry++) {
    const std::string name = name_in_entry(*entry);
    const size_t prefix = name.find(kVariablePrefix);
    if (prefix == std::string::npos) continue;

    const std::string subject =
        "invalid name of " + variable_of(name.substr(prefix + kVariablePrefix.size()));
    if (name.starts_with("export "))
      return {Code::kInvalid, subject + ": it begins with 'export'; remove that word from the env file"};
    DQLITE_TRY(check_stray_characters(name).in(subject));
  }

  for (const auto& [name, value] : settings_in(environment)) {
    const std::string subject = "invalid " + variable_of(name);
    if (value.contains("\rDQLITE_"))
      return {Code::kInvalid, subject + ": it contains the next variable; save the env file with LF or CRLF"};
    DQLITE_TRY(check_stray_characters(value).in(subject));
  }
  return Status::ok();
}

}  // namespace dqlite::codec
