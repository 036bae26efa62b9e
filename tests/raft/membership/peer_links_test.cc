#include "raft/membership/peer_links.h"

#include <CppUTest/TestHarness.h>

#include "tests/raft/node/manual_event_loop.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(PeerSilence){};

TEST(PeerSilence, counts_the_ticks_since_the_last_answer_of_every_other_member_but_spares) {
  Configuration configuration;
  configuration.members = {{1, 1, "a:1", MemberRole::kVoter},
                           {2, 2, "b:1", MemberRole::kVoter},
                           {3, 3, "c:1", MemberRole::kStandby},
                           {4, 4, "d:1", MemberRole::kSpare}};
  KeepingNetwork network;
  PeerSilence silence(1, network, 10);
  network.answering = {2};
  for (int i = 0; i < 5; i++) silence.tick(configuration);
  for (const NodeId id : {1, 2, 4}) CHECK_EQUAL(0, silence.silent_ticks(id));
  CHECK_EQUAL(5, silence.silent_ticks(3));
  network.answering = {3};
  silence.tick(configuration);
  CHECK_EQUAL(1, silence.silent_ticks(2));
  CHECK_EQUAL(0, silence.silent_ticks(3));
}
