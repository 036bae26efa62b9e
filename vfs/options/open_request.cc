#include "vfs/options/open_request.h"

#include <sys/stat.h>

#include <climits>

#include "codec/base/event_log.h"
#include "codec/base/url_secrets.h"
#include "codec/command.h"
#include "codec/page.h"
#include "vfs/options/environment.h"
#include "vfs/options/parameter_names.h"
#include "vfs/options/path_values.h"
#include "vfs/options/uri_parameters.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {
namespace {

constexpr int kDayMs = 86400000;

// Puts a value that was read into `out`, or returns its error.
template <typename Value>
Status take(Result<std::optional<Value>> read, std::optional<Value>& out) {
  DQLITE_TRY(read);
  out = std::move(*read);
  return Status::ok();
}

Status read_tls(const UriParameters& uri, OpenParameters& out) {
  DQLITE_TRY(take(uri.boolean("may_host"), out.may_host));
  DQLITE_TRY(take(uri.boolean("plaintext"), out.plaintext));
  if (Status status = take(uri.text("tls"), out.tls); !status || !out.tls) return status;
  Result<std::string> path = key_path_of(*out.tls);
  if (!path) return path.status().in("tls=" + source_of("tls", uri.variables().contains("tls")));
  out.tls = std::move(*path);
  return Status::ok();
}

Status read_public_addresses(const UriParameters& uri, OpenParameters& out) {
  out.advertise = uri.find("advertise");
  out.url = uri.find("url");
  if (out.url && (out.url->size() > kLongestUrl || out.url->find('\n') != std::string::npos)) {
    return uri.invalid("url", "", ": expected one line of at most " + std::to_string(kLongestUrl) + " bytes");
  }
  if (Status status = take(uri.text("http"), out.http); !status || !out.http) return status;
  const std::string word = lower_case(*out.http);
  if (means_on(word) || means_off(word)) out.http = means_on(word) ? "on" : "off";
  return Status::ok();
}

Status read_on_delete(const UriParameters& uri, std::optional<std::string>& out) {
  if (Status status = take(uri.text("on_delete"), out); !status || !out) return status;
  out = lower_case(*out);
  if (out == "restore" || out == "drop") return Status::ok();
  return uri.invalid("on_delete", *out, ": expected restore or drop");
}

Status read_location(const UriParameters& uri, const char* name, std::optional<std::string>& out) {
  if (Status status = take(uri.text(name), out); !status || !out) return status;
  Result<std::string> location = archive_location_of(*out);
  if (!location) return location.status().in(name + ("=" + source_of(name, uri.variables().contains(name))));
  out = std::move(*location);
  return Status::ok();
}

Status read_archive(const UriParameters& uri, OpenParameters& out) {
  DQLITE_TRY(take(uri.text("restore"), out.restore));
  if (const std::string word = lower_case(out.restore.value_or(""));
      word == "latest" || word == "required" || word == "none")
    out.restore = word;
  DQLITE_TRY(read_location(uri, "restore_from", out.restore_from));
  return read_location(uri, "archive", out.archive);
}

Status read_replica(const UriParameters& uri, OpenParameters& out) {
  out.is_standby = lower_case(uri.find("role").value_or("")) == "standby";
  if (!means_off(lower_case(uri.find("remove_after").value_or(""))))
    return take(uri.duration_ms("remove_after", 1000, kLongestRemoveAfterMs), out.remove_after_ms);
  out.remove_after_ms = 0;
  return Status::ok();
}

// An invalid value in a URI fails no open, because earlier releases ignored it. `drop_foreign` or `find_mistake` reports it.
Status read_file_delay(const UriParameters& uri, std::optional<int>& out) {
  Status status = take(uri.duration_ms("file_delay", kDefaultFileDelayMs, kHighestFileDelayMs), out);
  if (uri.variables().contains("file_delay")) return status;
  return Status::ok();
}

Status read_node(const UriParameters& uri, OpenParameters& out) {
  out.failure_domain = uri.find("failure_domain");  // an empty value removes the one that the node remembers
  Status status = take(uri.text("listen"), out.listen);
  if (status) status = take(uri.text("join"), out.join);
  // `commit_timeout` comes first: many drivers read a `timeout` of their own from the URI.
  const char* const timeout = uri.find("commit_timeout") ? "commit_timeout" : "timeout";
  if (status) status = take(uri.duration_ms(timeout, 1, 3600000), out.timeout_ms);
  if (status) status = take(uri.number("voters", 1, 99), out.voters);
  if (status) status = take(uri.number("standbys", 0, 99), out.standbys);
  if (status) status = take(uri.duration_ms("grace", 1000, kDayMs), out.grace_ms);
  if (status) status = take(uri.number("weight", 0, 1000000), out.weight);
  if (status) status = take(uri.number("clients", 0, 10000), out.clients);
  if (status) status = take(uri.duration_ms("idle", 1, kDayMs), out.idle_ms);
  if (status) status = take(uri.boolean("subdirectories"), out.subdirectories);
  if (status) status = read_replica(uri, out);
  if (status) status = read_file_delay(uri, out.file_delay_ms);
  if (status) status = read_on_delete(uri, out.on_delete);
  if (status) status = read_archive(uri, out);
  if (status) status = read_tls(uri, out);
  if (status) status = read_public_addresses(uri, out);
  return status;
}

Status read_page_size(const UriParameters& uri, uint32_t& out) {
  std::optional<int> size;
  Status status = take(uri.size_bytes("page_size", static_cast<int>(codec::kMinPageSize),
                                      static_cast<int>(codec::kMaxPageSize)),
                       size);
  if (!status || !size) return status;
  out = static_cast<uint32_t>(*size);
  if (codec::is_page_size(out)) return Status::ok();
  return uri.invalid("page_size", std::to_string(out), ": expected a power of two from 512 to 65536");
}

Status read_connection(const UriParameters& uri, OpenRequest& out) {
  DQLITE_TRY(read_page_size(uri, out.page_size));
  if (Status status = take(uri.size_mb("max_transaction", 1, kHighestTransactionMb), out.max_transaction_mb);
      !status) {
    return status;
  }
  std::optional<std::string> read;
  DQLITE_TRY(take(uri.text("read"), read));
  if (read) read = lower_case(*read);
  out.linearizable = read == "linearizable";
  if (!read || out.linearizable || read == "local") return Status::ok();
  return uri.invalid("read", *read, ": expected local or linearizable");
}

Status read_parameters(const UriParameters& uri, OpenRequest& out) {
  const Status status = read_node(uri, out.parameters);
  return status ? read_connection(uri, out) : status;
}

// A wrong value under a name in another letter case, such as `Timeout=5.0`, may be a driver's. It is dropped, and
// returned as a mistake.
ParameterMistake drop_values_of_drivers(UriParameters& uri) {
  ParameterMistake mistake;
  for (const std::string& name : uri.inexact_names()) {
    OpenRequest unused;
    const Status read = read_parameters(uri.only(name), unused);
    if (read) continue;
    uri.drop_inexact(name);
    if (!mistake.is_severe) mistake = {read.message(), is_essential_parameter(name)};
  }
  return mistake;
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
  if (const size_t size = split_path(name).name.size(); size > kMaxFileNameBytes) {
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

void add_environment(const Path& path, bool node_runs, UriParameters& uri) {
  Settings variables = environment_of(path.directory);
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
  return has_uri_query(file_name) && (::stat(file_name, &found) != 0 || found.st_size == 0);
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

Result<OpenRequest> read_open_request(const char* file_name, const Path& path, bool node_runs) {
  if (is_mistaken_uri(file_name)) return mistaken_uri(file_name);
  OpenRequest request;
  request.path = path;
  request.fence = fence_of(path.directory);
  UriParameters uri(file_name);
  // The log comes first, so that it gets the refusal of this very open.
  if (const auto log = uri.find("log")) base::set_event_destination(log_destination_of(*log));
  const std::string foreign = uri.drop_foreign();
  ParameterMistake mistake = drop_values_of_drivers(uri);
  add_environment(path, node_runs, uri);
  request.variables = uri.variables();
  if (ParameterMistake other = uri.find_mistake(); other.is_severe || mistake.message.empty())
    mistake = std::move(other);
  if (!foreign.empty() && !mistake.is_severe)
    mistake.message += (mistake.message.empty() ? "" : "; ") + foreign;
  request.parameters.parameter_error = std::move(mistake.message);
  request.parameters.is_parameter_error_severe = mistake.is_severe;
  Status status = read_parameters(uri, request);
  if (status) status = check_modes(file_name);
  if (status) status = check_name(request.path.name);
  if (!status) return status;
  return request;
}

}  // namespace dqlite::vfs
