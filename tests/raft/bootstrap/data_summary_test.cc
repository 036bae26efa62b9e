// Summaries of existing files, and their comparison.
#include "raft/bootstrap/data_summary.h"

#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(DataSummary){static DataComparison compare(std::vector<SummarizedFile> first,
                                                      std::vector<SummarizedFile> second){return compare_data(
    {{1, "a:1", DataSummary::of(std::move(first))}, {2, "b:1", DataSummary::of(std::move(second))}});
}

static std::vector<SummarizedFile> tenants(size_t count, uint64_t checksum) {
  std::vector<SummarizedFile> files;
  while (files.size() < count)
    files.push_back({std::string(150, 't') + std::to_string(files.size()), true, checksum});
  return files;
}
}
;

TEST(DataSummary, only_shared_names_need_checksums) {
  const DataComparison result = compare({{"app.db", true, 7}, {"a.db"}}, {{"app.db"}, {"b.db"}});
  CHECK(result.shared_names == std::set<std::string>{"app.db"});
  STRCMP_EQUAL("b:1", result.unfinished.c_str());
  CHECK(result.conflict.empty());
}

TEST(DataSummary, different_files_conflict_if_one_is_selected) {
  CHECK(compare({{"app.db", false, 7}}, {{"app.db", false, 8}}).conflict.empty());
  CHECK(compare({{"app.db", true, 7}}, {{"app.db", true, 7}}).conflict.empty());
  STRCMP_EQUAL("app.db on a:1 (512 bytes) and on b:1 (1024 bytes)",
               compare({{"app.db", false, 7, 512}}, {{"app.db", true, 8, 1024}}).conflict.c_str());
}

TEST(DataSummary, only_equal_or_chosen_files_are_decided) {
  std::vector<MachineData> machines{
      {1, "a:1", DataSummary::of({{"equal", true, 7}, {"different", true, 7}, {"unread", false}})},
      {2, "b:1", DataSummary::of({{"equal", true, 7}, {"different", true, 8}, {"unread", false}})}};
  CHECK(compare_data(machines).undecided == (std::set<std::string>{"different", "unread"}));

  machines[1].is_chosen = true;
  CHECK(compare_data(machines).undecided == std::set<std::string>{"unread"});
  LONGS_EQUAL(2, compare_data(machines).decided.at("different"));
}

TEST(DataSummary, requests_are_sent_and_are_not_files) {
  const DataRequests requests{.opened = {"app.db"}, .imports_all = true, .restores = true};
  const SharedSummary sent = DataSummary::of({}, requests);
  const SharedSummary received = DataSummary::decode(sent->bytes());
  CHECK(received->requests() == requests && received->files().empty());
  CHECK(received->digest() == sent->digest() && sent->digest() != DataSummary::of({})->digest());
}

TEST(DataSummary, many_conflicts_make_a_short_message) {
  const std::string conflict = compare(tenants(10000, 7), tenants(10000, 8)).conflict;
  CHECK(conflict.ends_with("and 9997 more") && conflict.size() < 1000);
}

TEST(DataSummary, too_many_files_are_left_out_and_need_a_choice) {
  const SharedSummary summary = DataSummary::decode(DataSummary::of(tenants(13000, 0))->bytes());
  CHECK(summary != nullptr && summary->is_partial() && summary->bytes()->size() <= DataSummary::kMaxBytes);
  CHECK(compare_data({{1, "a:1", summary}}).conflict.empty());
  STRCMP_CONTAINS("too many files", compare(tenants(13000, 0), {{"app.db"}}).conflict.c_str());
}

TEST(DataSummary, a_truncated_summary_is_malformed) {
  Bytes bytes = *DataSummary::of({{"app.db"}})->bytes();
  while (!bytes.empty()) {
    bytes.pop_back();
    CHECK(DataSummary::decode(std::make_shared<const Bytes>(bytes)) == nullptr);
  }
}
