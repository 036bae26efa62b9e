#include "extension/programs/ctl/terminal/result_text.h"

#include <utility>

namespace dqlite::ctl {

Status RowCollector::add(size_t column, const std::function<std::string()>& name, Cell cell) {
  // A part is passed on only when another row begins, so that the last part is never empty.
  if (column == 0 && take_part_ && part_bytes_ >= kResultPartBytes) {
    DQLITE_TRY(take_part_(part_));
    part_.rows.clear();
    part_bytes_ = 0;
  }

  if (column == 0) part_.rows.emplace_back().reserve(part_.columns.size());
  if (column == part_.columns.size()) part_.columns.push_back(name());
  part_bytes_ += sizeof cell + cell.text.size();
  part_.rows.back().push_back(std::move(cell));
  return Status::ok();
}

Status RowCollector::add_remote(std::vector<Cell> value) {
  const auto name = [&value] { return value[1].text; };
  return add(std::stoul(value[0].text), name, std::move(value[2]));
}

Table RowCollector::finish() {
  part_bytes_ = 0;
  return std::exchange(part_, {});
}

std::string ResultText::of_part(const Table& part) {
  const bool is_first = !std::exchange(has_begun_, true);
  if (is_first) widths_.clear();
  if (!is_json_) return aligned_rows(part, is_first, widths_);
  return (is_first ? "[" : ",\n ") + json_objects(part);
}

std::string ResultText::of_last_part(const Table& part) {
  if (part.rows.empty()) return "";

  std::string text = of_part(part);
  has_begun_ = false;
  if (is_json_) text += "]\n";
  return text;
}

}  // namespace dqlite::ctl
