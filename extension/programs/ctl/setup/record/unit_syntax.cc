#include "extension/programs/ctl/setup/record/unit_syntax.h"

#include <algorithm>
#include <cctype>
#include <charconv>
#include <csignal>
#include <cstdlib>
#include <map>
#include <utility>

#include "codec/base/text/lists.h"

namespace dqlite::ctl {
namespace {

constexpr std::string_view kUnitSpace = " \t\r";
constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";

std::string_view without_unit_space(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(kUnitSpace), text.size()));
  return text.substr(0, text.find_last_not_of(kUnitSpace) + 1);
}

// Omits comments, which may also interrupt a continued line.
std::vector<std::string> logical_lines(std::string_view file) {
  if (file.starts_with(kByteOrderMark)) file.remove_prefix(kByteOrderMark.size());

  std::vector<std::string> lines(1);
  while (!file.empty()) {
    std::string_view line = file.substr(0, file.find('\n'));
    file.remove_prefix(std::min(line.size() + 1, file.size()));
    if (line.ends_with('\r')) line.remove_suffix(1);
    if (without_unit_space(line).find_first_of("#;") == 0) continue;

    lines.back() += line;
    const size_t backslashes = line.size() - (line.find_last_not_of('\\') + 1);
    if (backslashes % 2 == 1) {
      lines.back().back() = ' ';
    } else {
      lines.emplace_back();
    }
  }
  return lines;
}

// Removes an escape, without its backslash, from `text`, and returns its character.
char take_escape(std::string_view& text) {
  constexpr std::string_view kLetters = "abfnrstv";
  constexpr std::string_view kCharacters = "\a\b\f\n\r \t\v";
  const char first = text.front();
  text.remove_prefix(1);
  if (const size_t index = kLetters.find(first); index != std::string_view::npos) return kCharacters[index];

  uint8_t byte = 0;
  const bool is_hexadecimal = first == 'x' && text.size() >= 2 &&
                              std::from_chars(text.data(), text.data() + 2, byte, 16).ptr == text.data() + 2;
  if (!is_hexadecimal) return first;

  text.remove_prefix(2);
  return static_cast<char>(byte);
}

struct UnitWord {
  std::string_view written;
  std::string text;
};

// `value` must begin with a word.
UnitWord take_unit_word(std::string_view& value) {
  const std::string_view whole = value;
  std::string text;
  char quote = 0;
  while (!value.empty() && (quote != 0 || !kUnitSpace.contains(value.front()))) {
    const char c = value.front();
    value.remove_prefix(1);

    if (c == '\\' && !value.empty()) {
      text += take_escape(value);
    } else if (c == quote) {
      quote = 0;
    } else if (quote == 0 && (c == '"' || c == '\'')) {
      quote = c;
    } else {
      text += c;
    }
  }
  return {whole.substr(0, whole.size() - value.size()), text};
}

std::vector<UnitWord> unit_words_of(std::string_view value) {
  std::vector<UnitWord> words;
  while (!(value = without_unit_space(value)).empty()) words.push_back(take_unit_word(value));
  return words;
}

void add_commands(std::string_view value, std::vector<UnitCommand>& commands) {
  bool expects_program = true;
  for (const UnitWord& word : unit_words_of(value)) {
    if (word.written == ";") {
      expects_program = true;
    } else if (std::exchange(expects_program, false)) {
      const size_t program = std::min(word.text.find_first_not_of("@-:+!|"), word.text.size());
      commands.push_back({word.text.substr(0, program), word.text.substr(program), ""});
    } else {
      commands.back().arguments.append(" ").append(word.written);
    }
  }
}

}  // namespace

UnitSettings settings_of_section(std::string_view file, std::string_view section) {
  UnitSettings settings;
  bool is_wanted = false;
  for (const std::string& whole : logical_lines(file)) {
    const std::string_view line = without_unit_space(whole);
    const size_t equals = line.find('=');
    if (line.starts_with('[')) {
      is_wanted = line == "[" + std::string(section) + "]";
    } else if (is_wanted && equals != std::string_view::npos) {
      settings.push_back({std::string(without_unit_space(line.substr(0, equals))),
                          std::string(without_unit_space(line.substr(equals + 1)))});
    }
  }
  return settings;
}

std::vector<std::string> split_unit_words(std::string_view value) {
  std::vector<std::string> words;
  for (UnitWord& word : unit_words_of(value)) words.push_back(std::move(word.text));
  return words;
}

std::string quote_unit_word(std::string_view text) {
  const bool is_plain = !text.empty() && text.find_first_of(" \t\"'\\;") == std::string_view::npos;
  if (is_plain) return std::string(text);

  std::string word = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') word += '\\';
    word += c;
  }
  return word + "\"";
}

std::string joined_unit_words(const std::vector<std::string>& words) {
  return base::join(words, " ", quote_unit_word);
}

std::string with_doubled(std::string_view text, char special) {
  std::string doubled;
  for (const char c : text) doubled.append(c == special ? 2 : 1, c);
  return doubled;
}

std::string UnitCommand::privileges() const {
  std::string kept = prefixes;
  std::erase_if(kept, [](char prefix) { return prefix != '+' && prefix != '!'; });
  return kept;
}

// systemd expands no variable in the program, but does in an argument, which the program becomes here.
std::string UnitCommand::wrapped_in(const std::vector<std::string>& wrapper) const {
  const bool expands_variables = !has_prefix(':');
  const std::string argument = expands_variables ? with_doubled(program, '$') : program;
  return prefixes + command_value(wrapper, expands_variables) + " " + quote_unit_word(argument) + arguments;
}

std::optional<std::pair<std::string, UnitCommand>> UnitCommand::split_launcher() const {
  const std::vector<UnitWord> words = unit_words_of(arguments);
  const auto separator = std::ranges::find(words, "--", &UnitWord::text);
  if (!is_launcher() || words.end() - separator < 2) return std::nullopt;

  // An argument has `$$` where a program has `$`. With a variable, the program is not known.
  const UnitWord& inner = separator[1];
  if (inner.text.contains('$')) return std::nullopt;

  const auto offset_of = [this](const UnitWord& word) {
    return static_cast<size_t>(word.written.data() - arguments.data());
  };
  return std::pair(
      arguments.substr(0, offset_of(*separator)),
      UnitCommand{prefixes, inner.text, arguments.substr(offset_of(inner) + inner.written.size())});
}

std::string UnitCommand::as_arguments() const {
  constexpr std::string_view kMainProcess = "${MAINPID}";
  std::string text = " " + quote_unit_word(with_doubled(program, '$'));
  if (has_prefix(':')) return text + with_doubled(arguments, '$');

  for (const UnitWord& word : unit_words_of(arguments)) {
    const std::string_view written = word.text == "$MAINPID" ? kMainProcess : word.written;
    text += ' ';
    for (size_t index = 0; index < written.size(); index++) {
      if (written.substr(index).starts_with(kMainProcess)) text += '$';
      if (written.substr(index).starts_with("$$")) text += written[index++];
      text += written[index];
    }
  }
  return text;
}

std::vector<UnitCommand> commands_of(const UnitSettings& settings, std::string_view name) {
  std::vector<UnitCommand> commands;
  for (const UnitSetting& setting : settings) {
    if (setting.name != name) continue;

    if (setting.value.empty()) commands.clear();
    add_commands(setting.value, commands);
  }
  return commands;
}

std::string command_value(const std::vector<std::string>& words, bool expands_variables) {
  std::string value;
  for (const std::string& word : words) {
    const bool is_argument = !value.empty();
    const std::string text = is_argument && expands_variables ? with_doubled(word, '$') : word;
    value.append(is_argument ? " " : "").append(quote_unit_word(with_doubled(text, '%')));
  }
  return value;
}

std::string with_service_names(const std::string& value, const std::string& service) {
  const std::string stem = service.substr(0, service.rfind('.'));
  const std::string prefix = stem.substr(0, stem.find('@'));
  std::string unescaped_prefix = prefix;
  std::ranges::replace(unescaped_prefix, '-', '/');
  const std::string last_part = prefix.substr(prefix.rfind('-') + 1);
  const std::map<char, std::string> names{{'n', service},          {'N', stem},      {'p', prefix},
                                          {'P', unescaped_prefix}, {'j', last_part}, {'J', last_part}};

  std::string expanded;
  for (size_t index = 0; index < value.size(); index++) {
    if (value[index] != '%') {
      expanded += value[index];
      continue;
    }
    const auto name = names.find(value[++index]);
    expanded += name != names.end() ? name->second : value.substr(index - 1, 2);
  }
  return expanded;
}

std::vector<std::string> mount_units_of(const std::string& path) {
  constexpr std::string_view kHexadecimal = "0123456789abcdef";
  std::vector<std::string> units;
  std::string name;
  for (const char c : path + "/") {
    const auto byte = static_cast<uint8_t>(c);
    if (c == '/') {
      if (name.empty() || name.ends_with('-')) continue;
      units.push_back(name + ".mount");
      name += '-';
    } else if ((byte < 128 && std::isalnum(byte) != 0) || c == '_' || c == ':' ||
               (c == '.' && !name.empty())) {
      name += c;
    } else {
      name.append("\\x").append({kHexadecimal[byte / 16], kHexadecimal[byte % 16]});
    }
  }
  return units;
}

int signal_number(std::string_view name) {
  constexpr std::pair<std::string_view, int> kSignals[] = {
      {"HUP", SIGHUP},   {"INT", SIGINT},   {"QUIT", SIGQUIT},   {"ABRT", SIGABRT},
      {"KILL", SIGKILL}, {"USR1", SIGUSR1}, {"USR2", SIGUSR2},   {"ALRM", SIGALRM},
      {"TERM", SIGTERM}, {"CONT", SIGCONT}, {"WINCH", SIGWINCH}, {"PWR", SIGPWR}};
  if (name.starts_with("SIG")) name.remove_prefix(3);

  for (const auto& [known, number] : kSignals) {
    if (name == known || name == std::to_string(number)) return number;
  }
  return 0;
}

std::optional<std::chrono::seconds> parse_time_span(std::string_view text) {
  // A unit is recognized by its first letters.
  constexpr std::pair<std::string_view, double> kSeconds[] = {
      {"us", 1e-6}, {"ms", 1e-3}, {"mo", 2629800}, {"M", 2629800},  {"m", 60},
      {"h", 3600},  {"d", 86400}, {"w", 604800},   {"y", 31557600}, {"", 1}};
  constexpr std::string_view kDigits = "0123456789";
  if (text == "infinity") return std::nullopt;

  double seconds = 0;
  for (std::string_view rest = text; rest.find_first_of(kDigits) != std::string_view::npos;) {
    rest.remove_prefix(rest.find_first_of(kDigits));
    const std::string number(rest.substr(0, rest.find_first_not_of("0123456789.")));
    rest = without_unit_space(rest.substr(number.size()));
    const auto* unit =
        std::ranges::find_if(kSeconds, [rest](const auto& each) { return rest.starts_with(each.first); });
    seconds += std::strtod(number.c_str(), nullptr) * unit->second;
  }
  return std::chrono::seconds(static_cast<int64_t>(std::min(seconds, 1e9)));
}

}  // namespace dqlite::ctl
