#include "extension/programs/run/paged_start.h"

#include <unistd.h>

#include <cerrno>
#include <cstdlib>

#include "codec/base/io/database_path.h"
#include "codec/base/system/proc_files.h"
#include "codec/cluster_lock.h"
#include "codec/node/paged_databases.h"
#include "codec/options/path_values.h"
#include "extension/programs/common/rollback_journal.h"
#include "extension/programs/run/files/unreached_database.h"
#include "extension/programs/run/first_import.h"
#include "extension/programs/run/messages.h"

namespace dqlite::launcher {

using files::Paging;

Paging paging_of(const Options& options, Reach reach) {
  if (options.is_paged) return Paging::kRequired;
  if (reach != kUnreachable || !options.suits_pages) return Paging::kOff;

  // A separate node cannot fall back to replicating the database.
  return options.allows_unreplicated && !has_separate_node(options) ? Paging::kPreferred : Paging::kRequired;
}

Paging paging_of_tool(const Options& options) {
  if (!options.single || !options.files) return Paging::kOff;
  if (options.is_paged) return Paging::kRequired;

  const base::Path path = base::locate_database(codec::without_links(options.database));
  const bool is_listed = codec::read_paged_list(path.directory, options.single->name).contains(path.name);
  return options.allows_unreplicated && is_listed ? Paging::kPreferred : Paging::kOff;
}

std::vector<std::string> paged_notices(const Options& options, Paging paging) {
  if (paging == Paging::kOff) return {};

  std::vector<std::string> lines{
      options.database + " is stored page by page" +
      (paging == Paging::kPreferred ? ", unless the cluster replicates it" : "") +
      ": a failover keeps every transaction before the last forwarded response, but COMMIT itself does not wait for the cluster"};
  if (has_rollback_journal(options.database)) lines.push_back(rollback_journal_notice(options.database));
  return lines;
}

void warn_if_paged_for_c_library(const Options& options, Paging paging, const Reachability& found) {
  if (paging == Paging::kOff || options.is_paged || found.accepts_preload != 0) return;

  print_warning(
      explanation_of(found) +
      ". If it only starts a static program, or to keep storing the database page by page, add --paged");
}

std::string paged_advice() {
  return std::string("To replicate its database without the library, give all of ") + kPagedNeeds;
}

Status check_paged_file(const Options& options) {
  if (const std::string path = codec::without_links(options.database); base::is_mount_point(path)) {
    const std::string directory = base::split_path(path).directory;
    return {Code::kRefused,
            formatted("cannot replicate {}: the file is a mount point, which is neither stored nor updated; "
                      "mount a directory that contains it at {}, as in -v ./data:{}",
                      path, directory, directory)};
  }

  if (::access(options.database.c_str(), R_OK | W_OK) == 0 || errno != EACCES) return Status::ok();
  return {Code::kRefused, "cannot read and write " + options.database +
                              ": permission denied; give the file to the user of dqlite-run, as with chown"};
}

std::string export_node_database(const Options& options, Paging paging) {
  const base::Path path = base::locate_database(codec::without_links(options.database));
  const std::string directory = node_directory_of(options);
  std::string store;
  if (paging != Paging::kOff) {
    store = codec::file_store_name(options.single->name);
  } else if (options.program.empty()) {
    store = codec::paged_databases(directory)[path.name];
    if (store.empty() && has_separate_node(options)) store = codec::file_store_name(codec::kDefaultLockName);
  }
  if (store.empty() && !wants_import())
    store = files::store_of_unreached_database(directory, options.database);
  if (store.empty()) return options.database;

  std::string database = directory + "/" + store;
  ::setenv("DQLITE_DATABASE", database.c_str(), 1);
  note_import_done();
  return database;
}

bool export_program_database(const Options& options, Paging paging) {
  const base::Path path = base::locate_database(codec::without_links(options.database));
  const bool is_plain = paging == Paging::kRequired ||
                        (paging == Paging::kPreferred &&
                         codec::read_paged_list(path.directory, options.single->name).contains(path.name));
  if (is_plain) {
    ::unsetenv("DQLITE_DATABASE");
  } else {
    ::setenv("DQLITE_DATABASE", options.database.c_str(), 1);
  }
  return is_plain;
}

}  // namespace dqlite::launcher
