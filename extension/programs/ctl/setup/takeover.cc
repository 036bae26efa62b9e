#include "extension/programs/ctl/setup/takeover.h"

#include <algorithm>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/key_text.h"
#include "codec/base/text/lists.h"
#include "codec/key_choice.h"
#include "codec/options/parameters.h"
#include "codec/options/settings.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/common/command_line.h"
#include "extension/programs/ctl/setup/trial.h"

namespace dqlite::ctl {
namespace {

using Words = RunOptions::Words;

Words options_in_variables(const Words& environment) {
  const std::vector<char*> pointers = launcher::pointers_to(environment);

  Words words;
  for (const auto& [name, value] : codec::settings_in(pointers.data())) {
    const bool is_option = name == "database" || name == "node_directory" || parameter::find(name) != nullptr;
    if (is_option) words.push_back(launcher::option_text(name) + "=" + value);
  }
  return words;
}

// Relative paths are those of the service.
Result<RunOptions> read_service_options(Words words, const std::string& working_directory) {
  for (auto word = words.begin(); word != words.end();) {
    const bool has_separate_value = *word == "--may-host" && word + 1 != words.end();
    word =
        word->starts_with("--may-host") ? words.erase(word, word + (has_separate_value ? 2 : 1)) : word + 1;
  }

  std::error_code ignored;
  const std::filesystem::path own_directory = std::filesystem::current_path(ignored);
  std::filesystem::current_path(working_directory, ignored);
  const Result<SetupRequest> request = read_setup_request(words);
  std::filesystem::current_path(own_directory, ignored);
  DQLITE_TRY(request);
  return request->options;
}

// Without these, the setup would create a second key, and would not know the archive.
RunOptions stored_options(const std::string& directory) {
  RunOptions options;
  for (const std::string& line :
       base::parts_of(base::read_note(base::node_file_in(directory, base::kParametersFile)), "\n")) {
    const bool is_key = line.starts_with("tls=") && line != "tls=off";
    if (is_key || line.starts_with("archive=")) options.add_word(line);
    if (line == std::string(codec::kWithoutKey) + "=" + codec::kWithoutKeyByChoice && !options.has("tls"))
      options.add("tls", "off");
  }
  return options;
}

}  // namespace

Result<OwnLauncher> read_own_launcher(const Service& service, const RunOptions& given) {
  DQLITE_TRY_VALUE(const ExpandedCommand command,
                   expand_as_service(service, service.launcher_options.value_or("")));

  const Words variables = options_in_variables(command.environment);
  if (std::ranges::contains(variables, std::string("--tls=") + base::kKeyInVariable))
    return OwnLauncher{.has_key_in_variable = true};

  const Result<RunOptions> inherited = read_service_options(variables, command.directory);
  const Result<RunOptions> written = read_service_options(command.arguments, command.directory);
  if (!written.is_ok()) return OwnLauncher{.options = written};
  if (!inherited.is_ok()) return OwnLauncher{.options = inherited};

  OwnLauncher own{.options = inherited->with(*written)};
  const RunOptions options = own.options->with(given);
  const std::string directory = ServiceData(options).node_directory();
  if (options.has("database") && base::has_node(directory)) own.stored = stored_options(directory);
  return own;
}

}  // namespace dqlite::ctl
