// SQL functions that exist only in the process of dqlite-ctl. They are no public interface, because the command and the
// library are released together.
//
//   dqlite_ctl_is_running(directory)     1 if a process runs the node, or is about to take it over
//   dqlite_ctl_probe(address, ms)        a PortOwner of extension/client/port_probe.h
//   dqlite_ctl_call(directory, ms, function, argument, ...)
//                                        the value of a function of the cluster, such as 'dqlite_found', on a node that
//                                        need not have a database; if `ms` is NULL, the node's own timeout applies
//   dqlite_ctl_client_key(directory, path, name, 'read' or 'write')
//                                        as dqlite_client_key(), on a node that need not have a database
//   dqlite_ctl_import(directory, scope, name)
//                                        see import_functions.h
//   dqlite_ctl_backup(description, database, descriptor[, 'stale'])
//                                        as dqlite_backup(), but writes to an open temporary file
//   dqlite_ctl_newest()                  fails as dqlite_backup() does if the node may lack recent transactions
//   dqlite_ctl_check()                   fails if the connection's database would fail the check of an import
//   dqlite_ctl_warning()                 the connection's last message if that is only a warning, or else an empty text
//   dqlite_ctl_restore(path, version)    see restore_file.h
//   dqlite_ctl_locks(node, ms)           the rows of dqlite_single as JSON, on a node that need not have a database or a leader
//   dqlite_ctl_health(node, ms)          the table dqlite_health, which waits `ms` for the node and then fails with
//                                        SQLITE_BUSY; it also has the column is_current (extension/node/health/health.h)
//
// script_table.h describes the tables dqlite_ctl_script and dqlite_ctl_shell, and extension/server/gateway/client_rights.h describes
// dqlite_ctl_foreign_keys().
#pragma once

struct sqlite3;

namespace dqlite::extension {

// dqlite-ctl sets this variable of the environment before it loads the library.
constexpr const char* kCtlVariable = "_DQLITE_CTL";

// The error of a script that leaves a transaction open, on this machine or on the leader.
constexpr const char* kScriptLacksCommit =
    "the last transaction was rolled back: the statements end without COMMIT; add it";

// Defined in tables.cc, beside dqlite_health.
int register_ctl_health_table(sqlite3* handle);
// Does nothing in other programs.
int register_ctl_functions(sqlite3* handle);

}  // namespace dqlite::extension
