#include "extension/programs/run/check.h"

#include <algorithm>
#include <climits>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <iostream>

#include "codec/base/io/small_file.h"
#include "codec/base/text/utf8.h"
#include "extension/application_sqlite.h"
#include "extension/open_plan.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/run/supervisor/rules.h"

extern "C" {
#include "extension/programs/common/binaries/program_file.h"
}

namespace dqlite::launcher {
namespace {

static_assert(kOldestReachableSqlite == extension::kOldestSqlite);

const OpenPlanner* planner = nullptr;

bool names_shell_or_script(const std::string& word) {
  char file[PATH_MAX];
  if (find_command(word.c_str(), kInPath, file) == 0 || follow_interpreters(file, kProgramOfEnv) == 0)
    return false;
  if (is_shell(std::filesystem::path(file).filename().string())) return true;

  // execvp() passes a file that has neither an ELF header nor #! to sh.
  return base::read_text_file(file, {.most_bytes = 1}) != "\x7f";
}

}  // namespace

const OpenPlanner* loaded_planner() {
  return planner;
}

std::optional<Reachability> examine_command(const std::vector<std::string>& command, bool is_check) {
  Reachability found{};
  const bool is_program = find_command(command[0].c_str(), kInPath, found.file) != 0;
  if (!is_program || follow_interpreters(found.file, kProgramOfEnv) == 0) {
    // A script may change PATH through env, so only the exec shows whether its interpreter exists.
    if (is_program && !is_check) return Reachability{{}, {}, kUnknown, 1};
    if (std::error_code ignored; !is_check || !std::filesystem::is_regular_file(command[0], ignored))
      return std::nullopt;
    std::snprintf(found.file, sizeof found.file, "%s", command[0].c_str());
  }

  const auto examine = is_check ? describe_program : examine_program;
  examine(&found, pointers_to(command).data());
  return found;
}

std::string explanation_of(const Reachability& found) {
  return std::string(found.file) + " " + found.explanation;
}

bool may_run_shell(const std::vector<std::string>& command) {
  return std::ranges::any_of(command, names_shell_or_script);
}

bool print_open_plan(const std::string& extension, bool has_program) {
  ::setenv("DQLITE_LOG", "off", 1);  // an event would create the file
  if (const Status found = open_system_sqlite().status(); !found) {
    std::cout << "The options cannot be checked: " << base::one_line(found.message()) << "\n";
    return has_program;
  }
  const Status loaded = load_system_sqlite(extension);
  if (loaded && planner != nullptr)
    return planner->describe(has_program,
                             [](const char* line) { std::cout << base::one_line(line) << "\n"; });
  std::cout << "An open would be refused: "
            << base::one_line(loaded ? extension + " is older than dqlite-run; install them together"
                                     : loaded.message())
            << "\n";
  return false;
}

}  // namespace dqlite::launcher

extern "C" [[gnu::visibility("default")]] void dqlite_run_take_planner_v3(
    const dqlite::launcher::OpenPlanner* planner) {
  dqlite::launcher::planner = planner;
}
