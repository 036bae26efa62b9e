// The parts of a connection without the Connection. The test plays SQLite's pager, on a real node.
#pragma once

#include <algorithm>
#include <cstring>

#include "tests/vfs/paused_node.h"

namespace dqlite::vfs::test {

struct Parts {
  static constexpr uint32_t kPageSize = 4096;
  static constexpr int kTimeoutMs = 120000;

  explicit Parts(TestNode& node, const std::string& name = "app.db", uint64_t renumber_after = kRenumberAfter)
      : access(std::move(*node.access().access(name, kTimeoutMs))),
        settings({.timeout_ms = kTimeoutMs, .max_transaction_mb = 1, .renumber_after = renumber_after},
                 OpenRequest()) {
    handle.set_handle(&raw);
    index = static_cast<WalIndexHeader*>(view.map(0));
  }
  ~Parts() {
    if (view.has_read_lock()) view.cancel();
    lock.release();
  }

  static WalPosition at(uint64_t frame, size_t within = kFrameHeaderBytes) {
    return {
        static_cast<sqlite3_int64>(kWalHeaderBytes + (frame - 1) * (kPageSize + kFrameHeaderBytes) + within),
        kPageSize};
  }

  // Takes a read lock, with a second attempt if the header changes.
  void begin_read() {
    write.lock_read();
    lock.begin_snapshot();
    if (lock.lock_before_snapshot()) view.drop_cache();
    view.set_read_lock(true);
    const LockClient::Snapshot next = lock.open_snapshot();
    CHECK_TRUE(view.begin(next.view, next.only_committed));
    if (!view.header_has_changed()) return;
    view.end();
    CHECK_TRUE(view.begin_again());
  }
  void end_read() {
    view.set_read_lock(false);
    write.unlock_read();
    lock.end_snapshot();
    view.end();
  }
  // Reads a page from its newest frame, or from the file.
  Bytes page(uint32_t number) {
    constexpr size_t kIndexHeaderWords = 34;  // the page numbers of the frames follow (walformat.html, 2.1)
    const uint32_t* page_numbers = reinterpret_cast<const uint32_t*>(index) + kIndexHeaderWords;
    uint32_t frame = view.last_frame();
    while (frame > 0 && page_numbers[frame - 1] != number) frame--;
    Bytes out(kPageSize);
    size_t done = 0;
    CHECK_EQUAL(SQLITE_OK,
                frame > 0 ? view.read_wal(at(frame), out) : view.read(out, (number - 1) * kPageSize, done));
    return out;
  }
  // Returns the one value of a table of ConnectionFixture, with which its page ends.
  std::string value(uint32_t number) {
    const Bytes bytes = page(number);
    return {bytes.end() - 3, bytes.end()};
  }

  WriteGrant acquire() {
    CHECK_TRUE(lock.begin_request().is_ok());
    LockClient::Attempt attempt = lock.try_acquire();
    CHECK_TRUE(attempt.grant.is_ok());
    return *attempt.grant;
  }
  void begin_write() {
    begin_read();
    CHECK_EQUAL(SQLITE_OK, write.begin(acquire(), std::nullopt));
  }
  // These three write to the `count`th frame of the transaction. A `page_count` makes it the commit frame.
  int write_header(uint32_t count, uint32_t number, uint32_t page_count = 0) {
    Bytes header(kFrameHeaderBytes);
    header[3] = static_cast<uint8_t>(number);
    header[7] = static_cast<uint8_t>(page_count);
    return write.write(at(view.last_frame() + count, 0), header, is_complete);
  }
  int write_page(uint32_t count, const Bytes& image) {
    return write.write(at(view.last_frame() + count), image, is_complete);
  }
  int write_frame(uint32_t count, uint32_t number, const Bytes& image, uint32_t page_count = 0) {
    const int rc = is_page_first ? write_page(count, image) : write_header(count, number, page_count);
    if (rc != SQLITE_OK) return rc;
    return is_page_first ? write_header(count, number, page_count) : write_page(count, image);
  }
  // Changes the value on that page, in a commit frame.
  void update(uint32_t number, const char (&text)[4]) {
    Bytes image = page(number);
    std::memcpy(&image[kPageSize - 3], text, 3);
    CHECK_EQUAL(SQLITE_OK, write_frame(1, number, image, view.snapshot().mark.page_count));
  }
  void seal(uint32_t frames = 1) { index->max_frame += frames; }

  LockState lock_state() { return access.write->write_lock().state(&lock); }
  template <typename Part>
  static std::vector<Part*> no_others(sqlite3*) {
    return {};
  }

  Sql sql{":memory:"};  // answers the questions about statements and transactions
  sqlite3* raw = sql.handle();
  DatabaseAccess access;
  SqliteHandle handle{file_of(raw, "main")};
  ConnectionSettings settings;
  WalView view{access, handle, settings};
  JoiningSchema schema{access, handle, view, no_others};
  LockClient lock{access, handle, settings, no_others};
  PendingWrite write{access, handle, view, lock, settings};
  SnapshotUpgrade upgrade{access, handle, view, lock, write};
  WalIndexHeader* index = nullptr;
  bool is_complete = false;
  bool is_page_first = false;  // the order of `write_frame`
};

// A node whose tables t and u have one row each, on pages 2 and 3.
struct ConnectionFixture : PausedNode {
  static constexpr const char* kTables =
      "CREATE TABLE t(x); INSERT INTO t VALUES('old'); CREATE TABLE u(x); INSERT INTO u VALUES('old')";
  std::unique_ptr<Sql> other;

  void setup() override {
    PausedNode::setup();
    other = std::make_unique<Sql>(*node);
    other->run(kTables);
  }
  void teardown() override {
    other.reset();
    PausedNode::teardown();
  }
};

}  // namespace dqlite::vfs::test
