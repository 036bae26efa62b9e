#include "extension/server/gateway/column_type.h"

#include <CppUTest/TestHarness.h>

using namespace dqlite::extension;

TEST_GROUP(ColumnType){};

TEST(ColumnType, times_and_booleans_are_known_by_their_declaration_in_any_case) {
  for (const char* time : {"DATETIME", "datetime", "Date", "TIMESTAMP"}) {
    CHECK(kind_of_declaration(time) == ColumnKind::kTime);
  }
  CHECK(kind_of_declaration("boolean") == ColumnKind::kBoolean);
  for (const char* plain : {"", "TEXT", "BOOL", "DATES", "INTEGER"}) {
    CHECK(kind_of_declaration(plain) == ColumnKind::kPlain);
  }
  CHECK(kind_of_declaration(nullptr) == ColumnKind::kPlain);
}

// Go's driver ends the whole result at a time that it cannot read.
TEST(ColumnType, only_what_every_client_reads_as_a_time_is_one) {
  for (const char* time :
       {"2026-01-02", "2026-01-02 03:04", "2026-01-02T03:04", "2026-01-02 03:04:05", "2026-01-02T03:04:05Z",
        "2026-01-02 03:04:05.5", "2026-01-02 03:04:05.123456789", "2026-01-02 03:04:05+02:00",
        "2026-01-02T03:04:05.999999999-07:00", "2024-02-29", "2000-02-29", "2026-12-31 23:59:59"}) {
    CHECK_TEXT(is_time(time), time);
  }
  for (const char* other : {"",
                            "now",
                            "2026",
                            "2026-01",
                            "2026-1-2",
                            "2026-13-01",
                            "2026-00-01",
                            "2026-02-29",
                            "1900-02-29",
                            "2026-04-31",
                            "2026-01-02 ",
                            "2026-01-02 24:00",
                            "2026-01-02 03:60",
                            "2026-01-02 03:04:60",
                            "2026-01-02 03:04:05.",
                            "2026-01-02 03:04:05+2:00",
                            "2026-01-02 03:04:05 +02:00",
                            "2026-01-02 03:04:05+02:00x",
                            "2026-01-02x03:04",
                            "+026-01-02",
                            "2026-01-02 03",
                            "02/01/2026"}) {
    CHECK_TEXT(!is_time(other), other);
  }
}
