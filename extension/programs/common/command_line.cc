#include "extension/programs/common/command_line.h"

#include <algorithm>

#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/base/text/url_secrets.h"
#include "codec/options/settings.h"

namespace dqlite::launcher {
namespace {

// Returns an empty text if `option` does not begin with two hyphens.
std::string name_of(std::string option) {
  if (!option.starts_with("--")) return "";
  option.erase(0, 2);
  std::ranges::replace(option, '-', '_');
  return option;
}

Status unknown_option(const std::string& option, const CommandSyntax& syntax) {
  DQLITE_TRY(codec::check_stray_characters(option).in("unknown option " + option));

  const std::string advice = syntax.advise ? syntax.advise(option) : "";
  if (!advice.empty()) return {Code::kInvalid, "unknown option " + option + "; " + advice};

  std::string list;
  for (const auto& names : {syntax.options, syntax.flags}) {
    for (const std::string_view name : names) {
      if (!list.contains(option_text(name) + ",")) base::append_item(list, option_text(name));
    }
  }
  return {Code::kInvalid, "unknown option " + option + "; the options are " + list};
}

Status add_value(const std::string& option, const std::string& value, const CommandSyntax& syntax,
                 CommandLine& line) {
  DQLITE_TRY(codec::check_stray_characters(value).in("invalid " + option));

  const auto [known, is_new] = line.values.emplace(name_of(option), value);
  if (std::ranges::contains(syntax.repeatable, known->first)) {
    std::vector<std::string>& list = line.lists[known->first];
    if (!std::ranges::contains(list, value)) list.push_back(value);
    return Status::ok();
  }
  if (is_new || known->second == value) return Status::ok();

  const bool is_list = known->first == "join" || known->first == "node";
  return {Code::kInvalid, formatted("{} is given twice, as '{}' and as '{}'; give it once{}", option,
                                    base::without_secrets(known->second), base::without_secrets(value),
                                    is_list ? ", and separate the addresses with commas" : "")};
}

// A word may begin with a hyphen if it is `-` alone, or has white space where an option has its name, as an SQL comment
// does.
bool is_word(const std::string& argument) {
  const std::string_view name = codec::trimmed(std::string_view(argument).substr(0, argument.find('=')));
  return !argument.starts_with('-') || name == "-" || name.find_first_of(" \n") != std::string_view::npos;
}

}  // namespace

std::string option_text(std::string_view name) {
  std::string text = "--" + std::string(name);
  std::ranges::replace(text, '_', '-');
  return text;
}

// Other words with a '?' may be patterns. The URL of --health-check needs no scheme, and then has a port before its path or query.
std::string shown_word(const std::string& word) {
  const size_t path = word.find_first_of("/?");
  const bool has_port =
      path != std::string::npos && path > 0 && word[path - 1] >= '0' && word[path - 1] <= '9';
  const bool is_url = has_port || word.contains("://");
  return base::shell_word(is_url ? base::without_secrets(word) : word);
}

Result<CommandLine> read_command_line(const std::vector<std::string>& arguments,
                                      const CommandSyntax& syntax) {
  CommandLine line;
  auto next = arguments.begin();
  while (next != arguments.end()) {
    if (syntax.stops_at_first_word && !next->starts_with('-')) break;
    if (!syntax.stops_at_first_word && is_word(*next)) {
      line.words.push_back(*next++);
      continue;
    }
    const std::string argument(codec::trimmed(*next++));
    line.last_option = name_of(argument);
    if (argument == "--") break;
    line.wants_help = argument == "--help" || argument == "-h";
    line.wants_version = argument == "--version";
    if (line.wants_help || line.wants_version) return line;
    const size_t equals = argument.find('=');
    const bool has_value = equals != std::string::npos;
    const std::string option = argument.substr(0, equals);
    const bool is_switched =
        has_value || (next != arguments.end() && (codec::means_on(*next) || codec::means_off(*next)));
    const bool takes_value = std::ranges::contains(syntax.options, name_of(option));
    if (std::ranges::contains(syntax.flags, name_of(option)) && !(is_switched && takes_value)) {
      if (has_value) return Status(Code::kInvalid, option + " takes no value");
      line.flags.insert(name_of(option));
      continue;
    }
    if (!takes_value) return unknown_option(option, syntax);
    if (!has_value && (next == arguments.end() || next->starts_with("--")))
      return Status(Code::kInvalid, option + " requires a value");
    const std::string value = has_value ? argument.substr(equals + 1) : *next++;
    DQLITE_TRY(add_value(option, codec::clean_value(value), syntax, line));
  }
  line.words.insert(line.words.end(), next, arguments.end());
  return line;
}

}  // namespace dqlite::launcher
