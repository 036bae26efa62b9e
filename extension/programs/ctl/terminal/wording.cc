#include "extension/programs/ctl/terminal/wording.h"

#include <algorithm>
#include <cctype>
#include <optional>
#include <span>
#include <utility>

#include "codec/base/text/conversions.h"
#include "codec/base/text/quoting.h"
#include "codec/options/settings.h"
#include "codec/options/similar_names.h"

namespace dqlite::ctl {
namespace {

using Phrase =
    std::pair<std::string_view, std::string_view>;  // the library's words, and those of the command

// tests/process/ctl/ctl_wording_test.py checks that the library still has these words.
constexpr Phrase kSettingPhrases[] = {
    {"create a client key with dqlite_client_key() and connect with TLS", "add --tls KEY"},
    {"tls= in the URI", "--tls"},
    {"open that node with the same key in tls=, or open this node with plaintext=1 or tls=off",
     "omit --tls and DQLITE_TLS"},
    {", and this process does not start it (may_host=0); start the application or dqlite-run without that parameter",
     "; start the application"},
};

constexpr Phrase kSqlPhrases[] = {
    {"see dqlite_databases", "see 'dqlite-ctl databases'"},
    {"a cluster_id in dqlite_archive", "a cluster that 'dqlite-ctl archive list' shows"},
    {"check dqlite_cluster", "check 'dqlite-ctl status'"},
    {"the problem column of dqlite_cluster", "'dqlite-ctl status'"},
    {"the switchover with 'force'", "the switchover with --force"},
    {"; name one of these locks: ", "; name one of these locks with --single: "},
    {"see dqlite_status", "see 'dqlite-ctl status'"},
    {"warning in dqlite_status", "warnings of 'dqlite-ctl status'"},
    {"SELECT dqlite_client_key(path, name)", "dqlite-ctl key FILE --client NAME"},
    {"with dqlite_client_key()", "with dqlite-ctl key FILE --client NAME"},
    {"SELECT dqlite_key(path)", "dqlite-ctl key FILE"},
    {"invalid argument to dqlite_drop(): expected", "expected"},
    {", as in dqlite_drop('tenant.db')", ", such as tenant.db"},
    {"was started without archive=; name an archive in the call",
     "was started without one; name an archive with --archive LOCATION"},
    {"which an argument can name instead", "which --archive can name instead"},
    {"pass the value of archive= that the nodes have",
     "give --archive the location that the nodes were started with"},
    {"with dqlite_join()", "with dqlite-run --join"},
    {"dqlite_recover('force')", "dqlite_recover()"},
};

// The subcommands that take the arguments of the SQL function of their name.
constexpr std::string_view kCallable[] = {"recover", "remove", "role", "drop"};

void replace_phrases(std::string& text, std::span<const Phrase> phrases) {
  for (const auto& [old_words, new_words] : phrases)
    text = base::with_replaced(std::move(text), old_words, new_words);
}

// Returns the arguments of a call as the words of a command, each after a space. Returns nothing if one of them would need
// quotes or be taken for an option.
std::optional<std::string> as_plain_words(std::string_view arguments) {
  std::string words;
  while (!arguments.empty()) {
    const size_t comma = std::min(arguments.find(", "), arguments.size());
    std::string_view word = arguments.substr(0, comma);
    if (word.size() > 1 && word.starts_with('\'') && word.ends_with('\''))
      word = word.substr(1, word.size() - 2);
    if (base::shell_word(word) != word || word.starts_with('-')) return std::nullopt;
    words += " " + std::string(word);
    arguments.remove_prefix(std::min(comma + 2, arguments.size()));
  }
  return words;
}

// Replaces each `SELECT dqlite_role(2, 'voter')` with `'dqlite-ctl role 2 voter OPTIONS'`. A call that is to be made "on"
// another node gets no options.
void replace_calls(std::string& text, std::string_view name, const std::string& options) {
  constexpr std::string_view kSelect = "SELECT ";
  const std::string call = "dqlite_" + std::string(name) + "(";
  for (size_t at = 0; (at = text.find(call, at)) != std::string::npos; at++) {
    const size_t end = text.find(')', at);
    if (end == std::string::npos) return;
    const std::string_view whole = text;
    const std::optional<std::string> words = as_plain_words(whole.substr(0, end).substr(at + call.size()));
    if (!words) continue;
    const bool has_options = !words->empty() && !options.empty() && !whole.substr(end).starts_with(") on ");
    const std::string command =
        formatted("'dqlite-ctl {}{}{}'", name, *words, has_options ? " " + options : "");
    if (whole.substr(0, at).ends_with(kSelect)) at -= kSelect.size();
    text.replace(at, end + 1 - at, command);
    at += command.size() - 1;
  }
}

// True if two adjacent letters are swapped, or if one of the names has an extra letter that is doubled or within a word.
// A letter or digit that replaces another, or that is appended, is how people number their names.
bool differ_by_slip(std::string shorter, std::string longer) {
  if (shorter.size() > longer.size()) shorter.swap(longer);
  const auto at = static_cast<size_t>(std::ranges::mismatch(shorter, longer).in2 - longer.begin());
  const auto is_letter = [&longer](size_t i) {
    return i < longer.size() && std::isalpha(static_cast<unsigned char>(longer[i])) != 0;
  };
  if (!is_letter(at)) return false;
  if (shorter.size() == longer.size()) {
    if (!is_letter(at + 1)) return false;
    std::swap(longer[at], longer[at + 1]);
    return shorter == longer;
  }
  const bool is_slip = at > 0 && (longer[at - 1] == longer[at] || (is_letter(at - 1) && is_letter(at + 1)));
  return is_slip && longer.erase(at, 1) == shorter;
}

}  // namespace

std::string mistyped_name(const std::string& typed, const std::vector<std::string>& names) {
  const std::string word = codec::lower_case(typed);
  const auto found = std::ranges::find_if(names, [&word](const std::string& name) {
    const std::string lower = codec::lower_case(name);
    return word == lower || word + ".db" == lower || differ_by_slip(word, lower);
  });
  return found == names.end() ? "" : *found;
}

std::string suggestion(const std::string& typed, const std::vector<std::string>& names) {
  const std::string nearest = codec::nearest_name(typed, names);
  return nearest.empty() ? "expected " + listed(names, "or") : "did you mean '" + nearest + "'?";
}

std::string listed(const std::vector<std::string>& names, std::string_view conjunction) {
  constexpr size_t kMostNames = 12;
  std::string text;
  for (size_t i = 0; i < names.size() && i <= kMostNames; i++) {
    const bool is_last = i + 1 == names.size() || i == kMostNames;
    if (i > 0) text += is_last ? " " + std::string(conjunction) + " " : ", ";
    text += is_last && i + 1 < names.size() ? std::to_string(names.size() - i) + " others" : names[i];
  }
  return text;
}

std::string with_command_settings(std::string text) {
  replace_phrases(text, kSettingPhrases);
  return text;
}

std::string in_command_words(std::string text, const std::string& options) {
  replace_phrases(text, kSettingPhrases);
  replace_phrases(text, kSqlPhrases);
  for (const std::string_view name : kCallable) replace_calls(text, name, options);
  return text;
}

}  // namespace dqlite::ctl
