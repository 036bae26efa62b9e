#include "extension/sql/leader_database.h"

#include <algorithm>
#include <iterator>
#include <new>
#include <numeric>
#include <string>
#include <thread>
#include <utility>

#include "extension/server/gateway/client_socket.h"
#include "extension/server/gateway/failure.h"
#include "extension/server/gateway/sql_text.h"
#include "extension/server/process/node_registry.h"
#include "extension/sql/key_functions.h"
#include "extension/sql/program_functions.h"
#include "vfs/options/environment.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

Result<LeaderConnection> connected(Result<RemoteNode> node) {
  DQLITE_TRY(node);
  return LeaderConnection{nullptr, std::move(*node)};
}

Result<LeaderConnection> connect_here(const ConnectionNode& own, Clock::time_point deadline,
                                      const Cancel& is_cancelled) {
  NodeServer* server = node_registry().server_of(own.connection->node());
  auto session = server == nullptr ? std::make_unique<GuestSession>() : nullptr;
  DQLITE_TRY_VALUE(const int descriptor, server != nullptr
                                             ? server->gateway().connect_own()
                                             : session->start(own.connection->node().directory(),
                                                              own.connection->options().timeout_ms));
  DQLITE_TRY_VALUE(RemoteNode node, RemoteNode::over({vfs::HeldDescriptor(descriptor)}, "this node",
                                                     deadline - Clock::now(), is_cancelled));
  return LeaderConnection{std::move(session), std::move(node), true};
}

// Asks the other members for the leader, since a spare is not told of it. Each gets an equal share of the
// time that is left.
Result<LeaderConnection> ask_others(const std::vector<std::string>& members,
                                    const raft::tls::Security& security, Clock::time_point deadline,
                                    const Cancel& is_cancelled) {
  Status failure(Code::kNoQuorum,
                 "cannot find the leader: this node is a spare and has no other member to ask");
  for (size_t i = 0; i < members.size(); i++) {
    const Clock::time_point now = Clock::now();
    const Clock::time_point share = now + (deadline - now) / (members.size() - i);
    Result<LeaderConnection> leader = connect_to_leader_of(members[i], security, share, is_cancelled);
    if (leader) return leader;
    failure = leader.status();
  }
  return failure;
}

// Finds the leader of the cluster to which `node` belongs.
Result<LeaderConnection> connect_by_route(const ConnectionNode& node, const admin::Route& route,
                                          Clock::time_point deadline, const Cancel& is_cancelled) {
  using Way = admin::Route::Way;
  if (route.way == Way::kHere) return connect_here(node, deadline, is_cancelled);
  DQLITE_TRY_VALUE(const raft::tls::Security security, security_of(node));
  if (route.way == Way::kLeader && !route.addresses.empty())
    return connected(
        RemoteNode::connect(route.addresses.front(), security, deadline - Clock::now(), is_cancelled));
  if (route.way == Way::kMembers) return ask_others(route.addresses, security, deadline, is_cancelled);
  return Status(Code::kRefused,
                "cannot find the leader: this node does not belong to a cluster yet; create a cluster by "
                "writing to the database, or join one with dqlite_join('host:port')");
}

using codec::ClientRequest;
using codec::RequestType;
using codec::ResponseType;
using std::chrono::milliseconds;

constexpr milliseconds kBetweenAttempts{50};
// With less, the last attempt would report a connection timeout instead of the reason why the earlier ones failed.
constexpr milliseconds kShortestAttempt{500};

size_t size_of(const ClientRequest& request) {
  constexpr size_t kMostPadding = 24;  // most that the protocol adds to a value
  return std::accumulate(
      request.parameters.begin(), request.parameters.end(), request.text.size() + kMostPadding,
      [](size_t sum, const codec::Value& value) { return sum + value.bytes.size() + kMostPadding; });
}

bool is_temporary(const Status& status) {
  return failure_class(status.code()) == FailureClass::kTemporary;
}

milliseconds busy_timeout_of(sqlite3* handle) {
  sqlite3_stmt* statement = nullptr;
  sqlite3_prepare_v2(handle, "PRAGMA busy_timeout", -1, &statement, nullptr);
  const bool has_value = statement != nullptr && sqlite3_step(statement) == SQLITE_ROW;
  const milliseconds timeout(has_value ? sqlite3_column_int(statement, 0) : 0);
  sqlite3_finalize(statement);
  return timeout;
}

struct Hint {
  const char* beginning;  // how the leader's message begins
  const char* rest;
};

constexpr const char* kMissing =
    ": the statement ran on a separate connection in the leader's process, which lacks what the application registers on "
    "its own connections; register it with sqlite3_auto_extension() in the process of every node, or load an extension "
    "there that does so";

constexpr Hint kHints[] = {
    {"no such function: ", kMissing},
    {"unknown function: ", kMissing},
    {"no such collation sequence: ", kMissing},
    {"no such module: ", kMissing},
    {"no such tokenizer: ", kMissing},
    {"not authorized to use function: dqlite_",
     ": some functions must be called on the node itself, and a client key cannot change the members"},
    {"not authorized",
     ": a statement that is sent to the leader may use only the databases of its node, and not all pragmas"},
    {"table sqlite_master may not be modified",
     ": that needs PRAGMA writable_schema, which has no effect with a client key; "
     "use the cluster key, or run it on a machine of the cluster"},
    {"rows yielded when none expected", ": dqlite_exec() does not return rows; use dqlite_query(NULL, sql)"},
    {kStatementTail,
     ": dqlite_query() runs only one statement, so nothing was run; use dqlite_exec() for several"},
};

// Returns `message`, the error text from the leader. If a reader on this node would not understand it, the
// text continues with what it means on the leader and what to do.
std::string explained(const std::string& message, bool is_script) {
  const auto* hint = std::find_if(std::begin(kHints), std::end(kHints),
                                  [&](const Hint& each) { return message.starts_with(each.beginning); });
  // The connection of dqlite-ctl on a machine of the cluster lacks those registrations, too.
  return hint == std::end(kHints) || (is_script && hint->rest == kMissing) ? message : message + hint->rest;
}

}  // namespace

std::string explained_for_ctl(uint64_t code, const std::string& message) {
  std::string text = explained(message, true);
  if (code == SQLITE_AUTH) text += "; run it on a machine of the cluster, with --database";
  return text;
}

Result<LeaderConnection> connect_to_leader_of(const std::string& member, const raft::tls::Security& security,
                                              Clock::time_point deadline, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(RemoteNode node,
                   RemoteNode::connect(member, security, deadline - Clock::now(), is_cancelled));
  const Result<ByteView> answer =
      node.ask({.type = codec::RequestType::kLeader}, codec::ResponseType::kServer);
  if (!answer) return answer.status().in(member);
  const Result<codec::ClientMember> leader = codec::decode_server(*answer);
  if (!leader) return leader.status().in(member);
  if (leader->address.empty()) return Status(Code::kNoQuorum, "no leader is known to " + member);
  if (leader->address == member) return LeaderConnection{nullptr, std::move(node)};
  return connected(RemoteNode::connect(leader->address, security, deadline - Clock::now(), is_cancelled));
}

bool LeaderDatabase::is_interrupted() {
  was_interrupted_ = was_interrupted_ || probe_.is_interrupted();
  return was_interrupted_;
}

bool LeaderDatabase::has_fence() const {
  return own_ && target_.address.empty() && own_->connection->fencing().fences().first.is_set();
}

// --- finding the leader ---

Result<LeaderDatabase::Target> LeaderDatabase::find(std::optional<std::string> location) {
  Target target;
  const Result<ConnectionNode> own = node_of_connection(handle_);
  if (own) {
    own_ = *own;
    target.database = own->connection->name();
    target.timeout = milliseconds(own->connection->options().timeout_ms);
  }
  if (script_timeout_) target.timeout = *script_timeout_;
  if (!location) return own ? Result<Target>(target) : own.status();
  DQLITE_TRY_VALUE(const raft::tls::Security security, take_security(handle_, *location));
  target.security = security;
  const size_t slash = location->find('/');
  target.address = location->substr(0, slash);
  if (slash != std::string::npos) target.database = location->substr(slash + 1);
  if (!target.database.empty()) return target;
  return Status(Code::kInvalid,
                "database name missing: this connection has no replicated database to take it from; add it "
                "to the address, as in 'db1.example:9001/app.db'");
}

// Returns a failure that no leader could prevent.
std::optional<RemoteFailure> LeaderDatabase::obstacle(const ClientRequest& request) const {
  if (size_of(request) > kLongestRequest) {
    return RemoteFailure{SQLITE_TOOBIG,
                         "statement too large: a statement and its parameters are limited to " +
                             std::to_string(kLongestRequest >> 20) + " MB when they are sent to the leader"};
  }
  const bool is_own =
      own_ && target_.address.empty() && vfs::connection_of(handle_, "main") == own_->connection;
  if (is_own && may_write_ && sqlite3_txn_state(handle_, "main") == SQLITE_TXN_WRITE) {
    return RemoteFailure{
        SQLITE_BUSY,
        "cannot run the statement on the leader: this connection's own transaction holds the write lock; run "
        "the statement as part of that transaction, or after its COMMIT"};
  }
  return std::nullopt;
}

// Founds the cluster of a new node, as the first write of an application does. A statement that SQLite
// refuses, or that only reads, founds nothing.
Result<admin::Route> LeaderDatabase::find_route() {
  Result<admin::Route> route = call_own_node(admin::kRoute());
  if (!route || route->way != admin::Route::Way::kNew) return route;
  bool writes = false;
  for (const char* rest = sql_.c_str(); *rest != '\0' && !writes;) {
    sqlite3_stmt* statement = nullptr;
    if (sqlite3_prepare_v2(handle_, rest, -1, &statement, &rest) != SQLITE_OK) {
      return Status(Code::kInvalid, sqlite3_errmsg(handle_));
    }
    writes = statement != nullptr && sqlite3_stmt_readonly(statement) == 0;
    sqlite3_finalize(statement);
  }
  return writes ? call_own_node(admin::kFirstWrite()) : route;
}

// Returns true if the text only reads, and needs no settings. Such a text is retried after a lost connection anyway, so it
// may be sent to a node that has not yet confirmed that it leads. A write would have an unknown outcome if that node hangs.
bool LeaderDatabase::is_single_read() const {
  return !may_write_ && !script_timeout_ && !has_fence();
}

std::optional<std::string> LeaderDatabase::leader_for_read() const {
  if (recent_leader_ == nullptr || target_.address.empty() || !is_single_read()) return std::nullopt;
  return recent_leader_->named_by(target_.address, Clock::now());
}

Result<LeaderConnection> LeaderDatabase::connect_by_address(const std::optional<std::string>& known_leader,
                                                            Clock::time_point deadline,
                                                            const Cancel& is_cancelled) {
  const Clock::time_point began = Clock::now();
  if (known_leader)
    return connected(RemoteNode::connect(*known_leader, target_.security, deadline - began, is_cancelled));

  Result<LeaderConnection> leader =
      connect_to_leader_of(target_.address, target_.security, deadline, is_cancelled);
  if (leader && recent_leader_ != nullptr) recent_leader_->note(target_.address, leader->node.name(), began);
  return leader;
}

Status LeaderDatabase::connect(const std::optional<std::string>& known_leader, Clock::time_point deadline) {
  const Cancel is_cancelled = [this] { return is_interrupted(); };
  node_.reset();
  session_.reset();
  DQLITE_TRY_VALUE(const admin::Route route, target_.address.empty() ? find_route() : admin::Route{});
  // A leader that hangs may use half of the time; the next one gets the rest.
  const Clock::time_point now = Clock::now();
  const Clock::time_point half = now + std::max<Clock::duration>((deadline - now) / 2, kShortestAttempt);
  DQLITE_TRY_VALUE(LeaderConnection leader, target_.address.empty()
                                                ? connect_by_route(*own_, route, half, is_cancelled)
                                                : connect_by_address(known_leader, half, is_cancelled));
  is_here_ = leader.is_here;
  node_ = std::make_unique<RemoteNode>(std::move(leader.node));
  session_ = std::move(leader.session);
  return Status::ok();
}

// --- requests ---

Status LeaderDatabase::open_with_settings() {
  Status opened =
      node_->ask({.type = RequestType::kOpen, .text = target_.database}, ResponseType::kDatabase).status();
  if (opened && has_fence()) {
    const codec::Fence fence = own_->connection->fencing().fences().first;
    const std::string setting =
        formatted("SELECT 1 WHERE dqlite_run_fence({}, {})", fence.epoch, static_cast<int64_t>(fence.claim));
    opened = node_->ask({.type = RequestType::kExecSql, .text = setting}, ResponseType::kResult).status();
  }
  if (opened && script_timeout_) {
    const std::string setting =
        script_settings_ + "PRAGMA busy_timeout = " + std::to_string(script_timeout_->count());
    opened = node_->ask({.type = RequestType::kExecSql, .text = setting}, ResponseType::kResult).status();
  }
  return opened;
}

// If the node refuses the open, it has no database in which `request` could run.
Status LeaderDatabase::open_and_send(const ClientRequest& request) {
  DQLITE_TRY(node_->check_user());

  const ClientRequest open{.type = RequestType::kOpen, .text = target_.database};
  return node_->ask_and_send(open, ResponseType::kDatabase, request).status();
}

void LeaderDatabase::note_text(std::string_view sql) {
  sql_ = sql;
  may_write_ = may_write(sql_);
  may_be_in_transaction_ = may_be_in_transaction_ || may_leave_transaction(sql_);
}

Status LeaderDatabase::ask(const ClientRequest& request, ResponseType expected, ByteView& answer,
                           const std::optional<std::string>& known_leader, Clock::time_point deadline) {
  was_asked_ = false;
  DQLITE_TRY(connect(known_leader, deadline));

  const bool is_sent_with_open = is_single_read();
  DQLITE_TRY(is_sent_with_open ? open_and_send(request) : open_with_settings());

  // A statement there may wait for the write lock, and then for a majority. A connection without a node has no
  // `timeout` with which to allow a long statement, so its busy timeout counts.
  node_->set_timeout(std::max(target_.timeout * 3, own_ ? milliseconds(0) : busy_timeout_of(handle_)));
  was_asked_ = true;
  const Result<ByteView> got = is_sent_with_open ? node_->receive(expected) : node_->ask(request, expected);
  if (got) answer = *got;
  return got.status();
}

std::optional<RemoteFailure> LeaderDatabase::run(const std::optional<std::string>& location,
                                                 const ClientRequest& request, ResponseType expected,
                                                 ByteView& answer) {
  const Result<Target> target = find(location);
  if (!target) return RemoteFailure{result_code(target.status()), target.status().message()};
  target_ = *target;
  note_text(request.text);
  if (std::optional<RemoteFailure> found = obstacle(request)) return found;
  if (own_ && target_.address.empty() && may_write_) {
    if (const int rc = own_->connection->before_ordered_change(); rc != SQLITE_OK)
      return RemoteFailure{rc, vfs::last_error(handle_)};
  }
  if (has_fence()) {
    const Status stored = vfs::await_files(own_->connection->options().write_timeout_ms);
    if (!stored.is_ok()) return RemoteFailure{codec::kNotCommitted, stored.message()};
  }
  const Clock::time_point deadline = Clock::now() + target_.timeout;
  while (true) {
    const std::optional<std::string> known_leader = leader_for_read();
    const Status status = ask(request, expected, answer, known_leader, deadline);
    if (status) return std::nullopt;

    // A stale address must not decide the result, whatever it has answered and however long that took.
    if (recent_leader_ != nullptr) recent_leader_->forget();
    if (known_leader && !was_asked_ && !is_interrupted()) continue;

    if (!may_be_retried(status) || is_interrupted() || Clock::now() >= deadline)
      return failure_of(has_fence() ? own_->connection->fencing().explain(status) : status);

    // The client protocol reports a fenced transaction like a change of the leader.
    const Status fence = has_fence() ? call_own_node(admin::kCheckFence()) : Status::ok();
    if (fence.code() == Code::kNotCommitted) return RemoteFailure{codec::kNotCommitted, fence.message()};
    std::this_thread::sleep_for(kBetweenAttempts);
  }
}

std::optional<RemoteFailure> LeaderDatabase::run_more(const ClientRequest& request, ResponseType expected,
                                                      ByteView& answer) {
  is_continued_ = true;
  note_text(request.text);
  if (std::optional<RemoteFailure> found = obstacle(request)) return found;
  if (is_interrupted()) return failure_of(interrupted());
  const Result<ByteView> got = node_->ask(request, expected);
  if (!got) return failure_of(got.status());
  answer = *got;
  return std::nullopt;
}

std::optional<RemoteFailure> LeaderDatabase::next(ResponseType expected, ByteView& answer) {
  const Result<ByteView> got = node_->receive(expected);
  if (!got) return failure_of(got.status());
  answer = *got;
  return std::nullopt;
}

// Returns true only if the request certainly had no effect. The first of several statements may have
// had an effect, unless the message is exactly "not leader", which a node sends before any of them runs. The text has
// to be compared, because the protocol has one code for both cases.
bool LeaderDatabase::may_be_retried(const Status& status) const {
  const uint64_t code = node_ ? node_->failure_code() : 0;
  if (code == kNotLeaderFailure) {
    return !was_asked_ || !has_several_statements(sql_) || status.message() == not_leader().message;
  }
  // A node that cannot serve acknowledges the open but opens nothing (ClientSession::open), so the request has not run.
  if (code == kNotFoundFailure) return true;
  if (code != 0) return !was_asked_ && code == SQLITE_BUSY;
  return is_temporary(status) && !(was_asked_ && may_write_);
}

RemoteFailure LeaderDatabase::failure_of(const Status& status) {
  if (was_interrupted_) return {SQLITE_INTERRUPT, "interrupted"};
  const uint64_t code = node_ ? node_->failure_code() : 0;
  const bool is_lost =
      code == 0 ? is_temporary(status) : code == kNotLeaderFailure || code == kNotFoundFailure;
  const std::string earlier = is_lost && is_continued_
                                  ? " (earlier statements took effect, except those of an open transaction)"
                                  : "";
  if (is_lost && was_asked_ && may_write_ && !may_be_retried(status)) {
    return {codec::kLeadershipLost,
            status.message() +
                "; the statement may or may not have taken effect, so check before you retry it" + earlier};
  }
  if (is_lost && !(code == 0 && was_asked_)) return {codec::kNoQuorum, status.message() + earlier};
  if (code == 0) return {result_code(status), status.message() + earlier};
  std::string message =
      script_timeout_ ? explained_for_ctl(code, status.message()) : explained(status.message(), false);
  // The protocol has no code for kStatementTail either.
  if (was_asked_ && has_several_statements(sql_) && status.message() != kStatementTail) {
    const bool was_open = may_leave_transaction(sql_) && roll_back().value_or(false);
    message += was_open ? " (the changes since BEGIN were rolled back)"
                        : " (the statements before this one in the same text took effect)";
  }
  return {static_cast<int>(code), message};
}

// --- after the last message ---

std::optional<bool> LeaderDatabase::roll_back() {
  const Result<ByteView> done =
      node_->ask({.type = RequestType::kExecSql, .text = "ROLLBACK"}, ResponseType::kResult);
  if (done) return true;
  if (node_->failure_code() == SQLITE_ERROR) return false;  // the code of "no transaction is active"
  return std::nullopt;
}

std::optional<RemoteFailure> LeaderDatabase::finish() {
  if (may_be_in_transaction_) {
    const std::optional<bool> was_open = roll_back();
    if (!was_open) {
      return RemoteFailure{
          codec::kLeadershipLost,
          "connection to the leader lost before it confirmed the end of the transaction; the transaction may or "
          "may not have taken effect, so check before you retry it"};
    }
    if (*was_open && script_timeout_) return RemoteFailure{SQLITE_ERROR, kScriptLacksCommit};
    if (*was_open) {
      return RemoteFailure{
          SQLITE_ERROR,
          "transaction rolled back: the SQL text left it open, and the next call uses another connection; put "
          "the whole transaction, including COMMIT or RELEASE, into one text"};
    }
  }
  wait_until_seen();
  return std::nullopt;
}

void LeaderDatabase::wait_until_seen() {
  if (!own_ || !may_write_ || is_here_) return;
  const Status seen = call_own_node(admin::kCatchUp(target_.address.empty() ? "" : node_->name()));
  if (seen) return;
  own_->connection->set_lacks_own_write(true);
  vfs::report_error(
      handle_, SQLITE_WARNING,
      "the statement took effect and must not be retried, but a SELECT on this node may not show it yet: " +
          seen.message());
}

using codec::Value;
using codec::ValueType;

namespace {

Value value_of(sqlite3_value* value) {
  switch (sqlite3_value_type(value)) {
    case SQLITE_INTEGER:
      return codec::integer_value(sqlite3_value_int64(value));
    case SQLITE_FLOAT:
      return codec::real_value(sqlite3_value_double(value));
    case SQLITE_TEXT: {
      const char* text = reinterpret_cast<const char*>(sqlite3_value_text(value));
      if (text == nullptr) throw std::bad_alloc();
      return codec::text_value({text, static_cast<size_t>(sqlite3_value_bytes(value))});
    }
    case SQLITE_BLOB: {
      const auto* bytes = static_cast<const uint8_t*>(sqlite3_value_blob(value));
      return codec::blob_value({bytes, static_cast<size_t>(sqlite3_value_bytes(value))});
    }
    default:
      return {};
  }
}

}  // namespace

Result<std::vector<Value>> statement_parameters(int count, sqlite3_value** arguments, int skip) {
  std::vector<Value> parameters;
  for (int i = skip; i < count; i++) {
    parameters.push_back(value_of(arguments[i]));
    const Value& value = parameters.back();
    if (value.type != ValueType::kText || !value.text().contains('\0')) continue;
    return Status(Code::kInvalid, "cannot send argument " + std::to_string(i + 1) +
                                      ": the text contains a NUL character; pass it as a blob and use "
                                      "CAST(? AS TEXT) in the statement");
  }
  return parameters;
}

void set_result(sqlite3_context* context, const Value& value) {
  const char* bytes = value.text().data();
  switch (value.type) {
    case ValueType::kInteger:
    case ValueType::kUnixTime:
    case ValueType::kBoolean:
      return sqlite3_result_int64(context, value.integer);
    case ValueType::kFloat:
      return sqlite3_result_double(context, value.real);
    case ValueType::kText:
    case ValueType::kIso8601:
      return sqlite3_result_text64(context, bytes, value.bytes.size(), SQLITE_TRANSIENT, SQLITE_UTF8);
    case ValueType::kBlob:
      if (value.bytes.empty()) return sqlite3_result_zeroblob(context, 0);
      return sqlite3_result_blob64(context, bytes, value.bytes.size(), SQLITE_TRANSIENT);
    case ValueType::kNull:
      return sqlite3_result_null(context);
  }
}

}  // namespace dqlite::extension
