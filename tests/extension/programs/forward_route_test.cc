// The route of --forward. tests/process/single forwards real connections.
#include "extension/programs/common/forward_route.h"

#include <CppUTest/TestHarness.h>

#include <cerrno>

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

std::vector<ForwardRule> forward_rules(const std::vector<std::string>& values) {
  std::vector<ForwardRule> rules;
  rules.reserve(values.size());
  for (const std::string& value : values) rules.push_back(parse_forward_rule(value).value_or(ForwardRule{}));
  return rules;
}

// Returns the first address of each target.
std::string forward_targets(const ForwardRouter& router) {
  std::string text;
  for (const ForwardRoute& route : router.routes()) {
    if (!text.empty()) text += " ";
    text += route.target.is_set() ? route.target.text() : "none";
  }
  return text;
}

// Returns the targets of a waiter with the options `own`, if the holder on `host` has the options `holders`.
std::string targets_between(const std::vector<std::string>& own, const std::vector<std::string>& holders,
                            const std::string& host = "b") {
  codec::LockAnswer answer = answer_with_holder({10, kOtherClaim}, host);
  answer.lock.forward = advertise_forward_rules(forward_rules(holders));
  ForwardRouter router(forward_rules(own));
  router.follow(answer, kOwnClaim, true);
  return forward_targets(router);
}

TEST_GROUP(ForwardRoutes) {
  ForwardRouter router{forward_rules({"80"})};

  std::string target_after(const codec::LockAnswer& answer, uint64_t claim = kOwnClaim) {
    router.follow(answer, claim, true);
    return forward_targets(router);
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
  router.yield_shared_ports();

  CHECK(target_after(answer_with_holder({10, kOwnClaim}, "10.0.0.1"), kNextClaim) == "none");
  CHECK(target_after(answer_with_holder({20, kOtherClaim}, "10.0.0.2"), kNextClaim) == "10.0.0.2:80");
}

TEST(ForwardRoutes, TheEpochsOfARestoredClusterMayBeLower) {
  CHECK(target_after(answer_with_holder({900, kOwnClaim}, "10.0.0.1", false)) == "none");
  router.yield_shared_ports();

  CHECK(target_after(answer_with_holder({5, kOtherClaim}, "10.0.0.2"), kNextClaim) == "10.0.0.2:80");
}

TEST(ForwardRoutes, node_without_an_address_forwards_to_its_own_machine) {
  codec::LockAnswer answer = answer_with_holder({10, kOwnClaim}, "");
  answer.own_address = answer.lock.address = "";
  ForwardRouter separate({ForwardRule{ForwardRule::Form::kDirect, {"", 8080}, {"", 8000}}});
  separate.follow(answer, kOwnClaim, false);
  CHECK(forward_targets(separate) == "localhost:8000");

  // The program needs a shared port, so a second launcher cannot forward to itself.
  router.follow(answer, kOtherClaim, true);
  CHECK_FALSE(router.routes()[0].listen.is_set());
}

TEST(ForwardRoutes, loopback_program_is_unreachable_for_other_machines) {
  ForwardRouter local({ForwardRule{ForwardRule::Form::kDirect, {"", 8080}, {"127.0.0.1", 8000}}});
  for (const std::string address : {"10.0.0.1:9001", "127.0.0.2:9001", ""}) {
    local.follow({.own_address = address}, kOwnClaim, true);
    CHECK_EQUAL(address.starts_with("10."), local.is_program_unreachable());
  }
}

TEST(ForwardRoutes, number_before_the_last_port_makes_a_mapping) {
  for (const ForwardRule& rule : forward_rules({"80:8000", ":80:8000", "web:80:8000", "[::1]:80:8000"}))
    CHECK(rule.is_mapped() && rule.listen.port == 80 && rule.program.text() == ":8000");
  for (const ForwardRule& rule : forward_rules({"80", ":80", "0:80", "10.0.0.1:80", "[::1]:80", "1a:80"}))
    CHECK(rule.shares_port() && rule.listen.port == 80);
  for (const char* text : {"70000:80", "80:0", "80:", "1:2:3", "80:web:8000", "::1:80", "a:1:2:3"})
    CHECK_FALSE(parse_forward_rule(text).has_value());
}

TEST(ForwardRoutes, holder_forwards_to_its_own_machine_and_yields_only_shared_ports) {
  ForwardRouter both(forward_rules({"80:8000", "25"}));
  both.follow(answer_with_holder({10, kOwnClaim}, "10.0.0.1", false), kOwnClaim, true);
  CHECK_EQUAL(1U, both.yield_shared_ports().size());
  both.follow(answer_with_holder({10, kOwnClaim}, "10.0.0.1"), kOwnClaim, false);

  CHECK(both.routes()[0].listen.is_set() && !both.routes()[1].listen.is_set());
  CHECK(both.routes()[0].target.hosts == std::vector<std::string>({"127.0.0.1", "::1", "10.0.0.1"}));
  CHECK(both.routes()[1].target.hosts == std::vector<std::string>{"10.0.0.1"});
}

TEST(ForwardRoutes, second_launcher_on_the_active_machine_forwards_to_the_program) {
  CHECK(targets_between({"80:8000"}, {"80:8000"}, "10.0.0.1") == "127.0.0.1:8000");
  CHECK(targets_between({"81:8001"}, {"80:8000"}, "10.0.0.1") == "10.0.0.1:80");
}

TEST(ForwardRoutes, ports_are_matched_with_those_of_the_holder) {
  CHECK(targets_between({"80:8000", "25:2500"}, {"c:25:2500", "80:8000"}) == "b:80 c:25");
  CHECK(targets_between({"80:8000"}, {"25:2500", "80:8000"}) == "b:80");
  CHECK(targets_between({"25:2500", "80:8000"}, {"80:8000"}) == "b:2500 b:80");
  CHECK(targets_between({"80:8000", "25:2500"}, {"80:8000", "22:2200"}) == "b:80 b:2500");
  CHECK(targets_between({"80:8000", "25:2500"}, {"81:8001", "26:2501"}) == "b:81 b:26");
  CHECK(targets_between({"80:8000"}, {"127.0.0.1:80:8000"}) == "b:80");
}

TEST(ForwardRoutes, launchers_may_use_different_forms) {
  CHECK(targets_between({"80:8000"}, {"8000"}) == "b:8000");
  CHECK(targets_between({"80:8000"}, {}) == "b:8000");
  CHECK(targets_between({"8000"}, {"80:8000"}) == "b:80");
  CHECK(targets_between({"8000"}, {"25:2500", "80:8000"}) == "b:80");

  // Launchers up to 0.20 read an address, and must not mistake a list for one.
  CHECK(advertise_forward_rules(forward_rules({"80:8000"})) == ":80");
  CHECK_FALSE(base::parse_host_and_port(advertise_forward_rules(forward_rules({"80", "25"}))).has_value());
}

TEST(ForwardRoutes, mapped_ports_of_a_holder_with_tls_are_reached_only_through_its_node) {
  CHECK(advertise_forward_rules(forward_rules({"80:8000"}), true) == ":80:8000,tls");
  CHECK(advertise_forward_rules(forward_rules({"25"}), true) == ":25");

  codec::LockAnswer answer = answer_with_holder({10, kOtherClaim}, "b");
  answer.lock.forward = advertise_forward_rules(forward_rules({"80:8000", "25"}), true);
  ForwardRouter waiter(forward_rules({"8000", "25", "443:4430"}));
  waiter.follow(answer, kOwnClaim, true);
  CHECK(forward_targets(waiter) == "b:9001 b:25 b:9001");

  answer.key = {"/key", true};
  ForwardRouter holder(forward_rules({"80:8000", "25"}));
  holder.follow(answer, kOtherClaim, false);
  CHECK(holder.advertisement() == answer.lock.forward);
  CHECK(holder.routes()[0].own_port_id == waiter.routes()[0].target.tls_port_id);
  CHECK(holder.routes()[0].own_port_id != waiter.routes()[2].target.tls_port_id);
  CHECK(waiter.routes()[1].target.tls_port_id == 0);
}

TEST(ForwardRoutes, holder_is_reached_where_the_node_has_last_reached_it) {
  codec::LockAnswer answer = answer_with_holder({10, kOtherClaim}, "b");
  answer.holder_endpoint = "[fd00::2]:9001";
  CHECK(target_after(answer) == "[fd00::2]:80");
  answer.holder_endpoint = answer.lock.address;
  CHECK(target_after(answer) == "[fd00::2]:80");
  CHECK(target_after(answer_with_holder({20, kNextClaim}, "c")) == "c:80");
}

TEST(ForwardRoutes, each_failure_has_its_remedy) {
  const auto explain = [](const char* rule, const ForwardTarget& target, int error) {
    return explain_forward_failure(forward_rules({rule})[0], target, {"b:80", error});
  };
  const ForwardTarget relay{.port = 80, .may_be_relay = true};

  STRCMP_CONTAINS("--forward 8080:80 ", explain("80", {.port = 80}, ECONNREFUSED).c_str());
  STRCMP_CONTAINS("listen on port 80", explain("1:80", {.port = 80, .is_local = true}, ECONNREFUSED).c_str());
  STRCMP_CONTAINS("no other host", explain("80:8000", relay, ECONNREFUSED).c_str());
  STRCMP_CONTAINS("open port 80 ", explain("80:8000", relay, ETIMEDOUT).c_str());
  STRCMP_CONTAINS("name server", explain("80:8000", relay, ForwardFailure::kUnresolved).c_str());
}

}  // namespace
}  // namespace dqlite::launcher
