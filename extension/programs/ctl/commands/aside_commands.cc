#include "extension/programs/ctl/commands/aside_commands.h"

#include <algorithm>
#include <iostream>

#include "codec/base/io/node_names.h"
#include "codec/options/path_values.h"
#include "extension/node/advice/files_status.h"
#include "extension/programs/ctl/commands/local_files.h"
#include "extension/programs/files/local/aside_files.h"
#include "extension/programs/files/store/marks.h"

namespace dqlite::ctl {
namespace {

using launcher::files::AsideFile;

std::string aside_directory(const Location& location) {
  return location.directory.string() + base::kFilesAsideDirectory;
}

// Returns the files at or below the paths that follow the action, or all files if there is none.
Result<std::vector<AsideFile>> named_aside_files(const Invocation& invocation) {
  const Location& location = invocation.target.location();
  const std::string directory = aside_directory(location);
  DQLITE_TRY(open_node_directory(location));
  DQLITE_TRY_VALUE(std::vector<AsideFile> files, launcher::files::list_aside(directory));
  if (invocation.arguments.size() == 1) return files;

  std::vector<std::string> paths;
  const auto is_below = [&directory](const AsideFile& file, const std::string& path) {
    return launcher::files::is_at_or_below(directory + "/" + file.relative, path);
  };
  const auto not_kept = [&directory](const std::string& typed) {
    return Status(
        Code::kNotFound,
        formatted(
            "no file that was moved aside is kept at '{}'; name a path in {}, as 'files aside' lists them",
            typed, directory));
  };
  for (const std::string& typed : std::span(invocation.arguments).subspan(1)) {
    // The last name may be a link that was moved aside.
    std::string path = codec::normal_path(codec::with_home(typed));
    path.erase(path.find_last_not_of('/') + 1);
    const std::filesystem::path named = path;
    path = std::filesystem::path(codec::without_links(named.parent_path())) / named.filename();

    const bool is_inside = !typed.empty() && launcher::files::is_at_or_below(path, directory);
    if (!is_inside || std::ranges::none_of(files, [&](const auto& file) { return is_below(file, path); }))
      return not_kept(typed);
    paths.push_back(std::move(path));
  }

  std::erase_if(files, [&](const AsideFile& file) {
    return std::ranges::none_of(paths, std::bind_front(is_below, std::cref(file)));
  });
  return files;
}

}  // namespace

Status list_aside_files(const Invocation& invocation) {
  const Location& location = invocation.target.location();
  DQLITE_TRY_VALUE(const std::vector<AsideFile> files, named_aside_files(invocation));
  launcher::files::AsideSummary(location.directory).recount();

  Table table{{"moved", "bytes", "path", "kept_at"}};
  for (const AsideFile& file : files) {
    const std::optional<time_t> moved = file.moved_at();
    table.rows.push_back({moved ? Cell{Cell::Type::kText, extension::aside_time_text(*moved)} : Cell(),
                          {Cell::Type::kNumber, std::to_string(file.info.st_size)},
                          {Cell::Type::kText, file.former_path()},
                          {Cell::Type::kText, aside_directory(location) + "/" + file.relative}});
  }

  invocation.list(table, {{"MOVED (UTC)", "BYTES", "PATH", "KEPT AT"}, table.rows});
  if (files.empty() && !invocation.wants_json())
    std::cerr << "this machine has no files that were moved aside\n";
  return Status::ok();
}

Status clear_aside_files(const Invocation& invocation) {
  const Location& location = invocation.target.location();
  const std::string directory = aside_directory(location);
  DQLITE_TRY_VALUE(const std::vector<AsideFile> named, named_aside_files(invocation));
  if (!named.empty()) {
    DQLITE_TRY(
        invocation.confirm(formatted("Delete {}, from {}? There may be no other copies.",
                                     extension::aside_text(launcher::files::summary_of(named)), directory)));
  }

  // The order does not cover a file that has arrived or changed while the operator was asked.
  const Result<std::vector<AsideFile>> deleted = launcher::files::delete_aside(directory, named);
  launcher::files::AsideSummary(location.directory).recount();
  DQLITE_TRY(deleted);

  const codec::FilesAside summary = launcher::files::summary_of(*deleted);
  invocation.report({{"files", "bytes"},
                     {{{Cell::Type::kNumber, std::to_string(summary.count)},
                       {Cell::Type::kNumber, std::to_string(summary.bytes)}}}},
                    deleted->empty() ? "deleted no files" : "deleted " + extension::aside_text(summary));
  return Status::ok();
}

}  // namespace dqlite::ctl
