#include "codec/options/similar_names.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "codec/options/parameters.h"
#include "codec/options/settings.h"

namespace dqlite::codec {
namespace {

constexpr std::string_view kMistakenForTls[] = {"tsl", "lts", "ssl", "tlss", "ttls", "mtls"};

// A name that only lacks its end or its folders, or has more folders, counts as one mistake.
size_t mistakes_in(const std::string& typed, const std::string& name) {
  constexpr size_t kShortestBeginning = 3;
  if (name == "tls" && std::ranges::contains(kMistakenForTls, typed)) return 1;

  const size_t distance = edit_distance(typed, name);
  const bool is_part = (typed.size() >= kShortestBeginning && name.starts_with(typed)) ||
                       name.ends_with("/" + typed) || typed.ends_with("/" + name) ||
                       typed.starts_with(name + "?") || typed.starts_with(name + ",") ||
                       typed.substr(0, typed.rfind('.')) == name.substr(0, name.rfind('.'));
  return is_part ? std::min<size_t>(distance, 1) : distance;
}

// `word` is in lower case.
std::string nearest_within(size_t most_mistakes, const std::string& word,
                           const std::vector<std::string>& names) {
  const auto remoteness = [&word](const std::string& name) {
    const std::string lower = lower_case(name);
    return std::pair(mistakes_in(word, lower), edit_distance(word, lower));
  };
  const auto nearest = std::ranges::min_element(names, {}, remoteness);
  return nearest != names.end() && remoteness(*nearest).first <= most_mistakes ? *nearest : "";
}

bool may_be_misspelling(std::string_view name, const parameter::Declaration& declared) {
  if (&declared == &parameter::kTls && std::ranges::contains(kMistakenForTls, name)) return true;

  // Each open gets here with the names of its driver. The lengths rule out most parameters at no cost.
  const size_t extra_letters =
      std::max(name.size(), declared.name.size()) - std::min(name.size(), declared.name.size());
  return extra_letters <= declared.most_typos && edit_distance(name, declared.name) <= declared.most_typos;
}

}  // namespace

size_t edit_distance(std::string_view a, std::string_view b) {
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

std::string nearest_name(const std::string& typed, const std::vector<std::string>& names) {
  const size_t most_mistakes = std::clamp<size_t>((typed.size() + 1) / 3, 1, 3);
  return nearest_within(most_mistakes, lower_case(typed), names);
}

std::string nearest_parameter(std::string_view name) {
  name = without_entity(name);
  // Names that begin with an underscore, such as `_timeout`, belong to drivers for Go.
  if (name.starts_with('_') || name.size() < 3) return "";
  if (name == "vfs") return "";  // every open has it, and should not pay for the search

  std::vector<std::string> candidates;
  for (const parameter::Declaration* declared : parameter::kAll) {
    if (may_be_misspelling(name, *declared)) candidates.emplace_back(declared->name);
  }
  return nearest_within(SIZE_MAX, std::string(name), candidates);
}

std::string_view without_entity(std::string_view name) {
  constexpr std::string_view kEntity = "amp;";
  return name.starts_with(kEntity) ? name.substr(kEntity.size()) : name;
}

}  // namespace dqlite::codec
