// Collects and formats the rows of the operator's statements in parts, so that a result of any size needs little memory.
#pragma once

#include <cstddef>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/status.h"
#include "extension/programs/ctl/terminal/table.h"

namespace dqlite::ctl {

// A result is held until it has this size. A smaller one is printed only after its statement has succeeded.
constexpr size_t kResultPartBytes = 4 << 20;

// Receives rows of a result. A failure ends the statement.
using TakeRows = std::function<Status(const Table&)>;

class RowCollector {
 public:
  // `take_part` gets each part but the last. If it is not set, the result has one part.
  explicit RowCollector(TakeRows take_part) : take_part_(std::move(take_part)) {}

  // `name` is called only for the cells of the first row.
  Status add(size_t column, const std::function<std::string()>& name, Cell cell);
  // Adds a row of dqlite_ctl_script or dqlite_ctl_shell (extension/sql/script_table.h), which is one cell.
  Status add_remote(std::vector<Cell> value);
  // Returns the last part, which has no rows only if the result has none. The next result may follow.
  Table finish();

 private:
  const TakeRows take_part_;
  Table part_;
  size_t part_bytes_ = 0;
};

// Formats the parts of one result after another, as aligned text or as a JSON array.
class ResultText {
 public:
  explicit ResultText(bool is_json) : is_json_(is_json) {}

  // Returns the text of a part that more rows follow.
  std::string of_part(const Table& part);
  // Returns an empty text for a result without rows.
  std::string of_last_part(const Table& part);

 private:
  const bool is_json_;
  bool has_begun_ = false;
  std::vector<size_t> widths_;
};

}  // namespace dqlite::ctl
