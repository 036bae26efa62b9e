#include "codec/base/text/sql_statements.h"

#include <CppUTest/TestHarness.h>

#include <string>

namespace dqlite::base {
namespace {

// Returns `sql` with a bar after each statement.
std::string with_statement_ends(std::string_view sql) {
  std::string text;
  StatementEnds ends;
  size_t begin = 0;
  while (const std::optional<size_t> end = ends.next(sql)) {
    text.append(sql.substr(begin, *end - begin)).append("|");
    begin = *end;
  }
  return text.append(sql.substr(begin));
}

TEST_GROUP(StatementEnds){};

TEST(StatementEnds, only_a_semicolon_outside_quotes_comments_and_triggers_ends_a_statement) {
  for (const char* expected :
       {"a;|;|b", "';' \";\" `;` [;] 'it''s;' /* ; */ /*/;*/ -- ;\n;|", "a;|';", "a;|/* ;", "a - b / c;|d",
        "CREATE TRIGGER a BEGIN b; SELECT CASE 1 WHEN 1 THEN 2 END; END /* c */ ;|d;|",
        "explain query plan create temporary trigger a begin b; 'end'; end_; end;|",
        "\uFEFFCREATE TEMP TRIGGER a; END;|", "CREATE TABLE trigger(x);|END;|", "CREATE TRIGGERS;|",
        "SELECT 1 AS create_trigger;|", "EXPLAIN SELECT 1;|"}) {
    std::string sql = expected;
    std::erase(sql, '|');
    STRCMP_EQUAL(expected, with_statement_ends(sql).c_str());
  }
}

TEST(StatementEnds, a_text_may_grow_by_lines) {
  const struct {
    const char* line;
    bool is_complete;
  } rows[] = {{"-- a\n", true},   {"/* b;\n", false},  {"*/\n", true},          {"SELECT ';\n", false},
              {"';\n", true},     {"CREATE\n", false}, {"TRIGGER a;\n", false}, {"END\n", false},
              {"; -- c\n", true}, {"d; e\n", false}};

  std::string sql;
  StatementEnds ends;
  for (const auto& row : rows) {
    sql += row.line;
    while (ends.next(sql)) continue;
    CHECK_EQUAL_TEXT(row.is_complete, ends.is_between_statements(sql), row.line);
  }
}

}  // namespace
}  // namespace dqlite::base
