#include "tests/process/support/pipeline/writer.h"

#include <chrono>
#include <thread>

namespace dqlite::pipeline {
namespace {

constexpr int64_t kAccounts = 50;
constexpr int kNotLeader = SQLITE_READONLY | 40 << 8;
constexpr int kNoQuorum = SQLITE_BUSY | 40 << 8;
constexpr int64_t kLongestPauseMs = 50;  // how long to wait for a new leader

constexpr const char* kNewest = "SELECT coalesce(max(position), 0) FROM journal";
constexpr const char* kNewestInSecond = "SELECT coalesce(max(position), 0) FROM second.journal";

}  // namespace

Writer::Writer(const std::string& uri, const std::string& history, int64_t first_id, bool seldom_waits,
               bool with_second)
    : random_(static_cast<uint64_t>(first_id)),
      seldom_waits_(seldom_waits),
      with_second_(with_second),
      session_(uri, with_second_),
      history_(history),
      id_(first_id) {
  // With a small cache SQLite writes pages to the WAL before the commit, and then writes them again.
  if (random(4) == 0) session_.run("PRAGMA cache_size = 4");
}

void Writer::work(Gate& gate) {
  while (true) {
    gate.pass();
    const Kind kind = next_kind();
    if (kind == Kind::kBoth && !with_second_) continue;
    id_++;
    begin_ns_ = now_ns();
    before_ = position_ = 0;
    int code = SQLITE_OK;
    try {
      attempt(kind);
    } catch (const Refused& refusal) {
      code = refusal.code;
    }
    history_.add("end", {id_, static_cast<int64_t>(kind), begin_ns_, now_ns(), code,
                         kind == Kind::kReadOnly ? before_ : position_});
    if (session_.in_transaction()) session_.ask("ROLLBACK");
    if (code == kNotLeader || code == kNoQuorum) {
      std::this_thread::sleep_for(std::chrono::milliseconds(random(kLongestPauseMs)));
    }
  }
}

// The last four kinds wait until all proposed transactions are committed. If they are rare, many transactions
// are under way at once.
Kind Writer::next_kind() {
  const bool may_wait = !seldom_waits_ || random(50) == 0;
  return static_cast<Kind>(random(may_wait ? 8 : 4));
}

void Writer::attempt(Kind kind) {
  switch (kind) {
    case Kind::kInsert:
      return insert();
    case Kind::kTransfer:
      return transfer();
    case Kind::kCount:
      return count();
    case Kind::kBoth:
      return both();
    case Kind::kRows:
      return rows();
    case Kind::kUndone:
      return undone();
    case Kind::kRefused:
      return refused();
    case Kind::kReadOnly:
      return read_only();
  }
}

// Most bodies are small. Some take many pages, and a few are so large that they are sent in fragments.
int64_t Writer::body_bytes() {
  const int64_t dice = random(5000);
  if (dice == 0) return 1'500'000;
  return dice < 50 ? 20'000 : 100;
}

void Writer::add_to_journal(Kind kind, int64_t a, int64_t b, int64_t amount) {
  position_ = session_.run(
      "INSERT INTO journal(id, kind, a, b, amount, body) VALUES(?, ?, ?, ?, ?, randomblob(?)) "
      "RETURNING position",
      {id_, static_cast<int64_t>(kind), a, b, amount, body_bytes()})[0];
}

void Writer::about_to_commit(Kind kind, int64_t a, int64_t b, int64_t amount, int64_t read_a,
                             int64_t read_b) {
  history_.add("commit", {id_, static_cast<int64_t>(kind), begin_ns_, before_, a, b, amount, read_a, read_b});
}

void Writer::insert() {
  about_to_commit(Kind::kInsert);
  add_to_journal(Kind::kInsert);
}

void Writer::transfer() {
  const int64_t from = random(kAccounts);
  const int64_t to = (from + 1 + random(kAccounts - 1)) % kAccounts;
  const int64_t amount = random(10);
  session_.run("BEGIN IMMEDIATE");
  before_ = session_.run(kNewest)[0];
  const int64_t from_balance = session_.run("SELECT balance FROM account WHERE key = ?", {from})[0];
  const int64_t to_balance = session_.run("SELECT balance FROM account WHERE key = ?", {to})[0];
  session_.run("UPDATE account SET balance = ?2 WHERE key = ?1", {from, from_balance - amount});
  session_.run("UPDATE account SET balance = ?2 WHERE key = ?1", {to, to_balance + amount});
  add_to_journal(Kind::kTransfer, from, to, amount);
  about_to_commit(Kind::kTransfer, from, to, amount, from_balance, to_balance);
  session_.run("COMMIT");
}

void Writer::count() {
  session_.run("BEGIN");
  before_ = session_.run(kNewest)[0];
  const int64_t value = session_.run("SELECT value FROM counter")[0];
  session_.run("UPDATE counter SET value = ?", {value + 1});
  add_to_journal(Kind::kCount);
  about_to_commit(Kind::kCount, 0, 0, 0, value);
  session_.run("COMMIT");
}

void Writer::both() {
  session_.run(random(2) == 0 ? "BEGIN" : "BEGIN IMMEDIATE");
  add_to_journal(Kind::kBoth);
  before_ = position_ - 1;
  const int64_t newest_in_second = session_.run(kNewestInSecond)[0];
  session_.run("INSERT INTO second.journal VALUES(?, ?)", {position_, id_});
  about_to_commit(Kind::kBoth, 0, 0, 0, newest_in_second);
  session_.run("COMMIT");
}

void Writer::rows() {
  session_.run("BEGIN IMMEDIATE");
  before_ = session_.run(kNewest)[0];
  session_.run("INSERT INTO part VALUES(?1, 1), (?1, 2)", {id_});
  try {
    session_.run("INSERT INTO part VALUES(?1, 3), (?1, 4), (?1, 2), (?1, 5)", {id_});
  } catch (const Refused& refusal) {
    if ((refusal.code & 0xff) != SQLITE_CONSTRAINT) throw;
  }
  session_.run("INSERT INTO part VALUES(?1, 3)", {id_});
  add_to_journal(Kind::kRows);
  // The transaction reads the second database without changing it.
  const int64_t newest_in_second = with_second_ ? session_.run(kNewestInSecond)[0] : -1;
  about_to_commit(Kind::kRows, 0, 0, 0, newest_in_second);
  session_.run("COMMIT");
}

void Writer::undone() {
  session_.run("BEGIN IMMEDIATE");
  add_to_journal(Kind::kUndone);
  session_.run("UPDATE counter SET value = value + 1000000");
  session_.run("ROLLBACK");
}

void Writer::refused() {
  session_.run("INSERT INTO part VALUES(?1, 1), (?1, 2), (?1, 1)", {id_});
}

void Writer::read_only() {
  session_.run("BEGIN IMMEDIATE");
  before_ = session_.run(kNewest)[0];
  session_.run("COMMIT");
}

}  // namespace dqlite::pipeline
