// The route of --forward. tests/process/launcher forwards real connections.
#include "extension/launcher/single/forward_route.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::launcher {
namespace {

constexpr uint64_t kOwnClaim = 1;
constexpr uint64_t kNextClaim = 2;
constexpr uint64_t kOtherClaim = 3;

// Returns what the launcher on 10.0.0.1 learns about a holder.
codec::LockAnswer answer_with_holder(codec::Fence fence, const std::string& host, bool is_running = true) {
  codec::LockAnswer answer;
  answer.own_address = "10.0.0.1:9001";
  answer.lock.fence = fence;
  answer.lock.address = host + ":9001";
  answer.lock.is_running = is_running;
  return answer;
}

TEST_GROUP(ForwardRoutes) {
  ForwardRouter router{{.port = 80}};

  std::string target_after(const codec::LockAnswer& answer, uint64_t claim = kOwnClaim) {
    const HostAndPort target = router.follow(answer, claim).target;
    return target.is_set() ? target.text() : "none";
  }
};

TEST(ForwardRoutes, ConnectionsAreHeldUntilTheHolderRuns) {
  CHECK(target_after(answer_with_holder({10, kOtherClaim}, "10.0.0.2")) == "10.0.0.2:80");
  CHECK(target_after(answer_with_holder({20, kNextClaim}, "10.0.0.3", false)) == "none");
  CHECK(target_after(answer_with_holder({20, kNextClaim}, "10.0.0.3")) == "10.0.0.3:80");
}

TEST(ForwardRoutes, ANewLeaderDoesNotInterruptTheRoute) {
  CHECK(target_after(answer_with_holder({10, kOtherClaim}, "10.0.0.2")) == "10.0.0.2:80");
  CHECK(target_after(answer_with_holder({10, kOtherClaim}, "10.0.0.2", false)) == "10.0.0.2:80");
}

TEST(ForwardRoutes, ALauncherDoesNotForwardToItsOwnFormerRun) {
  CHECK(target_after(answer_with_holder({10, kOwnClaim}, "10.0.0.1", false)) == "none");
  router.note_program_started();

  CHECK(target_after(answer_with_holder({10, kOwnClaim}, "10.0.0.1"), kNextClaim) == "none");
  CHECK(target_after(answer_with_holder({20, kOtherClaim}, "10.0.0.2"), kNextClaim) == "10.0.0.2:80");
}

TEST(ForwardRoutes, TheEpochsOfARestoredClusterMayBeLower) {
  CHECK(target_after(answer_with_holder({900, kOwnClaim}, "10.0.0.1", false)) == "none");
  router.note_program_started();

  CHECK(target_after(answer_with_holder({5, kOtherClaim}, "10.0.0.2"), kNextClaim) == "10.0.0.2:80");
}

TEST(ForwardRoutes, node_without_an_address_forwards_to_its_own_machine) {
  codec::LockAnswer answer = answer_with_holder({10, kOwnClaim}, "");
  answer.own_address = answer.lock.address = "";
  ForwardRouter separate({"", 8080}, {"", 8000});
  CHECK(separate.follow(answer, kOwnClaim).target.text() == "localhost:8000");

  // Without --forward-to the program needs the port, so a second launcher cannot forward to itself.
  CHECK_FALSE(router.follow(answer, kOtherClaim).listen.is_set());
}

TEST(ForwardRoutes, loopback_program_is_unreachable_for_other_machines) {
  const ForwardRouter local({"", 8080}, {"127.0.0.1", 8000});
  CHECK(local.is_program_unreachable("10.0.0.1:9001"));
  CHECK_FALSE(local.is_program_unreachable("127.0.0.2:9001"));
  CHECK_FALSE(local.is_program_unreachable(""));
}

}  // namespace
}  // namespace dqlite::launcher
