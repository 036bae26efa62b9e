// Hosts, guests and followers in one process: a Cluster of Machines, each with a TestNode that can be killed
// and started again, and Guests of these. They are connected by Relays.
//
// The test's thread makes things happen. Connections to a Machine itself must be closed before it is killed.
#pragma once

#include <array>
#include <future>

#include "tests/vfs/fixture.h"
#include "tests/vfs/sharing/relay.h"
#include "vfs/sharing/guest_database.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::vfs::test {

// Long enough for any pause of the machine.
inline constexpr int kLongMs = 120000;
inline constexpr Clock::duration kLongTime = std::chrono::milliseconds(kLongMs);
inline Deadline far_deadline() {
  return Clock::now() + kLongTime;
}
// Fails the test if `condition` does not come true.
void eventually(const std::function<bool()>& condition);
bool is_done(const std::future<int>& code);

class Cluster;
class Machine;

// The way of a guest to its host, or of a follower to the leader.
class Route final : public Dialer, public Relay {
 public:
  // `host`: null for the leader.
  Route(Cluster& cluster, Machine* host) : cluster_(cluster), host_(host) {}

  uint64_t peer() override;
  Result<std::unique_ptr<Link>> dial(Deadline deadline) override;
  std::string silence() override { return "the other process does not answer"; }
  [[nodiscard]] bool crosses_network() const override { return host_ == nullptr; }

  // Ends all links, and answers `dial` with this code until `reopen`. kPoisoned: the caller is dead.
  void close(Code refusal = Code::kTimeout);
  void reopen();
  // Keeps leading to the present leader, as for a node that hears of no election, until `learn_leader`.
  void ignore_elections();
  void learn_leader() { stale_leader_ = nullptr; }

  std::atomic<uint32_t> version{sharing::kProtocolVersion};
  std::atomic<bool> finds_no_thread{false};  // new links are refused and closed, as LeaseServer::admit does
  std::function<void()> before_dial;         // called once; set it while nobody dials

 private:
  Cluster& cluster_;
  Machine* const host_;
  std::atomic<Machine*> stale_leader_{nullptr};
  std::atomic<uint64_t> stale_term_{0};
  std::mutex dialing_;  // guards refusal_
  Code refusal_ = Code::kOk;
};

// Where connections are opened.
class Process {
 public:
  [[nodiscard]] const std::string& directory() const { return directory_.path(); }
  [[nodiscard]] std::string uri(const std::string& name = "app.db") const {
    return "file:" + directory() + "/" + name + "?vfs=dqlite";
  }

  Route route;

 protected:
  Process(Cluster& cluster, Machine* host) : route(cluster, host) {}

 private:
  TemporaryDirectory directory_{TemporaryDirectory::Place::kMemory};
};

// What becomes of entries that a leader has not committed when it goes.
enum class Uncommitted : uint8_t { kLost, kKept };

// The committed log, and who leads. While it exists, nothing about write locks depends on time.
class Cluster {
 public:
  explicit Cluster(bool with_read_leases = false);

  const std::shared_ptr<LockTimings> timings = test_timings();  // of all its nodes and guests
  const bool has_read_leases;
  // For nodes that start from now on.
  TransactionLimits limits;
  Clock::duration idle = Clock::duration::max();

 private:
  friend class Machine;
  friend class Route;

  void commit(uint64_t index, const LogEntry& entry);
  void commit(const std::vector<LogEntry>& log);
  std::vector<LogEntry> log();

  std::atomic<Machine*> leader_{nullptr};
  std::atomic<uint64_t> term_{0};
  std::mutex mutex_;  // guards what follows
  std::vector<LogEntry> log_;
  std::vector<FakeReplicator*> followers_;
};

class Machine final : public Process, private LeaseService {
 public:
  // The first one of a cluster leads, and the others follow.
  explicit Machine(Cluster& cluster);
  ~Machine() override;

  [[nodiscard]] TestNode& node() { return *node_; }
  [[nodiscard]] FakeReplicator& replicator() { return node_->cluster(); }
  // Of the present host, which begins as ready and without a valid lease.
  [[nodiscard]] codec::ReadLease& read_lease() { return read_lease_->lease(); }
  [[nodiscard]] LeaseServer& lease_server() { return *lease_server_; }
  [[nodiscard]] BlockingWriteLock& write_lock(const std::string& name = "app.db") {
    return node_->database(name).write_lock();
  }
  // Moves all that is applied here to the files.
  void checkpoint();

  // Ends the host without another message. The shared memory of a leader stays as it is, with its proposals.
  void kill(Uncommitted entries = Uncommitted::kLost);
  // Starts the next host, which leads unless another machine does. `dropped`: see FakeReplicator.
  void start(uint64_t dropped = 0);
  void restart(Uncommitted entries = Uncommitted::kLost) {
    kill(entries);
    start();
  }
  // Starts a host that knows only its files, until `follow`.
  void start_behind();

  // Gets what is committed, from now on or not any more. A leader that follows loses its proposals.
  void follow();
  void fall_behind();
  // Leads a new term. The last leader does not learn of that.
  void lead();

  bool offers_read_lease = true;  // if false, the next host answers its guests as version 0.30.0 does

 private:
  friend class Guest;
  friend class Route;

  void make_node(std::vector<LogEntry> log, uint64_t dropped);
  void open_guest_listener();
  Status admit_member(const sharing::Hello&) override { return Status::ok(); }
  // Returns the request.
  Result<Bytes> call(ByteView request, const GuestPresence&, const Cancel&) override {
    return Bytes(request.begin(), request.end());
  }

  Cluster& cluster_;
  std::unique_ptr<SharedReadLease> read_lease_;
  std::unique_ptr<TestNode> node_;
  std::atomic<uint64_t> generation_{0};
  std::mutex listener_mutex_;  // guards changes of lease_server_
  std::unique_ptr<LeaseServer> lease_server_;
};

class Guest final : public Process {
 public:
  explicit Guest(Machine& host)
      : Process(host.cluster_, &host),
        node(posix_files(), host.node().databases().paths(), route, *host.cluster_.timings) {
    TestProvider::instance().set_guest(directory(), &node);
  }
  ~Guest();

  // Starts the thread that watches the host. Without it, connections must notice a change by themselves.
  void watch();

  GuestNode node;

 private:
  std::atomic<bool> is_ending_{false};
  std::thread watcher_;
};

// A connection of a process, with a long busy timeout.
class Session : public Sql {
 public:
  explicit Session(const Process& process, const std::string& uri_parameters = "",
                   const std::string& name = "app.db");

  void attach(const std::string& name) { run("ATTACH '" + process_.uri(name + ".db") + "' AS " + name); }
  long number(const std::string& sql) { return std::stol(value(sql)); }
  // Runs `attempt` on another thread.
  std::future<int> start(const std::string& sql);
  // Does the same, and returns when `leader` has its transaction on the tip, where it stays until resumed.
  std::future<int> propose(Machine& leader, const std::string& sql);
  // Creates a table (id, v, x) whose rows have v = 1, and `bytes` in x.
  void fill(const std::string& table, int rows, int bytes = 3000);
  void check_integrity() { STRCMP_EQUAL("ok", value("PRAGMA integrity_check").c_str()); }

 private:
  const Process& process_;
};

// The tables of most tests: a counter, and 20 pages.
inline constexpr const char* kRaise = "UPDATE counter SET v = v + 1";
inline constexpr const char* kCounter = "SELECT v FROM counter";
inline constexpr const char* kRaiseAll = "UPDATE t SET v = v + 1";
inline constexpr const char* kSumOfAll = "SELECT sum(v) FROM t";

// A leader with these tables, and a guest of it.
struct HostAndGuest : Utest {
  explicit HostAndGuest(bool with_read_leases = false);

  Cluster cluster;
  Machine host{cluster};
  Guest guest{host};
};

}  // namespace dqlite::vfs::test
