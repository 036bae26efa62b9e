// A connection of the system's SQLite with typed values. One thread.
#pragma once

#include <cstdint>
#include <functional>
#include <initializer_list>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <variant>

#include "codec/base/status.h"
#include "codec/bytes.h"

struct sqlite3;
struct sqlite3_stmt;

namespace dqlite::launcher::files {

// A text is bound as a blob, because a file's name may have any bytes.
struct SqlValue {
  SqlValue(int64_t number) : value(number) {}                         // NOLINT: implicit on purpose
  SqlValue(uint64_t number) : value(static_cast<int64_t>(number)) {}  // NOLINT
  SqlValue(ByteView bytes) : value(bytes) {}                          // NOLINT
  SqlValue(const std::string& text)                                   // NOLINT
      : value(ByteView(reinterpret_cast<const uint8_t*>(text.data()), text.size())) {}

  std::variant<int64_t, ByteView> value;
};

class SqlRow {
 public:
  explicit SqlRow(sqlite3_stmt* statement) : statement_(statement) {}

  [[nodiscard]] int64_t number(int column) const;
  [[nodiscard]] uint64_t bits(int column) const { return static_cast<uint64_t>(number(column)); }
  [[nodiscard]] ByteView bytes(int column) const;
  [[nodiscard]] std::string text(int column) const;

 private:
  sqlite3_stmt* const statement_;
};

class SqlDatabase {
 public:
  using Values = std::initializer_list<SqlValue>;
  enum class Links : uint8_t { kFollow, kRefuse };

  // `parameters` is the query of the URI. Creates a missing file, unless they have a `mode`.
  static Result<SqlDatabase> open(const std::string& path, std::string_view parameters,
                                  Links links = Links::kFollow);

  // Runs one statement, which stays prepared. A failure that a retry may overcome is kBusy, and a dropped database is kPoisoned.
  Status run(const char* sql, Values values = {}, const std::function<void(const SqlRow&)>& take = {});
  Status run_script(const char* sql);
  // Returns the first column of the last row, or 0.
  Result<int64_t> number(const char* sql, Values values = {});

  // These two run `work` in a transaction, which is rolled back after any failure.
  Status read(const std::function<Status()>& work) { return transact("BEGIN", work); }
  Status write(const std::function<Status()>& work) { return transact("BEGIN IMMEDIATE", work); }

 private:
  using Handle = std::unique_ptr<sqlite3, int (*)(sqlite3*)>;
  using Statement = std::unique_ptr<sqlite3_stmt, int (*)(sqlite3_stmt*)>;

  SqlDatabase(Handle handle, std::string path, bool is_replicated)
      : handle_(std::move(handle)), path_(std::move(path)), is_replicated_(is_replicated) {}

  Status transact(const char* begin, const std::function<Status()>& work);
  Status failure();

  Handle handle_;
  std::string path_;
  bool is_replicated_;
  std::map<const char*, Statement> statements_;  // by the address of a literal
};

}  // namespace dqlite::launcher::files
