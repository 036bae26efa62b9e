#include "extension/programs/run/node_directory.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

#include "codec/base/io/database_path.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/standard_streams.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/text/quoting.h"
#include "codec/cluster_lock.h"
#include "codec/node/separate_node.h"
#include "codec/options/path_values.h"
#include "extension/programs/common/node_place.h"
#include "extension/programs/run/messages.h"

namespace dqlite::launcher {
namespace {

bool is_within(const std::string& path, const std::string& directory) {
  return (path + "/").starts_with(codec::without_links(directory + "/").native());
}

// Within --files, the program could still reach the node. Above the database, the node would change the keys of the files.
Status check_apart_from_files(const Options& options) {
  const std::string& directory = options.node_directory;
  std::vector<std::string> others{database_directory_of(options)};
  if (options.files) {
    for (const files::Root& root : options.files->roots()) others.push_back(codec::without_links(root.path));
  }

  for (const std::string& other : others) {
    if (!is_within(directory, other) && !is_within(other, directory)) continue;
    return {Code::kRefused,
            ("cannot use the node directory " + directory).append(": it overlaps ").append(other) +
                ", which has the program's files; name a directory of its own, such as /var/lib/dqlite/app"};
  }
  return Status::ok();
}

Status cannot_create(const std::string& directory) {
  return {Code::kRefused, base::file_failure_text("create the node directory", directory, errno,
                                                  "create it, and give it to the user of dqlite-run")};
}

// A node whose directory is lost in a power cut would forget its votes, so each new name is synced.
Status create_durably(const std::filesystem::path& directory) {
  if (base::inode_at(directory) != 0) return Status::ok();
  DQLITE_TRY(create_durably(directory.parent_path()));

  const base::TrustedName created(directory.native());
  if (!created || (::mkdirat(created.directory(), created.name(), 0777) != 0 && errno != EEXIST))
    return cannot_create(directory);
  const auto parent = base::open_directory(directory.parent_path());
  if (parent == nullptr || ::fsync(parent->descriptor()) != 0) return cannot_create(directory);
  return Status::ok();
}

}  // namespace

Status check_node_directory(const Options& options, bool is_paged) {
  const std::string beside = database_directory_of(options);
  if (is_paged && options.node_directory.empty() && !base::has_node(beside)) {
    return {
        Code::kRefused,
        "a database that is stored page by page requires --node-directory: a program that archives or replaces "
        "the files in " +
            beside +
            " would damage a node there; add a directory of its own, as in --node-directory /var/lib/dqlite/app, or "
            "keep the node beside the database with --node-directory " +
            base::shell_word(beside)};
  }
  if (!has_separate_node(options)) return Status::ok();

  const std::string& directory = options.node_directory;
  if (!is_paged && (options.single || !options.program.empty())) {
    return {
        Code::kRefused,
        "--node-directory and DQLITE_NODE_DIRECTORY require a database that is stored page by page: the library "
        "needs its node beside the database; run a tool with 'dqlite-ctl run', add --paged if a script starts a "
        "static program, or else omit the option and the variable"};
  }

  DQLITE_TRY(check_apart_from_files(options));
  DQLITE_TRY(check_node_has_moved(beside, directory,
                                  options.single ? options.single->name : codec::kDefaultLockName));
  DQLITE_TRY(check_volumes(beside, directory));
  if (base::has_node(directory)) return Status::ok();

  if (::access(nearest_existing(directory).c_str(), W_OK | X_OK) != 0) return cannot_create(directory);

  // With --may-host 0, a launcher may run before the process of its node, which must not be refused.
  return options.single ? codec::check_no_separate_node(beside) : Status::ok();
}

Status prepare_node_directory(const Options& options) {
  if (!has_separate_node(options)) return Status::ok();

  DQLITE_TRY(create_durably(options.node_directory));
  if (!options.single) return Status::ok();

  base::
      fill_standard_streams();  // otherwise the descriptor of the sign could take the number of a closed stream
  codec::announce_separate_node(database_directory_of(options));
  return Status::ok();
}

void warn_of_files_without_volume(const Options& options) {
  if (!options.files) return;

  for (const files::Root& root : options.files->roots()) {
    if (!is_lost_with_container(root.path)) continue;
    print_warning(
        root.path +
        " of --files is not on a volume: the stored files replace those that a newer image has there; "
        "give --files only the program's data, and mount a volume on it");
  }
}

}  // namespace dqlite::launcher
