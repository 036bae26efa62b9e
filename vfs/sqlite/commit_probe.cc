#include "vfs/sqlite/commit_probe.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <memory>
#include <string>

#include "vfs/sqlite/probe_vfs.h"

namespace dqlite::vfs {
namespace {

// No real file can have these names, so DQLITE_DATABASE does not match them. The databases `main` and `second` are in WAL
// mode, like replicated ones.
constexpr const char* kProbeMain = "/dev/null/main";
constexpr const char* kProbeSecond = "/dev/null/second";
constexpr const char* kProbeSetup =
    "PRAGMA locking_mode = normal; PRAGMA wal_autocheckpoint = 0;"
    "PRAGMA journal_mode = wal; CREATE TABLE in_main(x)";
constexpr const char* kProbeAttachments =
    "ATTACH '/dev/null/second' AS second; PRAGMA second.journal_mode = wal; CREATE TABLE second.in_second(x);"
    "ATTACH '/dev/null/a' AS a; PRAGMA a.journal_mode = delete; PRAGMA a.synchronous = full; CREATE TABLE a.in_a(x);"
    "ATTACH '/dev/null/b' AS b; PRAGMA b.journal_mode = delete; PRAGMA b.synchronous = full; CREATE TABLE b.in_b(x)";
constexpr int kProbeAttachmentCount = 3;

struct ProbeTransaction {
  const char* kind;
  const char* sql;
  const char* commit_point;  // the first that SQLite must reach
  bool needs_attachments;
};

constexpr std::array<ProbeTransaction, 7> kProbeTransactions = {{
    {"a single statement", "INSERT INTO in_main VALUES(1)", kProbeMain, false},
    {"a transaction", "BEGIN; INSERT INTO in_main VALUES(1); COMMIT", kProbeMain, false},
    {"a transaction without changes", "BEGIN; DELETE FROM in_main WHERE x = 2; COMMIT", kProbeMain, false},
    {"an attached database", "INSERT INTO in_second VALUES(1)", kProbeSecond, true},
    {"two databases", "BEGIN; INSERT INTO in_second VALUES(1); INSERT INTO in_main VALUES(1); COMMIT",
     kProbeMain, true},
    {"a transaction with a plain file",
     "BEGIN; INSERT INTO in_a VALUES(1); INSERT INTO in_main VALUES(1); COMMIT", kProbeMain, true},
    {"a transaction with two plain files",
     "BEGIN; INSERT INTO in_a VALUES(1); INSERT INTO in_b VALUES(1); INSERT INTO in_main VALUES(1); COMMIT",
     ProbeVfs::kSuperJournal, true},
}};

Status untested_sqlite(Code code, const std::string& cause) {
  const std::string tested = "3." + std::to_string(kNewestTestedSqlite / 1000 % 1000);
  return {code, formatted("cannot write with SQLite {}, because {}; upgrade dqlite, or use SQLite {}",
                          sqlite3_libversion(), cause, tested)};
}

class CommitProbe {
 public:
  Status run() {
    sqlite3* opened = nullptr;
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_PRIVATECACHE;
    const int rc = sqlite3_open_v2(kProbeMain, &opened, flags, ProbeVfs::kName);
    handle_.reset(opened);
    if (rc != SQLITE_OK) return failure(rc);

    // An automatic extension of the application may have installed an authorizer.
    if (sqlite3_api->set_authorizer != nullptr) sqlite3_set_authorizer(opened, nullptr, nullptr);
    DQLITE_TRY(execute(kProbeSetup));
    const bool can_attach = sqlite3_limit(opened, SQLITE_LIMIT_ATTACHED, -1) >= kProbeAttachmentCount;
    if (can_attach) DQLITE_TRY(execute(kProbeAttachments));

    for (const ProbeTransaction& transaction : kProbeTransactions) {
      if (transaction.needs_attachments && !can_attach) continue;

      DQLITE_TRY(check_accepted(transaction));
      DQLITE_TRY(check_refused(transaction));
    }
    return Status::ok();
  }

 private:
  struct Close {
    void operator()(sqlite3* handle) const { sqlite3_close_v2(handle); }
  };

  static Status violation(const ProbeTransaction& transaction, const char* behavior) {
    return untested_sqlite(Code::kRefused, std::string("transactions could be lost: in the commit of ") +
                                               transaction.kind + ", it " + behavior);
  }

  [[nodiscard]] Status failure(int rc) const {
    if ((rc & 0xff) == SQLITE_NOMEM) return {Code::kFull, "out of memory"};

    return untested_sqlite(Code::kIo,
                           std::string("its commits could not be checked in a database in memory: ") +
                               sqlite3_errmsg(handle_.get()));
  }

  Status execute(const char* sql) {
    const int rc = sqlite3_exec(handle_.get(), sql, nullptr, nullptr, nullptr);
    return rc == SQLITE_OK ? Status::ok() : failure(rc);
  }

  Status check_accepted(const ProbeTransaction& transaction) {
    files_.begin_recording(false);
    DQLITE_TRY(execute(transaction.sql));

    const std::vector<ProbeVfs::CommitPoint>& points = files_.commit_points();
    if (points.empty()) return violation(transaction, "does not notify the VFS");
    if (points.front().name != transaction.commit_point)
      return violation(transaction, "notifies the VFS in another order");
    if (points.front().wal_state != files_.wal_state())
      return violation(transaction, "notifies the VFS before it has written all pages");
    if (points.front().follows_read_lock)
      return violation(transaction, "ends its snapshot before it notifies the VFS");
    return Status::ok();
  }

  Status check_refused(const ProbeTransaction& transaction) {
    files_.begin_recording(true);
    const int rc = sqlite3_exec(handle_.get(), transaction.sql, nullptr, nullptr, nullptr);
    if (rc == SQLITE_OK) return violation(transaction, "ignores an error of the VFS");
    if (sqlite3_extended_errcode(handle_.get()) != ProbeVfs::kRefusal) return failure(rc);
    if (sqlite3_get_autocommit(handle_.get()) == 0)
      return violation(transaction, "keeps the transaction after an error");

    // The rollback deletes a super-journal, too, and must not look like a commit.
    const auto deletions = std::ranges::count(files_.commit_points(), std::string(ProbeVfs::kSuperJournal),
                                              &ProbeVfs::CommitPoint::name);
    if (deletions > 1) return violation(transaction, "reports a rollback to the VFS as a commit");
    return Status::ok();
  }

  ProbeVfs files_;
  std::unique_ptr<sqlite3, Close> handle_;
};

// Null until a probe has reached a verdict. It is never freed, because other threads may write while the process exits.
constinit std::atomic<const Status*> probe_result{nullptr};

}  // namespace

Status probe_commits() {
  return CommitProbe().run();
}

Status check_sqlite_commits() {
  if (sqlite3_libversion_number() <= kNewestTestedSqlite) return Status::ok();
  if (const Status* known = probe_result.load()) return *known;

  // Threads that get here together all run the probe, so that none holds a lock during a call of SQLite.
  Status probed = probe_commits();
  if (probed.is_ok() || probed.code() == Code::kRefused) probe_result = new Status(probed);
  return probed;
}

}  // namespace dqlite::vfs
