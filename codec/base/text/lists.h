// Joins and splits lists in texts. Pure.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

namespace dqlite::base {

// Appends `item`, after `separator` unless `list` is empty.
inline void append_item(std::string& list, std::string_view item, std::string_view separator = ", ") {
  if (!list.empty()) list += separator;
  list += item;
}

template <typename Items, typename TextOf = std::identity>
std::string join(const Items& items, std::string_view separator = ", ", TextOf text_of = {}) {
  std::string list;
  for (const auto& item : items) append_item(list, std::invoke(text_of, item), separator);
  return list;
}

// Returns the parts of `text` between any of the characters in `separators`, without the empty ones.
inline std::vector<std::string> parts_of(std::string_view text, std::string_view separators) {
  std::vector<std::string> parts;
  for (size_t at = 0; (at = text.find_first_not_of(separators, at)) != std::string_view::npos;) {
    at += parts.emplace_back(text.substr(at, text.find_first_of(separators, at) - at)).size();
  }
  return parts;
}

// Returns a text such as "a.db, b.db and 7 more", which is empty if there are no items.
template <typename Items, typename NameOf = std::identity>
std::string name_list(const Items& items, size_t max_names, NameOf name_of = {}) {
  std::string list;
  size_t count = 0;
  for (const auto& item : items) {
    if (count == max_names) return list + " and " + std::to_string(items.size() - count) + " more";

    if (count++ != 0) list += ", ";
    list += std::invoke(name_of, item);
  }
  return list;
}

}  // namespace dqlite::base
