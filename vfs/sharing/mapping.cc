#include "vfs/sharing/mapping.h"

#include <algorithm>
#include <new>
#include <utility>

#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/access/database_identity.h"
#include "vfs/database/dropped_error.h"
#include "vfs/file/page_cache.h"

namespace dqlite::vfs {
namespace {

// How often a wait for a commit checks whether there is another host.
constexpr std::chrono::milliseconds kHostCheckInterval{20};
constexpr uint64_t kPageNumbersAtOnce = 1 << 20;
// The number of all guests' files in the PageCache. The hash tells their pages apart.
constexpr uint64_t kGuestFiles = UINT64_MAX;

Status too_many_open_files(const std::string& what) {
  return {Code::kFull,
          "cannot open " + what + ": too many open files; close some files or raise the limit (ulimit -n)"};
}

Status host_is_too_old(const std::string& directory) {
  return {Code::kRefused,
          "dqlite version too old: the process that runs the node of " + directory +
              " has no read leases, so reads could be stale; upgrade its dqlite library, and restart it"};
}

uint64_t next_first_epoch() {
  static std::atomic<uint64_t> count{0};
  return ++count << 32;
}

}  // namespace

void ReadLink::release(uint64_t mapping) noexcept {
  try {
    MutexLock lock(releasing_);
    released_.push_back(mapping);
  } catch (const std::bad_alloc&) {
    // The host keeps the mapping until the link ends.
  }
}

void ReadLink::send_releases() {
  if (!mutex_.try_lock()) return;
  const MutexLock lock(mutex_, std::adopt_lock);
  if (skip_late_answer(Clock::now()) && queue_releases()) (void)link_->flush(Clock::now());
}

Status ReadLink::map_read_lease(Deadline deadline) {
  if (read_lease() != nullptr) return Status::ok();

  const Deadline asked_at = boot_time();
  std::vector<HeldDescriptor> descriptors;
  DQLITE_TRY_VALUE(const sharing::Done done, call(sharing::MapReadLease{}, deadline, descriptors));
  if (descriptors.size() != 1) return too_many_open_files("the node's read lease");

  const Deadline answered_at{std::chrono::nanoseconds(done.boot_time_ns)};
  DQLITE_TRY_VALUE(std::unique_ptr<SharedReadLease> mapped,
                   SharedReadLease::map(descriptors[0], answered_at - asked_at));

  const MutexLock lock(mutex_);
  if (owned_lease_ == nullptr) owned_lease_ = std::move(mapped);
  read_lease_.store(owned_lease_.get());
  return Status::ok();
}

bool ReadLink::queue_releases() {
  MutexLock lock(releasing_);
  for (const uint64_t mapping : released_) link_->queue(sharing::Release{mapping});
  return !std::exchange(released_, {}).empty();
}

bool ReadLink::skip_late_answer(Deadline deadline) {
  if (!is_answer_due_) return true;
  const Result<sharing::Frame> frame = link_->receive(deadline);
  if (!frame) return false;
  is_answer_due_ = false;
  const Result<sharing::Done> done = sharing::decode<sharing::Done>(*frame);
  if (!link_->take_descriptors().empty() && done) release(done->number);  // the answer to a Map
  return true;
}

Mapping::Mapping(Dialer& host, std::shared_ptr<ReadLink> link, SharedMemory memory, SharedMemory slots)
    : host_(host),
      link_(std::move(link)),
      memory_(std::move(memory)),
      slots_(std::move(slots)),
      published_(memory_.as<Published>()),
      first_epoch_(next_first_epoch()) {}

Result<std::shared_ptr<Mapping>> Mapping::open(Dialer& host, const std::shared_ptr<ReadLink>& link,
                                               Files& files, const std::string& directory,
                                               const std::string& name, uint64_t id, Deadline deadline,
                                               const Mapping* outdated) {
  std::vector<HeldDescriptor> descriptors;
  DQLITE_TRY_VALUE(const sharing::Done done,
                   link->call(sharing::Map{name, id_to_send(id)}, deadline, descriptors));
  if (done.boot_time_ns == 0) {
    link->release(done.number);
    return host_is_too_old(directory);
  }

  Result<std::shared_ptr<Mapping>> mapping = map(host, link, files, directory, name, descriptors, outdated);
  if (!mapping) {
    link->release(done.number);
    return mapping;
  }
  (*mapping)->number_ = done.number;
  descriptors.clear();
  DQLITE_TRY(link->map_read_lease(deadline));

  (*mapping)->is_caught_up = !done.bytes.empty();
  (*mapping)->may_be_behind = done.bytes.empty();
  (*mapping)->may_lack_state = done.bytes.empty() || done.bytes[0] != 0;
  return mapping;
}

Result<std::shared_ptr<Mapping>> Mapping::map(Dialer& host, const std::shared_ptr<ReadLink>& link,
                                              Files& files, const std::string& directory,
                                              const std::string& name,
                                              const std::vector<HeldDescriptor>& descriptors,
                                              const Mapping* outdated) {
  if (descriptors.size() != 2) return too_many_open_files(name);
  DQLITE_TRY_VALUE(SharedMemory memory,
                   SharedMemory::map(descriptors[0], Published::kHeadBytes, Published::kWritableBytes));
  DQLITE_TRY_VALUE(SharedMemory slots, SharedMemory::map(descriptors[1], sizeof(ReaderSlots)));

  // The open file is safe to read even if the host has replaced it, because a page without the published hash is asked for.
  const bool keeps_file = outdated != nullptr && !host.shares_paths();
  Result<std::shared_ptr<DataFile>> file =
      keeps_file ? outdated->file_ : files.open_database(directory + "/" + name, false);
  if (!file && memory.as<Published>().is_dropped) return dropped_error(name);
  DQLITE_TRY(file);
  DQLITE_TRY((*file)->lock(kGuestByte, 1, LockKind::kRead));
  auto mapping = std::make_shared<Mapping>(host, link, std::move(memory), std::move(slots));
  mapping->name_ = name;
  mapping->file_ = std::move(*file);
  return mapping;
}

Mapping::Slot Mapping::take_slot(const std::shared_ptr<Mapping>& mapping) {
  MutexLock lock(mapping->mutex_);
  std::vector<bool>& is_taken = mapping->is_taken_;
  const auto free =
      static_cast<size_t>(std::find(is_taken.begin(), is_taken.end(), false) - is_taken.begin());
  if (free == ReaderSlots::kSlots) throw std::bad_alloc();
  is_taken.resize(std::max(is_taken.size(), free + 1));
  is_taken[free] = true;
  ReaderSlots& all = mapping->slots_.as<ReaderSlots>();
  all.used = static_cast<uint32_t>(is_taken.size());
  return {&all.slots[free], FreeSlot{mapping}};
}

void Mapping::FreeSlot::operator()(ReaderSlot* slot) const {
  slot->active = false;
  MutexLock lock(mapping->mutex_);
  mapping->is_taken_[static_cast<size_t>(slot - mapping->slots_.as<ReaderSlots>().slots.data())] = false;
}

PublishedState Mapping::state() const {
  for (;;) {
    const uint64_t number = published_.number;
    const PublishedState state = published_.states[number % Published::kStates];
    std::atomic_thread_fence(std::memory_order_acquire);
    if (published_.number - number < Published::kStates - 1) return state;
  }
}

bool Mapping::wait_until(Deadline deadline, const std::function<bool(const PublishedState&)>& condition) {
  std::atomic<uint32_t>& is_awaited = published_.writable.is_awaited;
  while (!condition(state())) {
    if (!is_current() || published_.is_dropped || Clock::now() >= deadline) return false;
    const uint32_t token = SharedMemory::prepare_wait(is_awaited);
    if (!condition(state()))
      SharedMemory::wait(is_awaited, token, std::min(deadline, Clock::now() + kHostCheckInterval));
  }
  return true;
}

bool Mapping::hold(ReaderSlot& slot, const PublishedState& state, uint64_t sequence) const {
  slot.writes.store(false, std::memory_order_relaxed);
  slot.discards.store(state.discards, std::memory_order_relaxed);
  slot.committed.store(state.newest.sequence, std::memory_order_relaxed);
  slot.backfill.store(state.backfill, std::memory_order_relaxed);
  slot.sequence.store(sequence, std::memory_order_relaxed);
  slot.file_version.store(state.file_version, std::memory_order_relaxed);
  slot.active = true;
  return published_.number == state.number && !is_superseded;
}

// Called after the copy.
bool Mapping::is_in_ring(uint64_t sequence, size_t ring_size) const {
  std::atomic_thread_fence(std::memory_order_acquire);
  return published_.high_water < sequence + ring_size;
}

Status Mapping::check_valid(const ReaderSlot& slot, uint64_t sequence) const {
  return sequence <= published_.valid_until(slot.discards, slot.committed) ? Status::ok() : lost();
}

Status Mapping::lost() const {
  return {Code::kBusy, "read snapshot lost: the process that ran the node exited, or its copy of " + name_ +
                           " was replaced; retry the read"};
}

Result<sharing::Done> Mapping::ask(sharing::Read request, int timeout_ms) {
  request.mapping = number_;
  std::vector<HeldDescriptor> none;
  Result<sharing::Done> done =
      link_->call(request, Clock::now() + std::chrono::milliseconds(timeout_ms), none);
  if (published_.is_retired != 0) return lost();
  if (done.status().code() != Code::kTimeout) return done;
  return link_->wait_ended(Clock::now()) ? lost() : Status(Code::kBusy, host_.silence());
}

bool Mapping::ring_page_numbers(uint64_t from, uint64_t to, std::vector<uint32_t>& out) const {
  if (from >= to) return true;
  if (!is_in_ring(from + 1, Published::kFrames)) return false;
  out.resize(to - from);
  for (size_t i = 0; i < out.size(); i++)
    out[i] = published_.page_numbers[(from + 1 + i) % Published::kFrames].load(std::memory_order_relaxed);
  return is_in_ring(from + 1, Published::kFrames);
}

Status Mapping::page_numbers(const ReaderSlot& slot, uint64_t from, uint64_t to, std::vector<uint32_t>& out,
                             int timeout_ms) {
  if (ring_page_numbers(from, to, out)) return check_valid(slot, to);
  for (out.clear(); from < to; from += kPageNumbersAtOnce) {
    const uint64_t end = std::min(to, from + kPageNumbersAtOnce);
    DQLITE_TRY_VALUE(const sharing::Done done,
                     ask({.what = sharing::Read::kPageNumbers, .from = from, .to = end}, timeout_ms));
    if (done.bytes.size() != (end - from) * sizeof(uint32_t)) return lost();
    for (codec::Reader reader(done.bytes); !reader.finished();) out.push_back(reader.u32());
  }
  return check_valid(slot, to);
}

// Returns at least one frame.
Result<std::vector<PageImage>> Mapping::ask_frames(const ReaderSlot& slot, const sharing::Read& request,
                                                   uint32_t page_size, int timeout_ms) {
  DQLITE_TRY_VALUE(sharing::Done done, ask(request, timeout_ms));
  if (done.bytes.size() < page_size) done.bytes.resize(page_size);

  std::vector<PageImage> frames;
  codec::Reader reader(done.bytes);
  for (auto number = static_cast<uint32_t>(done.number);; number = reader.u32()) {
    const ByteView page = reader.raw(page_size);
    frames.emplace_back(number, std::make_shared<const Bytes>(page.begin(), page.end()));
    if (reader.remaining() < sizeof(number) + page_size) break;
  }

  DQLITE_TRY(check_valid(slot, request.to + frames.size() - 1));
  return frames;
}

Result<PageImage> Mapping::frame(FrameRun& run, const ReaderSlot& slot, uint64_t sequence, uint32_t page_size,
                                 int timeout_ms) {
  if (published_.has_content[sequence % Published::kFrames] && memory_.size() >= sizeof(Published)) {
    const uint8_t* ring_page = published_.ring_page(sequence, page_size);
    PageImage frame(published_.page_numbers[sequence % Published::kFrames],
                    std::make_shared<const Bytes>(ring_page, ring_page + page_size));
    if (is_in_ring(sequence, Published::ring_pages(page_size))) {
      DQLITE_TRY(check_valid(slot, sequence));
      return frame;
    }
  }

  const uint64_t epoch = first_epoch_ + slot.discards;
  if (const PageImage* fetched = run.find(epoch, sequence)) return *fetched;

  const uint64_t committed = std::min(slot.committed.load(), slot.sequence.load());
  const uint64_t last = std::min(sequence + run.frames_to_follow(sequence, page_size), committed);
  const auto following = static_cast<uint32_t>(std::max(last, sequence) - sequence);
  DQLITE_TRY_VALUE(std::vector<PageImage> frames,
                   ask_frames(slot, {.what = sharing::Read::kFrame, .page = following, .to = sequence},
                              page_size, timeout_ms));

  PageImage asked = frames.front();
  if (sequence <= committed && asked.number != 0) run.assign(epoch, sequence, std::move(frames));
  return asked;
}

Result<PageImage> Mapping::newest_frame(const ReaderSlot& slot, uint32_t page_number, uint64_t until,
                                        uint32_t page_size, int timeout_ms) {
  const uint64_t backfill = slot.backfill;
  uint64_t sequence = until;
  while (sequence > backfill && until - sequence < Published::kFrames &&
         published_.page_numbers[sequence % Published::kFrames].load(std::memory_order_relaxed) !=
             page_number)
    sequence--;
  if (!is_in_ring(sequence, Published::kFrames)) {
    DQLITE_TRY_VALUE(const std::vector<PageImage> frames,
                     ask_frames(slot, {0, sharing::Read::kNewestFrame, page_number, backfill, until},
                                page_size, timeout_ms));
    return frames.front();
  }
  DQLITE_TRY(check_valid(slot, until));
  if (sequence <= backfill) return PageImage();
  FrameRun single;
  Result<PageImage> found = frame(single, slot, sequence, page_size, timeout_ms);
  return found && found->number == 0 ? lost() : found;
}

// Returns nothing if a later checkpoint has written the page, or the shared memory has no room for its hash.
std::optional<uint64_t> Mapping::hash_in_file(const ReaderSlot& slot, uint32_t page_number) {
  const std::span<PublishedFilePage> pages = memory_.after<Published, PublishedFilePage>();
  if (page_number >= pages.size()) return std::nullopt;
  const uint64_t hash = pages[page_number].hash;
  return pages[page_number].written_at > slot.backfill ? std::nullopt : std::optional(hash);
}

SharedPage Mapping::cached_page(const ReaderSlot& slot, uint32_t page_number) {
  const uint64_t hash = hash_in_file(slot, page_number).value_or(0);
  return hash == 0 ? nullptr : PageCache::shared().find(kGuestFiles, page_number, hash);
}

bool Mapping::read_checked(uint32_t page_number, uint64_t hash, std::span<uint8_t> out) {
  PageCache& cache = PageCache::shared();
  if (hash != 0 && cache.read(kGuestFiles, page_number, hash, out)) return true;
  const Result<size_t> got = file_->read(uint64_t{page_number - 1} * out.size(), out);
  if (!got || *got != out.size()) return false;
  if (page_number == 1) codec::make_canonical_page1(out);
  if (codec::page_hash(page_number, out) != hash) return false;
  cache.missed(kGuestFiles, page_number, hash, out);
  return true;
}

bool Mapping::read_ahead(ReadAhead& ahead, const ReaderSlot& slot, uint32_t page_number,
                         std::span<uint8_t> out) {
  const std::optional<uint64_t> hash = hash_in_file(slot, page_number);
  return hash && ahead.read(*file_, kGuestFiles, page_number, *hash, out);
}

Status Mapping::ask_file(uint64_t file_version, uint32_t page_number, std::span<uint8_t> out,
                         int timeout_ms) {
  DQLITE_TRY_VALUE(const sharing::Done done,
                   ask({0, sharing::Read::kFilePage, page_number, 0, file_version}, timeout_ms));
  if (done.bytes.size() != out.size()) return lost();
  std::copy(done.bytes.begin(), done.bytes.end(), out.begin());
  return Status::ok();
}

Status Mapping::read_file(const ReaderSlot& slot, uint32_t page_number, std::span<uint8_t> out,
                          int timeout_ms) {
  const std::optional<uint64_t> hash = hash_in_file(slot, page_number);
  if (hash && read_checked(page_number, *hash, out)) return Status::ok();
  Status asked = ask_file(slot.file_version, page_number, out, timeout_ms);
  if (asked || !hash) return asked;
  mutex_.lock();
  const std::shared_ptr<Slot> pin = pin_;
  mutex_.unlock();
  const bool is_kept = pin != nullptr && pin->get_deleter().mapping->ask_file((*pin)->file_version,
                                                                              page_number, out, timeout_ms);
  return is_kept && codec::page_hash(page_number, out) == *hash ? Status::ok() : asked;
}

void Mapping::pin_file_in(const std::shared_ptr<Mapping>& next) {
  auto pin = std::make_shared<Slot>(take_slot(next));
  for (PublishedState state = next->state(); !next->hold(**pin, state, state.backfill);)
    state = next->state();
  MutexLock lock(mutex_);
  pin_.swap(pin);
}

bool Mapping::discard() {
  std::shared_ptr<Slot> pin;  // freed after the mutex is released
  MutexLock lock(mutex_);
  const auto slots = std::span(slots_.as<ReaderSlots>().slots).first(is_taken_.size());
  if (std::any_of(slots.begin(), slots.end(), [](const ReaderSlot& slot) { return slot.active.load(); }))
    return false;
  pin.swap(pin_);
  memory_.discard(Published::kHeadBytes);
  return true;
}

}  // namespace dqlite::vfs
