// A guest's view of one database in one host generation: the shared memory (shared_layout.h), the database
// file, and the link on which it asks for the rest. All that needs no message continues when the host has ended.
// Any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "vfs/file/read_ahead.h"
#include "vfs/link/link.h"
#include "vfs/link/link_pool.h"
#include "vfs/os/files.h"
#include "vfs/sharing/frame_run.h"
#include "vfs/sharing/shared_layout.h"
#include "vfs/sharing/shared_memory.h"
#include "vfs/sharing/shared_read_lease.h"

namespace dqlite::vfs {

// The link that all mappings of one host generation share in a guest. The host keeps their snapshots as long as it is
// open. Any thread.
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

  // Maps the read lease of this link's host, unless that is done.
  Status map_read_lease(Deadline deadline);
  // Null until then.
  [[nodiscard]] SharedReadLease* read_lease() const { return read_lease_.load(); }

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
  std::unique_ptr<SharedReadLease> owned_lease_ DQLITE_GUARDED_BY(mutex_);
  std::atomic<SharedReadLease*> read_lease_{nullptr};
};

class Mapping {
 public:
  // A slot of this guest, which is free again when the object is destroyed.
  struct FreeSlot {
    std::shared_ptr<Mapping> mapping;
    void operator()(ReaderSlot* slot) const;
  };
  using Slot = std::unique_ptr<ReaderSlot, FreeSlot>;
  // Throws std::bad_alloc if there is none left.
  static Slot take_slot(const std::shared_ptr<Mapping>& mapping);

  // `outdated`: null, or the mapping that the new one replaces.
  static Result<std::shared_ptr<Mapping>> open(Dialer& host, const std::shared_ptr<ReadLink>& link,
                                               Files& files, const std::string& directory,
                                               const std::string& name, uint64_t id, Deadline deadline,
                                               const Mapping* outdated);
  Mapping(Dialer& host, std::shared_ptr<ReadLink> link, SharedMemory memory, SharedMemory slots);
  ~Mapping() { link_->release(number_); }
  Mapping(const Mapping&) = delete;
  Mapping& operator=(const Mapping&) = delete;

  [[nodiscard]] Published& published() const { return published_; }
  [[nodiscard]] const std::shared_ptr<ReadLink>& link() const { return link_; }
  [[nodiscard]] DataFile& file() const { return *file_; }
  // True if pages must be asked for (Published::kHeadBytes). Such a mapping is of no use without its host.
  [[nodiscard]] bool needs_host() const { return needs_host_; }
  // True if nothing newer can have been committed on this node than is shown here. Cheap, unless `needs_host`.
  [[nodiscard]] bool is_current() const {
    return !is_superseded && published_.is_retired == 0 && link_->generation() == host_.peer() &&
           !(needs_host_ && link_->wait_ended(Clock::now()));
  }
  // No other mapping of this process has an epoch near this one [G9].
  [[nodiscard]] uint64_t first_epoch() const { return first_epoch_; }

  [[nodiscard]] PublishedState state() const;
  // Waits for commits and discards. False at `deadline`, and when nothing will change here any more.
  bool wait_until(Deadline deadline, const std::function<bool(const PublishedState&)>& condition);
  // Lets `slot` hold the frames of `state` up to `sequence`. False: there is a newer state.
  bool hold(ReaderSlot& slot, const PublishedState& state, uint64_t sequence) const;

  // These read for the snapshot of `slot`: see StateAccess. kBusy: it is lost.
  Status page_numbers(const ReaderSlot& slot, uint64_t from, uint64_t to, std::vector<uint32_t>& out,
                      int timeout_ms);
  Result<PageImage> frame(FrameRun& run, const ReaderSlot& slot, uint64_t sequence, uint32_t page_size,
                          int timeout_ms);
  Result<PageImage> newest_frame(const ReaderSlot& slot, uint32_t page_number, uint64_t until,
                                 uint32_t page_size, int timeout_ms);
  Status read_file(const ReaderSlot& slot, uint32_t page_number, std::span<uint8_t> out, int timeout_ms);
  // Returns false if `read_file` is needed.
  bool read_ahead(ReadAhead& ahead, const ReaderSlot& slot, uint32_t page_number, std::span<uint8_t> out);
  SharedPage cached_page(const ReaderSlot& slot, uint32_t page_number);
  // Like `page_numbers`, without a message.
  bool ring_page_numbers(uint64_t from, uint64_t to, std::vector<uint32_t>& out) const;

  // Has the next host keep the file as it is, for the snapshots that are open here [G8].
  void pin_file_in(const std::shared_ptr<Mapping>& next);
  // Frees the memory of a superseded mapping, even if idle connections still refer to it [G64]. False: a
  // snapshot is open.
  bool discard();

  std::atomic<bool> is_superseded{false};  // no snapshot begins here any more
  std::atomic<bool> may_lack_state{
      false};  // the host must be asked before pages are read (Replication::has_state)
  std::atomic<bool> is_caught_up{false};  // the host has all that the node ever acknowledged [A2]
  std::atomic<bool> may_be_behind{true};  // reads wait for that, since no earlier host generation was mapped

 private:
  [[nodiscard]] bool is_in_ring(uint64_t sequence, size_t ring_size) const;
  [[nodiscard]] Status check_valid(const ReaderSlot& slot, uint64_t sequence) const;
  [[nodiscard]] Status lost() const;
  Result<sharing::Done> ask(sharing::Read request, int timeout_ms);
  Result<std::vector<PageImage>> ask_frames(const ReaderSlot& slot, const sharing::Read& request,
                                            uint32_t page_size, int timeout_ms);
  Status ask_file(uint64_t file_version, uint32_t page_number, std::span<uint8_t> out, int timeout_ms);
  static Result<std::shared_ptr<Mapping>> map(Dialer& host, const std::shared_ptr<ReadLink>& link,
                                              Files& files, const std::string& directory,
                                              const std::string& name,
                                              const std::vector<HeldDescriptor>& descriptors,
                                              const Mapping* outdated);
  std::optional<uint64_t> hash_in_file(const ReaderSlot& slot, uint32_t page_number);
  bool read_checked(uint32_t page_number, uint64_t hash, std::span<uint8_t> out);

  Dialer& host_;
  const std::shared_ptr<ReadLink> link_;
  SharedMemory memory_;
  const SharedMemory slots_;
  Published& published_;
  const uint64_t first_epoch_;
  const bool needs_host_ = memory_.size() <= sizeof(Published);
  uint64_t number_ = 0;  // at the host
  std::string name_;
  std::shared_ptr<DataFile> file_;
  Mutex mutex_;
  std::vector<bool> is_taken_ DQLITE_GUARDED_BY(mutex_);
  std::shared_ptr<Slot> pin_ DQLITE_GUARDED_BY(mutex_);  // in the next mapping
};

}  // namespace dqlite::vfs
