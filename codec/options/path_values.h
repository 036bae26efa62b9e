// The values of DQLITE_DATABASE, `tls=`, `archive=` and `log=`, as the extension and dqlite-run read them. Any thread.
#pragma once

#include <filesystem>
#include <string>
#include <string_view>

#include "codec/base/status.h"
#include "codec/options/settings.h"

namespace dqlite::codec {

// True if the file's name contains the query of a URI for this VFS: `app.db?vfs=dqlite`, `app.db&listen=db1`.
bool has_uri_query(std::string_view path);
// Returns the absolute path, since a program may change its directory. `typed` is a clean_value(). What exists
// under that very name is taken as it is. Otherwise, kInvalid if it does not look like a path: the program would
// open another file, which would not be replicated.
Result<std::string> absolute_database_path(const std::string& typed);

// Returns an absolute path without `.` and `..`, in which links stay.
std::string normal_path(const std::string& path);
// Follows links as SQLite does, also to a file that is yet to be made. A directory ends with a slash.
std::filesystem::path without_links(std::filesystem::path path);
// As without_links(), for a path that may be relative. A `..` after a link means the parent of the link's target.
std::filesystem::path resolved_path(const std::string& path);
// Checks the directory of a result of without_links(). kNotFound if it does not exist.
Status check_directory_of(const std::filesystem::path& database);

// Returns the absolute path, or an empty text for `off`. Symbolic links stay, since a key may be replaced by
// swapping one.
Result<std::string> key_path_of(const std::string& typed);
// Returns the absolute path or the s3:// URL, or an empty text for `off`.
Result<std::string> archive_location_of(const std::string& typed);

// Returns the cause and the remedy if `typed` is no destination, and otherwise an empty text.
std::string mistake_in_log(const std::string& typed);
// Returns what base::set_event_destination takes. `typed` must be valid.
std::string log_destination_of(const std::string& typed);

}  // namespace dqlite::codec
