// A real node without network, and without the servers around it.
#include "extension/node/local_node.h"

#include <filesystem>

#include "tests/extension/node/node_fixture.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace dqlite::extension::test;

namespace {

std::string warnings_of(LocalNode& node) {
  std::string all;
  for (const std::string& warning : assess_health(node.health().facts()).warnings) all += warning + "\n";
  return all;
}

}  // namespace

TEST_GROUP(LocalNode) {
  TemporaryDirectory directory{TemporaryDirectory::Place::kMemory};
  NoLeaseService service;
  ObservedServers servers;
  vfs::OpenParameters parameters;
  Status http_outcome;
  bool has_guests = false;

  std::unique_ptr<LocalNode> make() {
    return std::make_unique<LocalNode>(directory.path(),
                                       LocalNode::Hooks{service,
                                                        servers,
                                                        [this](const std::string&) { return http_outcome; },
                                                        [this] { return has_guests; },
                                                        {},
                                                        {}});
  }
  std::unique_ptr<LocalNode> started() {
    std::unique_ptr<LocalNode> node = make();
    const Result<bool> has_lock = node->start(parameters, {StartCaller::Kind::kOpenOrCreate});
    CHECK_SUCCEEDS(has_lock);
    CHECK(*has_lock);
    return node;
  }
  bool can_take_lock() {
    const Result<bool> has_lock = make()->start({}, {StartCaller::Kind::kOpenExisting});
    CHECK_SUCCEEDS(has_lock);
    return *has_lock;
  }
};

TEST(LocalNode, only_an_open_that_may_create_makes_a_node) {
  CHECK(make()->start({}, {StartCaller::Kind::kOpenExisting}).status().code() == Code::kNotFound);
  CHECK(std::filesystem::is_empty(directory.path()));
  CHECK(started()->consensus().node_state() == raft::NodeState::kNew);
  CHECK(can_take_lock());
}

TEST(LocalNode, a_severe_parameter_error_creates_no_node) {
  parameters.parameter_error = "jion=";
  parameters.is_parameter_error_severe = true;
  CHECK(make()->start(parameters, {StartCaller::Kind::kOpenOrCreate}).status().code() == Code::kInvalid);
  CHECK(std::filesystem::is_empty(directory.path()));
}

TEST(LocalNode, the_directory_is_locked_until_the_node_has_stopped) {
  const std::unique_ptr<LocalNode> node = started();
  CHECK_SUCCEEDS(node->formation().found(test_deadline()));
  CHECK_FALSE(can_take_lock());
  node->shutdown().run(test_deadline());
  CHECK(can_take_lock());
}

TEST(LocalNode, only_a_stopped_member_reports_a_shutdown) {
  const std::unique_ptr<LocalNode> node = started();
  CHECK_SUCCEEDS(node->formation().found(test_deadline()));
  vfs::Replicator& replicator = node->storage().replication().replicator();
  STRCMP_EQUAL("", replicator.fault().c_str());

  node->shutdown().run(test_deadline());
  STRCMP_CONTAINS("was shut down", replicator.fault().c_str());
}

TEST(LocalNode, parameters_are_remembered_and_can_be_restored) {
  parameters.values.set(parameter::kWeight, 1234);
  started();
  parameters.values.set(parameter::kWeight, 4321);
  const raft::Identity before = started()->previous_identity().value_or(raft::Identity());
  parameters = {};
  CHECK_HAS("4321", started()->settings().values.at("weight"));
  CHECK_FALSE(started()->previous_identity().has_value());
  restore_parameters(directory.path() + "/dqlite-node", before);
  CHECK_HAS("1234", started()->settings().values.at("weight"));
}

TEST(LocalNode, nothing_is_stored_if_the_http_port_cannot_be_opened) {
  parameters.http = "127.0.0.1:8008";  // only the hook gets this address
  parameters.values.set(parameter::kWeight, 1234);
  http_outcome = {Code::kBusy, "in use"};
  CHECK(make()->start(parameters, {StartCaller::Kind::kOpenOrCreate}).status().code() == Code::kBusy);
  parameters = {};
  const std::unique_ptr<LocalNode> node = started();
  CHECK(node->settings().values.at("weight") == "0");
  CHECK(node->settings().addresses.http_port.empty());
}

TEST(LocalNode, a_further_open_must_fit_the_running_node) {
  const std::unique_ptr<LocalNode> node = started();
  CHECK_FALSE(node->settings().inherits_guests);
  CHECK_SUCCEEDS(node->opener().check_parameters({}));
  parameters.listen = "127.0.0.1:9001";
  CHECK_HAS("stop the process", node->opener().check_parameters(parameters).message());
  has_guests = true;
  CHECK_HAS("stop all programs", node->opener().check_parameters(parameters).message());
}

TEST(LocalNode, the_first_notice_and_all_parameter_errors_are_warnings) {
  const std::unique_ptr<LocalNode> node = started();
  for (const std::string number : {"1", "2"}) {
    node->health().add_notice("notice " + number);
    parameters.parameter_error = "error " + number;
    CHECK_SUCCEEDS(node->opener().check_parameters(parameters));
  }
  CHECK_HAS("error 1\nconfiguration error: error 2\nnotice 1\n", warnings_of(*node));
}

TEST(LocalNode, the_parameter_error_of_a_guest_ends_with_it_and_makes_room_first) {
  const std::unique_ptr<LocalNode> node = started();
  node->health().note_parameter_error("own error");
  for (size_t number = 0; number <= std::size(parameter::kAll); number++) {
    std::shared_ptr<const void> guest = std::make_shared<bool>();
    parameters.parameter_error = "guest error " + std::to_string(number);
    CHECK_SUCCEEDS(node->opener().check_parameters(parameters, guest));
    CHECK_HAS(parameters.parameter_error.c_str(), warnings_of(*node));

    guest.reset();
    CHECK_FALSE(warnings_of(*node).contains("guest error"));
  }
  CHECK_HAS("own error", warnings_of(*node));
}

TEST(LocalNode, the_health_check_notices_that_the_directory_was_moved) {
  const std::unique_ptr<LocalNode> node = started();
  CHECK(node->location().is_original());
  std::filesystem::rename(node->location().node_directory(), directory.path() + "/moved");
  CHECK_FALSE(node->location().is_original());
  node->maintain(/*is_unused=*/[] { return false; });
  CHECK_HAS("was deleted or moved", warnings_of(*node));
}
