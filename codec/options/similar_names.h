// Recognizes misspelt names of parameters and variables. Pure functions. They are inline, because the programs do not link vfs.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <numeric>
#include <string_view>
#include <vector>

#include "codec/options/parameters.h"

namespace dqlite::codec {

// Too many words of SQLite and of drivers are two letters away from these names, such as `vfs` and `uri`.
inline constexpr std::string_view kShortNames[] = {"tls", "url", "http", "log", "role"};
// Ordinary words are two letters away from these names, such as `active`, `keystore` and `restart`.
inline constexpr std::string_view kCommonNames[] = {"archive", "restore", "restore_from", "remove_after",
                                                    "file_delay"};
inline constexpr std::string_view kMistakenForTls[] = {"tsl", "lts", "ssl", "tlss", "ttls", "mtls"};

// Returns how many letters must be inserted, removed, replaced, or swapped with a neighbour.
inline size_t edit_distance(std::string_view a, std::string_view b) {
  std::vector<size_t> row(b.size() + 1);
  std::iota(row.begin(), row.end(), size_t{0});
  std::vector<size_t> previous = row;
  std::vector<size_t> before_previous = row;
  for (size_t i = 0; i < a.size(); i++) {
    before_previous.swap(previous);
    previous.swap(row);
    row[0] = i + 1;
    for (size_t j = 0; j < b.size(); j++) {
      row[j + 1] = std::min({previous[j] + (a[i] == b[j] ? 0 : 1), previous[j + 1] + 1, row[j] + 1});
      if (i > 0 && j > 0 && a[i] == b[j - 1] && a[i - 1] == b[j])
        row[j + 1] = std::min(row[j + 1], before_previous[j - 1] + 1);
    }
  }
  return row.back();
}

// Returns `name` without the "amp;" that it has if the URI was copied from an XML or HTML file.
inline std::string_view without_entity(std::string_view name) {
  constexpr std::string_view kEntity = "amp;";
  return name.starts_with(kEntity) ? name.substr(kEntity.size()) : name;
}

// Returns the parameter that `name`, in lower case, was probably meant to be; empty if none is similar.
inline std::string_view nearest_parameter(std::string_view name) {
  name = without_entity(name);
  // Names that begin with an underscore, such as `_timeout`, belong to drivers for Go.
  if (name.starts_with('_') || name.size() < 3) return {};
  if (name == "vfs") return {};  // every open has it, and should not pay for the search
  if (std::ranges::count(kMistakenForTls, name) != 0) return "tls";
  const auto remoteness = [name](std::string_view known) {
    const size_t distance = edit_distance(name, known);
    const bool is_other_word = (distance > 0 && std::ranges::count(kShortNames, known) != 0) ||
                               (distance > 1 && std::ranges::count(kCommonNames, known) != 0);
    return is_other_word ? SIZE_MAX : distance;
  };
  const std::string_view found = std::ranges::min(kParameterNames, {}, remoteness);
  return remoteness(found) <= 2 ? found : std::string_view();
}

}  // namespace dqlite::codec
