// The subcommand that replicates existing files, and the warning that advises it.
#include <filesystem>
#include <iostream>

#include "codec/base/io/database_path.h"
#include "codec/base/text/json.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "extension/node/advice/advice.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

// Takes a name in the node's directory, or a path.
Result<std::string> name_to_import(const Location& location, const std::string& typed) {
  std::error_code failure;
  std::filesystem::path path = std::filesystem::canonical(location.directory / typed, failure);
  if (failure) path = std::filesystem::canonical(codec::with_home(typed), failure);
  if (failure || !std::filesystem::is_regular_file(path, failure))
    return Status(Code::kNotFound,
                  "cannot import " + typed + ": there is no such file in " + location.directory.string());

  const base::Path found = base::locate_database(path);
  if (found.directory == location.directory) return found.name;
  return Status(Code::kRefused, formatted("cannot import {}: it does not belong to this node; copy it into "
                                          "{} or, for a subdirectory, start the node with --subdirectories",
                                          typed, location.directory.string()));
}

void print_import_advice(const std::string& text, extension::CommandContext context) {
  context.program = base::shell_word(program_invocation_name);
  std::cerr << "warning: " << one_line(extension::advice_text({text, "import"}, context)) << "\n";
}

// Repeats the advice of other members to import their files. `status` reports the members that do not answer.
void warn_of_other_machines(Target& target) {
  const Result<ClusterReport> health =
      with_progress("asking the members", exit_interrupted, [&target] { return target.health(); });
  if (!health.is_ok()) return;

  for (const MemberReport& member : health->members) {
    const MemberAdvice* advice = member.find_advice(AdviceKind::kImport);
    if (member.is_self || advice == nullptr) continue;

    print_import_advice(advice->text, extension::context_on_machine(member.address, advice->directory));
  }
}

}  // namespace

Status import_files(const Invocation& invocation) {
  Target& target = invocation.target;
  const Location& location = target.location();
  DQLITE_TRY(target.reach_node());

  auto request =
      library::kImport(location.directory, admin::ImportScope::kSelectionOfHost, location.database);
  if (!invocation.arguments.empty()) {
    DQLITE_TRY_VALUE(const std::string name, name_to_import(location, invocation.arguments[0]));
    request = library::kImport(location.directory, admin::ImportScope::kName, name);
    target.set_database(name);
  }
  DQLITE_TRY(target.check_not_paged());

  const auto run = [&] { return call_library(target.connection(), request); };
  DQLITE_TRY_VALUE(const library::Packed packed, with_progress("", target.interrupter(), run));
  const auto& [count, problems] = packed.answer;

  std::string problems_json;
  for (const std::string& problem : problems) {
    std::cerr << "warning: " << one_line(problem) << "\n";
    base::append_item(problems_json, base::json_string(problem));
  }
  if (invocation.arguments.empty()) warn_of_other_machines(target);

  const std::string imported = std::to_string(count);
  const std::string json = "{\"imported\": " + imported + ", \"problems\": [" + problems_json + "]}";
  const size_t total = count + problems.size();
  const std::string sentence = total == 0 ? "nothing to import on this machine: its selected files with "
                                            "tables are replicated; to import another file, name it"
                                          : formatted("imported {} of {} databases", imported, total);
  std::cout << (invocation.wants_json() ? json : sentence) << "\n";
  return problems.empty() ? Status::ok() : Status::unexplained(Code::kRefused);  // the warnings have said why
}

// The caller reports a node that cannot be reached.
void warn_of_unreplicated(Target& target) {
  if (!target.location().is_local() || !target.reach_node().is_ok()) return;

  const Result<admin::OptionalText> found =
      with_progress("searching for databases that are not replicated", exit_interrupted,
                    [&target] { return target.call(admin::kUnreplicated()); });
  if (!found.is_ok()) return;

  if (found->has_value()) print_import_advice(found->value(), {.options = target.location().options()});
  warn_of_other_machines(target);
}

}  // namespace dqlite::ctl
