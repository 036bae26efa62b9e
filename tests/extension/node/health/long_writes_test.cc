#include "extension/node/health/long_writes.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::extension {

TEST_GROUP(LongWrites){static OpenWrite held(const char* database, int ms){
    return {database, "process 7", std::chrono::milliseconds(ms), 2};
}
static std::string verdict_after(int ms) {
  const std::vector<Advice> advice = advise_on_writes({held("app.db", ms)});
  if (advice.empty()) return "nothing";
  return std::string(advice[0].is_warning ? "warning" : "notice") + (advice[0].is_failure ? ", failure" : "");
}
}
;

TEST(LongWrites, a_write_is_a_notice_then_a_warning_and_then_a_failure) {
  STRCMP_EQUAL("nothing", verdict_after(999).c_str());
  STRCMP_EQUAL("notice", verdict_after(1000).c_str());
  STRCMP_EQUAL("notice", verdict_after(9999).c_str());
  STRCMP_EQUAL("warning", verdict_after(10000).c_str());
  STRCMP_EQUAL("warning", verdict_after(59999).c_str());
  STRCMP_EQUAL("warning, failure", verdict_after(60000).c_str());
}

TEST(LongWrites, the_warning_has_the_holder_the_age_the_waiters_and_the_remedy) {
  const std::vector<Advice> advice = advise_on_writes({held("brief.db", 2000), held("app.db", 12500)});
  LONGS_EQUAL(2, advice.size());
  STRCMP_CONTAINS("other writers: app.db: process 7, for 12 s, with 2 waiting; unless",
                  advice[0].text.c_str());
  STRCMP_CONTAINS("end its process", advice[0].text.c_str());
  STRCMP_CONTAINS("brief.db", advice[1].text.c_str());
  CHECK_FALSE(advice[1].is_warning);
}

TEST(LongWrites, the_oldest_of_many_writes_is_named_and_decides) {
  std::vector<OpenWrite> writes(9, held("other.db", 11000));
  writes.push_back(held("oldest.db", 61000));

  const Advice advice = advise_on_writes(writes).at(0);
  STRCMP_CONTAINS("other writers: oldest.db", advice.text.c_str());
  STRCMP_CONTAINS("7 more databases", advice.text.c_str());
  CHECK(advice.is_failure);
  LONGS_EQUAL(61, longest_hold(writes) / std::chrono::seconds(1));
  LONGS_EQUAL(0, longest_hold({}).count());
}

}  // namespace dqlite::extension
