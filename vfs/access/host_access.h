// The node that runs in this process, as its connections and the lease sessions of other processes use it. While
// it leads they commit here. On a follower they lease the write lock from the leader. Any thread.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <memory>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "vfs/access/follower_tip.h"
#include "vfs/access/lease_client.h"
#include "vfs/access/node_access.h"
#include "vfs/access/weak_map.h"
#include "vfs/lock/app_threads.h"
#include "vfs/replica/node_storage.h"

namespace dqlite::vfs {

// Counts the COMMITs with changes that go through a node, by their duration and by their failures. Any thread; no lock.
class CommitStatistics {
 public:
  // The longest duration in each bucket but the last.
  static constexpr std::array<uint64_t, 15> kBoundsUs = {250,    500,     1000,    2500,    5000,
                                                         10000,  25000,   50000,   100000,  250000,
                                                         500000, 1000000, 2500000, 5000000, 10000000};
  using Buckets = std::array<uint64_t, kBoundsUs.size() + 1>;

  void count(const Status& outcome, Clock::duration duration) {
    if (!outcome) {
      failures_[static_cast<size_t>(outcome.code())].fetch_add(1, std::memory_order_relaxed);
      return;
    }
    const auto us = static_cast<uint64_t>(duration / std::chrono::microseconds(1));
    const auto bucket = std::lower_bound(kBoundsUs.begin(), kBoundsUs.end(), us) - kBoundsUs.begin();
    buckets_[static_cast<size_t>(bucket)].fetch_add(1, std::memory_order_relaxed);
    total_us_.fetch_add(us, std::memory_order_relaxed);
  }

  // These two are of the COMMITs that succeeded.
  [[nodiscard]] Buckets buckets() const {
    Buckets counts{};
    std::copy(buckets_.begin(), buckets_.end(), counts.begin());
    return counts;
  }
  [[nodiscard]] uint64_t total_us() const { return total_us_; }
  [[nodiscard]] uint64_t failures(Code code) const { return failures_[static_cast<size_t>(code)]; }

 private:
  std::array<std::atomic<uint64_t>, kBoundsUs.size() + 1> buckets_{};
  std::atomic<uint64_t> total_us_{0};
  std::array<std::atomic<uint64_t>, static_cast<size_t>(Code::kPoisoned) + 1> failures_{};
};

class HostWriter final : public WriteAccess {
 public:
  HostWriter(DatabaseDirectory& databases, Replication& replication, LogApplier& applier, Database& database,
             const std::unique_ptr<LeaseClient>& lease_client)
      : databases_(databases),
        replication_(replication),
        applier_(applier),
        database_(database),
        lease_client_(lease_client),
        follower_tip_(databases, replication, database) {}

  [[nodiscard]] Database& database() { return database_; }
  [[nodiscard]] FollowerTip& follower_tip() { return follower_tip_; }
  [[nodiscard]] const std::string& name() const override { return database_.name(); }
  [[nodiscard]] uint64_t id() override { return database_.id(); }
  [[nodiscard]] bool is_dropped() override { return database_.is_dropped(); }
  [[nodiscard]] BlockingWriteLock& write_lock() override { return database_.write_lock(); }
  Result<WriteGrant> request_grant(Deadline deadline, int timeout_ms) override {
    return request_grant(deadline, timeout_ms, Need::kLockAndTip);
  }
  enum class Need : uint8_t {
    kLock,  // for a finished transaction, which reads nothing more: a follower need not catch up
    kLockAndTip,
  };
  Result<WriteGrant> request_grant(Deadline deadline, int timeout_ms, Need need);
  void claim(const WriteGrant& grant) override;
  void hand_back(std::shared_ptr<Lease> lease) override { lease_client_->hand_back(*this, std::move(lease)); }
  void release(WriteLock::Owner owner) override;
  void identify(sharing::Acquire& request) override;
  Result<uint64_t> outcome_after_drop(uint64_t name, uint64_t sent_after, Deadline deadline) override;
  // Cancels the lease that this node requested as a follower. Called with the write lock, once the node leads.
  void cancel_lease();
  // Waits until this node has applied the entry `index` of the database. False: it has not by `deadline`.
  bool wait_applied(uint64_t index, Deadline deadline);

 private:
  Result<WriteGrant> request_lease(Deadline deadline, int timeout_ms, Need need);
  void expect_entry(uint64_t index);
  bool catch_up(Lease& lease, uint64_t newest, Deadline deadline);
  Result<sharing::Grant> await_as_follower(Lease& lease, Deadline deadline);

  DatabaseDirectory& databases_;
  Replication& replication_;
  LogApplier& applier_;
  Database& database_;
  const SharedDatabase owned_ = database_.shared_from_this();
  const std::unique_ptr<LeaseClient>& lease_client_;
  FollowerTip follower_tip_;
  std::atomic<bool> has_requested_{false};  // there may be an offer
  // The entry that this node lacked when it released a lease unused, and how often in a row it did so.
  std::atomic<uint64_t> lacked_{0};
  std::atomic<int> misses_{0};
};

class HostAccess final : public NodeAccess {
 public:
  explicit HostAccess(NodeStorage& storage) : storage_(storage) {}

  // Lets this node write as a follower. `leader` reaches whoever leads, which may be this node by the time
  // of a COMMIT. `idle`: see LeaseState. Called before the first connection.
  void lease_from(Dialer& leader, Clock::duration idle);
  // Called by a host that takes over guests. On a follower, their interrupted transactions go first.
  void expect_guests();
  // Called by a host that resigns: its connections move to `guest`.
  void supersede(NodeAccess& guest) { successor_ = &guest; }
  // Called before the directory's lock is released.
  void note_release();
  // True if this node leads or may request a lease, even during the failover grace.
  [[nodiscard]] bool can_write(bool may_lease);
  [[nodiscard]] NodeStorage& storage() { return storage_; }
  [[nodiscard]] DatabaseDirectory& databases() { return databases_; }
  // Returns the one writer of `database`, which ends with its last owner.
  [[nodiscard]] std::shared_ptr<HostWriter> writer(Database& database);
  [[nodiscard]] CommitStatistics& statistics() { return statistics_; }

  Result<DatabaseAccess> access_id(const std::string& name, uint64_t id, int timeout_ms) override;
  std::shared_ptr<WriteAccess> find_writer(const WriteAccess* address) override;
  [[nodiscard]] const std::string& directory() const override { return databases_.paths().directory; }
  bool knows(const std::string& name) override { return databases_.knows(name); }
  FrameList frame_list() override;
  [[nodiscard]] const LockTimings& timings() const override { return databases_.timings(); }
  Checks& checks() override { return databases_.checks(); }
  AppThreads& app_threads() override { return app_threads_; }
  NodeAccess* successor() override { return successor_; }
  bool is_retired() override { return is_released_ && successor_ != nullptr; }
  bool leads_here() override { return replication_.leadership().write_term() != 0; }
  bool is_writable(bool may_lease) override;
  Status become_writable(bool may_lease, int timeout_ms, const BusyHandler& busy_handler,
                         const Cancel& is_cancelled = {}) override;
  void await_leader(Deadline deadline) override { replication_.leadership().await_leader(deadline); }
  Status commit(std::span<CommitPart> parts, const CommitTerms& terms) override;
  Status read_barrier(Deadline deadline, const Cancel& is_cancelled = {}) override;
  codec::ReadLease* hosted_read_lease() override { return replication_.replicator().read_lease(); }
  void await_readers(uint64_t index) override { replication_.replicator().await_readers(index); }
  // Does the same for the entry of a transaction that is committed.
  void await_readers_of(std::span<const CommitPart> parts);
  Status checkpoint(Deadline deadline, const BusyHandler& busy_handler) override;
  void update_file(const std::string& name, FileUpdate cause, int timeout_ms) override;

 private:
  [[nodiscard]] bool can_lease(NodeState node_state) const;
  Status refuse_write(NodeState node_state);
  Status commit_anywhere(std::span<CommitPart> parts, const CommitTerms& terms);
  bool find_in_own_log(CommitPart& part, const CommitTerms& terms);
  Status commit_pages(std::span<CommitPart> parts, const CommitTerms& terms);
  Status commit_here(std::span<CommitPart> parts, const CommitTerms& terms);

  NodeStorage& storage_;
  DatabaseDirectory& databases_ = storage_.databases();
  Replication& replication_ = storage_.replication();
  AppThreads app_threads_;
  CommitStatistics statistics_;
  std::atomic<Deadline> expects_guests_until_{Deadline::min()};
  std::atomic<NodeAccess*> successor_{nullptr};
  std::atomic<bool> is_released_{false};
  Mutex mutex_;
  WeakMap<Database*, HostWriter> writers_ DQLITE_GUARDED_BY(mutex_);
  std::unique_ptr<LeaseClient> lease_client_;  // null: a follower refuses writes
};

}  // namespace dqlite::vfs
