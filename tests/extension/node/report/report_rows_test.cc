#include "extension/node/report/report_rows.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::extension {

TEST_GROUP(ReportRows) {
  // A member's own row as 0.37.0 writes it, with a value in each column.
  SqlRow row = {
      2,
      "n2:9001",
      "voter",
      "follower",
      7,
      "0.37.0",
      1,
      0,
      2500,
      "it is late",
      R"(["a.db","say \"b\"\u000a.db"])",
      0,
      (R"([{"text":"plain"},{"text":"run","command":"files choose","directory":"/n2","is_failure":true,)"
       R"("left_by_lock":"app","is_stored_at_exit":true}])"),
      1,
      "copying, 6 of 39 MB",
      "no space",
      "3 files",
      "no: n3 is not responding",
      4,
      "needed for a lock",
      "local: role=standby makes read=local the default",
      1};

  SqlValue& column(const char* name) {
    const std::vector<std::string> names = column_names<MemberReport>();
    return row.at(static_cast<size_t>(std::ranges::find(names, name) - names.begin()));
  }
  [[nodiscard]] MemberReport decoded() const {
    const Result<ClusterReport> report = decode_report({row}, HealthScope::kOwnView);
    STRCMP_EQUAL("", report.status().message().c_str());
    return report->members.at(0);
  }
  // A later release appends columns.
  static bool begins_with(const SqlRow& encoded, const SqlRow& expected) {
    return encoded.size() >= expected.size() && std::equal(expected.begin(), expected.end(), encoded.begin());
  }
  void expect_malformed(const char* name, SqlValue value) {
    const SqlValue valid = std::exchange(column(name), std::move(value));
    const Status status = decode_report({row}, HealthScope::kAllMembers).status();
    CHECK(status.code() == Code::kInvalid);
    STRCMP_CONTAINS((std::string("'") + name + "'").c_str(), status.message().c_str());
    column(name) = valid;
  }
};

TEST(ReportRows, a_row_of_0_37_0_is_read) {
  const MemberReport member = decoded();
  CHECK(member.id == 2U && member.address == "n2:9001" && member.version == "0.37.0");
  CHECK(member.role == ReportedRole::kVoter && member.state == ReportedState::kFollower);
  CHECK(member.lag == 7U && member.silent_ms == 2500U && member.problem == "it is late");
  CHECK(member.is_self && member.is_ready == false && member.is_replica == false &&
        member.is_current == true);
  CHECK(member.copy_progress == "copying, 6 of 39 MB" && member.copy_obstacle == "no space");

  const OwnReport& own = member.own;
  CHECK(own.databases == std::vector<std::string>({"a.db", "say \"b\"\n.db"}));
  CHECK(own.files == "3 files" && own.is_plain == true);
  CHECK(own.feature_level == 4U && own.feature_level_reason == "needed for a lock");
  STRCMP_EQUAL("n3 is not responding", own.failover->obstacle.c_str());
  STRCMP_EQUAL("role=standby makes read=local the default", own.reads->obstacle.c_str());

  LONGS_EQUAL(2, member.advice().size());
  const MemberAdvice& plain = member.advice()[0];
  CHECK(plain.text == "plain" && plain.command.empty() && !plain.is_local && !plain.is_failure);
  const MemberAdvice& full = member.advice()[1];
  CHECK(full.command == "files choose" && full.directory == "/n2" && full.is_local && full.is_failure);
  CHECK(full.left_by_lock == "app" && full.is_stored_at_exit);
}

TEST(ReportRows, a_member_is_written_as_0_37_0_writes_it) {
  CHECK(begins_with(encode_row(decoded()), row));

  column("databases") = column("advice") = "[]";
  column("failover") = "yes";
  column("reads") = "fresh";
  CHECK(decoded().own.failover->obstacle.empty() && decoded().own.reads->obstacle.empty());
  CHECK(begins_with(encode_row(decoded()), row));
}

TEST(ReportRows, unknown_facts_are_null_but_the_address_never_is) {
  row.assign(row.size(), nullptr);
  column("address") = "";
  column("is_self") = 0;
  CHECK(begins_with(encode_row(MemberReport()), row));
  CHECK(!decoded().own.advice && !decoded().is_ready && !decoded().own.failover);
}

TEST(ReportRows, a_lock_of_0_37_0_is_read_and_written) {
  const SqlRow lock = {"app",
                       2,
                       "n2:9001",
                       1,
                       "2027-01-09 12:00:00",
                       31,
                       5000,
                       2,
                       "n1:9001,n3:9001",
                       "running",
                       "cannot listen",
                       "failing",
                       "it has crashed",
                       3};
  SqlRow padded = lock;
  padded.resize(row.size());

  const Result<ClusterReport> report = decode_report({padded}, HealthScope::kLocks);
  const LockReport& read = report->locks.at(0);
  CHECK(read.holder == 2U && read.epoch == 31U && read.waiting == 2U && read.failed_runs == 3U);
  CHECK(read.is_self && read.has_program() && !read.serves());
  STRCMP_EQUAL("the service 'app' is failing on n2:9001: it has crashed", read.description().c_str());
  CHECK(begins_with(encode_report(*report, HealthScope::kLocks).at(0), lock));
}

TEST(ReportRows, the_missing_columns_of_an_older_release_stay_unset) {
  row.resize(11);
  CHECK(decoded().own.databases && !decoded().own.advice && !decoded().own.reads);
  row.clear();
  CHECK(!decoded().id);
}

TEST(ReportRows, the_columns_keys_and_words_of_a_later_release_do_no_harm) {
  row.resize(column_names<MemberReport>().size());
  row.emplace_back("a new fact");
  column("advice") = R"([ {"new": [1, {"text": "]"}], "text": "known"} ])";
  column("state") = "draining";
  column("failover") = "perhaps";

  STRCMP_EQUAL("known", decoded().own.advice->at(0).text.c_str());
  STRCMP_EQUAL("draining", decoded().state.text().c_str());
  STRCMP_EQUAL("perhaps", decoded().own.failover->obstacle.c_str());
}

TEST(ReportRows, a_malformed_value_is_refused_with_the_name_of_its_column) {
  for (const char* name : {"id", "is_self", "is_ready"}) expect_malformed(name, "1");
  for (const char* name : {"address", "state", "problem", "databases", "failover"}) expect_malformed(name, 1);
  expect_malformed("lag", 1.5);
  for (const char* text : {"", "no: "}) expect_malformed("failover", text);
  for (const char* json : {"", "[", "{}", "[1]", R"(["a",])", R"(["a" "b"])"})
    expect_malformed("databases", json);
  for (const char* json : {R"(["a"])", R"([{"text":1}])", R"([{"text":"a"])", R"([{"is_failure":"true"}])"})
    expect_malformed("advice", json);
}

}  // namespace dqlite::extension
