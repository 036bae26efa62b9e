// The SQL functions that exist only in the processes of dqlite-ctl and dqlite-run, and are no public interface. The programs call them
// with extension/programs/common/library_call.h. An answer must be one value or none.
//
// script_table.h describes the tables dqlite_ctl_script and dqlite_ctl_shell, and extension/server/gateway/client_rights.h describes
// dqlite_ctl_foreign_keys().
#pragma once

#include "extension/client/port_probe.h"
#include "extension/node/report/report_rows.h"
#include "extension/server/admin/commands.h"

struct sqlite3;

namespace dqlite::library {

using admin::Command;

// Makes one value of an answer that has several.
template <typename Answer>
struct Packed {
  Answer answer;

  static void fields(const Packed& m, FieldWriter& each) { each(admin::to_rows(m.answer)); }
  static void fields(Packed& m, FieldReader& each) {
    admin::SqlRows rows;
    each(rows);
    each.require(admin::from_rows(rows, m.answer));
  }
};

// The encoding of a ClusterReport. A failure is a part of the answer, because an SQL error would lose its code.
struct ReportRows {
  Status status;
  admin::SqlRows rows{};
  static void fields(auto& m, auto& each) { each(m.status, m.rows); }
};

// --- dqlite-ctl; the node need not have a database ---

// Runs any admin command. Without `timeout_ms`, the node's own timeout applies.
inline constexpr Command<Packed<admin::SqlRows>(std::string directory, std::optional<int> timeout_ms,
                                                std::string command, admin::SqlRow arguments)>
    kCall{"dqlite_ctl_call"};
// Returns true if a process runs the node, or is about to take it over.
inline constexpr Command<bool(std::string directory)> kIsRunning{"dqlite_ctl_is_running"};
inline constexpr Command<extension::PortOwner(std::string address, int ms)> kProbe{"dqlite_ctl_probe"};
// Asks the node of an address, or of a directory that this process has opened. Needs no leader.
inline constexpr Command<ReportRows(std::string node, int ms, extension::HealthScope)> kReport{
    "dqlite_ctl_report"};
// As admin::kImport, but prints the progress.
inline constexpr Command<Packed<admin::Imported>(std::string directory, admin::ImportScope, std::string file)>
    kImport{"dqlite_ctl_import"};
// This function is public, and is in sql_functions.cc. It returns the fingerprint of the new key.
inline constexpr Command<std::string(std::string path)> kClusterKey{"dqlite_key"};
// As dqlite_client_key().
inline constexpr Command<std::string(std::string directory, std::string path, std::string name,
                                     bool is_read_only)>
    kClientKey{"dqlite_ctl_client_key"};

// --- dqlite-ctl, for the database of the connection ---

// As dqlite_backup(), but writes to an open temporary file.
inline constexpr Command<void(std::string description, std::string database, int descriptor,
                              bool allows_stale)>
    kBackUp{"dqlite_ctl_backup"};
// Fails as dqlite_backup() does if the node may lack recent transactions.
inline constexpr Command<void()> kCheckNewest{"dqlite_ctl_newest"};
// Fails if the database would fail the check of an import.
inline constexpr Command<void()> kCheckPages{"dqlite_ctl_check"};
// Returns the last message if that is only a warning, and otherwise an empty text.
inline constexpr Command<std::string()> kLastWarning{"dqlite_ctl_warning"};

// --- the child processes of dqlite-run ---
// A launcher that outlasts an upgrade loads the new library in its next child, so names and positions must stay.

// See import_for_launcher.
inline constexpr Command<size_t(std::string directory, std::string database, bool imports)> kLateImport{
    "dqlite_run_import"};

// The remaining functions pass an admin command to a node that this process has opened.
inline constexpr Command<codec::LockAnswer(std::string directory, std::string database, int timeout_ms,
                                           codec::LockRequest, codec::FilesReadiness, codec::LauncherDetails)>
    kClaim{"dqlite_run_claim"};
inline constexpr Command<codec::NodeKey(std::string directory, int timeout_ms)> kNodeKey{"dqlite_run_key"};

template <typename Answer>
using FilesFunction = Command<Answer(std::string directory, std::string lock)>;
inline constexpr FilesFunction<codec::FilesFacts> kFilesFacts{"dqlite_run_files"};
inline constexpr FilesFunction<codec::FilesDetails> kFilesDetails{"dqlite_run_files_details"};
inline constexpr FilesFunction<codec::PagesAnswer> kFilesPages{"dqlite_run_files_pages"};
inline constexpr FilesFunction<admin::PlainMembers> kFilesPlain{"dqlite_run_files_plain"};

}  // namespace dqlite::library

namespace dqlite::extension {

// dqlite-ctl and those child processes set these variables of the environment before they load the library.
constexpr const char* kCtlVariable = "_DQLITE_CTL";
constexpr const char* kClaimVariable = "_DQLITE_CLAIMS";

// The error of a script that leaves a transaction open, on this machine or on the leader.
constexpr const char* kScriptLacksCommit =
    "the last transaction was rolled back: the statements end without COMMIT; add it";

// Also registers dqlite_replace(), with which dqlite-ctl restores. In other programs, it registers only that function.
int register_program_functions(sqlite3* handle);

}  // namespace dqlite::extension
