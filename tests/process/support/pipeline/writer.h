// The threads of the pipeline test that write: each runs transactions of all kinds, one after the other.
// Every transaction adds a row to `journal` that says what it did. The row's position is the transaction's
// rank in the commit order, in which history.py replays them.
#pragma once

#include <cstdint>
#include <random>
#include <string>

#include "tests/process/support/pipeline/gate.h"
#include "tests/process/support/pipeline/history.h"
#include "tests/process/support/pipeline/session.h"

namespace dqlite::pipeline {

// history.py uses the same numbers.
enum class Kind : uint8_t {
  kInsert,    // one INSERT without BEGIN
  kTransfer,  // BEGIN IMMEDIATE; reads two accounts and moves an amount
  kBoth,      // writes to two databases
  kRows,      // a statement of several rows fails in the middle, and the transaction continues
  kCount,     // BEGIN; reads the counter, then increments it: a reader that becomes a writer
  kUndone,    // ends with ROLLBACK
  kRefused,   // one statement without BEGIN, which fails in the middle
  kReadOnly,  // BEGIN IMMEDIATE, but only reads
};

class Writer {
 public:
  // Ids from `first_id` on belong to this thread.
  Writer(const std::string& uri, const std::string& history, int64_t first_id, bool seldom_waits,
         bool with_second);
  // Never returns.
  void work(Gate& gate);

 private:
  Kind next_kind();
  void attempt(Kind kind);
  void insert();
  void transfer();
  void count();
  void both();
  void rows();
  void undone();
  void refused();
  void read_only();
  void add_to_journal(Kind kind, int64_t a = 0, int64_t b = 0, int64_t amount = 0);
  void about_to_commit(Kind kind, int64_t a = 0, int64_t b = 0, int64_t amount = 0, int64_t read_a = 0,
                       int64_t read_b = 0);
  [[nodiscard]] int64_t body_bytes();
  int64_t random(int64_t below) { return static_cast<int64_t>(random_() % static_cast<uint64_t>(below)); }

  std::mt19937_64 random_;
  const bool seldom_waits_;
  const bool with_second_;
  Session session_;
  History history_;
  // State of the current transaction:
  int64_t id_;
  int64_t begin_ns_ = 0;
  int64_t before_ = 0;    // newest position that it saw
  int64_t position_ = 0;  // its own position
};

}  // namespace dqlite::pipeline
