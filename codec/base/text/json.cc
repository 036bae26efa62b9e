#include "codec/base/text/json.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>

#include "codec/base/text/conversions.h"
#include "codec/base/text/utf8.h"

namespace dqlite::base {
namespace {

constexpr std::string_view kUnknownCharacter = "\xef\xbf\xbd";

std::string_view without_json_space(std::string_view json) {
  constexpr std::string_view kSpace = " \t\r\n";
  json.remove_prefix(std::min(json.find_first_not_of(kSpace), json.size()));
  return json.substr(0, json.find_last_not_of(kSpace) + 1);
}

// Splits `json` at each `separator` that is outside of all strings, arrays and objects.
std::vector<std::string_view> split_json(std::string_view json, char separator) {
  std::vector<std::string_view> parts;
  size_t begin = 0;
  int depth = 0;
  bool is_in_string = false;
  for (size_t i = 0; i < json.size(); i++) {
    const char c = json[i];
    if (c == '\\') i++;
    if (c == '"') is_in_string = !is_in_string;
    if (is_in_string) continue;

    if (c == '[' || c == '{') depth++;
    if (c == ']' || c == '}') depth--;
    if (c != separator || depth != 0) continue;

    parts.push_back(without_json_space(json.substr(begin, i - begin)));
    begin = i + 1;
  }
  // An empty part is invalid, so it also stands for one that is not closed.
  parts.push_back(is_in_string || depth != 0 ? "" : without_json_space(json.substr(begin)));
  return parts;
}

std::optional<std::vector<std::string_view>> read_json_list(std::string_view json, char open, char close) {
  json = without_json_space(json);
  if (!json.starts_with(open) || !json.ends_with(close)) return std::nullopt;

  const std::string_view items = without_json_space(json.substr(1, json.size() - 2));
  if (items.empty()) return std::vector<std::string_view>();

  std::vector<std::string_view> parts = split_json(items, ',');
  if (std::ranges::contains(parts, "")) return std::nullopt;
  return parts;
}

// Reads an escape without its backslash from the front of `json`, and appends its character to `text`. Returns false if it is malformed.
bool take_json_escape(std::string_view& json, std::string& text) {
  if (const size_t letter = std::string_view("\"\\/bfnrt").find(json.front()); letter != json.npos) {
    text += "\"\\/\b\f\n\r\t"[letter];
    json.remove_prefix(1);
    return true;
  }

  const std::optional<uint64_t> code = whole_number(json.substr(1, 4), 16);
  if (json.front() != 'u' || json.size() < 5 || !code) return false;

  if (*code < 0x80) text += static_cast<char>(*code);
  if (*code >= 0x80) text += kUnknownCharacter;
  json.remove_prefix(5);
  return true;
}

}  // namespace

std::string json_string(std::string_view text) {
  std::string json = "\"";
  while (!text.empty()) {
    const char c = text.front();
    const auto byte = static_cast<unsigned char>(c);
    const size_t length = utf8_length(text);
    if (c == '"' || c == '\\') {
      json += {'\\', c};
    } else if (byte < 0x20) {
      json += "\\u00" + hex_of_bytes({&byte, 1});
    } else {
      json += length == 0 ? kUnknownCharacter : text.substr(0, length);
    }
    text.remove_prefix(std::max<size_t>(length, 1));
  }
  return std::move(json) + '"';
}

std::string json_real(double value) {
  if (!std::isfinite(value)) return value < 0 ? "-9e999" : "9e999";
  const bool is_fixed = value == 0 || (std::fabs(value) >= 1e-4 && std::fabs(value) < 1e16);
  std::array<char, 32> digits{};
  const std::string text(digits.data(),
                         std::to_chars(digits.data(), digits.data() + digits.size(), value,
                                       is_fixed ? std::chars_format::fixed : std::chars_format::scientific)
                             .ptr);
  return text.find_first_of(".e") == std::string::npos ? text + ".0" : text;
}

std::optional<std::vector<std::string_view>> read_json_array(std::string_view json) {
  return read_json_list(json, '[', ']');
}

std::optional<std::map<std::string, std::string_view>> read_json_object(std::string_view json) {
  const std::optional<std::vector<std::string_view>> items = read_json_list(json, '{', '}');
  if (!items) return std::nullopt;

  std::map<std::string, std::string_view> members;
  for (const std::string_view item : *items) {
    const std::vector<std::string_view> parts = split_json(item, ':');
    const std::optional<std::string> name = read_json_string(parts.front());
    if (!name || parts.size() != 2 || parts.back().empty()) return std::nullopt;
    members[*name] = parts.back();
  }
  return members;
}

std::optional<std::string> read_json_string(std::string_view json) {
  if (!json.starts_with('"')) return std::nullopt;

  std::string text;
  for (json.remove_prefix(1); json.size() > 1 && json.front() != '"';) {
    const char c = json.front();
    json.remove_prefix(1);
    if (c != '\\') text += c;
    if (c == '\\' && !take_json_escape(json, text)) return std::nullopt;
  }
  if (json != "\"") return std::nullopt;
  return text;
}

}  // namespace dqlite::base
