#include "extension/ctl/wording.h"

#include <algorithm>
#include <span>
#include <utility>

#include "vfs/options/parameter_names.h"
#include "vfs/options/similar_names.h"

namespace dqlite::ctl {
namespace {

using Phrase =
    std::pair<std::string_view, std::string_view>;  // the library's words, and those of the command

constexpr Phrase kSettingPhrases[] = {
    {"create a client key with dqlite_client_key() and connect with TLS", "add --tls KEY"},
    {"tls= in the URI", "--tls"},
    {"open that node with the same key in tls=, or open this node with plaintext=1 or tls=off",
     "omit --tls and DQLITE_TLS"},
    {", and this process does not start it (may_host=0)", ""},
};

constexpr Phrase kSqlPhrases[] = {
    {"see dqlite_databases", "see 'dqlite-ctl databases'"},
    {"a cluster_id in dqlite_archive", "a cluster that 'dqlite-ctl archive list' shows"},
    {"dqlite_archive shows", "'dqlite-ctl archive list' shows"},
    {"dqlite_cluster", "'dqlite-ctl status'"},
    {"see dqlite_status", "see 'dqlite-ctl status'"},
    {"warning in dqlite_status", "warnings of 'dqlite-ctl status'"},
    {"SELECT dqlite_client_key(path, name)", "dqlite-ctl key FILE --client NAME"},
    {"dqlite_client_key()", "dqlite-ctl key FILE --client NAME"},
    {"SELECT dqlite_key(path)", "dqlite-ctl key FILE"},
    {"invalid argument to dqlite_drop(): expected", "expected"},
    {", as in dqlite_drop('tenant.db')", ", such as tenant.db"},
    {" to use function: dqlite_drop", ""},
    {" to use function: dqlite_checkpoint", ""},
    {" to use function: dqlite_remove", ""},
    {" to use function: dqlite_role", ""},
    {" to use function: dqlite_transfer", ""},
    {", and some functions must be called on the node itself", ""},
    {"was started without archive=; name an archive in the call",
     "was started without one; name an archive with --archive LOCATION"},
    {"which an argument can name instead", "which --archive can name instead"},
    {"pass the value of archive= that the nodes have",
     "give --archive the location that the nodes were started with"},
    {"with dqlite_join()", "with dqlite-run --join"},
    {"dqlite_recover('force')", "dqlite_recover()"},
};

// The subcommands that take the arguments of the SQL function of their name.
constexpr std::string_view kCallable[] = {"found", "recover", "remove", "role", "transfer", "drop"};

void replace_phrases(std::string& text, std::span<const Phrase> phrases) {
  for (const auto& [old_words, new_words] : phrases) {
    for (size_t at = 0; (at = text.find(old_words, at)) != std::string::npos; at += new_words.size())
      text.replace(at, old_words.size(), new_words);
  }
}

// Replaces each `SELECT dqlite_role(2, 'voter')` with `'dqlite-ctl role 2 voter OPTIONS'`.
void replace_calls(std::string& text, std::string_view name, const std::string& options) {
  constexpr std::string_view kSelect = "SELECT ";
  const std::string call = "dqlite_" + std::string(name) + "(";
  for (size_t at = 0; (at = text.find(call, at)) != std::string::npos;) {
    const size_t end = text.find(')', at);
    if (end == std::string::npos) return;
    std::string command = "'dqlite-ctl " + std::string(name);
    const std::vector<std::string> arguments =
        parts_of(std::string_view(text).substr(0, end).substr(at + call.size()), "', ");
    for (const std::string& argument : arguments) command += " " + argument;
    command += (arguments.empty() || options.empty() ? "" : " " + options) + "'";
    if (std::string_view(text).substr(0, at).ends_with(kSelect)) at -= kSelect.size();
    text.replace(at, end + 1 - at, command);
    at += command.size();
  }
}

// A name that only lacks its end or its folders, or has more folders, counts as one mistake.
size_t mistakes_in(const std::string& typed, const std::string& name) {
  constexpr size_t kShortestBeginning = 3;
  const size_t distance = vfs::edit_distance(typed, name);
  const bool is_part = (typed.size() >= kShortestBeginning && name.starts_with(typed)) ||
                       name.ends_with("/" + typed) || typed.ends_with("/" + name) ||
                       typed.starts_with(name + "?") || typed.starts_with(name + ",") ||
                       typed.substr(0, typed.rfind('.')) == name.substr(0, name.rfind('.'));
  return is_part ? std::min<size_t>(distance, 1) : distance;
}

}  // namespace

std::string nearest_name(const std::string& typed, const std::vector<std::string>& names) {
  const std::string word = vfs::lower_case(typed);
  const auto remoteness = [&word](const std::string& name) {
    const std::string lower = vfs::lower_case(name);
    return std::pair(mistakes_in(word, lower), vfs::edit_distance(word, lower));
  };
  const auto nearest = std::ranges::min_element(names, {}, remoteness);
  const size_t most_mistakes = std::clamp<size_t>((word.size() + 1) / 3, 1, 3);
  return nearest != names.end() && remoteness(*nearest).first <= most_mistakes ? *nearest : "";
}

std::string suggestion(const std::string& typed, const std::vector<std::string>& names) {
  const std::string nearest = nearest_name(typed, names);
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

std::vector<std::string> parts_of(std::string_view text, std::string_view separators) {
  std::vector<std::string> parts;
  for (size_t at = 0; (at = text.find_first_not_of(separators, at)) != std::string_view::npos;) {
    at += parts.emplace_back(text.substr(at, text.find_first_of(separators, at) - at)).size();
  }
  return parts;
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
