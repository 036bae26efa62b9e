// Which guests may use a node.
#include "extension/server/sharing/lease_service.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::extension {

TEST_GROUP(GuestVersion){};

TEST(GuestVersion, a_guest_of_the_previous_release_is_admitted_although_it_sends_no_release) {
  CHECK(check_guest_version({.sends_fence = 1}, "/data").is_ok());
}

TEST(GuestVersion, a_guest_that_sends_no_fence_is_refused_with_the_remedy) {
  const Status refusal = check_guest_version({}, "/data");
  CHECK(refusal.code() == Code::kRefused);
  STRCMP_CONTAINS("cannot use the node of /data", refusal.message().c_str());
  STRCMP_CONTAINS("upgrade that library", refusal.message().c_str());
}

}  // namespace dqlite::extension
