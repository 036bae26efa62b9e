#include "extension/server/gateway/service.h"

#include <CppUTest/TestHarness.h>

#include <thread>

#include "codec/base/clock.h"

using namespace dqlite;
using namespace dqlite::extension;
using Phase = Service::Phase;

TEST_GROUP(Service) {
  Service service;
};

TEST(Service, no_request_begins_after_the_service_has_ended) {
  CHECK_TRUE(service.enter());
  service.end(Phase::kNodeStops);
  CHECK_FALSE(service.enter());
  CHECK_TRUE(service.is_over());
}

TEST(Service, stopping_waits_for_the_last_running_request) {
  CHECK_TRUE(service.enter());
  CHECK_TRUE(service.enter());
  service.end(Phase::kNodeStops);
  service.leave();
  CHECK_FALSE(service.wait_empty(Clock::now()));
  std::thread last([this] { service.leave(); });
  CHECK_TRUE(service.wait_empty(Deadline::max()));
  last.join();
}

TEST(Service, the_exit_phase_is_final) {
  service.end(Phase::kProcessExits);
  service.end(Phase::kNodeStops);
  CHECK(service.phase() == Phase::kProcessExits);
}
