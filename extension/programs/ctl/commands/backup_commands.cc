// The subcommand that copies databases to plain SQLite files.
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <iostream>

#include "codec/file_store.h"
#include "extension/programs/ctl/commands/files_orders.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/spool_file.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

void warn_if_stale(Target& target, Staleness staleness) {
  if (staleness == Staleness::kRefused) return;

  const Result<std::string> why_stale = target.why_stale();
  if (why_stale.is_ok() && !why_stale->empty())
    std::cerr << "warning: the backup may lack recent transactions: " << one_line(*why_stale) << "\n";
}

void note_omitted_files(const Invocation& invocation) {
  Target& target = invocation.target;
  const std::string name = target.location().database;
  const bool is_named =
      invocation.option("database").ends_with(name) || invocation.option("node").ends_with(name);
  if (codec::is_file_store(name) && !is_named) {
    std::cerr
        << "note: this is a backup of the stored files, and no database of the program; for one that is stored page by "
           "page, name its file in --database, or use 'files extract'\n";
  }

  const Result<std::vector<std::string>> names = target.database_names();
  if (names.is_ok() && std::ranges::any_of(*names, codec::is_file_store) && !codec::is_file_store(name))
    std::cerr << "note: this backup lacks the files of --files; 'backup --all' has them\n";
}

Status back_up_all(const Invocation& invocation) {
  Target& target = invocation.target;
  if (!target.location().is_local())
    return {Code::kInvalid,
            "'backup --all' does not work with --node; run it on a machine of the cluster, with --database"};
  const std::string path = codec::with_home(invocation.arguments[0]);
  if (path == "-" || path.find_first_not_of('/') == std::string::npos || path.starts_with("file:"))
    return {Code::kRefused, "cannot write the backup to '" + path +
                                "': expected the path of a new directory, such as /backup/monday"};
  warn_of_unreplicated(target);
  choose_reads(target, staleness_of(invocation));
  if (Status opened = target.query_any_database("SELECT 1").status(); !opened) {
    const bool is_empty = opened.code() == Code::kNotFound && target.has_no_database();
    return is_empty ? Status(Code::kNotFound, "backup not written: the node has no database") : opened;
  }
  DQLITE_TRY(check_not_stopped());
  const char* sql = "SELECT dqlite_backup_all(?) AS json";
  const Result<Table> json = with_progress("writing " + one_line(path), target.interrupter(),
                                           [&] { return target.connection().query(sql, {path}); });
  DQLITE_TRY(json);
  DQLITE_TRY_VALUE(const Table result,
                   target.connection().query(
                       "SELECT ?1 AS directory, json_extract(?2, '$.position') AS position, "
                       "json_extract(?2, '$.databases') AS databases, json_extract(?2, '$.bytes') AS bytes",
                       {path, json->at(0, "json").text}));
  warn_if_stale(target, staleness_of(invocation));
  DQLITE_TRY(check_backup_not_stale(path));
  const std::string count = result.at(0, "databases").text;
  invocation.report(
      result, formatted("wrote {} ({}{}{}), the state at {}", path, count,
                        count == "1" ? " database, " : " databases, ",
                        size_text(std::stoull(result.at(0, "bytes").text)), result.at(0, "position").text));
  return Status::ok();
}

// Like `write_backup`, but also for a database that is stored page by page.
Status write_any_backup(const Invocation& invocation, const std::string& path) {
  Target& target = invocation.target;
  const std::string store = target.store_of_paged_database();
  if (store.empty()) return write_backup(target, path, staleness_of(invocation));

  const Location location = target.location();
  DQLITE_TRY(extract_database(invocation, store, path));
  target.set_database(location.database);
  warn_if_stale(target, staleness_of(invocation));
  return Status::ok();
}

// The copy is complete and checked before its first byte is written, and a slow reader holds no snapshot of the node.
Status back_up_to_output(const Invocation& invocation) {
  if (::isatty(STDOUT_FILENO) == 1)
    return {Code::kInvalid,
            "cannot write the backup: standard output is a terminal; redirect it to a file or a program"};
  SpoolFile spool;
  if (invocation.target.store_of_paged_database().empty()) {
    DQLITE_TRY(spool.open_unnamed());
    DQLITE_TRY(write_backup(invocation.target, "in " + spool.parent() + " (TMPDIR chooses the directory)",
                            staleness_of(invocation), &spool));
  } else {
    DQLITE_TRY(spool.prepare());
    DQLITE_TRY(write_any_backup(invocation, spool.path()));
    DQLITE_TRY(spool.open_unnamed());
  }
  DQLITE_TRY(spool.copy_to(STDOUT_FILENO).in("the backup on standard output is incomplete"));

  const uint64_t size = spool.size_bytes();
  Table result = file_result("-");
  result.rows[0][1].text = std::to_string(size);
  std::cerr << (invocation.wants_json() ? json_object(result, 0)
                                        : "wrote the backup to standard output (" + size_text(size) + ")")
            << "\n";
  return Status::ok();
}

}  // namespace

Staleness staleness_of(const Invocation& invocation) {
  return invocation.line.flags.contains("allow_stale") ? Staleness::kAllowed : Staleness::kRefused;
}

// A fresh read would not suffice: it is local for the store of --files.
void choose_reads(Target& target, Staleness staleness) {
  target.set_read_mode(staleness == Staleness::kAllowed ? "local" : "linearizable");
}

Status write_backup(Target& target, const std::string& path, Staleness staleness, const SpoolFile* spool) {
  choose_reads(target, staleness);
  const std::string activity = "writing " + (spool != nullptr ? "the backup" : one_line(path));
  DQLITE_TRY(
      with_progress(activity, {}, [&target] { return target.open_database(Target::Database::kOnly); }));
  DQLITE_TRY(check_not_stopped());
  {
    const Progress progress(activity, target.interrupter(), [&] {
      return size_text(spool != nullptr ? spool->size_bytes() : size_of_file(path + ".part"));
    });
    const bool allows_stale =
        staleness == Staleness::kAllowed;  // a remote node has no other way to learn this
    if (spool != nullptr) {
      const auto request = library::kBackUp(path, target.backup_source(), spool->descriptor(), allows_stale);
      DQLITE_TRY(call_library(target.connection(), request));
    } else {
      const char* sql = allows_stale ? "SELECT dqlite_backup(?, ?, 'stale')" : "SELECT dqlite_backup(?, ?)";
      DQLITE_TRY(target.connection().query(sql, {path, target.backup_source()}));
    }
  }
  warn_if_stale(target, staleness);
  return Status::ok();
}

uint64_t size_of_file(const std::string& path) {
  std::error_code failure;
  const uint64_t size = std::filesystem::file_size(path, failure);
  return failure ? 0 : size;
}

Table file_result(const std::string& path) {
  return {{"file", "bytes"},
          {{{Cell::Type::kText, path}, {Cell::Type::kNumber, std::to_string(size_of_file(path))}}}};
}

Status back_up(const Invocation& invocation) {
  if (invocation.line.flags.contains("all")) return back_up_all(invocation);
  const std::string& typed = invocation.arguments[0];
  if (typed == "-" || typed == "/dev/stdout") return back_up_to_output(invocation);
  const std::string name = std::filesystem::path(invocation.target.location().database).filename();
  DQLITE_TRY_VALUE(const std::string path,
                   new_file_path(typed, "the backup", name.empty() ? "app.db" : name));
  DQLITE_TRY(write_any_backup(invocation, path));
  note_omitted_files(invocation);
  invocation.report(file_result(path), formatted("wrote {} ({})", path, size_text(size_of_file(path))));
  return Status::ok();
}

}  // namespace dqlite::ctl
