// The SQL functions that exist only in the child processes of `dqlite-run --single`. They are no public interface, because the command
// and the library are released together. Each asks a node that this process has opened.
//
//   dqlite_run_claim(directory, database, ms, request, readiness, details)
//                                                                      takes an encoded codec::LockRequest, a codec::FilesReadiness and
//                                                                      encoded codec::LauncherDetails, and returns an encoded codec::LockAnswer
//   dqlite_run_key(directory, ms)                                      returns an encoded codec::NodeKey
//   dqlite_run_files(directory, lock)                                  returns encoded codec::FilesFacts
//   dqlite_run_files_details(directory, lock)                          returns encoded codec::FilesDetails
//   dqlite_run_files_pages(directory, lock)                            returns a codec::PagesAnswer, after raising the feature level
//   dqlite_run_files_plain(directory, lock)                            returns the members without a launcher and a database of their own
//   dqlite_run_import(directory, database, imports)                    see import_for_launcher
#pragma once

struct sqlite3;

namespace dqlite::extension {

// That process sets this variable of the environment before it loads the library.
constexpr const char* kClaimVariable = "_DQLITE_CLAIMS";

// Does nothing in other processes.
int register_claim_function(sqlite3* handle);

}  // namespace dqlite::extension
