// Which guests may use a node.
#include "extension/server/sharing/lease_service.h"

#include <CppUTest/TestHarness.h>

#include "raft/net/peer_version.h"

namespace dqlite::extension {

TEST_GROUP(GuestVersion){};

TEST(GuestVersion, the_previous_release_and_later_versions_are_admitted) {
  for (const char* release : {raft::net::kOldestPeerRelease, "0.38.0", "0.100.0", "1.0.0"})
    CHECK_TEXT(check_guest_version({.sends_fence = 1, .release = release}, "/data").is_ok(), release);
}

// Version 0.30.0 sends no release.
TEST(GuestVersion, an_older_guest_is_refused_with_the_remedy) {
  for (const char* release : {"", "0.4.0", "0.31.0", "0.36.9"}) {
    const Status refusal = check_guest_version({.sends_fence = 1, .release = release}, "/data");
    CHECK_TEXT(refusal.code() == Code::kRefused, release);
    STRCMP_CONTAINS("the node of /data", refusal.message().c_str());
    STRCMP_CONTAINS("upgrade that library", refusal.message().c_str());
  }
}

}  // namespace dqlite::extension
