// A real node on loopback, outside the registry: what it serves, and what is left after it stops or fails to start.
#include "extension/server/process/node_server.h"

#include <filesystem>

#include "extension/server/admin/health_rows.h"
#include "extension/server/sharing/guest_socket.h"
#include "extension/server/sharing/lease_service.h"
#include "extension/server/sharing/remote_call.h"
#include "raft/log/directory_lock.h"
#include "tests/extension/fixture.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace dqlite::extension::test;

TEST_GROUP(NodeServer) {
  TemporaryDirectory directory{TemporaryDirectory::Place::kMemory};
  const std::string node_directory = directory.path() + "/dqlite-node";
  vfs::OpenParameters parameters;
  std::unique_ptr<NodeServer> server;
  std::string address;

  void setup() override {
    load_extension();
    parameters.listen = "127.0.0.1:0";
  }

  Result<std::unique_ptr<NodeServer>> open() {
    return NodeServer::open(directory.path(), parameters, {StartCaller::Kind::kOpenOrCreate},
                            {[](ResignationCause) { return true; }, [](NodeServer&, ResignationCause) {}});
  }
  void start() {
    server.reset();
    Result<std::unique_ptr<NodeServer>> opened = open();
    CHECK_SUCCEEDS(opened);
    server = std::move(*opened);
    address = server->node().consensus().status().address;
  }
  void found() {
    CHECK_SUCCEEDS(server->node().formation().run({.kind = FormationDriver::Kind::kForce}, test_deadline()));
  }
  Status ask_for_health() {
    DQLITE_TRY_VALUE(RemoteNode member, RemoteNode::connect(address, {}, kTestTimeout));
    return request_health(member, HealthScope::kOwnView).status();
  }
  // Returns the leader's address as a client learns it, or the failure.
  std::string ask_for_leader() {
    Result<RemoteNode> client = RemoteNode::connect(address, {}, kTestTimeout);
    if (!client) return message_of(client);
    const Result<ByteView> answer =
        client->ask({.type = codec::RequestType::kLeader}, codec::ResponseType::kServer);
    return answer ? codec::decode_server(*answer)->address : message_of(answer);
  }
};

TEST(NodeServer, one_port_serves_http_and_clients) {
  start();
  found();
  CHECK_HAS("200 OK", test::http(address, "GET /health"));
  CHECK_IS(address, ask_for_leader());
}

TEST(NodeServer, http_and_clients_can_be_switched_off) {
  parameters.http = "off";
  parameters.values.set(parameter::kClients, 0);
  start();
  CHECK_IS("", test::http(address, "GET /health"));
  CHECK_HAS("failed: ", ask_for_leader());
  CHECK_SUCCEEDS(ask_for_health());
}

TEST(NodeServer, a_client_beyond_the_limit_is_refused_and_reported) {
  parameters.values.set(parameter::kClients, 1);
  start();
  Result<RemoteNode> first = RemoteNode::connect(address, {}, kTestTimeout);
  CHECK_SUCCEEDS(first->ask({.type = codec::RequestType::kClient}, codec::ResponseType::kWelcome));
  CHECK_SUCCEEDS(ask_for_health());
  CHECK_IS("", server->node().health().clients().problem());
  LONGS_EQUAL(1, server->node().health().clients().connected());
  CHECK_HAS("failed: ", ask_for_leader());
  CHECK_HAS("too many clients", server->node().health().clients().problem());
  server->stop(test_deadline());
  LONGS_EQUAL(0, server->node().health().clients().connected());
}

TEST(NodeServer, a_guest_gets_the_settings_and_runs_admin_commands) {
  parameters.values.set(parameter::kIdle, 1234);
  start();
  found();
  const vfs::NodePaths paths{directory.path(), node_directory};
  HostDialer dialer(paths, std::nullopt);
  vfs::GuestNode guest(vfs::posix_files(), paths, dialer);
  vfs::OpenRequest request;
  request.path = {directory.path(), "app.db"};
  const Result<HostSettings> settings = open_at_host(guest, request, true, test_deadline(), {});
  CHECK_SUCCEEDS(settings);
  LONGS_EQUAL(1234, settings->idle_ms);
  const Result<SqlRows> leader = call_host(guest, admin::kLeaderAddress(), {.timeout_ms = 120000});
  CHECK_SUCCEEDS(leader);
  CHECK_IS(address, text_at(leader->front(), 0));
  guest.stop();
}

TEST(NodeServer, a_second_open_finds_the_directory_locked) {
  start();
  const Result<std::unique_ptr<NodeServer>> second = open();
  CHECK_SUCCEEDS(second);
  CHECK(*second == nullptr);
}

TEST(NodeServer, the_last_process_removes_the_socket_for_guests_and_unlocks_the_directory) {
  start();
  CHECK(GuestListener::exists(node_directory));
  server->stop(test_deadline());
  CHECK_FALSE(GuestListener::exists(node_directory));
  CHECK_FALSE(raft::DirectoryLock::holder(node_directory).has_value());
  server->stop(test_deadline());
}

TEST(NodeServer, a_host_leaves_the_socket_to_a_guest_that_can_take_over) {
  start();
  Presence guest(node_directory);
  guest.announce(Rank::kOrdinary);
  server->stop(test_deadline());
  CHECK(GuestListener::exists(node_directory));
  CHECK(GuestListener::connect_to_host(node_directory).status().code() == Code::kBusy);
  CHECK_FALSE(raft::DirectoryLock::holder(node_directory).has_value());
}

TEST(NodeServer, a_node_without_guests_starts_without_their_socket_and_warns) {
  start();
  server->stop(test_deadline());
  std::filesystem::create_directory(node_directory + "/door");
  start();
  CHECK_HAS("other processes cannot use this node", test::http(address, "GET /status"));
}

TEST(NodeServer, a_node_that_cannot_serve_its_guests_fails_and_keeps_its_old_parameters) {
  parameters.values.set(parameter::kWeight, 1234);
  start();
  server->stop(test_deadline());
  std::filesystem::create_directory(node_directory + "/door");
  Presence guest(node_directory);
  guest.announce(Rank::kOrdinary);
  parameters.values.set(parameter::kWeight, 4321);
  CHECK_HAS("other processes cannot use this node", open().status().message());
  CHECK_FALSE(raft::DirectoryLock::holder(node_directory).has_value());
  const auto stored = raft::IdentityFile::inspect(raft::posix_disk(), node_directory);
  CHECK_SUCCEEDS(stored.status());
  LONGS_EQUAL(1234, (*stored)->identity().weight);
}

TEST(NodeServer, node_with_join_is_joining_before_its_first_open) {
  parameters.join = "127.0.0.1:1";
  start();
  LocalNode& node = server->node();
  vfs::OpenRequest request;
  request.path = {directory.path(), "app.db"};
  request.parameters.timeout_ms = 1;
  CHECK_TRUE(node.consensus().node_state() == raft::NodeState::kJoining);
  CHECK_SUCCEEDS(node.opener().open(request, true));
  CHECK_HAS("has not received its data yet", node.storage().replication().has_state().message());
  CHECK_HAS("have not answered yet", node.formation().found(test_deadline()).message());
  CHECK_HAS("is configured to join", message_of(run_locally(admin::kFound(), node, {.timeout_ms = 60000})));
}
