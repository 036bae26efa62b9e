#include "extension/programs/ctl/shell/shell_link.h"

#include <sqlite3.h>

#include <algorithm>
#include <thread>
#include <utility>
#include <vector>

#include "codec/base/clock.h"
#include "codec/result_codes.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

// Gives the last failure of `connection` its code of shell_link.h.
Status with_link_code(const Status& failure, const SqlConnection& connection) {
  const int code = connection.last_code();
  const bool has_left_queue = code == SQLITE_BUSY && stop_signal() != 0;
  if (code == SQLITE_INTERRUPT || has_left_queue) return {Code::kBusy, failure.message()};
  if (code == codec::kLeadershipLost) return {Code::kUnknown, failure.message()};
  if (code == codec::kNoQuorum) return {Code::kTimeout, failure.message()};
  return failure;
}

class LocalLink : public ShellLink {
 public:
  explicit LocalLink(SqlConnection& connection) : connection_(connection) {}

  Result<bool> reconnect_if_lost() override { return false; }

  Result<Table> run(const std::string& sql, const TakeRows& take_part) override {
    Result<Table> result = connection_.query(sql, {}, take_part);
    if (result.is_ok() || result.status().code() == Code::kIo) return result;  // a failure of `take_part`
    return with_link_code(result.status(), connection_);
  }

  Result<bool> has_transaction() override { return connection_.has_open_transaction(); }

  void roll_back() override {
    if (connection_.has_open_transaction()) (void)connection_.query("ROLLBACK");
  }

  void interrupt() override { connection_.interrupt(); }

  [[nodiscard]] const char* idle_rule() const override {
    return "on the leader's machine it stays open until you end it; elsewhere its COMMIT may fail after 10 s without a "
           "statement (the node's idle=)";
  }

 private:
  SqlConnection& connection_;
};

// Uses the table dqlite_ctl_shell (extension/sql/script_table.h).
class RemoteLink : public ShellLink {
 public:
  explicit RemoteLink(Target& target) : target_(target), members_(target.location().addresses) {
    target_.connection().set_progress_handler(
        [this](int64_t, int64_t) { return stop_signal() == 0 && Clock::now() < attempt_deadline_; });
  }
  ~RemoteLink() override {
    (void)call("close", "");
    target_.connection().set_progress_handler({});
  }
  RemoteLink(const RemoteLink&) = delete;
  RemoteLink& operator=(const RemoteLink&) = delete;

  // Tries the members in order. The timeout of an attempt is short at first, so that a member that hangs costs little time.
  Status connect() {
    const Deadline deadline = Clock::now() + timeout();
    Clock::duration attempt_timeout = kShortestAttempt;
    Status failure;
    do {
      for (const std::string& member : members_) {
        failure = connect_through(member, std::min(attempt_timeout, timeout()));
        if (failure.is_ok()) {
          learn_members();
          return failure;
        }
        if (failure.code() != Code::kTimeout) return failure;
      }
      attempt_timeout = std::min(2 * attempt_timeout, timeout());
      std::this_thread::sleep_for(kBetweenRounds);
    } while (Clock::now() < deadline);
    return failure.in("cannot reach the leader");
  }

  // The test comes first, because a write that is sent on a broken connection has an unknown outcome.
  Result<bool> reconnect_if_lost() override {
    if (call("execute", "SELECT 1 WHERE 0").is_ok()) return false;
    DQLITE_TRY(connect());
    return true;
  }

  Result<Table> run(const std::string& sql, const TakeRows& take_part) override {
    return call("query", sql, std::chrono::milliseconds(target_.long_answer_ms()), take_part);
  }

  // The protocol does not report a transaction, but BEGIN fails within one. The SELECT comes first, because the leader fails it
  // with the reason if it has rolled the transaction back.
  Result<bool> has_transaction() override {
    const Status begun = call("execute", "SELECT 1 WHERE 0; BEGIN; ROLLBACK").status();
    if (begun.is_ok()) return false;
    if (target_.connection().last_code() == SQLITE_ERROR) return true;

    roll_back();
    return begun;
  }

  void roll_back() override {
    const bool is_done =
        call("execute", "ROLLBACK").is_ok() || target_.connection().last_code() == SQLITE_ERROR;
    if (!is_done) (void)call("close", "");
  }

  void interrupt() override {}  // the library calls the progress handler

  [[nodiscard]] const char* idle_rule() const override {
    return "the leader rolls it back after 10 s without a statement (the node's idle=)";
  }

 private:
  static constexpr std::chrono::seconds kShortestAttempt{2};
  static constexpr std::chrono::milliseconds kBetweenRounds{100};

  [[nodiscard]] Clock::duration timeout() const {
    return std::max<Clock::duration>(std::chrono::milliseconds(target_.wait_ms()), kShortestAttempt);
  }

  Result<Table> call(const std::string& action, const std::string& text, Clock::duration limit = {},
                     const TakeRows& take_part = {}) {
    RowCollector rows(take_part);
    SqlConnection& connection = target_.connection();
    const Status done = connection.for_each_row(
        "SELECT number, name, value FROM dqlite_ctl_shell(?, ?, ?)",
        {action, text, std::to_string(limit / std::chrono::milliseconds(1))},
        [&rows](std::vector<Cell> value) { return rows.add_remote(std::move(value)); });
    if (done.is_ok()) return rows.finish();
    if (done.code() == Code::kIo) return done;  // a failure of `take_part`

    if (connection.last_code() == codec::kNotLeader) return Status(Code::kNotLeader, done.message());
    return with_link_code(done, connection);
  }

  // kTimeout: another attempt may succeed.
  Status connect_through(const std::string& member, Clock::duration attempt_timeout) {
    attempt_deadline_ = Clock::now() + attempt_timeout;
    Status connected = call("connect", target_.remote_database(member), timeout()).status();
    const bool has_timed_out = Clock::now() >= std::exchange(attempt_deadline_, Deadline::max());

    if (connected.is_ok()) return connected;
    if (stop_signal() != 0) return Status::unexplained(Code::kBusy);
    if (has_timed_out) return {Code::kTimeout, "timed out waiting for " + member + " or its leader"};
    return connected;
  }

  // The members that the user has named may be the ones that fail.
  void learn_members() {
    const Result<Table> rows = call("query", "SELECT address FROM dqlite_cluster", timeout());
    for (size_t row = 0; rows.is_ok() && row < rows->rows.size(); row++) {
      const std::string address = rows->at(row, "address").text;
      if (!address.empty() && !std::ranges::contains(members_, address)) members_.push_back(address);
    }
  }

  Target& target_;
  std::vector<std::string> members_;
  Deadline attempt_deadline_ = Deadline::max();
};

}  // namespace

Result<std::unique_ptr<ShellLink>> ShellLink::open(Target& target) {
  if (target.location().is_local()) {
    // A connection on the leader has the same settings.
    DQLITE_TRY(target.connection().query("PRAGMA foreign_keys = ON"));
    target.connection().set_busy_timeout(target.wait_ms(), check_not_stopped);
    return std::unique_ptr<ShellLink>(std::make_unique<LocalLink>(target.connection()));
  }

  auto link = std::make_unique<RemoteLink>(target);
  const Progress progress("searching for the leader");
  DQLITE_TRY(link->connect());
  return std::unique_ptr<ShellLink>(std::move(link));
}

}  // namespace dqlite::ctl
