// The link that all mappings of one host generation share in a guest. The host keeps their snapshots as long as it is
// open. Any thread.
#pragma once

#include <memory>
#include <vector>

#include "codec/base/mutex.h"
#include "vfs/link/link.h"

namespace dqlite::vfs {

class ReadLink {
 public:
  explicit ReadLink(std::shared_ptr<Link> link) : link_(std::move(link)) {}

  [[nodiscard]] uint64_t generation() const { return link_->peer; }
  bool wait_ended(Deadline deadline) { return link_->wait_ended(deadline); }
  void shut_down() { link_->shut_down(); }
  // kTimeout: the host is gone or silent.
  Result<sharing::Done> call(const auto& request, Deadline deadline,
                             std::vector<HeldDescriptor>& descriptors) {
    MutexLock lock(mutex_);
    if (!skip_late_answer(deadline)) return Status::unexplained(Code::kTimeout);
    queue_releases();
    (void)link_->send(request, deadline);  // a refusal may be there to read
    is_answer_due_ = true;
    const Result<sharing::Frame> frame = link_->receive(deadline);
    if (!frame) return Status::unexplained(Code::kTimeout);
    is_answer_due_ = false;
    descriptors = link_->take_descriptors();
    return sharing::decode<sharing::Done>(*frame);
  }
  // Tells the host with the next call, or at `send_releases`, that a mapping has ended. Neither of the two blocks.
  void release(uint64_t mapping) noexcept;
  void send_releases();

 private:
  // Returns false if the answer to an earlier call is still due at `deadline`.
  bool skip_late_answer(Deadline deadline) DQLITE_REQUIRES(mutex_);
  // Returns false if there were none.
  bool queue_releases() DQLITE_REQUIRES(mutex_);

  const std::shared_ptr<Link> link_;
  Mutex mutex_;  // held over a call
  bool is_answer_due_ DQLITE_GUARDED_BY(mutex_) = false;
  Mutex releasing_;
  std::vector<uint64_t> released_ DQLITE_GUARDED_BY(releasing_);
};

}  // namespace dqlite::vfs
