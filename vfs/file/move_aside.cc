#include "vfs/file/move_aside.h"

#include <algorithm>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"

namespace dqlite::vfs {
namespace {

Status rename_if_there(Files& files, const std::string& from, const std::string& to) {
  Status renamed = files.rename_new(from, to);
  return renamed || files.path_info(from).status().code() == Code::kNotFound ? Status::ok() : renamed;
}

Status sync_parent(Files& files, const std::string& path) {
  return files.sync_directory(base::split_path(path).directory);
}

}  // namespace

Status move_side_files(Files& files, const std::string& from, const std::string& to) {
  for (const char* suffix : kSideFiles) DQLITE_TRY(rename_if_there(files, from + suffix, to + suffix));
  return sync_parent(files, to);
}

// The side files move first, because a foreign journal must never lie beside the next file of that name. After a crash
// in between, the next call chooses the same number for the rest.
Result<std::string> move_aside(Files& files, const std::string& from, const std::string& prefix) {
  std::string aside;
  const auto collides = [&](const char* suffix) {
    return files.path_info(from + suffix) && files.path_info(aside + suffix);
  };
  for (int number = 1; number == 1 || files.path_info(aside) || std::ranges::any_of(kSideFiles, collides);
       number++)
    aside = prefix + std::to_string(number);
  DQLITE_TRY(move_side_files(files, from, aside));
  DQLITE_TRY(rename_if_there(files, from, aside));
  DQLITE_TRY(sync_parent(files, aside));
  return aside;
}

Status free_name(Files& files, const std::string& path) {
  Status removed = files.remove(path);
  if (removed.code() != Code::kRefused) return removed;
  return move_aside(files, path, path + base::kAsideSuffix).status();
}

}  // namespace dqlite::vfs
