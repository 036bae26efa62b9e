// The file that is to be opened through this VFS, and what its URI says about the node and about the
// connection.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/status.h"
#include "codec/fence.h"
#include "codec/options/parameter_values.h"
#include "vfs/commit/read_lease_view.h"

namespace dqlite::vfs {

// What the URI says about the node. Unset: as the node's directory remembers it, or the default.
struct OpenParameters {
  // All that was given. The other fields have the addresses, and those values that need more than their declaration.
  codec::ParameterValues values;
  std::optional<std::string> listen;
  std::optional<std::string> advertise;  // these two are empty where the URI removes what the node remembers
  std::optional<std::string> url;
  std::optional<std::string> http;  // `on`, `off`, or an address
  std::optional<std::string> join;
  std::optional<int> timeout_ms;  // `commit_timeout` or `timeout`
  // The key file or folder, as an absolute path in which symbolic links stay; empty for `tls=off`.
  std::optional<std::string> tls;
  std::optional<std::string> archive;       // an absolute path or an s3:// URL; empty for `archive=off`
  std::optional<std::string> restore;       // `latest`, `required`, `none`, a position or a time
  std::optional<std::string> restore_from;  // as `archive`
  // What looks like a mistake (UriParameters::find_mistake), or empty. The node opens with a warning, unless it is new
  // and the mistake is severe: that may change which cluster it belongs to, or who can reach it.
  std::string parameter_error;
  bool is_parameter_error_severe = false;
};

// The name in a request that opens the node and no database. It is the node's own folder, so no database has it.
constexpr std::string_view kNodeOnly = base::kNodeDirectoryName;

struct OpenRequest {
  base::Path path;
  OpenParameters parameters;
  uint32_t page_size = 0;  // 0: any
  ReadMode read_mode = ReadMode::kByRole;
  bool only_reports_unchecked_commit = false;  // `unchecked_commit=report`
  bool is_read_only = false;
  bool is_import = false;  // true if a busy file is refused at once, because other files are waiting
  bool may_call_sqlite =
      true;  // false on a thread of the node if the process's SQLite is single-threaded [G37]
  std::optional<int> max_transaction_mb;
  std::set<std::string> variables;  // the parameters that come from the environment
  codec::Fence fence{};             // of the program that opens
};

// `word` is a valid value of `read` in lower case, if one was given.
ReadMode read_mode_of(const std::optional<std::string>& word, const std::string& database);

// True if SQLite took a URI for the name of a file: it accepts URIs only if the program asks for them. A file
// of that name with content is left to the program that uses it.
bool is_mistaken_uri(const char* file_name);
Status mistaken_uri(const char* file_name);

// Returns kInvalid if the URI of a file that is opened as a plain one was meant to have `vfs=dqlite`.
Status check_plain_uri(const char* file_name);

// Rewords an error of the node if it blames the URI for a parameter that comes from the environment. The node may
// run in another process, and the request to it does not say where a value comes from. Keeps the code.
Status naming_variable(const Status& status, const OpenRequest& request);

// Reads the name that xOpen gets from SQLite, and the environment. `node_runs`: that of `path`, which is where
// the file belongs, in this process. kInvalid: the message says what is wrong.
Result<OpenRequest> read_open_request(const char* file_name, const base::Path& path, bool node_runs);

}  // namespace dqlite::vfs
