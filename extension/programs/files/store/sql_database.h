// A connection to a store or to a machine's own record of its files. One thread.
//
// A failure that a retry may overcome is kBusy, and a dropped database is kPoisoned.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "extension/programs/common/sqlite_client.h"

namespace dqlite::launcher::files {

class SqlDatabase : public SqliteClient {
 public:
  enum class Links : uint8_t { kFollow, kRefuse };

  // `parameters` is the query of the URI. Creates a missing file, unless they have a `mode`.
  static Result<SqlDatabase> open(const std::string& path, std::string_view parameters,
                                  Links links = Links::kFollow);

  // These two run `work` in a transaction, which is rolled back after any failure.
  Status read(const std::function<Status()>& work) { return transact("BEGIN", work); }
  Status write(const std::function<Status()>& work) { return transact("BEGIN IMMEDIATE", work); }

 private:
  SqlDatabase(std::string path, bool is_replicated) : path_(std::move(path)), is_replicated_(is_replicated) {}

  Status transact(const char* begin, const std::function<Status()>& work);
  Status describe_failure(const std::string& message) override;

  std::string path_;
  bool is_replicated_;
};

}  // namespace dqlite::launcher::files
