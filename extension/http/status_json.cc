#include "codec/base/utf8.h"
#include "extension/admin/table_rows.h"
#include "extension/http/reports.h"
#include "extension/node/json_text.h"

namespace dqlite::extension::http {
namespace {

std::string json_value(const SqlValue& value) {
  if (const auto* number = std::get_if<int64_t>(&value)) return std::to_string(*number);
  if (const auto* real = std::get_if<double>(&value)) return exact_text(*real);
  const auto* text = std::get_if<std::string>(&value);
  if (text == nullptr) return "null";
  std::string json;
  append_json_text(json, base::printable_utf8(*text));
  return json;
}

void add_item(std::string& items, const char* separator, const std::string& item) {
  items += (items.empty() ? "" : separator) + item;
}

std::string json_member(const raft::MemberStatus& member) {
  const SqlRow row = cluster_row(member);
  std::string fields;
  for (size_t i = 0; i < row.size(); i++)
    add_item(fields, ", ", json_value(std::string(kClusterColumns[i])) + ": " + json_value(row[i]));
  return "{" + fields + "}";
}

}  // namespace

Response status_json(LocalNode& node, const raft::NodeStatus& status, const Health& health) {
  std::string values;
  std::string databases;
  for (const SqlRow& row : status_rows(node, status, health)) {
    if (text_at(row, 0) == "database") {
      add_item(databases, ", ", json_value(row[1]));
    } else {
      values += "    " + json_value(row[0]) + ": " + json_value(row[1]) + ",\n";
    }
  }
  std::string members;
  for (const raft::MemberStatus& member : status.members)
    add_item(members, ",", "\n    " + json_member(member));
  return {200,
          "{\n  \"status\": {\n" + values + "    \"database\": [" + databases + "]\n  },\n  \"cluster\": [" +
              members + "\n  ]\n}\n",
          "application/json"};
}

}  // namespace dqlite::extension::http
