// Rows of SQL values, and the conversion of typed values to and from them. Pure functions, which the programs use too.
//
//   integer, bool, enumeration      an integer
//   enumeration with `words_of`     its word; an unknown word is read as a number that no enumerator has
//   std::string                     a text
//   Member                          an integer or a text
//   structure with `fields`         a record: a text that has the bytes of codec/fields.h
//   structure with `columns`        one value for each member that `columns` passes on; nullptr is an unused column
//   std::optional                   NULL if it is absent; NULLs at the end of a row are left out
//   std::vector                     all remaining values of the row
//
// SQL users and other versions may send any values. So a missing value, or one of another type, is read as zero or empty, and
// further values and further bytes of a record are ignored. Only an incomplete or invalid record is malformed.
#pragma once

#include <bit>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "codec/fields.h"

namespace dqlite::extension {

using SqlValue = std::variant<std::nullptr_t, int64_t, double, std::string>;
using SqlRow = std::vector<SqlValue>;
using SqlRows = std::vector<SqlRow>;

// Returns null if `row` is too short, or has another type there.
template <typename T>
const T* value_at(const SqlRow& row, size_t column) {
  return column < row.size() ? std::get_if<T>(&row[column]) : nullptr;
}

// Returns an empty text for whatever is no text.
inline std::string text_at(const SqlRow& row, size_t column) {
  const auto* text = value_at<std::string>(row, column);
  return text == nullptr ? "" : *text;
}

inline SqlValue text_or_null(const std::string& text) {
  return text.empty() ? SqlValue() : text;
}
// Returns NULL unless `is_known`.
inline SqlValue number_if(bool is_known, uint64_t number) {
  return is_known ? static_cast<int64_t>(number) : SqlValue();
}
inline SqlRows one_value(SqlValue value) {
  return {SqlRow{std::move(value)}};
}

}  // namespace dqlite::extension

namespace dqlite {

// The bytes of a value: u32 its index in SqlValue | u64 the integer, or the bits of the real | the text.
void fields(Is<extension::SqlValue> auto& value, FieldWriter& writer) {
  uint64_t bits = 0;
  if (const auto* integer = std::get_if<int64_t>(&value)) bits = static_cast<uint64_t>(*integer);
  if (const auto* real = std::get_if<double>(&value)) bits = std::bit_cast<uint64_t>(*real);
  const auto* text = std::get_if<std::string>(&value);

  writer(static_cast<uint32_t>(value.index()), bits);
  writer.text(text == nullptr ? std::string_view() : *text);
}

inline void fields(extension::SqlValue& value, FieldReader& reader) {
  const uint32_t index = reader.u32();
  const uint64_t bits = reader.u64();
  std::string text = reader.text();

  if (index == 1) value = static_cast<int64_t>(bits);
  if (index == 2) value = std::bit_cast<double>(bits);
  if (index == 3) value = std::move(text);
}

}  // namespace dqlite

namespace dqlite::admin {

using extension::SqlRow;
using extension::SqlRows;
using extension::SqlValue;

// The ID or the address of a member. Any other value is read as the ID 0, which no member has.
using Member = std::variant<int64_t, std::string>;

class RowWriter {
 public:
  void operator()(const auto&... values) { (write(values), ...); }

  SqlRow row;

 private:
  void write(const Member& member) {
    std::visit([this](const auto& value) { row.emplace_back(value); }, member);
  }
  template <typename T>
  void write(const std::optional<T>& value) {
    value ? write(*value) : write(nullptr);
  }
  template <typename T>
  void write(const std::vector<T>& list) {
    for (const T& element : list) write(element);
  }
  template <typename T>
  void write(const T& value) {
    if constexpr (requires { words_of(value); }) {
      row.emplace_back(words_of(value).at(std::to_underlying(value)));
    } else if constexpr (std::is_integral_v<T> || std::is_enum_v<T>) {
      row.emplace_back(static_cast<int64_t>(value));
    } else if constexpr (std::is_convertible_v<T, SqlValue>) {
      row.emplace_back(value);
    } else if constexpr (requires { T::columns(value, *this); }) {
      T::columns(value, *this);
    } else {
      row.emplace_back(std::string(as_text(write_fields(value))));
    }
  }
};

class RowReader {
 public:
  explicit RowReader(const SqlRow& row) : row_(row) {}

  void operator()(auto&&... values) { (read(values), ...); }
  [[nodiscard]] bool is_valid() const { return is_valid_; }

 private:
  template <typename T>
  [[nodiscard]] bool is_next() const {
    return extension::value_at<T>(row_, column_) != nullptr;
  }

  void read(std::nullptr_t) { column_++; }
  void read(SqlValue& value) { value = row_.at(column_++); }
  void read(std::string& text) { text = extension::text_at(row_, column_++); }
  void read(Member& member) {
    is_next<std::string>() ? read(member.emplace<1>()) : read(member.emplace<0>());
  }
  template <typename T>
  void read(std::optional<T>& value) {
    const bool is_absent = column_ >= row_.size() || is_next<std::nullptr_t>();
    is_absent ? read(nullptr) : read(value.emplace());
  }
  template <typename T>
  void read(std::vector<T>& list) {
    while (column_ < row_.size()) read(list.emplace_back());
  }
  template <typename T>
  void read(T& value) {
    if constexpr (requires { words_of(value); }) {
      const auto words = words_of(value);
      value = static_cast<T>(std::ranges::find(words, extension::text_at(row_, column_++)) - words.begin());
    } else if constexpr (std::is_integral_v<T> || std::is_enum_v<T>) {
      const auto* number = extension::value_at<int64_t>(row_, column_++);
      value = static_cast<T>(number == nullptr ? 0 : *number);
    } else if constexpr (requires { T::columns(value, *this); }) {
      T::columns(value, *this);
    } else {
      const std::string bytes = extension::text_at(row_, column_++);
      FieldReader record(as_bytes(bytes));
      record(value);
      is_valid_ = is_valid_ && record.is_valid();
    }
  }

  const SqlRow& row_;
  size_t column_ = 0;
  bool is_valid_ = true;
};

SqlRow to_row(const auto&... values) {
  RowWriter writer;
  writer(values...);
  while (!writer.row.empty() && writer.row.back() == SqlValue()) writer.row.pop_back();
  return std::move(writer.row);
}

// Returns false if a record is malformed.
bool from_row(const SqlRow& row, auto&... values) {
  RowReader reader(row);
  reader(values...);
  return reader.is_valid();
}

// An answer is one row. An absent std::optional is no row, and a table keeps its rows.
SqlRows to_rows(const auto& answer) {
  return {to_row(answer)};
}
template <typename T>
SqlRows to_rows(const std::optional<T>& answer) {
  return answer ? to_rows(*answer) : SqlRows{};
}
inline SqlRows to_rows(SqlRows table) {
  return table;
}

bool from_rows(const SqlRows& rows, auto& answer) {
  return rows.empty() ? from_row({}, answer) : from_row(rows.front(), answer);
}
template <typename T>
bool from_rows(const SqlRows& rows, std::optional<T>& answer) {
  return rows.empty() || from_rows(rows, answer.emplace());
}
inline bool from_rows(const SqlRows& rows, SqlRows& table) {
  table = rows;
  return true;
}

}  // namespace dqlite::admin
