#include "extension/programs/ctl/terminal/table.h"

#include <algorithm>

#include "codec/base/text/json.h"

namespace dqlite::ctl {
namespace {

// A longer value does not widen its column, or one long text would pad every row.
constexpr size_t kWidestColumn = 60;

// Counts the characters of a UTF-8 text.
size_t width_of(const std::string& text) {
  return static_cast<size_t>(std::ranges::count_if(text, [](char c) { return (c & 0xc0) != 0x80; }));
}

std::string json_value(const Cell& cell) {
  if (cell.type == Cell::Type::kNull) return "null";
  if (cell.type == Cell::Type::kNumber) {
    if (!cell.text.ends_with("Inf")) return cell.text;
    return cell.text.starts_with('-') ? "-9e999" : "9e999";  // as SQLite's JSON functions write infinity
  }
  return base::json_string(cell.text);
}

}  // namespace

Cell Table::at(size_t row, const std::string& column) const {
  const auto found = std::ranges::find(columns, column);
  if (row >= rows.size() || found == columns.end()) return {};
  return rows[row][static_cast<size_t>(found - columns.begin())];
}

std::string size_text(uint64_t bytes) {
  if (bytes < 1024) return std::to_string(bytes) + " bytes";
  return bytes < (10 << 20) ? std::to_string(bytes >> 10) + " KB" : std::to_string(bytes >> 20) + " MB";
}

std::string error_text(std::string_view message) {
  std::string text;
  std::string line;
  for (const char c : message) {
    if (c == kNextLine) {
      text += one_line(line) + "\n";
      line.clear();
    } else {
      line += c;
    }
  }
  return text + one_line(line);
}

std::string aligned_text(const Table& table) {
  if (table.rows.empty()) return "";
  std::vector<size_t> widths;
  return aligned_rows(table, true, widths);
}

std::string aligned_rows(const Table& table, bool has_heading, std::vector<size_t>& widths) {
  std::vector<std::vector<std::string>> lines;
  if (has_heading) {
    std::vector<std::string>& heading = lines.emplace_back();
    for (const std::string& column : table.columns) heading.push_back(one_line(column));
  }
  for (const std::vector<Cell>& row : table.rows) {
    std::vector<std::string>& line = lines.emplace_back();
    for (const Cell& cell : row) line.push_back(cell.type == Cell::Type::kNull ? "-" : one_line(cell.text));
  }
  widths.resize(table.columns.size());
  for (const std::vector<std::string>& line : lines) {
    for (size_t i = 0; i < line.size(); i++)
      widths[i] = std::max(widths[i], std::min(width_of(line[i]), kWidestColumn));
  }
  std::string text;
  for (const std::vector<std::string>& line : lines) {
    for (size_t i = 0; i + 1 < line.size(); i++)
      text += line[i] + std::string(widths[i] - std::min(widths[i], width_of(line[i])) + 2, ' ');
    text += line.back() + "\n";
  }
  return text;
}

std::string json_object(const Table& table, size_t row) {
  std::string json = "{";
  for (size_t i = 0; i < table.columns.size(); i++) {
    json += (i == 0 ? "" : ", ") + json_value({Cell::Type::kText, table.columns[i]}) + ": " +
            json_value(table.rows[row][i]);
  }
  return json + "}";
}

std::string json_objects(const Table& table) {
  std::string json;
  for (size_t row = 0; row < table.rows.size(); row++)
    json += (row == 0 ? "" : ",\n ") + json_object(table, row);
  return json;
}

std::string json_array(const Table& table) {
  return "[" + json_objects(table) + "]";
}

}  // namespace dqlite::ctl
