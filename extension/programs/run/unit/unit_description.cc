#include "extension/programs/run/unit/unit_description.h"

#include <algorithm>
#include <charconv>

namespace dqlite::launcher {
namespace {

// Returns 0 unless `text` is a positive number.
int positive_number(const std::string& text) {
  int number = 0;
  const char* const end = text.data() + text.size();
  return std::from_chars(text.data(), end, number).ptr == end ? std::max(number, 0) : 0;
}

// Returns false for an unknown name or value.
bool read_unit_setting(const std::string& word, UnitDescription& unit) {
  const size_t equals = std::min(word.find('='), word.size());
  const std::string name = word.substr(0, equals);
  const std::string value = word.substr(std::min(equals + 1, word.size()));
  const int number = positive_number(value);

  if (word == "Type=forking") {
    unit.type = UnitDescription::Type::kForking;
  } else if (word == "Type=notify") {
    unit.type = UnitDescription::Type::kNotify;
  } else if (word == "KillMode=mixed") {
    unit.signals_all_processes = false;
  } else if (word == "NotifyAccess=all") {
    unit.has_notify_access = true;
  } else if (word == "RuntimeDirectoryPreserve=no") {
    unit.preserves_runtime_directory = false;
  } else if (name == "Input") {
    const bool is_optional = value.starts_with('-');
    unit.inputs.push_back({value.substr(is_optional ? 1 : 0), is_optional});
  } else if (name == "Files" && value.starts_with('/')) {
    unit.replicated_directories.push_back(value);
  } else if (name == "PIDFile") {
    unit.pid_file = value;
  } else if (name == "KillSignal" && number != 0 && number < NSIG) {
    unit.kill_signal = number;
  } else if (name == "TimeoutStopSec" && number != 0) {
    unit.stop_timeout = std::chrono::seconds(number);
  } else {
    return false;
  }
  return true;
}

// Returns null unless the word begins a command.
UnitDescription::Command* begin_unit_command(const std::string& word, UnitDescription& unit) {
  const bool may_fail = word.ends_with("=-");
  const std::string name = word.substr(0, word.size() - (may_fail ? 1 : 0));
  UnitDescription::Command* command = nullptr;
  if (name == "ExecStart=") command = &unit.start;
  if (name == "ExecStartPost=") command = &unit.start_post.emplace_back();
  if (name == "ExecStop=") command = &unit.stop.emplace_back();

  if (command != nullptr) command->may_fail = may_fail;
  return command;
}

}  // namespace

Result<UnitDescription> read_unit_description(const std::vector<std::string>& words) {
  const std::string remedy = "; repeat 'dqlite-ctl setup' for this service";
  UnitDescription unit;
  UnitDescription::Command* command = nullptr;
  for (const std::string& word : words) {
    if (UnitDescription::Command* next = begin_unit_command(word, unit)) {
      command = next;
    } else if (command != nullptr) {
      command->words.push_back(word);
    } else if (!read_unit_setting(word, unit)) {
      return Status(Code::kInvalid,
                    ("invalid --unit: the setting '" + word).append("' is unknown").append(remedy));
    }
  }

  const auto is_empty = [](const UnitDescription::Command& each) { return each.words.empty(); };
  if (is_empty(unit.start) || std::ranges::any_of(unit.start_post, is_empty) ||
      std::ranges::any_of(unit.stop, is_empty))
    return Status(Code::kInvalid, "invalid --unit: a command is missing" + remedy);
  return unit;
}

std::vector<std::string> with_main_process(std::vector<std::string> words, int process) {
  constexpr std::string_view kVariable = "${MAINPID}";
  if (process == 0) words.erase(std::remove(words.begin() + 1, words.end(), kVariable), words.end());

  for (std::string& word : words) {
    for (size_t at = 0; (at = word.find(kVariable, at)) != std::string::npos;)
      word.replace(at, kVariable.size(), process == 0 ? "" : std::to_string(process));
  }
  return words;
}

}  // namespace dqlite::launcher
