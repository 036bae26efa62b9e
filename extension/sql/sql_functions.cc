#include "extension/sql/sql_functions.h"

#include <poll.h>

#include <algorithm>
#include <csignal>
#include <new>
#include <span>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/random.h"
#include "extension/client/log_position.h"
#include "extension/server/gateway/client_rights.h"
#include "extension/server/gateway/failure.h"
#include "extension/server/process/host_watcher.h"
#include "extension/server/process/node_registry.h"
#include "extension/server/process/process_handlers.h"
#include "extension/server/process/signal_watch.h"
#include "extension/sql/archive_functions.h"
#include "extension/sql/backup_function.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/import_functions.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/key_functions.h"
#include "extension/sql/leader_database.h"
#include "extension/sql/lock_functions.h"
#include "extension/sql/tables.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/planned_failure.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

// The part of dqlite_position(), dqlite_wait(), dqlite_transaction() and dqlite_outcome() that needs the
// connection; the rest is in position_commands.cc. Each returns the function's value as its only one, or no row
// for NULL.

// Returns the handle's connections to databases of the node.
std::vector<vfs::Connection*> connections_to(const ConnectionNode& node) {
  std::vector<vfs::Connection*> all = vfs::ConnectionRegistry::of(node.connection->handle());
  std::erase_if(all, [&](vfs::Connection* each) {
    return each->node().directory() != node.connection->node().directory();
  });
  return all;
}

// Returns one that holds WRITE, or null.
vfs::Connection* writing_connection(const ConnectionNode& node) {
  for (vfs::Connection* each : connections_to(node)) {
    if (each->is_writing(node.connection->handle())) return each;
  }
  return nullptr;
}

// kNotFound: the node belongs to no cluster.
Result<LogPosition> position_of_node(const ConnectionNode& node, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const admin::OptionalText text, node.call(admin::kPosition(), is_cancelled));
  const std::optional<LogPosition> position = LogPosition::parse(text.value_or(""));
  if (!position) return Status(Code::kNotFound, "this node does not belong to a cluster yet");
  return *position;
}

// The position is that of the handle's databases, which other nodes reach sooner than the newest entry.
Result<SqlRows> position_of_connection(const ConnectionNode& node, const SqlRow&,
                                       const Cancel& is_cancelled) {
  if (writing_connection(node) != nullptr) {
    return Status(Code::kRefused,
                  "cannot call dqlite_position() inside a write transaction; call it after COMMIT");
  }
  if (node.connection->lacks_own_write()) {
    const Status seen = node.call(admin::kCatchUp(std::nullopt), is_cancelled);
    if (!seen)
      return seen.in("this node has not yet applied the writes that this connection made on the leader");
    node.connection->set_lacks_own_write(false);
  }
  Result<LogPosition> position = position_of_node(node, is_cancelled);
  if (position.status().code() == Code::kNotFound) return SqlRows{};
  DQLITE_TRY(position);
  position->index = 0;
  for (vfs::Connection* each : connections_to(node))
    position->index = std::max(position->index, each->position());
  return one_value(position->text());
}

Result<SqlRows> wait_for_position(const ConnectionNode& node, const SqlRow& arguments,
                                  const Cancel& is_cancelled) {
  const auto* text = value_at<std::string>(arguments, 0);
  if (text != nullptr ? text->empty() : value_at<std::nullptr_t>(arguments, 0) != nullptr)
    return one_value(int64_t{1});
  for (const vfs::Connection* each : connections_to(node)) {
    if (!each->has_snapshot()) continue;
    return Status(Code::kRefused,
                  "cannot call dqlite_wait() while this connection is reading " + each->name() +
                      ": its snapshot would remain stale; finish the transaction or statement, "
                      "then run SELECT dqlite_wait(...) by itself");
  }
  return node.run(admin::kWait(text_at(arguments, 0)), {.is_cancelled = is_cancelled});
}

Result<SqlRows> name_of_transaction(const ConnectionNode& node, const SqlRow&, const Cancel& is_cancelled) {
  vfs::Connection* writing = writing_connection(node);
  if (writing == nullptr) {
    return Status(Code::kRefused,
                  "no write transaction is open; call dqlite_transaction() after BEGIN IMMEDIATE, or after "
                  "the first write");
  }
  DQLITE_TRY_VALUE(const LogPosition position, position_of_node(node, is_cancelled));
  vfs::TransactionName named = writing->transaction_name();
  if (named.name == 0) {
    DQLITE_TRY_VALUE(const uint64_t random, base::random_number());
    named = {codec::transaction_name_of(random), std::max<uint64_t>(position.index, 1)};
    writing->name_transaction(named);
  }
  return one_value(LogPosition{position.cluster, named.after, named.name}.text());
}

Result<SqlRows> outcome_of_transaction(const ConnectionNode& node, const SqlRow& arguments,
                                       const Cancel& is_cancelled) {
  // The question would end the asker's own transaction.
  const std::optional<LogPosition> position = LogPosition::parse(text_at(arguments, 0));
  const bool is_own =
      position && position->name != 0 && position->transaction() == node.connection->transaction_name();
  admin::TransactionOutcome outcome{"unknown",
                                    "the outcome is unknown: the transaction is open on this connection"};
  if (!is_own) {
    DQLITE_TRY_VALUE(outcome, node.call(admin::kOutcome(text_at(arguments, 0)), is_cancelled));
  }

  if (outcome.reason) vfs::report_error(node.connection->handle(), SQLITE_WARNING, *outcome.reason);
  return one_value(outcome.word);
}

Result<SqlRows> switch_program_over(const ConnectionNode& node, const SqlRow& arguments,
                                    const Cancel& is_cancelled) {
  return node.run({admin::kSwitchover.declaration, arguments}, {.is_cancelled = is_cancelled});
}

// How soon dqlite_serve() notices an interrupt.
constexpr int kServeStepMs = 100;

using Arguments = std::span<sqlite3_value*>;

void return_text(sqlite3_context* context, const std::string& text) {
  sqlite3_result_text(context, text.data(), static_cast<int>(text.size()), SQLITE_TRANSIENT);
}

void fail(sqlite3_context* context, int code, const std::string& message) {
  vfs::report_error(sqlite3_context_db_handle(context), code, message);
  sqlite3_result_error(context, message.c_str(), -1);
  sqlite3_result_error_code(context, code);
}

// Makes an SQL function of `body`, which sets the function's value in `context`.
template <Status (*body)(sqlite3_context* context, Arguments arguments)>
void guarded(sqlite3_context* context, int count, sqlite3_value** values) {
  try {
    const Status status = body(context, {values, static_cast<size_t>(count)});
    if (!status) fail(context, result_code(status), status.message());
  } catch (const std::bad_alloc&) {
    sqlite3_result_error_nomem(context);
  } catch (const std::exception& error) {
    sqlite3_result_error(context, error.what(), -1);  // the system has refused a thread
  }
}

template <Status (*action)(sqlite3_context*, ConnectionNode&, Arguments)>
Status on_node(sqlite3_context* context, Arguments arguments) {
  vfs::pass_on_log_lines();
  Result<ConnectionNode> node = node_of_connection(sqlite3_context_db_handle(context));
  return node ? action(context, *node, arguments) : node.status();
}

template <auto action>
constexpr auto kWithNode = guarded<on_node<action>>;

Status return_first_value(sqlite3_context* context, const Result<SqlRows>& rows) {
  if (rows && !rows->empty()) return_column(context, rows->front(), 0);
  return rows.status();
}

// Passes the user's values to the handler, which checks them.
template <const auto& command>
Status run_command(sqlite3_context* context, ConnectionNode& node, Arguments arguments) {
  return return_first_value(context, node.run({command.declaration, row_of_arguments(arguments)}));
}

Status drop_by_name(sqlite3_context* context, ConnectionNode& node, Arguments arguments) {
  const std::string name = text_at(row_of_arguments(arguments), 0);
  const auto key =
      has_client_key(sqlite3_context_db_handle(context)) ? admin::kWithClientKey : admin::OptionalText();
  return return_first_value(context, node.run(admin::kDrop(name, key)));
}

Status leader_address(sqlite3_context* context, ConnectionNode& node, Arguments) {
  return node.is_stopped() ? Status::ok() : return_first_value(context, node.run(admin::kLeaderAddress()));
}

// The busy handler lets other threads of an interpreter run, one of which may be the reader in the way.
Status checkpoint(sqlite3_context* context, ConnectionNode& node, Arguments) {
  const auto busy_handler = [&node] { return node.connection->ask_busy_handler(); };
  return return_first_value(context, node.run(admin::kCheckpoint(), {.busy_handler = busy_handler}));
}

Status return_interrupt(sqlite3_context* context) {
  sqlite3_result_error(context, "interrupted", -1);
  sqlite3_result_error_code(context, SQLITE_INTERRUPT);
  return Status::ok();
}

// Runs a function that an interrupt cancels. A blob is passed as a number, because NULL is a valid position.
template <Result<SqlRows> (*function)(const ConnectionNode&, const SqlRow&, const Cancel&)>
Status interruptible(sqlite3_context* context, ConnectionNode& node, Arguments arguments) {
  InterruptProbe probe(sqlite3_context_db_handle(context));
  const bool is_blob = !arguments.empty() && sqlite3_value_type(arguments[0]) == SQLITE_BLOB;
  const Result<SqlRows> rows =
      function(node, is_blob ? SqlRow{int64_t{0}} : row_of_arguments(arguments), probe.cancel());
  return !rows && probe.is_interrupted() ? return_interrupt(context) : return_first_value(context, rows);
}

// Runs a function of backup_function.h, and cancels it when the connection is interrupted.
Status run_backup(sqlite3_context* context, const SqlRow& row, decltype(back_up)* write) {
  DQLITE_TRY_VALUE(const bool allows_stale, read_stale_argument(row, 2));
  const BackupTarget target{.path = text_at(row, 0), .allows_stale = allows_stale};

  sqlite3* handle = sqlite3_context_db_handle(context);
  InterruptProbe probe(handle);
  bool was_interrupted = false;
  const Result<uint64_t> written = write(handle, target, text_at(row, 1), [&] {
    was_interrupted = was_interrupted || probe.is_interrupted();
    return was_interrupted;
  });
  if (was_interrupted) return return_interrupt(context);
  if (written) sqlite3_result_int64(context, static_cast<sqlite3_int64>(*written));
  return written.status();
}

// The second argument is a schema of this connection, or the address of a database in another process, for which
// this process needs no node.
Status backup(sqlite3_context* context, Arguments arguments) {
  vfs::pass_on_log_lines();
  sqlite3* handle = sqlite3_context_db_handle(context);
  SqlRow row = row_of_arguments(arguments);
  if (row.size() == 1) row.emplace_back("main");
  const auto* database = value_at<std::string>(row, 1);
  const bool has_texts = value_at<std::string>(row, 0) != nullptr && database != nullptr;
  if (has_texts && is_remote_database(*database) && sqlite3_db_filename(handle, database->c_str()) == nullptr)
    return run_backup(context, row, back_up_remote);
  DQLITE_TRY(node_of_connection(handle));
  if (has_texts) return run_backup(context, row, back_up);
  return {Code::kInvalid,
          "invalid arguments to dqlite_backup(): expected the path of a new file and an optional "
          "database name, as in dqlite_backup('/backup/app.db', 'main')"};
}

// Runs a function of archive_functions.h.
template <decltype(restore_from_archive)* function>
Status on_archive(sqlite3_context* context, Arguments arguments) {
  vfs::pass_on_log_lines();
  sqlite3* handle = sqlite3_context_db_handle(context);
  InterruptProbe probe(handle);
  const Result<std::string> text = function(handle, arguments, probe.cancel());
  if (!text && probe.is_interrupted()) return return_interrupt(context);
  if (text) return_text(context, *text);
  if (!text) fail(context, archive_error_code(text.status()), text.status().message());
  return Status::ok();
}

template <const auto& command>
Result<std::string> order_archive(sqlite3* handle, Arguments, const Cancel& is_cancelled) {
  return archive_on_node(handle, command(), is_cancelled);
}

// Needs no node, because the key is made before the first node.
Status cluster_key(sqlite3_context* context, Arguments arguments) {
  const Result<std::string> fingerprint = make_cluster_key(row_of_arguments(arguments));
  if (fingerprint) return_text(context, *fingerprint);
  return fingerprint.status();
}

Status client_key(sqlite3_context* context, ConnectionNode& node, Arguments arguments) {
  const Result<std::string> fingerprint = make_client_key(node, row_of_arguments(arguments));
  if (fingerprint) return_text(context, *fingerprint);
  return fingerprint.status();
}

// Runs the node of a directory without opening a database, with the parameters of the environment or the remembered
// ones. If another process runs the node, this one becomes its guest and is the first to take over.
Status start(sqlite3_context*, Arguments arguments) {
  const SqlRow row = row_of_arguments(arguments);
  const std::string action = text_at(row, 1);
  if (action == "import" && !text_at(row, 0).empty()) return import_at_start(text_at(row, 0));
  if (text_at(row, 0).empty() ||
      (row.size() > 1 && action != "found" && action != "restore" && action != "flush")) {
    return {Code::kInvalid,
            "invalid arguments to dqlite_start(): expected the directory of a node and optionally 'found', "
            "'import', 'restore' or 'flush', as in dqlite_start('/var/lib/app')"};
  }
  DQLITE_TRY_VALUE(const vfs::OpenedNode opened, vfs::open_node(text_at(row, 0)));
  node_registry().entry_of(*opened.node).set_serving(true);
  if (HostWatcher* watcher = node_registry().watcher_of(*opened.node)) watcher->set_serving(true);
  if (action == "flush")
    return call_node(*opened.node, admin::kArchiveFlush(), {.timeout_ms = opened.timeout_ms});
  NodeServer* server = node_registry().server_of(*opened.node);
  if (action.empty() || server == nullptr) return Status::ok();
  LocalNode& node = server->node();
  if (action == "restore") return node.opener().mark_restore_provisional();
  if (node.formation().get(&Formation::is_join_pending)) return Status::ok();
  return node.formation().found(Clock::now() + std::chrono::milliseconds(opened.timeout_ms));
}

Status exec_on_leader(sqlite3_context* context, Arguments arguments) {
  if (arguments.empty() || sqlite3_value_type(arguments[0]) != SQLITE_TEXT) {
    return {Code::kInvalid,
            "invalid arguments to dqlite_exec(): expected an SQL statement as text, followed by its "
            "parameters, as in dqlite_exec('INSERT INTO t VALUES(?)', 1)"};
  }
  codec::ClientRequest request{.type = codec::RequestType::kExecSql, .schema = 1};
  request.text = reinterpret_cast<const char*>(sqlite3_value_text(arguments[0]));
  DQLITE_TRY_VALUE(std::vector<codec::Value> parameters,
                   statement_parameters(static_cast<int>(arguments.size()), arguments.data(), 1));
  request.parameters = std::move(parameters);

  LeaderDatabase leader(sqlite3_context_db_handle(context));
  ByteView answer;
  std::optional<RemoteFailure> failure =
      leader.run(std::nullopt, request, codec::ResponseType::kResult, answer);
  if (!failure) {
    const Result<codec::ClientResult> result = codec::decode_result(answer);
    if (!result) return {Code::kInvalid, result.status().message()};
    failure = leader.finish();
    if (!failure) sqlite3_result_int64(context, static_cast<sqlite3_int64>(result->changes));
  }
  if (failure) fail(context, failure->code, failure->message);
  return Status::ok();
}

// Stores the planned failure in every database of the handle, so that a DETACH does not cancel it.
Status fail_next_commit(sqlite3_context* context, ConnectionNode&, Arguments arguments) {
  const std::string how = text_at(row_of_arguments(arguments), 0);
  const auto* planned = std::ranges::find(vfs::kPlannedFailures, how, &vfs::PlannedFailure::name);
  if (planned == std::end(vfs::kPlannedFailures)) {
    return {
        Code::kInvalid,
        "invalid argument to dqlite_fail_commit(): expected 'not committed', 'unknown' or 'unknown but committed'"};
  }

  for (vfs::Connection* each : vfs::ConnectionRegistry::of(sqlite3_context_db_handle(context)))
    each->plan_failure(*planned);
  return Status::ok();
}

Status lock_by_name(sqlite3_context* context, ConnectionNode& node, Arguments arguments) {
  InterruptProbe probe(sqlite3_context_db_handle(context));
  const LockResult result = take_named_lock(node, row_of_arguments(arguments), probe.cancel());
  if (result.code == SQLITE_OK) {
    sqlite3_result_int(context, 1);
  } else {
    fail(context, result.code, result.message);
  }
  return Status::ok();
}

Status unlock_own_lock(sqlite3_context* context, ConnectionNode& node, Arguments) {
  DQLITE_TRY_VALUE(const bool was_held, release_named_lock(node));
  sqlite3_result_int(context, was_held ? 1 : 0);
  return Status::ok();
}

Status stop(sqlite3_context*, ConnectionNode& node, Arguments) {
  NodeEntry& entry = node_registry().entry_of(node.connection->node());
  node_registry().stopper().stop_until_restart(entry, Clock::now() + kExitTime);
  return Status::ok();
}

// Keeps the node running, and makes a guest the first to take over, as long as the object lives.
class Serving {
 public:
  explicit Serving(NodeEntry& entry) : entry_(entry), watcher_(entry.watcher()) {
    entry_.set_serving(true);
    if (watcher_ != nullptr) watcher_->set_serving(true);
  }
  ~Serving() {
    entry_.set_serving(false);
    if (watcher_ != nullptr) watcher_->set_serving(false);
  }
  Serving(const Serving&) = delete;
  Serving& operator=(const Serving&) = delete;

 private:
  NodeEntry& entry_;
  HostWatcher* watcher_;
};

Status serve_node(sqlite3_context* context, ConnectionNode& node, Arguments) {
  sqlite3* handle = sqlite3_context_db_handle(context);
  if (sqlite3_txn_state(handle, nullptr) != SQLITE_TXN_NONE) {
    return {
        Code::kRefused,
        "cannot call dqlite_serve() inside a transaction: the transaction would stay open and block other "
        "connections; commit or roll back, then run SELECT dqlite_serve() by itself"};
  }
  InterruptProbe probe(handle);
  const Serving serving(node_registry().entry_of(node.connection->node()));
  const SignalWatch interrupt(SIGINT);
  const SignalWatch termination(SIGTERM);
  const auto has_ended = [&] {
    return interrupt.has_arrived() || termination.has_arrived() || node.is_stopped();
  };
  while (!has_ended() && !probe.is_interrupted()) {
    ::poll(nullptr, 0, kServeStepMs);  // a signal to this thread ends the wait
    vfs::pass_on_log_lines();
  }
  return has_ended() ? Status::ok() : return_interrupt(context);
}

void version(sqlite3_context* context, int, sqlite3_value**) {
  sqlite3_result_text(context, DQLITE_VERSION, -1, SQLITE_STATIC);
}

Status last_error(sqlite3_context* context, Arguments) {
  vfs::pass_on_log_lines();
  const std::string message = vfs::last_error(sqlite3_context_db_handle(context));
  if (!message.empty()) return_text(context, message);
  return Status::ok();
}

// Called when the connection closes: the next one at the same address must not find its errors.
void forget_connection(void* handle) {
  vfs::forget_errors(static_cast<sqlite3*>(handle));
}

struct Function {
  const char* name;
  int least_arguments;  // -1 for any number
  int most_arguments;
  void (*call)(sqlite3_context*, int, sqlite3_value**);
  int flags = SQLITE_DIRECTONLY;
};

constexpr Function kFunctions[] = {
    {"dqlite_version", 0, 0, version, SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS},
    {"dqlite_join", 1, 1, kWithNode<run_command<admin::kJoin>>},
    {"dqlite_found", 0, 0, kWithNode<run_command<admin::kFound>>},
    {"dqlite_leader", 0, 0, kWithNode<leader_address>, 0},
    {"dqlite_checkpoint", 0, 0, kWithNode<checkpoint>},
    {"dqlite_drop", 1, 1, kWithNode<drop_by_name>},
    {"dqlite_backup", 1, 3, guarded<backup>},
    {"dqlite_backup_all", 1, 2, kWithNode<interruptible<back_up_all>>},
    {"dqlite_restore", 2, 5, guarded<on_archive<restore_from_archive>>},
    {"dqlite_archive_now", 0, 0, guarded<on_archive<order_archive<admin::kArchiveNow>>>},
    {"dqlite_archive_base", 0, 0, guarded<on_archive<order_archive<admin::kArchiveBase>>>},
    {"dqlite_archive_choose", 0, 0, guarded<on_archive<order_archive<admin::kArchiveChoose>>>},
    {"dqlite_archive_check", 0, 1, guarded<on_archive<check_archive>>},
    {"dqlite_archive_prune", 0, 2, guarded<on_archive<prune_archive>>},
    {"dqlite_progress", 2, 2, [](sqlite3_context*, int, sqlite3_value**) {}},
    {"dqlite_transfer", 0, 1, kWithNode<run_command<admin::kTransfer>>},
    {"dqlite_switchover", 0, 3, kWithNode<interruptible<switch_program_over>>},
    {"dqlite_forget", 0, 1, kWithNode<run_command<admin::kForget>>},
    {"dqlite_remove", 1, 1, kWithNode<run_command<admin::kRemove>>},
    {"dqlite_role", 2, 2, kWithNode<run_command<admin::kRole>>},
    {"dqlite_recover", 0, 1, kWithNode<run_command<admin::kRecover>>},
    {"dqlite_key", 1, 1, guarded<cluster_key>},
    {"dqlite_client_key", 2, 3, kWithNode<client_key>},
    {"dqlite_position", 0, 0, kWithNode<interruptible<position_of_connection>>},
    {"dqlite_wait", 1, 1, kWithNode<interruptible<wait_for_position>>},
    {"dqlite_transaction", 0, 0, kWithNode<interruptible<name_of_transaction>>},
    {"dqlite_outcome", 1, 1, kWithNode<interruptible<outcome_of_transaction>>},
    {"dqlite_lock", 1, 2, kWithNode<lock_by_name>},
    {"dqlite_unlock", 0, 0, kWithNode<unlock_own_lock>},
    {"dqlite_fail_commit", 1, 1, kWithNode<fail_next_commit>},
    {"dqlite_start", 1, 2, guarded<start>},
    {"dqlite_exec", -1, -1, guarded<exec_on_leader>},
    {"dqlite_serve", 0, 0, kWithNode<serve_node>},
    {"dqlite_stop", 0, 0, kWithNode<stop>},
};

}  // namespace

int register_functions(sqlite3* handle) {
  for (const Function& function : kFunctions) {
    for (int count = function.least_arguments; count <= function.most_arguments; count++) {
      const int rc = sqlite3_create_function_v2(handle, function.name, count, SQLITE_UTF8 | function.flags,
                                                nullptr, function.call, nullptr, nullptr, nullptr);
      if (rc != SQLITE_OK) return rc;
    }
  }
  return sqlite3_create_function_v2(handle, "dqlite_last_error", 0, SQLITE_UTF8, handle, guarded<last_error>,
                                    nullptr, nullptr, forget_connection);
}

}  // namespace dqlite::extension
