#include "extension/server/gateway/failure.h"

#include <algorithm>

#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

// Translates the codes of this VFS into those of Canonical's dqlite.
uint64_t code_for_clients(int code) {
  switch (code) {
    case codec::kNotLeader:
    case codec::kNoQuorum:
    case codec::kNotCommitted:
    case codec::kReadUnconfirmed:  // the client should look for another leader
      return kNotLeaderFailure;
    case codec::kLeadershipLost:
      return kOutcomeUnknown;
    default:
      return static_cast<uint64_t>(code);
  }
}

bool is_of_this_vfs(int code) {
  return code == codec::kLeadershipLost || code == codec::kNodeFailed || code == codec::kSnapshotLost ||
         code == codec::kDropped || code_for_clients(code) != static_cast<uint64_t>(code);
}

// The VFS can fail a rollback only with SQLITE_NOMEM, but a client can be told the real cause.
bool has_forced_error(sqlite3* handle) {
  vfs::Connection* connection = handle == nullptr ? nullptr : vfs::connection_of(handle, "main");
  return connection != nullptr && connection->errors().has_forced_error();
}

// Codes with which early versions of Canonical's dqlite said "not leader" and "leadership lost", and
// which drivers still understand so. SQLite uses them for damaged data, against which another
// connection does not help.
constexpr uint64_t kOldNotLeader = SQLITE_IOERR_DATA;
constexpr uint64_t kOldOutcomeUnknown = SQLITE_IOERR_CORRUPTFS;

}  // namespace

int result_code(const Status& status) {
  switch (status.code()) {
    case Code::kOk:
      return SQLITE_OK;
    case Code::kNotLeader:
      return codec::kNotLeader;
    case Code::kNoQuorum:
      return codec::kNoQuorum;
    case Code::kUnknown:
      return codec::kLeadershipLost;
    case Code::kNotCommitted:
      return codec::kNotCommitted;
    case Code::kFull:
      return SQLITE_FULL;
    case Code::kCorrupt:
    case Code::kIo:
    case Code::kUnsupported:
    case Code::kPoisoned:
      return codec::kNodeFailed;
    case Code::kInvalid:
    case Code::kRefused:
    case Code::kNotFound:
    case Code::kBusy:
    case Code::kTimeout:
      break;
  }
  // Mistakes of the caller and time-outs remain. They are not SQLITE_BUSY, for which shells and drivers show
  // a text of their own instead of the message.
  return SQLITE_ERROR;
}

codec::ClientFailure failure_of(sqlite3* handle) {
  int code = sqlite3_extended_errcode(handle);
  if (code == SQLITE_NOMEM && has_forced_error(handle)) code = codec::kNotCommitted;
  // SQLite has no text for codes that it does not know.
  const std::string message = is_of_this_vfs(code) || code == SQLITE_CANTOPEN ? vfs::last_error(handle) : "";
  if (code == SQLITE_OK) return {SQLITE_INTERRUPT, "interrupted"};
  return {code_for_clients(code), message.empty() ? sqlite3_errmsg(handle) : message};
}

codec::ClientFailure failure_of(const Status& status) {
  return {code_for_clients(result_code(status)), status.message()};
}

// This text must never change: LeaderDatabase::may_be_retried compares it, also on nodes of other versions.
codec::ClientFailure not_leader() {
  return {kNotLeaderFailure, "not leader"};
}

bool is_retried(uint64_t code) {
  constexpr uint64_t kCodes[] = {SQLITE_OK,        kNotLeaderFailure, kOutcomeUnknown,
                                 kNotFoundFailure, kOldNotLeader,     kOldOutcomeUnknown};
  return std::ranges::contains(kCodes, code);
}

codec::ClientFailure after_effect(const codec::ClientFailure& failure) {
  if (!is_retried(failure.code)) return failure;
  return {
      kOutcomeUnknown,
      "request partially executed: an earlier statement took effect before this error: " + failure.message};
}

codec::ClientFailure for_driver(codec::ClientFailure failure) {
  const bool is_certain = failure.code == kNotLeaderFailure || failure.code == kNotFoundFailure;
  if (is_retried(failure.code) && !is_certain) failure.code = SQLITE_IOERR;
  return failure;
}

}  // namespace dqlite::extension
