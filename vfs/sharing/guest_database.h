// One database in a guest: the write lock of its threads, and the host generation that its snapshots read.
//
// A new host may know less than the last one had shown, until the cluster has confirmed its log. So snapshots
// begin in the old memory, which nobody changes, until the new one has at least as much: reads neither pause
// nor go back [G11]. Nothing newer can be missed meanwhile, since every snapshot checks the
// generation first [G59]. Any thread; the mutex is not held over a message.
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
  [[nodiscard]] BlockingWriteLock& write_lock() override { return write_lock_; }
  Result<WriteGrant> request_grant(Deadline deadline, int timeout_ms) override;
  void claim(const WriteGrant& grant) override { node_.lease_client().claim(grant.lease); }
  void release(WriteLock::Owner owner) override;

  // Returns where the next snapshot begins. Waits for a new host that does not answer, but only once.
  std::shared_ptr<Mapping> mapping(int timeout_ms);
  // Returns why the memory of a host that answers cannot be read. The old one may lack its commits.
  Status refusal();
  // See DatabaseSet::wait_timed_out.
  bool wait_timed_out(int timeout_ms);
  // Maps a new generation ahead of the connections, and frees old ones. False: there is more to do later.
  bool follow(const std::shared_ptr<ReadLink>& link);

  void teach(WritePredictor& other);
  void stop_guarding();
  // Frees all memory. Called when no connection is left, and none can come.
  void discard();

 private:
  std::shared_ptr<Mapping> newest();
  Status renew(const std::shared_ptr<Mapping>& outdated, Deadline deadline);
  std::shared_ptr<Mapping> move_on();
  Status wait_caught_up(const std::shared_ptr<Mapping>& known, int timeout_ms);

  GuestNode& node_;
  const std::string name_;
  BlockingWriteLock write_lock_;
  std::atomic<uint64_t> silent_at_{
      UINT64_MAX};  // GuestNode::answer_count before the last wait that timed out
  Mutex mutex_;
  std::shared_ptr<Mapping> shown_ DQLITE_GUARDED_BY(mutex_);
  std::shared_ptr<Mapping> newest_ DQLITE_GUARDED_BY(mutex_);
  std::vector<std::weak_ptr<Mapping>> superseded_ DQLITE_GUARDED_BY(mutex_);
  Status refusal_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
