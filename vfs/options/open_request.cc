#include "vfs/options/open_request.h"

#include <sys/stat.h>

#include <climits>

#include "codec/base/log/event_log.h"
#include "codec/base/text/url_secrets.h"
#include "codec/command.h"
#include "codec/file_store.h"
#include "codec/options/parameters.h"
#include "codec/options/path_values.h"
#include "codec/options/settings.h"
#include "vfs/options/environment.h"
#include "vfs/options/uri_parameters.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {
namespace {

Status read_path(const OpenRequest& request, const parameter::Declaration& declared,
                 std::optional<std::string>& out) {
  const std::optional<std::string> typed = request.parameters.values.text(declared);
  if (!typed) return Status::ok();

  const std::string name(declared.name);
  Result<std::string> path = codec::with_absolute_path(declared, *typed);
  if (!path) return path.status().in(name + "=" + source_of(name, request.variables.contains(name)));
  out = std::move(*path);
  return Status::ok();
}

void read_addresses(const codec::ParameterValues& values, OpenParameters& out) {
  out.listen = values.text(parameter::kListen);
  out.join = values.text(parameter::kJoin);
  out.advertise = values.text(parameter::kAdvertise);
  out.url = values.text(parameter::kUrl);
  out.http = values.text(parameter::kHttp);

  const std::string http = codec::lower_case(out.http.value_or(""));
  if (codec::means_on(http) || codec::means_off(http)) out.http = codec::means_on(http) ? "on" : "off";
}

Status read_node(OpenRequest& request) {
  OpenParameters& out = request.parameters;
  read_addresses(out.values, out);

  // `commit_timeout` comes first: many drivers read a `timeout` of their own from the URI.
  out.timeout_ms = out.values.amount(parameter::kCommitTimeout);
  if (!out.timeout_ms) out.timeout_ms = out.values.amount(parameter::kTimeout);

  out.restore = out.values.text(parameter::kRestore);
  const std::string word = codec::lower_case(out.restore.value_or(""));
  if (word == "latest" || word == "required" || word == "none") out.restore = word;

  DQLITE_TRY(read_path(request, parameter::kRestoreFrom, out.restore_from));
  DQLITE_TRY(read_path(request, parameter::kArchive, out.archive));
  return read_path(request, parameter::kTls, out.tls);
}

Status read_parameters(const UriParameters& uri, OpenRequest& out) {
  codec::ParameterValues& values = out.parameters.values;
  DQLITE_TRY_VALUE(values, uri.values());

  out.page_size = static_cast<uint32_t>(values.amount(parameter::kPageSize).value_or(0));
  out.max_transaction_mb = values.amount(parameter::kMaxTransaction);
  out.read_mode = read_mode_of(values.text(parameter::kRead), out.path.name);
  out.only_reports_unchecked_commit = values.text(parameter::kUncheckedCommit) == "report";
  return read_node(out);
}

// Refuses the URI parameters with which SQLite would read the file past the node.
Status check_modes(const char* file_name) {
  for (const char* key : {"immutable", "nolock"}) {
    if (sqlite3_uri_boolean(file_name, key, 0) == 0) continue;
    return {Code::kInvalid,
            std::string(key) +
                "=1 is not supported: SQLite would read the file directly and bypass replication; remove "
                "the parameter"};
  }
  return Status::ok();
}

Status check_name(const std::string& name) {
  constexpr size_t kMaxFileNameBytes = NAME_MAX - std::string_view("-journal").size();
  if (const size_t size = base::split_path(name).name.size(); size > kMaxFileNameBytes) {
    return {Code::kInvalid, formatted("database name too long: the file name of '{}' has {} bytes, which "
                                      "leaves no room for the ending -journal; use at most {} bytes",
                                      name, size, kMaxFileNameBytes)};
  }

  const bool is_side_file = name.ends_with("-journal") || name.ends_with("-wal");
  if (name == kNodeOnly || (codec::is_database_name(name) && !is_side_file)) return Status::ok();
  return {Code::kInvalid,
          "invalid name for a replicated database: '" + name + "'; " +
              (is_side_file ? "SQLite reserves the endings -journal and -wal" : codec::kDatabaseNameRule)};
}

// Another `timeout` is the driver's or the application's, whose URI an operator may be unable to change.
bool has_valid_timeout(const UriParameters& uri) {
  const std::optional<std::string> typed = uri.find(parameter::kTimeout.name);
  return typed && codec::mistake_in_value(parameter::kTimeout, *typed).empty();
}

void add_environment(const base::Path& path, bool node_runs, UriParameters& uri) {
  codec::Settings variables = environment_of(path.directory);
  std::erase_if(variables, [&](const auto& variable) {
    // A node that runs may have these from the URI of an earlier open, which comes first.
    const std::string& name = variable.first;
    if (name == "listen" || name == "tls") return node_runs;
    return name == parameter::kCommitTimeout.name && has_valid_timeout(uri);
  });
  uri.add(variables);
}

}  // namespace

// Waiting launchers read the store of --files all the time, and their leases would slow down every COMMIT.
ReadMode read_mode_of(const std::optional<std::string>& word, const std::string& database) {
  if (word == "linearizable") return ReadMode::kLinearizable;
  if (word == "local" || codec::is_file_store(database)) return ReadMode::kLocal;
  return word == "fresh" ? ReadMode::kFresh : ReadMode::kByRole;
}

bool is_mistaken_uri(const char* file_name) {
  struct stat found {};
  return codec::has_uri_query(file_name) && (::stat(file_name, &found) != 0 || found.st_size == 0);
}

Status mistaken_uri(const char* file_name) {
  return {Code::kInvalid,
          "'" + base::without_secrets(file_name) +
              "' was interpreted as a file name, not as a URI; begin the URI with file: and enable URIs in "
              "the driver (uri=True in Python), or set DQLITE_DATABASE to the file and open it by "
              "its plain path"};
}

Status check_plain_uri(const char* file_name) {
  const std::string sign = UriParameters(file_name).sign_of_lost_vfs();
  if (sign.empty()) return Status::ok();
  return {
      Code::kInvalid,
      std::string(file_name) + " would not be replicated, because " + sign +
          "; add vfs=dqlite (a URI has the form file:PATH?vfs=dqlite&listen=HOST, with %3F for a ? in PATH)"};
}

Status naming_variable(const Status& status, const OpenRequest& request) {
  const std::string in_uri = source_of("", false);
  std::string message = status.message();
  const size_t at = message.find(in_uri);
  if (at == std::string::npos) return status;
  const std::string head = " " + message.substr(0, at);
  for (const std::string& name : request.variables) {
    if (!head.contains(" " + name + "=")) continue;
    return {status.code(), message.replace(at, in_uri.size(), source_of(name, true))};
  }
  return status;
}

Result<OpenRequest> read_open_request(const char* file_name, const base::Path& path, bool node_runs) {
  if (is_mistaken_uri(file_name)) return mistaken_uri(file_name);
  OpenRequest request;
  request.path = path;
  request.fence = fence_of(path.directory);
  UriParameters uri(file_name);
  // The log comes first, so that it gets the refusal of this very open.
  const std::optional<std::string> log = uri.find(parameter::kLog.name);
  if (log && codec::check_stray_characters(*log).is_ok() && codec::mistake_in_log(*log).empty())
    base::set_event_destination(codec::log_destination_of(*log));
  add_environment(path, node_runs, uri);
  request.variables = uri.variables();
  ParameterMistake mistake = uri.find_mistake();
  request.parameters.parameter_error = std::move(mistake.message);
  request.parameters.is_parameter_error_severe = mistake.is_severe;
  Status status = read_parameters(uri, request);
  if (status) status = check_modes(file_name);
  if (status) status = check_name(request.path.name);
  if (!status) return status;
  return request;
}

}  // namespace dqlite::vfs
