#include "extension/server/gateway/column_type.h"

#include <strings.h>

#include <algorithm>
#include <chrono>

namespace dqlite::extension {
namespace {

using codec::Value;
using codec::ValueType;

// Reads a text from left to right, and remembers whether something did not fit.
class TimeReader {
 public:
  explicit TimeReader(std::string_view text) : rest_(text) {}

  int number(size_t digits, int lowest, int highest) {
    int value = 0;
    for (size_t i = 0; i < digits; i++) {
      const int digit = i < rest_.size() ? rest_[i] - '0' : -1;
      if (digit < 0 || digit > 9) return fail();
      value = value * 10 + digit;
    }
    rest_.remove_prefix(digits);
    return value >= lowest && value <= highest ? value : fail();
  }
  bool take(std::string_view any_of) {
    if (rest_.empty() || !any_of.contains(rest_.front())) return false;
    rest_.remove_prefix(1);
    return true;
  }
  void expect(std::string_view any_of) {
    if (!take(any_of)) fail();
  }
  void skip_digits() {
    while (take("0123456789")) {
    }
  }
  [[nodiscard]] bool at_end() const { return rest_.empty(); }
  [[nodiscard]] bool is_good() const { return good_ && rest_.empty(); }

 private:
  int fail() {
    good_ = false;
    return 0;
  }

  std::string_view rest_;
  bool good_ = true;
};

Value text_of(sqlite3_stmt* statement, int column) {
  const auto* bytes = reinterpret_cast<const uint8_t*>(sqlite3_column_text(statement, column));
  const auto size = static_cast<size_t>(sqlite3_column_bytes(statement, column));
  return {.type = ValueType::kText, .bytes = {bytes, size}};
}

}  // namespace

ColumnKind kind_of_declaration(const char* declared_type) {
  if (declared_type == nullptr) return ColumnKind::kPlain;
  for (const char* time : {"DATETIME", "DATE", "TIMESTAMP"}) {
    if (::strcasecmp(declared_type, time) == 0) return ColumnKind::kTime;
  }
  return ::strcasecmp(declared_type, "BOOLEAN") == 0 ? ColumnKind::kBoolean : ColumnKind::kPlain;
}

bool is_time(std::string_view text) {
  if (text.ends_with('Z')) text.remove_suffix(1);
  TimeReader reader(text);
  const int year = reader.number(4, 0, 9999);
  reader.expect("-");
  const int month = reader.number(2, 1, 12);
  reader.expect("-");
  const int day = reader.number(2, 1, 31);
  if (!(std::chrono::year(year) / month / day).ok()) return false;
  if (reader.at_end()) return reader.is_good();
  reader.expect(" T");
  reader.number(2, 0, 23);
  reader.expect(":");
  reader.number(2, 0, 59);
  if (reader.at_end()) return reader.is_good();
  reader.expect(":");
  reader.number(2, 0, 59);
  if (reader.take(".")) {
    reader.number(1, 0, 9);
    reader.skip_digits();
  }
  if (reader.at_end()) return reader.is_good();
  reader.expect("+-");
  reader.number(2, 0, 23);
  reader.expect(":");
  reader.number(2, 0, 59);
  return reader.is_good();
}

Value column_value(sqlite3_stmt* statement, int column, ColumnKind kind) {
  switch (sqlite3_column_type(statement, column)) {
    case SQLITE_INTEGER: {
      Value value = codec::integer_value(sqlite3_column_int64(statement, column));
      if (kind == ColumnKind::kTime) value.type = ValueType::kUnixTime;
      if (kind == ColumnKind::kBoolean) value.type = ValueType::kBoolean;
      return value;
    }
    case SQLITE_FLOAT:
      return codec::real_value(sqlite3_column_double(statement, column));
    case SQLITE_TEXT: {
      Value value = text_of(statement, column);
      // Clients read an empty text as no time, like NULL.
      const bool is_time_or_none = value.bytes.empty() || is_time(value.text());
      if (kind == ColumnKind::kTime && is_time_or_none) value.type = ValueType::kIso8601;
      // The protocol ends a text at its first NUL, so such a text is sent as a blob.
      if (std::find(value.bytes.begin(), value.bytes.end(), 0) != value.bytes.end())
        value.type = ValueType::kBlob;
      return value;
    }
    case SQLITE_BLOB: {
      const auto* bytes = static_cast<const uint8_t*>(sqlite3_column_blob(statement, column));
      return codec::blob_value({bytes, static_cast<size_t>(sqlite3_column_bytes(statement, column))});
    }
    default:
      return {};
  }
}

}  // namespace dqlite::extension
