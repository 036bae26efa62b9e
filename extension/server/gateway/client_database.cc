#include "extension/server/gateway/client_database.h"

#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <exception>
#include <string>
#include <thread>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/io/database_path.h"
#include "codec/command.h"
#include "codec/options/path_values.h"
#include "extension/node/file_stores.h"
#include "vfs/sqlite/sqlite_handle.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

void run(sqlite3* handle, const char* sql) {
  sqlite3_exec(handle, sql, nullptr, nullptr, nullptr);
}

bool is_constraint(const codec::ClientFailure& failure) {
  return (failure.code & 0xff) == SQLITE_CONSTRAINT;
}

using codec::ClientFailure;
using codec::ClientRequest;
using codec::RequestType;
using std::chrono::milliseconds;
using std::chrono::steady_clock;

constexpr int kProgressSteps = 5000;  // instructions of SQLite's virtual machine: about 0.1 ms
constexpr milliseconds kUntilKnown{1};
constexpr milliseconds kBusySlice{
    100};  // how long a client that has disconnected may stay in the queue for the write lock

// Returns the URI with which an application would open the database.
std::string uri_of(const std::string& directory, std::string_view name) {
  std::string uri = "file:";
  for (const char c : directory + "/" + std::string(name)) {
    const auto byte = static_cast<unsigned char>(c);
    const bool is_plain = std::isalnum(byte) != 0 || c == '/' || c == '.' || c == '-' || c == '_';
    uri += is_plain ? std::string(1, c) : formatted("%{:02X}", byte);
  }
  return uri + "?vfs=dqlite";
}

// Returns an empty text if an open of the name would reach a database of this node.
std::string mistake_in_name(const std::string& directory, const std::string& name) {
  if (codec::is_in_subdirectory(name) && !base::includes_subdirectories(directory))
    return "expected a file name without a path, because the node does not have subdirectories=1";
  if (!codec::is_database_name(name)) return codec::kDatabaseNameRule;
  const base::Path path = base::locate_database(codec::without_links(directory + "/" + name));
  if (path.directory == directory && codec::is_database_name(path.name)) return "";
  return "expected a file of this node, not a directory, a file of another node, or a symbolic link to another place";
}

// Blocks this thread until the process exits, because it blocks all signals.
[[noreturn]] void pause_for_good() {
  while (true) ::pause();
}

}  // namespace

void ClientTransaction::roll_back(sqlite3* handle, const codec::ClientFailure& reason) {
  run(handle, "ROLLBACK");
  replace(handle, reason);
}

void ClientTransaction::replace(sqlite3* handle, const codec::ClientFailure& reason) {
  run(handle, "BEGIN");
  gone_ = reason;
}

Failure ClientTransaction::begin_request(sqlite3* handle, const char* sql) {
  was_open_ = false;
  if (sqlite3_get_autocommit(handle) != 0) return {};
  const std::string word = vfs::first_word(sql);
  const bool ends = word == "COMMIT" || word == "END";
  if (!gone_) {
    was_open_ = !ends && word != "ROLLBACK";
    return {};
  }
  if (word == "ROLLBACK") return {};
  codec::ClientFailure reason = *gone_;
  if (!ends && word != "BEGIN") return reason;
  gone_.reset();
  run(handle, "ROLLBACK");
  return ends ? Failure(reason) : Failure();
}

void ClientTransaction::end_request(sqlite3* handle, const Failure& failure) {
  const bool was_open = std::exchange(was_open_, false);
  if (handle == nullptr || sqlite3_get_autocommit(handle) == 0) return;
  gone_.reset();
  // INSERT OR ROLLBACK and RAISE(ROLLBACK) do what the client asked for.
  if (!was_open || !failure || is_constraint(*failure)) return;
  replace(handle, {SQLITE_ABORT_ROLLBACK, "transaction rolled back: " + failure->message});
}

ClientDatabase::~ClientDatabase() {
  if (service_.phase() == Service::Phase::kProcessExits) pause_for_good();
  for (const auto& [id, statement] : statements_) sqlite3_finalize(statement);
  sqlite3_close_v2(handle_);
}

Failure ClientDatabase::open(const ClientRequest& request) {
  if (handle_ != nullptr) return ClientFailure{SQLITE_BUSY, "a database for this connection is already open"};
  if (const std::string mistake = mistake_in_name(directory_, std::string(request.text)); !mistake.empty())
    return ClientFailure{SQLITE_CANTOPEN,
                         "invalid database name '" + std::string(request.text) + "': " + mistake};
  if (Failure failure = check_leader()) return failure;
  // The path may lead to another node by now.
  if (node_ != nullptr && !node_->location().is_original())
    return ClientFailure{SQLITE_CANTOPEN,
                         "cannot open the database: the node's directory was deleted or moved"};

  name_ = base::locate_database(codec::without_links(directory_ + "/" + std::string(request.text))).name;
  if (Failure failure = check_access()) return failure;

  const bool only_reads = socket_.rights() == raft::tls::Rights::kReader;
  // A client creates a database by writing to it. Its open and its reads leave no file.
  if (node_ != nullptr && !only_reads)
    node_->storage().database_set().allow_without_file(std::string(request.text));
  const int flags = (only_reads ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE) |
                    (node_ == nullptr ? SQLITE_OPEN_CREATE : 0) | SQLITE_OPEN_URI | SQLITE_OPEN_FULLMUTEX;
  const int rc = sqlite3_open_v2(uri_of(directory_, request.text).c_str(), &handle_, flags, nullptr);
  Failure failure = rc == SQLITE_OK ? set_up() : Failure(failure_of(handle_));
  if (failure) {
    sqlite3_close_v2(std::exchange(handle_, nullptr));
    return failure;
  }
  socket_.send(codec::encode_database(0));
  return {};
}

Failure ClientDatabase::set_up() {
  vfs::Connection* connection = vfs::connection_of(handle_, "main");
  if (connection != nullptr && node_ != nullptr) connection->write_on_leader_only();
  if (connection != nullptr) connection->set_fence({});  // this process may have one
  if (connection != nullptr) connection->errors().set_checks_resets();
  vfs_ = sqlite3_vfs_find("dqlite");
  sqlite3_extended_result_codes(handle_, 1);
  sqlite3_limit(handle_, SQLITE_LIMIT_LENGTH, static_cast<int>(kLongestRequest));
  // Canonical's dqlite enforces foreign keys, and its applications expect that.
  sqlite3_db_config(handle_, SQLITE_DBCONFIG_ENABLE_FKEY, 1, nullptr);
  sqlite3_db_config(handle_, SQLITE_DBCONFIG_DEFENSIVE, 1, nullptr);
  rights_ = {socket_.rights(), timeout_ms_};
  if (limit_rights(handle_, rights_) != SQLITE_OK) return failure_of(handle_);
  if (register_foreign_key_switch(handle_) != SQLITE_OK) return failure_of(handle_);
  if (register_fence_function(handle_) != SQLITE_OK) return failure_of(handle_);
  const auto committing = [](void* self) -> int {
    ClientDatabase& database = *static_cast<ClientDatabase*>(self);
    database.is_committing_ = database.watch_ == nullptr || database.watch_->begin_commit();
    return database.is_committing_ ? 0 : 1;
  };
  sqlite3_commit_hook(handle_, committing, this);
  const auto busy = [](void* self, int attempt) -> int {
    return static_cast<ClientDatabase*>(self)->wait_for_write_lock(attempt);
  };
  sqlite3_busy_handler(handle_, busy, this);
  return watch_statements();
}

Failure ClientDatabase::watch_statements() {
  if (!vfs::lacks_progress_callback()) {
    const auto progress = [](void* self) -> int {
      return static_cast<ClientDatabase*>(self)->may_continue() ? 0 : 1;
    };
    sqlite3_progress_handler(handle_, kProgressSteps, progress, this);
    return {};
  }

  try {
    watch_ = std::make_unique<StatementWatch>(
        handle_, [this] { return socket_.poll_interest() == ClientSocket::Interest::kAnswer; });
  } catch (const std::exception& error) {
    return ClientFailure{SQLITE_BUSY, std::string("cannot start a thread: ") + error.what()};
  }
  return {};
}

int ClientDatabase::first_step(sqlite3_stmt* statement) {
  is_committing_ = returns_rows_ = false;
  if (watch_ != nullptr) watch_->begin_statement();
  return statement == nullptr ? SQLITE_DONE : step(statement);
}

// `may_continue` says why a statement must complete in these two states.
int ClientDatabase::step(sqlite3_stmt* statement) {
  const bool must_complete = is_committing_ || returns_rows_;
  return watch_ == nullptr || must_complete ? sqlite3_step(statement) : watch_->step(statement);
}

// The busy handler. Like SQLite's own it sleeps in the VFS, which waits for the write lock there. But a client that
// has disconnected leaves the queue.
int ClientDatabase::wait_for_write_lock(int attempt) {
  const steady_clock::time_point now = steady_clock::now();
  if (attempt == 0) busy_deadline_ = now + milliseconds(rights_.busy_timeout_ms);
  if (!is_wanted() || now >= busy_deadline_) return 0;
  const auto slice = std::min<steady_clock::duration>(kBusySlice, busy_deadline_ - now);
  vfs_->xSleep(vfs_, static_cast<int>(std::chrono::duration_cast<std::chrono::microseconds>(slice).count()));
  return 1;
}

// The progress handler. SQLite also calls it after the commit of a statement, and would report an
// interrupt instead of the outcome (vdbe.c, vdbe_return). A client that has seen a row of INSERT ... RETURNING
// takes the INSERT for done, so the INSERT must complete, too.
bool ClientDatabase::may_continue() {
  return is_committing_ || returns_rows_ || is_wanted();
}

// Called while a statement runs or waits. It is ended if this returns false.
bool ClientDatabase::is_wanted() {
  const bool was_watched = watch_ != nullptr && watch_->set_watching(false);
  const ClientSocket::Interest interest = socket_.poll_interest();
  if (interest == ClientSocket::Interest::kNodeStops && service_.phase() == Service::Phase::kProcessExits)
    stop_for_good();

  if (was_watched) watch_->set_watching(true);
  return interest == ClientSocket::Interest::kAnswer;
}

// Called when the process exits. This thread stays where it is, inside SQLite, and what it has begun
// never takes effect.
void ClientDatabase::stop_for_good() {
  socket_.send(codec::encode_failure(for_client(not_leader())));
  socket_.note_idle();
  service_.leave();
  pause_for_good();
}

// Returns a failure of the current request with the code and text that the client gets.
ClientFailure ClientDatabase::for_client(const ClientFailure& failure) const {
  const ClientFailure told = has_effect_ ? after_effect(failure) : failure;
  return is_driver_ ? for_driver(told) : told;
}

ClientFailure ClientDatabase::reason() const {
  const bool was_cancelled = watch_ != nullptr && watch_->has_cancelled();
  const ClientFailure failure =
      was_cancelled ? ClientFailure{SQLITE_INTERRUPT, "interrupted"} : failure_of(handle_);
  const bool was_stopped = failure.code == SQLITE_INTERRUPT || failure.code == SQLITE_BUSY;
  return was_stopped && service_.is_over() ? not_leader() : failure;
}

Failure ClientDatabase::handle(const ClientRequest& request) {
  if (!service_.enter()) return not_leader();
  struct Leaving {
    ~Leaving() { service.leave(); }
    Service& service;
  } leaving{service_};
  has_effect_ = false;
  Failure failure = do_request(request);
  transaction_.end_request(handle_, failure);
  if (failure) failure = for_client(*failure);
  return failure;
}

void ClientDatabase::roll_back(const ClientFailure& reason) {
  if (!service_.enter()) return;
  transaction_.roll_back(handle_, reason);
  service_.leave();
}

Failure ClientDatabase::do_request(const ClientRequest& request) {
  switch (request.type) {
    case RequestType::kOpen:
      return open(request);
    case RequestType::kPrepare:
      return prepare(request);
    case RequestType::kFinalize:
      return finalize(request);
    case RequestType::kExec:
      return exec(request);
    case RequestType::kQuery:
      return query(request);
    case RequestType::kExecSql:
      return exec_sql(request);
    default:
      return query_sql(request);
  }
}

// A new leader first applies what others had committed, and its databases learn a moment later that they may
// write. A client that comes meanwhile waits, since no other node could serve it.
Failure ClientDatabase::check_leader() {
  if (node_ == nullptr) return {};
  if (service_.is_over()) return not_leader();
  // The databases learn of a lost leadership after the node, which may have confirmed its transfer to a
  // client already.
  if (node_->consensus().node_state() == raft::NodeState::kFollower) return not_leader();
  if (node_->storage().replication().leadership().write_term() != 0) return {};
  const Deadline deadline = Clock::now() + milliseconds(timeout_ms_);
  while (!service_.is_over() && node_->consensus().node_state() == raft::NodeState::kLeader &&
         Clock::now() < deadline) {
    if (!node_->consensus().read_barrier(deadline)) break;
    if (node_->storage().replication().leadership().write_term() != 0) return {};
    std::this_thread::sleep_for(kUntilKnown);
  }
  return not_leader();
}

Failure ClientDatabase::check(const ClientRequest& request) {
  if (Failure failure = check_leader()) return failure;
  if (handle_ == nullptr || request.number != 0) return ClientFailure{kNotFoundFailure, "no database opened"};
  return check_access();
}

// Each request repeats this, because an application's database may be dropped, and a store may take its name.
Failure ClientDatabase::check_access() {
  if (node_ == nullptr || socket_.rights() == raft::tls::Rights::kNode) return {};

  const Status allowed = check_client_access(node_->databases(), name_);
  if (allowed.is_ok()) return {};
  return ClientFailure{SQLITE_AUTH, allowed.message()};
}

}  // namespace dqlite::extension
