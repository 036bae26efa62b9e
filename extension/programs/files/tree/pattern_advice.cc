#include "extension/programs/files/tree/pattern_advice.h"

#include <fnmatch.h>
#include <unistd.h>

#include <algorithm>

#include "codec/base/text/quoting.h"

namespace dqlite::launcher::files {
namespace {

bool has_form(const std::string& pattern, std::initializer_list<const char*> forms) {
  return std::ranges::any_of(forms,
                             [&](const char* form) { return ::fnmatch(form, pattern.c_str(), 0) == 0; });
}

// Returns the part of `pattern` from the slash after the path of a root, or all of it if it begins with no root.
std::string without_root(const std::string& pattern, const std::vector<Root>& roots) {
  for (const Root& root : roots) {
    if (pattern.starts_with(root.path + "/")) return pattern.substr(root.path.size());
  }
  return pattern;
}

// Replaces each character that is escaped or in brackets with a letter, because the user has meant it literally.
std::string mask_literals(std::string pattern) {
  bool is_in_brackets = false;
  for (size_t i = 0; i < pattern.size(); i++) {
    const char c = pattern[i];
    if (c == '\\' && i + 1 < pattern.size()) {
      pattern[++i] = 'x';
    } else if (c == '[' || c == ']') {
      is_in_brackets = c == '[';
    } else if (is_in_brackets) {
      pattern[i] = 'x';
    }
  }
  return pattern;
}

// Ordinary names have separators too, as in "Crash Reports", "Smith, John", "*,v" and a full path such as /srv/app/a,b.
bool is_list(const std::string& masked, bool is_full_path) {
  if (has_form(masked, {"*\n*", R"(*\*.?*[,;| ]\*.?*)", "*[,;|]/*", "*/[,;| ]*", R"(*/\*[ ]*/*)"}))
    return true;
  if (is_full_path || has_form(masked, {"* *", R"(\*[,;|]*)", R"(*[,;|]\*)"})) return false;
  return has_form(masked, {"*[,;|]*"});
}

// Returns null if the pattern has none of the known forms.
const char* foreign_syntax_of(const std::string& pattern, bool is_full_path) {
  if (has_form(pattern, {"^?*", R"(*.[*+]\\.*)", R"(*\\d[+{]*)", R"(*.*[!$\\]$)"}))
    return "a regular expression";

  const std::string masked = mask_literals(pattern);
  if (masked.starts_with('!')) return "negation with !";
  if (masked.starts_with("~/")) return "~ for the home directory";
  if (has_form(masked, {"*{*,*}*", "*(*|*)*"})) return "a group of alternatives";
  // A final ** works, because an excluded directory is excluded with its contents.
  if (has_form(masked, {R"(\*\*/?*)", R"(*/\*\*[!/]*)", R"(*/\*\*/?*)"})) return "** for any depth";
  if (is_list(masked, is_full_path)) return "a list";
  return nullptr;
}

bool is_in_a_root(const std::string& path, const std::vector<Root>& roots) {
  return std::ranges::any_of(
      roots, [&](const Root& root) { return ::access((root.path + "/" + path).c_str(), F_OK) == 0; });
}

}  // namespace

Status check_pattern_syntax(const std::string& pattern, const std::vector<Root>& roots) {
  const std::string relative = without_root(pattern, roots);
  const char* syntax = foreign_syntax_of(relative, relative != pattern);
  if (syntax == nullptr) return Status::ok();

  return {Code::kInvalid, formatted("invalid --files-exclude {}: {} is not supported; give one shell pattern "
                                    "per option, with the wildcards *, ? and [...]. A name such as '*.log' "
                                    "matches at any depth, and \\ makes the next character literal",
                                    base::shell_word(pattern), syntax)};
}

std::string pattern_warning(const std::string& pattern, const std::vector<Root>& roots) {
  // "logs, cache" is not refused, because it may be one name.
  const std::string first_word = pattern.substr(0, pattern.find_first_of(", "));
  if (!first_word.empty() && is_in_a_root(first_word, roots) && !is_in_a_root(pattern, roots))
    return "--files-exclude " + base::shell_word(pattern) +
           " may miss files: it is read as one pattern, not as a list; repeat the option for each name";

  // A leading slash also anchors a pattern, so "/tmp" and "/tmp/cache" may mean paths that the program has yet to create.
  if (!has_form(pattern, {"/?*/?*"}) || without_root(pattern, roots) != pattern) return "";

  const std::string two_levels = pattern.substr(0, pattern.find('/', pattern.find('/', 1) + 1));
  if (::access(two_levels.c_str(), F_OK) != 0 || is_in_a_root(two_levels, roots)) return "";

  return "--files-exclude " + base::shell_word(pattern) +
         " may miss files: it is not below a directory of --files; give a path within such a directory, such as "
         "data/cache, or omit the option";
}

}  // namespace dqlite::launcher::files
