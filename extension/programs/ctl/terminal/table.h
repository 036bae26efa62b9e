// The result of a statement, and how it is printed for people and as JSON. Pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "codec/base/text/utf8.h"

namespace dqlite::ctl {

struct Cell {
  enum class Type : uint8_t { kNull, kNumber, kText };

  Type type = Type::kNull;
  std::string text{};  // a blob, and a text that contains NUL, is a text of hexadecimal digits
};

struct Table {
  std::vector<std::string> columns;
  std::vector<std::vector<Cell>> rows{};

  // Returns a NULL if there is no such row or column.
  [[nodiscard]] Cell at(size_t row, const std::string& column) const;
};

// These two return a table of one value.
inline Table one_cell(const std::string& column, const std::string& text) {
  return {{column}, {{{Cell::Type::kText, text}}}};
}
inline Table one_cell(const std::string& column, int64_t number) {
  return {{column}, {{{Cell::Type::kNumber, std::to_string(number)}}}};
}

// Returns a heading and aligned rows, or an empty text if there are no rows. NULL is printed as `-`.
std::string aligned_text(const Table& table);
// As `aligned_text`, for a part of a table. `widths` are those of the columns in the earlier parts, and grow if necessary.
std::string aligned_rows(const Table& table, bool has_heading, std::vector<size_t>& widths);
// Returns one row as a JSON object.
std::string json_object(const Table& table, size_t row);
// Returns all rows as JSON objects with commas between them.
std::string json_objects(const Table& table);
// Returns all rows as an array of JSON objects.
std::string json_array(const Table& table);
// Returns a size in bytes, KB or MB.
std::string size_text(uint64_t bytes);

using base::one_line;
// Separates the lines of an error message. A line feed cannot do that, because it may be part of a file name.
inline constexpr char kNextLine = '\0';
// Returns an error message in the form in which it is printed.
std::string error_text(std::string_view message);

}  // namespace dqlite::ctl
