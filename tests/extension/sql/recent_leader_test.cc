#include "extension/sql/recent_leader.h"

// clang-format off
#include <CppUTest/TestHarness.h>
// clang-format on

using namespace dqlite;
using namespace dqlite::extension;

TEST_GROUP(RecentLeader) {
  RecentLeader recent;
  const Clock::time_point asked_at = Clock::time_point() + std::chrono::hours(1);

  void setup() override {
    recent.note("member:1", "leader:1", asked_at);
  }
};

TEST(RecentLeader, the_leader_is_known_until_its_lifetime_expires) {
  const Clock::time_point expiry = asked_at + RecentLeader::kLifetime;
  CHECK_TRUE(recent.named_by("member:1", expiry - std::chrono::milliseconds(1)) == "leader:1");
  CHECK_FALSE(recent.named_by("member:1", expiry).has_value());
}

TEST(RecentLeader, another_member_must_be_asked) {
  CHECK_FALSE(recent.named_by("member:2", asked_at).has_value());
}

TEST(RecentLeader, a_forgotten_leader_is_unknown) {
  recent.forget();
  CHECK_FALSE(recent.named_by("member:1", asked_at).has_value());
}
