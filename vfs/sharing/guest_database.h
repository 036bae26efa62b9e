// One database in a guest: the write lock of its threads, and the host generation that its snapshots read.
//
// A new host may know less than the last one had shown, until the cluster has confirmed its log. So snapshots
// begin in the old memory, which nobody changes, until the new one has at least as much: reads neither pause
// nor go back [G11]. Nothing newer can be missed meanwhile, since every snapshot checks the
// generation first [G59]. It ends with its last user, and so do its mappings. Any thread; the mutex
// is not held over a message.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "vfs/sharing/guest_node.h"
#include "vfs/sharing/mapping.h"

namespace dqlite::vfs {

class GuestDatabase final : public WriteAccess {
 public:
  GuestDatabase(GuestNode& node, std::string name, std::shared_ptr<Mapping> mapping)
      : node_(node),
        name_(std::move(name)),
        write_lock_(node.timings(), node.checks()),
        shown_(mapping),
        newest_(std::move(mapping)) {}

  [[nodiscard]] const std::string& name() const override { return name_; }
  [[nodiscard]] uint64_t id() override;
  [[nodiscard]] bool is_dropped() override;
  [[nodiscard]] BlockingWriteLock& write_lock() override { return write_lock_; }
  [[nodiscard]] bool has_long_queue() override { return newest()->published().has_long_queue; }
  Result<WriteGrant> request_grant(Deadline deadline, int timeout_ms) override;
  void claim(const WriteGrant& grant) override { node_.lease_client().claim(grant.lease); }
  void hand_back(std::shared_ptr<Lease> lease) override {
    node_.lease_client().hand_back(*this, std::move(lease));
  }
  void release(WriteLock::Owner owner) override;
  void identify(sharing::Acquire& request) override;
  Result<uint64_t> outcome_after_drop(uint64_t name, uint64_t sent_after, Deadline deadline) override;

  // Returns where the next snapshot begins. Waits for a new host that does not answer, but only once.
  std::shared_ptr<Mapping> mapping(int timeout_ms);
  // False if the mapped file was deleted, or another file has taken its path.
  [[nodiscard]] bool has_file_at(const std::string& path);
  // Returns why the memory of a host that answers cannot be read. The old one may lack its commits.
  Status refusal();
  // See Leadership::wait_timed_out.
  bool wait_timed_out(int timeout_ms, const Cancel& is_cancelled);
  // Maps a new generation ahead of the connections, and frees old ones. False: there is more to do later.
  bool follow(const std::shared_ptr<ReadLink>& link);

  // Asks the host about this database: see GuestNode::wait.
  Status wait(sharing::Wait::What what, Deadline deadline);
  // True if the host frees its side of a mapping that has ended.
  [[nodiscard]] bool is_cheap() { return newest()->published().is_cheap; }
  void teach(WritePredictor& other);
  void stop_guarding();
  // Frees all memory. Called when no connection is left, and none can come.
  void discard();

 private:
  std::shared_ptr<Mapping> newest();
  void read_identity() DQLITE_REQUIRES(mutex_);
  Status renew(const std::shared_ptr<Mapping>& outdated, Deadline deadline);
  std::shared_ptr<Mapping> move_on();
  Status wait_caught_up(const std::shared_ptr<Mapping>& known, int timeout_ms,
                        const Cancel& is_cancelled = {});

  GuestNode& node_;
  const std::string name_;
  BlockingWriteLock write_lock_;
  std::atomic<uint64_t> silent_at_{
      UINT64_MAX};  // GuestNode::answer_count before the last wait that timed out
  Mutex mutex_;
  std::shared_ptr<Mapping> shown_ DQLITE_GUARDED_BY(mutex_);
  std::shared_ptr<Mapping> newest_ DQLITE_GUARDED_BY(mutex_);
  std::vector<std::weak_ptr<Mapping>> superseded_ DQLITE_GUARDED_BY(mutex_);
  uint64_t id_ DQLITE_GUARDED_BY(mutex_) = 0;
  bool is_dropped_ DQLITE_GUARDED_BY(mutex_) = false;
  Status refusal_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
