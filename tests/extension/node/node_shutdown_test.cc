// The order of stopping, as the servers of a real node without network see it.
#include "extension/node/node_shutdown.h"

#include <filesystem>

#include "raft/log/directory_lock.h"
#include "tests/extension/node/node_fixture.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace dqlite::extension::test;

namespace {

struct SingleNode : vfs::NodeProvider {
  Result<vfs::OpenedNode> open(const vfs::OpenRequest& request, bool create) override {
    DQLITE_TRY(node->opener().open(request, create));
    return vfs::OpenedNode{&node->access(), node->settings().timeout_ms};
  }
  std::shared_ptr<vfs::NodeAccess> find(const std::string&) override {
    return {std::shared_ptr<void>(), &node->access()};
  }

  LocalNode* node = nullptr;
};

}  // namespace

TEST_GROUP(NodeShutdown) {
  TemporaryDirectory directory{TemporaryDirectory::Place::kMemory};
  TemporaryDirectory archive{TemporaryDirectory::Place::kMemory};
  NoLeaseService service;
  ObservedServers servers;
  SingleNode provider;
  vfs::OpenParameters parameters;
  std::string steps;
  std::unique_ptr<LocalNode> node;

  void teardown() override {
    servers.on_step = [](const std::string&) {};
    node.reset();
  }

  Result<bool> try_start() {
    parameters.timeout_ms = std::chrono::milliseconds(kTestTimeout).count();
    node = std::make_unique<LocalNode>(directory.path(),
                                       LocalNode::Hooks{service, servers, {}, [] { return false; }, {}, {}});
    provider.node = node.get();
    return node->start(parameters, {StartCaller::Kind::kOpenOrCreate});
  }
  void start() {
    CHECK_SUCCEEDS(try_start());
    CHECK_SUCCEEDS(node->formation().found(test_deadline()));
  }
  bool is_locked() {
    return raft::DirectoryLock::holder(directory.path() + "/dqlite-node").has_value();
  }

  // Writes a line for each step, with the state of the node at that time.
  void record_steps() {
    servers.on_step = [this](const std::string& step) {
      const bool is_live = assess_health(provider.node->health().facts()).is_live;
      steps += step + ":" + (provider.node->shutdown().has_begun() ? " stopping" : "") +
               (is_live ? " live" : "") + (is_locked() ? " locked" : "") + "\n";
    };
  }
  std::string commit(const std::string& sql) {
    const ProvidedNodes provided(provider);
    return AppConnection(directory.path(), "vfs=dqlite").sql(sql);
  }
};

TEST(NodeShutdown, G29_the_last_process_unlocks_the_directory_after_the_consensus_and_http_have_stopped) {
  start();
  record_steps();
  node->shutdown().run(test_deadline());
  CHECK_IS(
      "end_client_service: stopping live locked\n"
      "close_guest_listener: stopping live locked\n"
      "remove_guest_socket: stopping live locked\n"
      "stop_http: stopping locked\n"
      "directory_released: stopping\n"
      "stop_gateway: stopping\n",
      steps);
  CHECK(node->shutdown().has_left());
}

TEST(NodeShutdown, a_host_with_a_successor_keeps_the_order_and_leaves_the_guest_socket) {
  start();
  servers.is_succeeded = true;
  record_steps();
  node->shutdown().run(test_deadline());
  CHECK_IS(
      "end_client_service: stopping live locked\n"
      "close_guest_listener: stopping live locked\n"
      "stop_http: stopping locked\n"
      "directory_released: stopping\n"
      "stop_gateway: stopping\n",
      steps);
}

TEST(NodeShutdown, the_destructor_keeps_the_order) {
  start();
  record_steps();
  node.reset();
  CHECK_IS(
      "end_client_service: live locked\n"
      "close_guest_listener: live locked\n"
      "stop_http: locked\n"
      "stop_gateway: locked\n",
      steps);
  CHECK_FALSE(is_locked());
}

TEST(NodeShutdown, the_destructor_stops_the_servers_of_a_node_that_has_failed_to_start) {
  parameters.listen = "on";
  CHECK(try_start().status().code() == Code::kInvalid);
  servers.on_step = [this](const std::string& step) { steps += step + " "; };
  node.reset();
  CHECK_IS("end_client_service close_guest_listener stop_http stop_gateway ", steps);
}

TEST(NodeShutdown, a_second_stop_does_nothing_even_during_the_first) {
  start();
  servers.on_step = [this](const std::string& step) {
    steps += step + " ";
    node->shutdown().run(test_deadline());
  };
  node->shutdown().run(test_deadline());
  node->shutdown().run(test_deadline());
  CHECK_IS(
      "end_client_service close_guest_listener remove_guest_socket stop_http directory_released stop_gateway ",
      steps);
}

TEST(NodeShutdown, a_host_is_the_last_process_if_its_successor_leaves_before_the_listener_is_closed) {
  start();
  servers.is_succeeded = true;
  servers.on_step = [this](const std::string& step) {
    steps += step + " ";
    if (step == "close_guest_listener") servers.is_succeeded = false;
  };
  node->shutdown().run(test_deadline());
  CHECK_HAS("remove_guest_socket", steps);
}

TEST(NodeShutdown, G33_a_node_without_its_directory_does_not_act_as_the_last_process) {
  start();
  std::filesystem::rename(node->location().node_directory(), directory.path() + "/moved");
  servers.on_step = [this](const std::string& step) { steps += step + " "; };
  node->shutdown().run(test_deadline());
  CHECK_IS("end_client_service close_guest_listener stop_http directory_released stop_gateway ", steps);
}

TEST(NodeShutdown, a_commit_during_the_stop_reaches_the_archive_and_the_file_before_the_unlock) {
  parameters.archive = archive.path();
  start();
  CHECK_IS("", commit("CREATE TABLE t(x); INSERT INTO t VALUES('a')"));

  servers.on_step = [this](const std::string& step) {
    const std::string archived = node->archiver()->is_behind() ? "behind " : "archived ";
    if (step == "end_client_service") steps += archived + commit("INSERT INTO t VALUES('b')");
    if (step == "remove_guest_socket") steps += archived;
    if (step == "stop_http") steps += rows_in_file(directory.path());
  };
  node->shutdown().run(test_deadline());
  CHECK_IS("archived archived ab", steps);
}
