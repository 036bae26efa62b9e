// The subcommands that list, check and drop databases, and the one that creates keys.
#include <algorithm>
#include <iostream>

#include "codec/base/text/quoting.h"
#include "codec/options/settings.h"
#include "extension/programs/ctl/contact/verify_progress.h"
#include "extension/programs/ctl/setup/record/token.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {

Status list_databases(const Invocation& invocation) {
  Result<Table> result =
      invocation.target.query_any_database("SELECT * FROM dqlite_databases", "listing the databases");
  if (result.status().code() == Code::kNotFound && invocation.target.has_no_database()) result = Table{};
  DQLITE_TRY(result);
  Table shown{{"NAME", "SIZE", "STATE"}};
  std::string warnings;
  bool are_all_ok = true;
  for (size_t row = 0; row < result->rows.size(); row++) {
    const auto value = [&](const char* column) { return result->at(row, column); };
    Cell size = value("size");
    if (size.type == Cell::Type::kNumber) size.text = size_text(std::stoull(size.text));
    shown.rows.push_back({value("name"), size, value("state")});
    are_all_ok = are_all_ok && value("state").text == "ok";
    if (value("problem").type != Cell::Type::kNull)
      warnings += "warning: " + one_line(value("name").text + ": " + value("problem").text) + "\n";
  }
  invocation.list(*result, shown, warnings);
  return are_all_ok ? Status::ok() : Status::unexplained(Code::kRefused);  // the rows have said why
}

Status checkpoint(const Invocation& invocation) {
  DQLITE_TRY(invocation.target.reach_node());
  const auto run = [&] { return invocation.target.call(admin::kCheckpoint(), Duration::kLong); };
  DQLITE_TRY_VALUE(const std::string json,
                   with_progress("waiting for the checkpoint", invocation.target.interrupter(), run));
  std::cout << (invocation.wants_json() ? json : "the checkpoint is complete") << "\n";
  return Status::ok();
}

Status drop_database(const Invocation& invocation) {
  Target& target = invocation.target;
  const std::string& name = invocation.arguments[0];
  DQLITE_TRY(target.reach_node());
  DQLITE_TRY(invocation.confirm("Delete " + name + " with all its data, on every member?"));
  const Result<int64_t> result = with_progress("dropping " + one_line(name), {},
                                               [&] { return target.call(admin::kDrop(name, std::nullopt)); });
  if (result)
    invocation.report(one_cell("index", *result),
                      "dropped " + name + " at log index " + std::to_string(*result));
  if (result || stop_signal() != 0) return result.status();
  // The list lacks some databases that can be dropped, so it is used only after a failure.
  const Result<std::vector<std::string>> names = target.database_names();
  const std::string nearest =
      names && !std::ranges::contains(*names, name) ? mistyped_name(name, *names) : "";
  return {result.status().code(),
          result.status().message() +
              (nearest.empty() ? "" : "; did you mean " + base::shell_word(nearest) + "?")};
}

Status verify(const Invocation& invocation) {
  Target& target = invocation.target;
  Result<Table> result = target.query_any_database("SELECT * FROM dqlite_verify", "verifying",
                                                   Duration::kLong, VerifyProgress(target));
  if (result.status().code() == Code::kNotFound) {
    if (const auto names = target.database_names(); names && names->empty()) result = Table{};
  }
  DQLITE_TRY(result);
  if (result->rows.empty())
    return {Code::kNotFound, "nothing was verified: the node has no cluster or no database"};
  Table shown{{"ID", "ADDRESS", "DATABASE", "PAGES", "RESULT"}};
  std::string warnings;
  for (size_t row = 0; row < result->rows.size(); row++) {
    const auto value = [&](const char* column) { return result->at(row, column); };
    shown.rows.push_back(
        {value("member"), value("address"), value("database"), value("pages"), value("result")});
    const std::string address = value("address").text;  // a single node may have none
    if (value("result").text != "ok")
      warnings +=
          "warning: " + one_line((address.empty() ? "" : address + ": ") + value("problem").text) + "\n";
  }
  invocation.list(*result, shown, warnings);
  return warnings.empty() ? Status::ok() : Status::unexplained(Code::kRefused);  // the rows have said why
}

Status create_key(const Invocation& invocation) {
  const bool is_cluster_key =
      !invocation.line.values.contains("client") && !invocation.line.flags.contains("read_only");
  if (invocation.arguments[0] == "-" && is_cluster_key) {
    DQLITE_TRY_VALUE(const std::string text, new_key_text());
    invocation.report(one_cell("key", text), text);
    return Status::ok();
  }

  DQLITE_TRY_VALUE(const std::string path, new_file_path(invocation.arguments[0], "the key", "cluster.key"));
  const auto client = invocation.line.values.find("client");
  const bool is_read_only = invocation.line.flags.contains("read_only");
  admin::Request request = library::kClusterKey(path);
  if (client != invocation.line.values.end()) {
    const std::string& name = client->second;
    if (name.empty() || name.contains('/') || codec::lower_case(name) == "read")
      return {Code::kInvalid,
              "invalid --client '" + name + "': expected a name for the client, such as report"};
    DQLITE_TRY(invocation.target.reach_node());
    request = library::kClientKey(invocation.target.location().directory, path, name, is_read_only);
  } else if (is_read_only) {
    return {Code::kInvalid, "--read-only requires --client NAME, because a cluster key has all rights"};
  }

  DQLITE_TRY_VALUE(const std::string fingerprint, call_library(invocation.target.connection(), request));
  const std::string kind = is_cluster_key ? "cluster" : "client";
  invocation.report(
      one_cell("fingerprint", fingerprint),
      formatted("wrote the {} key {}; the cluster's fingerprint is {}", kind, path, fingerprint));
  return Status::ok();
}

}  // namespace dqlite::ctl
