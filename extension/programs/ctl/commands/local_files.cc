#include "extension/programs/ctl/commands/local_files.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <iostream>
#include <span>

#include "codec/base/io/node_names.h"
#include "codec/base/text/lists.h"
#include "codec/unprotected_path_text.h"
#include "extension/node/advice/files_status.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::ctl {
namespace {

constexpr size_t kMaxNotedPaths = 3;

struct KeptFile {
  std::string hour;  // the name of its subdirectory of base::kFilesDeletedDirectory
  std::string path;  // within that subdirectory
  int64_t bytes = 0;
};

std::string deleted_directory(const Invocation& invocation) {
  return invocation.target.location().directory.string() + base::kFilesDeletedDirectory;
}

// Returns the oldest files first. Follows no link, and skips what the launcher removes meanwhile.
Result<std::vector<KeptFile>> find_kept_files(const Location& location) {
  DQLITE_TRY_VALUE(const launcher::files::Directory node, open_node_directory(location));
  const std::string top = std::filesystem::path(base::kFilesDeletedDirectory).filename() / "";

  std::vector<KeptFile> kept;
  DQLITE_TRY(
      launcher::files::list_tree(node, top, [&kept](const std::string& path, const struct stat& found) {
        const size_t slash = path.find('/');
        if (!S_ISDIR(found.st_mode) && slash != std::string::npos)
          kept.push_back({path.substr(0, slash), path.substr(slash + 1), found.st_size});
        return check_not_stopped();
      }));
  std::ranges::sort(kept, {}, [](const KeptFile& file) { return std::tie(file.hour, file.path); });
  return kept;
}

void print_note_with_command(const Invocation& invocation, const std::string& text,
                             const std::string& command) {
  const extension::Advice advice{text + "; for details, run", command};
  std::cerr << "note: " << one_line(extension::advice_text(advice, own_context(invocation))) << "\n";
}

}  // namespace

Result<launcher::files::Directory> open_node_directory(const Location& location) {
  const std::string path = location.directory / base::kNodeDirectoryName;
  if (::access(path.c_str(), F_OK) != 0 && errno == ENOENT) return no_node_in(location);
  return launcher::files::Directory::open(path);
}

Status list_deleted_files(const Invocation& invocation) {
  DQLITE_TRY_VALUE(const std::vector<KeptFile> kept, find_kept_files(invocation.target.location()));

  Table table{{"deleted", "bytes", "path", "kept_at"}};
  for (const KeptFile& file : kept) {
    table.rows.push_back(
        {{Cell::Type::kText, file.hour},
         {Cell::Type::kNumber, std::to_string(file.bytes)},
         {Cell::Type::kText, file.path},
         {Cell::Type::kText, deleted_directory(invocation) + "/" + file.hour + "/" + file.path}});
  }

  invocation.list(table, {{"DELETED", "BYTES", "PATH", "KEPT AT"}, table.rows});
  if (kept.empty() && !invocation.wants_json())
    std::cerr << "this machine keeps no deleted files; look on the machines that were waiting at the time\n";
  return Status::ok();
}

Status list_unprotected_paths(const Invocation& invocation, const std::string& lock) {
  const Location& location = invocation.target.location();
  DQLITE_TRY(open_node_directory(location));
  const std::string risks_path = codec::files_state_path(location.directory, lock, base::kRisksEnding);
  if (::access(risks_path.c_str(), R_OK) != 0 && errno != ENOENT)
    return launcher::files::failed_to("read", risks_path);
  if (!extension::has_files_launcher(location.directory, lock)) {
    return {Code::kRefused, "no launcher with --files runs for the lock '" + lock +
                                "' on this machine; start it, or run it with --check"};
  }

  const codec::FilesRisks risks = extension::read_files_risks(location.directory, lock);
  Table table{{"path", "warning"}};
  for (const codec::UnprotectedPath& path : risks.unprotected)
    table.rows.push_back(
        {{Cell::Type::kText, path.path}, {Cell::Type::kText, codec::unprotected_path_text(path)}});

  if (invocation.wants_json()) {
    std::cout << json_array(table) << "\n";
  } else if (table.rows.empty()) {
    std::cerr << "this machine reports no unprotected paths\n";
  } else {
    for (const std::vector<Cell>& row : table.rows) std::cout << one_line(row.back().text) << "\n";
  }

  if (risks.unprotected_count > table.rows.size())
    std::cerr << "note: these are the first " << table.rows.size() << " of " << risks.unprotected_count
              << " paths\n";
  return Status::ok();
}

void print_local_files_notes(const Invocation& invocation, const std::string& lock) {
  const Location& location = invocation.target.location();
  const Result<std::vector<KeptFile>> kept = find_kept_files(location);
  if (!kept.is_ok()) {
    std::cerr << "note: cannot list the deleted files: " << one_line(kept.status().message()) << "\n";
  } else if (!kept->empty()) {
    const std::string count =
        std::to_string(kept->size()) + (kept->size() == 1 ? " deleted file" : " deleted files");
    const std::string names = base::name_list(*kept, kMaxNotedPaths, &KeptFile::path);
    print_note_with_command(
        invocation, formatted("this machine keeps {} in {}: {}", count, deleted_directory(invocation), names),
        "files deleted");
  }

  const codec::FilesRisks risks = extension::read_files_risks(location.directory, lock);
  if (risks.unprotected.empty() || !extension::has_files_launcher(location.directory, lock)) return;

  const auto first = std::span(risks.unprotected).first(std::min(kMaxNotedPaths, risks.unprotected.size()));
  std::string names = base::name_list(first, kMaxNotedPaths, &codec::UnprotectedPath::path);
  if (risks.unprotected_count > first.size())
    names += " and " + std::to_string(risks.unprotected_count - first.size()) + " more";
  print_note_with_command(invocation, "not protected on this machine: " + names,
                          extension::files_command("unprotected", lock));
}

}  // namespace dqlite::ctl
