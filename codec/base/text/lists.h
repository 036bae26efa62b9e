// Shortens a list of names for a message. Any thread.
#pragma once

#include <functional>
#include <string>

namespace dqlite::base {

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
