#include "extension/node/report/report_rows.h"

#include "codec/base/text/json.h"
#include "codec/base/text/lists.h"

namespace dqlite::extension {
namespace {

// The keys of an advice. An empty text and a false flag are left out.
void advice_keys(auto& advice, auto&& each) {
  each("text", advice.text);
  each("command", advice.command);
  each("directory", advice.directory);
  each("is_failure", advice.is_failure);
  each("left_by_lock", advice.left_by_lock);
  each("is_stored_at_exit", advice.is_stored_at_exit);
}

// Matches Failover and FreshReads.
template <typename T>
concept YesOrObstacle = requires(T answer) {
  answer.obstacle;
};

// Each function returns the JSON or the value of one type of fact.
struct FactWriter {
  static std::string json(bool /*is_true*/) { return "true"; }
  static std::string json(const std::string& text) { return base::json_string(text); }
  static std::string json(const MemberAdvice& advice) {
    std::string members;
    advice_keys(advice, [&members]<typename T>(const std::string& key, const T& fact) {
      if (fact != T()) base::append_item(members, json(key) + ":" + json(fact), ",");
    });
    return "{" + members + "}";
  }

  static SqlValue value(uint64_t number) { return static_cast<int64_t>(number); }
  static SqlValue value(const std::string& text) { return text_or_null(text); }
  static SqlValue value(NotNull<const std::string> column) { return column.text; }
  static SqlValue value(const YesOrObstacle auto& answer) { return answer.text(); }
  template <typename Kind>
  static SqlValue value(const Word<Kind>& word) {
    return value(word.text());
  }
  template <typename T>
  static SqlValue value(const std::vector<T>& list) {
    return "[" + base::join(list, ",", [](const T& each) { return json(each); }) + "]";
  }
  template <typename T>
  static SqlValue value(const std::optional<T>& fact) {
    return fact ? value(*fact) : SqlValue();
  }
};

// Each function reads one type of fact from its JSON, or from a value that is not NULL. It returns false if that is malformed.
struct FactReader {
  static bool json(std::string_view source, bool& flag) {
    flag = source == "true";
    return flag || source == "false";
  }
  static bool json(std::string_view source, std::string& text) {
    const std::optional<std::string> found = base::read_json_string(source);
    text = found.value_or("");
    return found.has_value();
  }
  static bool json(std::string_view source, MemberAdvice& advice) {
    const auto members = base::read_json_object(source);
    bool is_valid = members.has_value();
    advice_keys(advice, [&](const std::string& key, auto& fact) {
      if (is_valid && members->contains(key)) is_valid = json(members->at(key), fact);
    });
    advice.is_local = !advice.directory.empty();
    return is_valid;
  }

  static bool value(const SqlValue& source, std::integral auto& number) {
    const auto* found = std::get_if<int64_t>(&source);
    if (found != nullptr) number = *found;
    return found != nullptr;
  }
  static bool value(const SqlValue& source, std::string& text) {
    const auto* found = std::get_if<std::string>(&source);
    if (found != nullptr) text = *found;
    return found != nullptr;
  }
  static bool value(const SqlValue& source, NotNull<std::string> column) {
    return value(source, column.text);
  }
  static bool value(const SqlValue& source, YesOrObstacle auto& answer) {
    std::string text;
    if (!value(source, text)) return false;
    if (text == answer.text()) return true;

    // The prefix ends with the first colon. A text without one is an obstacle as a whole, so that an unknown word is never a yes.
    const size_t colon = text.find(": ");
    answer.obstacle = colon == std::string::npos ? text : text.substr(colon + 2);
    return !answer.obstacle.empty();
  }
  template <typename Kind>
  static bool value(const SqlValue& source, Word<Kind>& word) {
    const auto* text = std::get_if<std::string>(&source);
    if (text != nullptr) word = Word<Kind>(*text);
    return text != nullptr;
  }
  template <typename T>
  static bool value(const SqlValue& source, std::vector<T>& list) {
    const auto* text = std::get_if<std::string>(&source);
    if (text == nullptr) return false;

    const auto items = base::read_json_array(*text);
    const auto add = [&list](std::string_view item) { return json(item, list.emplace_back()); };
    return items && std::ranges::all_of(*items, add);
  }
  template <typename T>
  static bool value(const SqlValue& source, std::optional<T>& fact) {
    fact = T();
    return value(source, *fact);
  }
};

template <typename Report>
SqlRow encode_columns(const Report& report) {
  SqlRow row;
  Report::columns(report, [&row](const char*, const auto& fact) { row.push_back(FactWriter::value(fact)); });
  return row;
}

template <typename Report>
Status decode_columns(const SqlRow& row, Report& report) {
  Status outcome;
  size_t next = 0;
  Report::columns(report, [&](const std::string& name, auto&& fact) {
    const size_t column = next++;
    if (column >= row.size() || row[column] == SqlValue() || FactReader::value(row[column], fact)) return;
    outcome = {Code::kInvalid, "malformed health report: the column '" + name + "' has an invalid value"};
  });
  return outcome;
}

}  // namespace

SqlRow encode_row(const MemberReport& member) {
  return encode_columns(member);
}

SqlRow encode_row(const LockReport& lock) {
  return encode_columns(lock);
}

SqlRows encode_report(const ClusterReport& report, HealthScope scope) {
  SqlRows rows;
  if (scope == HealthScope::kLocks) {
    for (const LockReport& lock : report.locks) rows.push_back(encode_row(lock));
  } else {
    for (const MemberReport& member : report.members) rows.push_back(encode_row(member));
  }
  return rows;
}

Result<ClusterReport> decode_report(const SqlRows& rows, HealthScope scope) {
  ClusterReport report;
  for (const SqlRow& row : rows) {
    DQLITE_TRY(scope == HealthScope::kLocks ? decode_columns(row, report.locks.emplace_back())
                                            : decode_columns(row, report.members.emplace_back()));
  }
  return report;
}

}  // namespace dqlite::extension
