// Which versions may share a cluster with this one.
#include "raft/net/peer_version.h"

#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(PeerVersion){};

TEST(PeerVersion, releases_are_compared_by_their_numbers) {
  for (const char* release : {"0.37.0", "0.37.1", "0.38.0", "0.100.0", "1.0.0"})
    WORKS(net::check_peer_version("n", release, kSupportedFeatureLevel));
  for (const char* release : {"0.2.0", "0.4.0", "0.9.0", "0.30.0", "0.36.10"})
    FAILS_WITH(Code::kRefused, release, net::check_peer_version("n", release, kSupportedFeatureLevel));
}

TEST(PeerVersion, without_a_release_the_feature_level_decides) {
  WORKS(net::check_peer_version("n", "", kFeatureLevelPages));
  WORKS(net::check_peer_version("n", "", kSupportedFeatureLevel + 1));
  FAILS_WITH(Code::kRefused, "n runs a version before 0.37.0",
             net::check_peer_version("n", "", kFeatureLevelFiles));
}

TEST(PeerVersion, A7_a_leader_waits_for_older_leases_since_version_0_40) {
  for (const char* release : {"0.40.0", "0.40.1", "0.100.0", "1.0.0"})
    CHECK_TEXT(net::waits_for_older_leases(release), release);
  for (const char* release : {"", "0.4.0", "0.5.0", "0.37.0", "0.39.10"})
    CHECK_FALSE_TEXT(net::waits_for_older_leases(release), release);
}
