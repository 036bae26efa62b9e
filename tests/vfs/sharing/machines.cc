#include "tests/vfs/sharing/machines.h"

#include <filesystem>

#include "tests/vfs/failing_new.h"

namespace dqlite::vfs::test {
namespace {

constexpr std::chrono::microseconds kGlance{300};

}  // namespace

void eventually(const std::function<bool()>& condition) {
  for (const Deadline end = far_deadline(); !condition(); std::this_thread::sleep_for(kGlance)) {
    if (Clock::now() > end) FAIL("a condition did not come true");
  }
}

bool is_done(const std::future<int>& code) {
  return code.wait_for(Clock::duration::zero()) == std::future_status::ready;
}

uint64_t Route::peer() {
  if (stale_leader_ != nullptr) return stale_term_;
  return host_ != nullptr ? host_->generation_ : cluster_.term_;
}

void Route::ignore_elections() {
  stale_term_ = cluster_.term_.load();
  stale_leader_ = cluster_.leader_.load();
}

Result<std::unique_ptr<Link>> Route::dial(Deadline) {
  const UncountedNew uncounted;
  if (before_dial) std::exchange(before_dial, nullptr)();
  Machine* const chosen = host_ != nullptr ? host_ : stale_leader_.load();
  Machine& callee = chosen != nullptr ? *chosen : *cluster_.leader_;
  std::lock_guard dialing(dialing_);
  std::lock_guard listener_lock(callee.listener_mutex_);
  if (refusal_ != Code::kOk) return Status(refusal_, "the route is closed");
  if (callee.lease_server_ == nullptr) return Status(Code::kTimeout, "nobody runs the node");
  const Ends ends = connect();
  if (finds_no_thread) {
    const sharing::Failure failure{static_cast<uint32_t>(Code::kBusy), "no thread"};
    (void)Link(HeldDescriptor(ends.callee), Bytes()).send(failure, far_deadline());
    auto link = std::make_unique<Link>(HeldDescriptor(ends.caller), sharing::Hello{});
    link->wait_ended(far_deadline());
    return link;
  }
  callee.lease_server_->admit(ends.callee, {}, host_ != nullptr ? Origin::kGuest : Origin::kMember);
  return std::make_unique<Link>(
      HeldDescriptor(ends.caller),
      sharing::Hello{version, version, host_ != nullptr ? "the guest" : "the follower"});
}

void Route::close(Code refusal) {
  std::lock_guard lock(dialing_);
  refusal_ = refusal;
  cut();
}

void Route::reopen() {
  std::lock_guard lock(dialing_);
  refusal_ = Code::kOk;
}

Cluster::Cluster(bool with_read_leases) : has_read_leases(with_read_leases) {
  timings->lease_timeout = timings->link_timeout = 10 * kLongTime;
  timings->grace_period = std::chrono::milliseconds(1);
  timings->grace_for_lease = timings->grace_for_host_commit = Clock::duration::zero();
}

// Requests for checkpoints are left out, so that followers and new hosts make one only when a test says so.
void Cluster::commit(uint64_t index, const LogEntry& entry) {
  std::lock_guard lock(mutex_);
  if (index != log_.size() + 1) return;
  log_.push_back({entry.term, entry.is_checkpoint() ? nullptr : entry.payload});
  for (FakeReplicator* follower : followers_) follower->follow(log_);
}

void Cluster::commit(const std::vector<LogEntry>& log) {
  for (size_t i = 0; i < log.size(); i++) commit(i + 1, log[i]);
}

std::vector<LogEntry> Cluster::log() {
  std::lock_guard lock(mutex_);
  return log_;
}

Machine::Machine(Cluster& cluster) : Process(cluster, nullptr), cluster_(cluster) {
  if (cluster.leader_ == nullptr) {
    cluster.leader_ = this;
    cluster.commit(1, {1, nullptr});
  }
  start();
}

// The files are emptied, since their descriptors are never closed.
Machine::~Machine() {
  if (node_ != nullptr) kill();
  for (const auto& file : std::filesystem::directory_iterator(directory())) {
    if (file.is_regular_file()) std::filesystem::resize_file(file, 0);
  }
}

void Machine::checkpoint() {
  replicator().wait_idle();
  Checkpointer& checkpointer = node_->storage().checkpointer();
  for (const SharedDatabase& database : node_->databases().all())
    STRCMP_EQUAL(
        "", database->checkpoint(checkpointer.checkpoint_bound(), far_deadline()).status().message().c_str());
}

void Machine::make_node(std::vector<LogEntry> log, uint64_t dropped) {
  node_ = std::make_unique<TestNode>(directory(), std::move(log), cluster_.limits, posix_files(), dropped,
                                     cluster_.timings);
  read_lease_ = std::move(*SharedReadLease::create(directory()));
  read_lease().was_ready = true;
  if (cluster_.has_read_leases) {
    replicator().lease = &read_lease();
  } else {
    read_lease().valid_until = Deadline::max();  // so that guests need no barrier either
  }
  node_->access().lease_from(route, cluster_.idle);
  replicator().at_commit([this](uint64_t index, const LogEntry& entry) { cluster_.commit(index, entry); });
  route.reopen();
}

void Machine::open_guest_listener() {
  std::lock_guard lock(listener_mutex_);
  if (generation_++ != 0) node_->access().expect_guests();
  const SharedReadLease* offered = offers_read_lease ? read_lease_.get() : nullptr;
  lease_server_ = std::make_unique<LeaseServer>(node_->access(), static_cast<LeaseService&>(*this), offered);
}

void Machine::start(uint64_t dropped) {
  if (cluster_.leader_ == this) {
    make_node(cluster_.log(), dropped);
    // The checkpoint thread may propose already, and the cluster takes entries only in their order.
    replicator().pause();
    replicator().wait_idle();
    cluster_.commit(replicator().log());
    replicator().resume();
    cluster_.term_ = replicator().term();
  } else {
    make_node({}, 0);
    follow();
  }
  open_guest_listener();
}

void Machine::start_behind() {
  make_node({}, 0);
  replicator().set_node_state(NodeState::kLeaderless);
  replicator().set_caught_up(false);
  // Such a host has no valid lease, so its guests read locally, and wait until it has caught up.
  if (!cluster_.has_read_leases) read_lease().is_local_by_default = true;
  open_guest_listener();
}

void Machine::kill(Uncommitted entries) {
  std::unique_lock listener_lock(listener_mutex_);
  std::unique_ptr<LeaseServer> lease_server = std::move(lease_server_);
  listener_lock.unlock();
  lease_server->close(Clock::now());
  route.close(Code::kPoisoned);
  if (replicator().node_state() != NodeState::kFollower) {
    replicator().stop();
    replicator().set_node_state(NodeState::kFailed);
    replicator().set_caught_up(true);
    for (const SharedDatabase& database : node_->databases().all()) database->observe(nullptr);
    do {
      node_->storage().failed({Code::kPoisoned, "killed"});
    } while (!lease_server->close(Clock::now() + kGlance));
    if (entries == Uncommitted::kKept) cluster_.commit(replicator().whole_log());
  }
  lease_server.reset();
  fall_behind();
  node_.reset();
}

void Machine::follow() {
  if (replicator().node_state() == NodeState::kLeader) replicator().lose_leadership(false);
  replicator().resume();
  replicator().wait_idle();
  {
    std::lock_guard lock(cluster_.mutex_);
    replicator().follow(cluster_.log_);
    cluster_.followers_.push_back(&replicator());
  }
  replicator().wait_idle();
  replicator().set_node_state(NodeState::kFollower);
  replicator().set_caught_up(true);
}

void Machine::fall_behind() {
  std::lock_guard lock(cluster_.mutex_);
  std::erase(cluster_.followers_, &replicator());
}

void Machine::lead() {
  follow();
  fall_behind();
  replicator().gain_leadership();
  cluster_.leader_ = this;
  cluster_.term_ = replicator().term();
}

Guest::~Guest() {
  is_ending_ = true;
  route.close(Code::kPoisoned);
  if (watcher_.joinable()) watcher_.join();
  TestProvider::instance().set_guest(directory(), nullptr);
}

void Guest::watch() {
  watcher_ = std::thread([this] {
    for (; !is_ending_; std::this_thread::sleep_for(kGlance)) node.watch_host(far_deadline());
  });
}

Session::Session(const Process& process, const std::string& uri_parameters, const std::string& name)
    : Sql(process.uri(name) + uri_parameters), process_(process) {
  if (open_result() != SQLITE_OK) FAIL(message().c_str());
  busy_timeout(kLongMs);
}

std::future<int> Session::start(const std::string& sql) {
  return std::async(std::launch::async, [this, sql] { return attempt(sql); });
}

std::future<int> Session::propose(Machine& leader, const std::string& sql) {
  leader.replicator().pause();
  const size_t before = leader.replicator().proposals();
  std::future<int> code = start(sql);
  eventually(
      [&] { return leader.replicator().proposals() > before && leader.node().database().has_proposed(); });
  return code;
}

void Session::fill(const std::string& table, int rows, int bytes) {
  run("CREATE TABLE " + table +
      "(id INTEGER PRIMARY KEY, v, x); WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL " +
      "SELECT i + 1 FROM k WHERE i < " + std::to_string(rows) + ") INSERT INTO " + table +
      " SELECT i, 1, zeroblob(" + std::to_string(bytes) + ") FROM k");
}

HostAndGuest::HostAndGuest(bool with_read_leases) : cluster(with_read_leases) {
  Session own(host);
  own.fill("counter", 1, 0);
  own.fill("t", 20);
}

}  // namespace dqlite::vfs::test
