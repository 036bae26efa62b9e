// Finds the ends of SQL statements by the rules of sqlite3_complete(), but in one pass. That function would have to read a trigger again
// for each of its semicolons. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

namespace dqlite::base {

class StatementEnds {
 public:
  // Returns the position after the next semicolon that ends a statement, which may be empty. Each call must pass the same text, to which
  // whole lines may have been appended.
  std::optional<size_t> next(std::string_view sql);
  // True if `next` has read all of `sql`, and only spaces and comments follow the last end.
  [[nodiscard]] bool is_between_statements(std::string_view sql) const {
    return state_ == State::kStart && position_ == sql.size();
  }

 private:
  // A trigger ends with a semicolon, END and another semicolon.
  enum class State : uint8_t { kStart, kOther, kExplain, kCreate, kTrigger, kTriggerSemicolon, kTriggerEnd };

  [[nodiscard]] State state_after(std::string_view token) const;

  State state_ = State::kStart;
  size_t position_ = 0;  // of the first token that has not been read
};

}  // namespace dqlite::base
