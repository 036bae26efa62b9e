// Several real nodes that stop at an exit. Each test has a registry of its own, because a registry does not recover from its exit.
#include "extension/server/process/node_registry.h"

#include <sys/inotify.h>
#include <unistd.h>

#include <array>
#include <cstring>
#include <list>
#include <map>

#include "extension/node/start/backoff.h"
#include "raft/log/directory_lock.h"
#include "tests/extension/node/node_fixture.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace dqlite::extension::test;

namespace {

// A registry is never destroyed, because its thread may outlast the test.
NodeRegistry& new_registry() {
  static auto& registries = *new std::list<NodeRegistry>;
  return registries.emplace_back();
}

// Tells in which order nodes have removed their guest sockets, which is one step of their stop.
class SocketRemovals {
 public:
  SocketRemovals() = default;
  ~SocketRemovals() { ::close(descriptor_); }
  SocketRemovals(const SocketRemovals&) = delete;
  SocketRemovals& operator=(const SocketRemovals&) = delete;

  void watch(const std::string& node_directory, char name) {
    const int watch = ::inotify_add_watch(descriptor_, node_directory.c_str(), IN_DELETE);
    CHECK(watch >= 0);
    names_[watch] = name;
  }

  std::string order() {
    std::string names;
    std::array<char, 4096> events{};
    for (ssize_t size = 0; (size = ::read(descriptor_, events.data(), events.size())) > 0;) {
      for (const char* at = events.data(); at < events.data() + size;) {
        inotify_event event{};
        std::memcpy(&event, at, sizeof(event));
        at += sizeof(event);
        if (event.len != 0 && std::strcmp(at, "door") == 0) names += names_[event.wd];
        at += event.len;
      }
    }
    return names;
  }

 private:
  const int descriptor_ = ::inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
  std::map<int, char> names_;
};

}  // namespace

// Each node is named by a letter, and has that letter as its row.
TEST_GROUP(NodeRegistryExit) {
  std::map<char, TemporaryDirectory> directories;
  NodeRegistry& registry = new_registry();
  ProvidedNodes provided{registry};
  std::map<char, AppConnection> connections;
  SocketRemovals removals;

  const std::string& directory(char name) {
    return directories.try_emplace(name, TemporaryDirectory::Place::kMemory).first->second.path();
  }
  AppConnection& connect(char name) {
    const std::string timeout = std::to_string(std::chrono::milliseconds(kTestTimeout).count());
    return connections.try_emplace(name, directory(name), "vfs=dqlite&timeout=" + timeout).first->second;
  }
  void start_nodes(const std::string& names) {
    for (const char name : names) {
      CHECK_IS("", connect(name).sql(std::string("CREATE TABLE t(x); INSERT INTO t VALUES('") + name + "')"));
      removals.watch(directory(name) + "/dqlite-node", name);
    }
  }
  void close(const std::string& names) {
    for (const char name : names) connections.erase(name);
  }
  bool is_locked(char name) {
    return raft::DirectoryLock::holder(directory(name) + "/dqlite-node").has_value();
  }
};

TEST(NodeRegistryExit, B6_nodes_in_use_stop_first_and_then_the_most_recently_used) {
  start_nodes("abcde");
  close("cea");
  registry.stopper().stop_all(test_deadline());

  CHECK_IS("dbaec", removals.order());
  for (const char name : std::string("abcde")) {
    CHECK_FALSE(is_locked(name));
    CHECK_IS(std::string(1, name), rows_in_file(directory(name)));
  }
}

TEST(NodeRegistryExit, B6_open_transactions_keep_no_node_from_stopping) {
  start_nodes("ab");
  CHECK_IS("", connect('a').sql("BEGIN; INSERT INTO t VALUES('x')"));
  CHECK_IS("b", connect('b').sql("BEGIN; SELECT * FROM t"));
  registry.stopper().stop_all(test_deadline());

  CHECK_IS("ba", removals.order());
  CHECK_HAS("error: ", connect('a').sql("COMMIT"));
  for (const char name : std::string("ab")) {
    CHECK_FALSE(is_locked(name));
    CHECK_IS(std::string(1, name), rows_in_file(directory(name)));
  }
}

TEST(NodeRegistryExit, all_nodes_stop_even_if_no_time_is_left) {
  start_nodes("abc");
  registry.stopper().stop_all(Clock::now());

  CHECK_IS("cba", removals.order());
  const Deadline deadline = test_deadline();
  for (const char name : std::string("abc")) {
    for (Backoff backoff; is_locked(name);) CHECK(backoff.pause(deadline));
  }
}
