#include "vfs/sqlite/connection_settings.h"

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(ConnectionSettings){};

TEST(ConnectionSettings, a_timeout_replaces_the_long_wait_of_a_single_program_and_reaches_a_forked_child) {
  ConnectionSettings settings({.timeout_ms = 5000, .write_timeout_ms = 90'000}, OpenRequest());
  CHECK_FALSE(settings.set(parameter::kTimeout, "7").is_ok());
  CHECK_FALSE(settings.has_own_timeout());
  LONGS_EQUAL(90'000, settings.options().write_timeout_ms);

  CHECK_TRUE(settings.set(parameter::kTimeout, "7s").is_ok());
  CHECK_TRUE(settings.has_own_timeout());
  LONGS_EQUAL(7000, settings.options().timeout_ms);
  LONGS_EQUAL(7000, settings.options().write_timeout_ms);
  CHECK(settings.request().parameters.timeout_ms == 7000);
}

TEST(ConnectionSettings, an_unobserved_connection_is_idle_after_ten_minutes_unless_its_host_allows_more) {
  ConnectionSettings settings({}, OpenRequest());
  CHECK_FALSE(settings.idle_ms(true).has_value());
  CHECK(settings.idle_ms(false) == 600'000);
  CHECK(ConnectionSettings({.host_idle_ms = 3'600'000}, OpenRequest()).idle_ms(false) == 3'600'000);

  CHECK_TRUE(settings.set(parameter::kIdle, "2s").is_ok());
  CHECK(settings.idle_ms(true) == 2000);
  CHECK(settings.idle_ms(false) == 2000);
}
