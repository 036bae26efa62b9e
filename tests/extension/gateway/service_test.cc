#include "extension/gateway/service.h"

#include <CppUTest/TestHarness.h>

#include <thread>

#include "codec/base/clock.h"

using namespace dqlite;
using namespace dqlite::extension;
using Phase = Service::Phase;

TEST_GROUP(Service) {
  Service service;
};

TEST(Service, nobody_enters_when_it_is_over) {
  CHECK_TRUE(service.enter());
  service.end(Phase::kNodeEnds);
  CHECK_FALSE(service.enter());
  CHECK_TRUE(service.is_over());
}

TEST(Service, its_end_waits_for_the_last_one_inside) {
  CHECK_TRUE(service.enter());
  CHECK_TRUE(service.enter());
  service.end(Phase::kNodeEnds);
  service.leave();
  CHECK_FALSE(service.wait_empty(Clock::now()));
  std::thread last([this] { service.leave(); });
  CHECK_TRUE(service.wait_empty(Deadline::max()));
  last.join();
}

TEST(Service, a_process_that_ends_does_not_come_back) {
  service.end(Phase::kProcessEnds);
  service.end(Phase::kNodeEnds);
  CHECK(service.phase() == Phase::kProcessEnds);
}
