#include "extension/node/import/guessed_directory.h"

#include <algorithm>
#include <filesystem>

#include "codec/base/io/node_names.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/log/check_evidence.h"
#include "codec/command.h"
#include "codec/fields.h"
#include "vfs/options/environment.h"

namespace dqlite::extension {

Bytes describe_guess(const vfs::OpenRequest& first_open) {
  const auto& [directory, name] = first_open.path;
  if (codec::is_in_subdirectory(name)) return {};

  // With --subdirectories, the program may never open that file, so the cluster need not have it.
  const std::filesystem::path given = vfs::given_database();
  if (given.has_filename() && given.parent_path() == directory)
    return write_fields(directory, given.filename().string(), false);

  if (name == vfs::kNodeOnly || vfs::environment_names(directory + "/" + name)) return {};
  return write_fields(directory, name,
                      first_open.parameters.values.boolean(parameter::kSubdirectories).value_or(false));
}

Status check_guess(ByteView guess, const std::vector<std::string>& names) {
  std::string directory;
  std::string name;
  bool wants_subdirectories = false;
  if (!read_fields(guess, directory, name, wants_subdirectories)) return Status::ok();

  const std::string path = directory + "/" + name;
  const bool is_at_top = std::ranges::contains(names, name);
  const auto contradicts = [&](const std::string& other) {
    if (!codec::is_in_subdirectory(other)) return false;
    if (is_at_top) return path.ends_with("/" + other);
    return wants_subdirectories || other.ends_with("/" + name);
  };
  const auto example = std::ranges::find_if(names, contradicts);
  if (example == names.end()) return Status::ok();

  return {Code::kRefused,
          formatted("cannot tell the node's directory from {}: the cluster has databases in subdirectories, "
                    "such as {}{}; name the top directory with dqlite-run --database, DQLITE_DATABASE or "
                    "dqlite_start(), or first open a database that the cluster has there",
                    path, *example, is_at_top ? "" : ", and no " + name + " at its top")};
}

Status give_up_misplaced_node(const std::string& node_directory, bool is_new, const Status& refusal) {
  // The directory above it has the user's files.
  DQLITE_TRY(DQLITE_CHECK_EVIDENCE(node_directory.ends_with(base::node_directory_in(""))));

  if (is_new && base::remove_tree(node_directory) == 0) return refusal;

  return {refusal.code(),
          refusal.message() + "; before that, stop the program, and move " + node_directory + " away"};
}

}  // namespace dqlite::extension
