#include "extension/programs/files/tree/pattern_advice.h"

#include <fnmatch.h>
#include <unistd.h>

#include <algorithm>
#include <deque>
#include <optional>

#include "codec/base/text/quoting.h"
#include "codec/options/path_values.h"

namespace dqlite::launcher::files {
namespace {

using Patterns = std::vector<std::string>;

// Without a limit, a pattern with many braces would expand exponentially.
constexpr int kMaxCorrectionSteps = 200;
constexpr const char* kWildcardRemedy =
    "give one shell pattern per option, with the wildcards *, ? and [...]";

struct PatternMistake {
  const char* cause;
  Patterns equivalents{};                // they may have further mistakes
  const char* remedy = kWildcardRemedy;  // applies if there are no equivalents
};

bool has_form(const std::string& pattern, std::initializer_list<const char*> forms) {
  return std::ranges::any_of(forms,
                             [&](const char* form) { return ::fnmatch(form, pattern.c_str(), 0) == 0; });
}

bool exists_in_roots(const std::string& path, const std::vector<Root>& roots) {
  return std::ranges::any_of(roots, [&](const Root& root) {
    const std::string prefix = root.path + "/";
    return ::access((path.starts_with(prefix) ? path : prefix + path).c_str(), F_OK) == 0;
  });
}

// Splits at the separators that are neither escaped nor in brackets. The parts may be empty, and have no outer spaces.
Patterns split_pattern(const std::string& pattern, std::string_view separators) {
  Patterns parts(1);
  bool is_in_brackets = false;
  for (const char c : pattern) {
    if (c == '[' || c == ']') is_in_brackets = c == '[';

    if (separators.find(c) != std::string_view::npos && !is_in_brackets && !parts.back().ends_with('\\')) {
      parts.emplace_back();
    } else if (c != ' ' || !parts.back().empty()) {
      parts.back() += c;
    }
  }
  for (std::string& part : parts) part.erase(part.find_last_not_of(' ') + 1);
  return parts;
}

std::optional<PatternMistake> regex_mistake(const std::string& pattern) {
  static constexpr std::pair<std::string_view, const char*> kTranslations[] = {
      {".*", "*"},      {".+", "?*"}, {"\\.", "."}, {"\\d+", "[0-9]*"},
      {"\\d", "[0-9]"}, {"(", "{"},   {"|", ","},   {")", "}"}};
  if (!has_form(pattern, {"^?*", R"(*.[*+]\\.*)", R"(*\\d[+{]*)", "*.*[!$]$"})) return std::nullopt;

  PatternMistake mistake{"it is not read as a regular expression"};
  if (has_form(pattern, {"*|*"}) && !has_form(pattern, {"*(*|*)*"})) return mistake;

  std::string_view rest = pattern;
  if (rest.starts_with('^')) rest.remove_prefix(1);
  if (rest.ends_with('$')) rest.remove_suffix(1);
  if (rest.starts_with(".*/")) return mistake;

  std::string glob = has_form(pattern, {R"(\\.*)", ".[!*+]*"}) ? "*" : "";
  while (!rest.empty()) {
    const auto* known =
        std::ranges::find_if(kTranslations, [&](const auto& each) { return rest.starts_with(each.first); });
    if (known != std::end(kTranslations)) {
      glob += known->second;
      rest.remove_prefix(known->first.size());
      continue;
    }

    if (rest.find_first_of("\\*+?{^$") == 0) return mistake;
    glob += rest.front();
    rest.remove_prefix(1);
  }
  if (has_form(pattern, {"^*[!$*/]"})) glob += '*';
  if (!has_form(glob, {"*{*"}) || has_form(glob, {"*,*"})) mistake.equivalents = {glob};
  return mistake;
}

std::optional<PatternMistake> group_mistake(const std::string& pattern, char opening, const char* separator,
                                            char closing) {
  const size_t end = pattern.find(closing);
  const size_t begin = pattern.rfind(opening, end);
  if (end == std::string::npos || begin == std::string::npos) return std::nullopt;

  Patterns choices = split_pattern(pattern.substr(begin + 1, end - begin - 1), separator);
  if (choices.size() < 2) return std::nullopt;

  for (std::string& choice : choices) choice.insert(0, pattern, 0, begin).append(pattern, end + 1);
  return PatternMistake{"alternatives are not expanded", choices};
}

// Ordinary names have separators too, as in "Crash Reports", "Smith, John" and "*,v".
std::optional<PatternMistake> list_mistake(const std::string& pattern, const std::vector<Root>& roots) {
  const auto is_suffix_pattern = [](const std::string& part) {
    return has_form(part, {R"(\*.?*)", R"(*/\*.?*)"});
  };
  const auto is_complete = [&](const std::string& part) {
    return is_suffix_pattern(part) || has_form(part, {"*/", R"(*/\*)"}) || exists_in_roots(part, roots);
  };

  for (const char* separators : {",;|\n", " \t"}) {
    Patterns parts = split_pattern(pattern, separators);
    if (parts.size() < 2 || std::ranges::count(parts, "*") != 0) continue;

    std::erase(parts, "");
    if (parts.empty()) continue;
    if (pattern.find(' ') == std::string::npos || is_suffix_pattern(parts.front()) ||
        std::ranges::all_of(parts, is_complete))
      return PatternMistake{"it is read as one pattern, not as a list", parts};
  }
  return std::nullopt;
}

// A final ** works, because an excluded directory is excluded with its contents.
std::optional<PatternMistake> depth_mistake(std::string pattern) {
  if (has_form(pattern, {R"(?*/\*\*)"})) pattern.erase(pattern.size() - 3);
  if (!has_form(pattern, {R"(\*\*/?*)", R"(*/\*\*[!/]*)", R"(*/\*\*/?*)"})) return std::nullopt;

  const size_t stars = pattern.starts_with("**/") ? 0 : pattern.find("/**") + 1;
  const std::string head = pattern.substr(0, stars);
  const std::string tail = pattern.substr(stars + (pattern[stars + 2] == '/' ? 3 : 1));
  const bool is_any_name = has_form(head, {"", "/", "./"}) && !has_form(tail, {"*/?*"});
  if (is_any_name) return PatternMistake{"** matches only one directory level", {tail}};

  return PatternMistake{"** matches only one directory level, so each depth needs its own pattern",
                        {head + tail, head + "*/" + tail, head + "*/*/" + tail}};
}

// A leading slash also anchors a pattern, so "/tmp" and "/tmp/cache" may mean paths that the program has yet to create.
std::optional<PatternMistake> absolute_mistake(const std::string& pattern, const std::vector<Root>& roots) {
  if (pattern.starts_with("~/") && codec::with_home(pattern) != pattern)
    return PatternMistake{"~ is not expanded", {codec::with_home(pattern)}};

  const auto is_parent = [&](const Root& root) { return pattern.starts_with(root.path + "/"); };
  if (!has_form(pattern, {"/?*/?*"}) || std::ranges::any_of(roots, is_parent)) return std::nullopt;

  const std::string two_levels = pattern.substr(0, pattern.find('/', pattern.find('/', 1) + 1));
  if (::access(two_levels.c_str(), F_OK) != 0 || exists_in_roots(two_levels, roots)) return std::nullopt;

  PatternMistake mistake{"it is not below a directory of --files",
                         {},
                         "give a path within such a directory, such as data/cache, or omit the option"};
  const std::string resolved = codec::without_links(pattern);
  for (const Root& root : roots) {
    const std::string directory = codec::without_links(root.path) / "";
    if (resolved.starts_with(directory) && resolved != directory)
      mistake.equivalents = {root.path + "/" + resolved.substr(directory.size())};
  }
  return mistake;
}

std::optional<PatternMistake> first_mistake(const std::string& pattern, const std::vector<Root>& roots) {
  if (exists_in_roots(pattern, roots)) return std::nullopt;

  const bool is_quoted =
      has_form(pattern, {"'?*'", "\"?*\""}) && std::ranges::count(pattern, pattern[0]) == 2;
  if (is_quoted)
    return PatternMistake{"the quotes are read as part of the name", {pattern.substr(1, pattern.size() - 2)}};
  if (pattern.starts_with('!'))
    return PatternMistake{"! does not negate a pattern",
                          {},
                          "name only what is to be left out, or write \\! for that character"};

  if (auto mistake = regex_mistake(pattern)) return mistake;
  if (auto mistake = group_mistake(pattern, '{', ",", '}')) return mistake;
  if (auto mistake = group_mistake(pattern, '(', "|", ')')) return mistake;
  if (auto mistake = list_mistake(pattern, roots)) return mistake;
  if (auto mistake = depth_mistake(pattern)) return mistake;
  return absolute_mistake(pattern, roots);
}

std::string remedy_for(const std::string& typed, const std::vector<Root>& roots) {
  Patterns corrected;
  std::deque<std::string> pending{typed};
  for (int step = 0; !pending.empty() && step < kMaxCorrectionSteps; step++) {
    const std::string pattern = std::move(pending.front());
    pending.pop_front();

    if (const std::optional<PatternMistake> mistake = first_mistake(pattern, roots)) {
      if (mistake->equivalents.empty()) return mistake->remedy;
      pending.insert(pending.begin(), mistake->equivalents.begin(), mistake->equivalents.end());
    } else if (!pattern.empty() && std::ranges::count(corrected, pattern) == 0) {
      corrected.push_back(pattern);
    }
  }
  if (!pending.empty() || corrected.empty()) return kWildcardRemedy;

  std::string remedy = "write";
  for (const std::string& pattern : corrected) remedy += " --files-exclude " + base::shell_word(pattern);
  return remedy;
}

}  // namespace

std::string pattern_warning(const std::string& pattern, const std::vector<Root>& roots) {
  const std::optional<PatternMistake> mistake = first_mistake(pattern, roots);
  if (!mistake) return "";

  return "--files-exclude " + base::shell_word(pattern) + " may miss files: " + mistake->cause + "; " +
         remedy_for(pattern, roots);
}

}  // namespace dqlite::launcher::files
