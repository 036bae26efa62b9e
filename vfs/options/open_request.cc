#include "vfs/options/open_request.h"

#include <sys/stat.h>

#include <climits>

#include "codec/base/log/event_log.h"
#include "codec/base/text/url_secrets.h"
#include "codec/command.h"
#include "codec/options/parameters.h"
#include "codec/options/path_values.h"
#include "vfs/options/environment.h"
#include "vfs/options/uri_parameters.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {
namespace {

// `path_of` is key_path_of or archive_location_of.
Status read_path(const UriParameters& uri, const std::string& name, decltype(codec::key_path_of)* path_of,
                 std::optional<std::string>& out) {
  const std::optional<std::string> typed = uri.find(name);
  if (!typed) return Status::ok();

  Result<std::string> path = path_of(*typed);
  if (!path) return path.status().in(name + "=" + source_of(name, uri.variables().contains(name)));
  out = std::move(*path);
  return Status::ok();
}

void read_addresses(const UriParameters& uri, OpenParameters& out) {
  out.listen = uri.find("listen");
  out.join = uri.find("join");
  out.advertise = uri.find("advertise");
  out.url = uri.find("url");
  out.http = uri.find("http");

  const std::string http = uri.keyword("http").value_or("");
  if (codec::means_on(http) || codec::means_off(http)) out.http = codec::means_on(http) ? "on" : "off";
}

Status read_archive(const UriParameters& uri, OpenParameters& out) {
  const std::optional<std::string> word = uri.keyword("restore");
  const bool is_keyword = word == "latest" || word == "required" || word == "none";
  out.restore = is_keyword ? word : uri.find("restore");

  DQLITE_TRY(read_path(uri, "restore_from", codec::archive_location_of, out.restore_from));
  return read_path(uri, "archive", codec::archive_location_of, out.archive);
}

Status read_node(const UriParameters& uri, OpenParameters& out) {
  read_addresses(uri, out);
  out.failure_domain = uri.find("failure_domain");  // an empty value removes the one that the node remembers
  // `commit_timeout` comes first: many drivers read a `timeout` of their own from the URI.
  out.timeout_ms = uri.amount(uri.find("commit_timeout") ? "commit_timeout" : "timeout");
  out.voters = uri.amount("voters");
  out.standbys = uri.amount("standbys");
  out.grace_ms = uri.amount("grace");
  out.weight = uri.amount("weight");
  out.clients = uri.amount("clients");
  out.idle_ms = uri.amount("idle");
  out.remove_after_ms = uri.amount("remove_after");
  out.file_delay_ms = uri.amount("file_delay");
  out.is_standby = uri.keyword("role") == "standby";
  out.on_delete = uri.keyword("on_delete");
  out.subdirectories = uri.boolean("subdirectories");
  out.may_host = uri.boolean("may_host");
  out.plaintext = uri.boolean("plaintext");

  DQLITE_TRY(read_archive(uri, out));
  return read_path(uri, "tls", codec::key_path_of, out.tls);
}

Status read_parameters(const UriParameters& uri, OpenRequest& out) {
  DQLITE_TRY(uri.check_values());
  out.page_size = static_cast<uint32_t>(uri.amount("page_size").value_or(0));
  out.max_transaction_mb = uri.amount("max_transaction");
  out.linearizable = uri.keyword("read") == "linearizable";
  out.only_reports_unchecked_commit = uri.keyword("unchecked_commit") == "report";
  return read_node(uri, out.parameters);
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
    return {Code::kInvalid, "database name too long: the file name of '" + name + "' has " +
                                std::to_string(size) +
                                " bytes, which leaves no room for the ending -journal; use at most " +
                                std::to_string(kMaxFileNameBytes) + " bytes"};
  }

  const bool is_side_file = name.ends_with("-journal") || name.ends_with("-wal");
  if (name == kNodeOnly || (codec::is_database_name(name) && !is_side_file)) return Status::ok();
  return {Code::kInvalid,
          "invalid name for a replicated database: '" + name + "'; " +
              (is_side_file ? "SQLite reserves the endings -journal and -wal" : codec::kDatabaseNameRule)};
}

void add_environment(const base::Path& path, bool node_runs, UriParameters& uri) {
  codec::Settings variables = environment_of(path.directory);
  std::erase_if(variables, [&](const auto& variable) {
    // A node that runs may have these from the URI of an earlier open, which comes first.
    const std::string& name = variable.first;
    if (name == "listen" || name == "tls") return node_runs;
    return name == "commit_timeout" && uri.find("timeout").has_value();
  });
  uri.add(variables);
}

}  // namespace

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
    if (head.find(" " + name + "=") == std::string::npos) continue;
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
  if (const auto log = uri.find("log"); log && codec::mistake_in_log(*log).empty())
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
