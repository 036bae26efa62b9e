#include "vfs/sharing/publisher.h"

#include <fcntl.h>
#include <sys/resource.h>

#include <algorithm>
#include <cstring>
#include <new>

#include "codec/base/system/address_space.h"
#include "codec/base/system/memory_budget.h"

namespace dqlite::vfs {
namespace {

// Room for pages that the file may gain. Those beyond it are read by message.
constexpr size_t kFileGrowth = 1 << 20;
constexpr size_t kFileGrowthUnderLimit = 1 << 16;

// From this size on, filling the table of PublishedFilePages costs the host more than all else that a short guest needs.
constexpr uint32_t kLargeFilePages = 1 << 15;

// Limits of what this process spends on databases that guests keep mapped for later (RecentDatabases). Each guest of each
// database takes one of the 65,530 mappings that Linux allows by default.
constexpr size_t kMostCheapPublishers = 1024;
constexpr size_t kMostCheapGuests = 16384;
constexpr size_t kMostCheapRingBytes = 512 << 20;
std::atomic<size_t> publishers_of_process{0};
std::atomic<size_t> guests_of_process{0};

// The rings of busy databases keep their memory up to this total, because each new page of memory costs a page fault.
constexpr size_t kBusyRingBytes = 2 * Published::kFrameBytes;
// With so few databases, idle ones keep theirs too. Otherwise a burst of commits after each pause is 12 % slower.
constexpr size_t kMostKeptIdleRings = 4;
std::atomic<size_t> ring_bytes_of_process{0};

// True if the memory is a file on a disk (SharedMemory::create), which cannot be sealed.
bool is_file(const HeldDescriptor& memory) {
  const int seals = ::fcntl(memory.number(), F_GET_SEALS);
  return seals < 0 || (seals & F_SEAL_SHRINK) == 0;
}

// Each publisher takes a descriptor and address space. A file takes disk space, too.
size_t most_cheap_publishers(const HeldDescriptor& memory) {
  rlimit descriptors{};
  if (is_file(memory) || base::address_space_limit() || ::getrlimit(RLIMIT_NOFILE, &descriptors) != 0)
    return 0;
  return std::min<size_t>(descriptors.rlim_cur / 8, kMostCheapPublishers);
}

// Returns nothing if the frames are gone; for kFrame, an image of page 0.
std::optional<PageImage> find_frame(Database& database, const sharing::Read& request) {
  MutexLock lock(database.mutex());
  const MemoryWal& wal = database.wal();
  if (request.what == sharing::Read::kFrame)
    return !database.is_quarantined() && wal.holds(request.to) ? wal.frame(request.to) : PageImage();
  if (database.is_quarantined()) return std::nullopt;
  return wal.newest_between(request.page, request.from, request.to);
}

Result<sharing::Done> frame_answer(const PageImage& frame) {
  sharing::Done done{frame.number, Bytes(frame.size())};
  if (frame.number == 0) return done;
  DQLITE_TRY(frame.read(done.bytes));
  return done;
}

// Stops at the first frame that is missing, zeros or unreadable. The guest asks for that frame by itself.
void append_following_frames(Database& database, const sharing::Read& request, Bytes& answer) {
  const size_t page_size = answer.size();
  if (page_size == 0) return;

  const size_t count = std::min<size_t>(request.page, sharing::kMostPagesBytes / page_size);
  answer.reserve(page_size + count * (sizeof(uint32_t) + page_size));
  for (uint64_t sequence = request.to + 1; sequence <= request.to + count; sequence++) {
    const PageImage frame = *find_frame(database, {.what = sharing::Read::kFrame, .to = sequence});
    if (frame.size() != page_size) return;

    const size_t known_size = answer.size();
    codec::Writer(answer).u32(frame.number);
    answer.resize(answer.size() + page_size);
    if (!frame.read(std::span(answer).last(page_size)).is_ok()) return answer.resize(known_size);
  }
}

struct Region {
  HeldDescriptor descriptor;
  SharedMemory memory;
};

Result<Region> make_region(size_t size, const std::string& directory) {
  DQLITE_TRY_VALUE(HeldDescriptor descriptor, SharedMemory::create(size, directory));
  DQLITE_TRY_VALUE(SharedMemory memory, SharedMemory::map(descriptor, Published::kHeadBytes));
  return Region{std::move(descriptor), std::move(memory)};
}

// Guests must find no PublishedFilePage that the host cannot write. A limit of the file size may also
// forbid the rest of Published, and pages then travel by message.
Result<Region> make_largest_region(size_t file_pages, const std::string& directory) {
  const size_t whole = sizeof(Published) + file_pages * sizeof(PublishedFilePage);
  if (Result<Region> all = make_region(whole, directory); all && all->memory.size() == whole) return all;
  if (Result<Region> without_pages = make_region(sizeof(Published), directory)) return without_pages;
  return make_region(Published::kHeadBytes, directory);
}

Status gone_from(const Database& database) {
  return {Code::kBusy, "read snapshot lost: this version of " + database.name() +
                           " is no longer available; retry the read"};
}

}  // namespace

Publisher::Publisher(Database& database, HeldDescriptor descriptor, SharedMemory memory)
    : database_(database),
      descriptor_(std::move(descriptor)),
      memory_(std::move(memory)),
      published_(memory_.as<Published>()),
      most_cheap_(most_cheap_publishers(descriptor_)),
      may_free_(!is_file(descriptor_)) {
  publishers_of_process++;
}

Publisher::~Publisher() {
  publishers_of_process--;
  guests_of_process -= guests_.size();
  ring_bytes_of_process -= ring_bytes_;
}

void Publisher::set_ring_bytes(size_t bytes) {
  ring_bytes_of_process += bytes - ring_bytes_.exchange(bytes);
  publish_cost();
}

void Publisher::publish_cost() {
  const size_t count = publishers_of_process;
  published_.is_cheap = count <= most_cheap_ && guests_of_process <= kMostCheapGuests &&
                        count * ring_bytes_ <= base::memory_share(kMostCheapRingBytes);
}

// A checkpoint that runs meanwhile does no harm. Every snapshot of a guest is at or above its target, and so
// has a frame for each page that it writes.
Result<std::shared_ptr<Publisher>> Publisher::start(Database& database, const std::string& node_directory) {
  const size_t growth = base::address_space_limit() ? kFileGrowthUnderLimit : kFileGrowth;
  DQLITE_TRY_VALUE(
      Region region,
      make_largest_region(2 * size_t{database.committed().mark.page_count} + growth, node_directory));
  auto publisher =
      std::make_shared<Publisher>(database, std::move(region.descriptor), std::move(region.memory));
  publisher->published_.writable.write_predictor.learn_from(database.write_predictor());
  publisher->published_.takes_release = true;
  MutexLock lock(publisher->file_mutex_);
  database.observe(publisher);
  const DatabaseView view = database.committed();
  publisher->file_page_count_ = std::max(view.file_page_count, view.mark.page_count);
  publisher->fill_file_pages();
  return publisher;
}

// Sets only the hashes, because the new table is zeroed and `written_at` must be 0.
void Publisher::fill_file_pages() {
  constexpr size_t kHashesAtOnce = 4096;
  const std::span<PublishedFilePage> pages = memory_.after<Published, PublishedFilePage>();
  const size_t end = std::min<size_t>(pages.size(), size_t{file_page_count_} + 1);
  std::vector<uint64_t> hashes;
  for (size_t first = 1; first < end; first += hashes.size()) {
    hashes.resize(std::min(kHashesAtOnce, end - first));
    database_.versions().file().expected_hashes(static_cast<uint32_t>(first), hashes);
    for (size_t i = 0; i < hashes.size(); i++)
      pages[first + i].hash.store(hashes[i], std::memory_order_release);
  }
}

void Publisher::note_file_page(uint32_t page_number, uint64_t written_at) {
  const std::span<PublishedFilePage> pages = memory_.after<Published, PublishedFilePage>();
  if (page_number >= pages.size()) return;
  pages[page_number].written_at.store(written_at, std::memory_order_relaxed);
  pages[page_number].hash.store(database_.versions().file().expected_hash(page_number),
                                std::memory_order_release);
}

void Publisher::file_changed(const std::vector<PageImage>& pages, const CommitMark& target) noexcept {
  MutexLock lock(file_mutex_);
  for (const PageImage& page : pages) note_file_page(page.number, target.sequence);
  for (; file_page_count_ > target.page_count; file_page_count_--)
    note_file_page(file_page_count_, target.sequence);
  file_page_count_ = target.page_count;
}

void Publisher::add_version(const PinnedVersion& file) {
  MutexLock lock(mutex_);
  if (!versions_.empty()) versions_.rbegin()->second.replaced_at = Clock::now();
  versions_[++state_.file_version].file = file;
  file_ = file.get();
  state_.database = file->record().database;
  state_.page_size = file->record().page_size;
  state_.file_page_count = file->record().page_count;
}

// Brings the ring from the last tip to the present one, which is lower after a discard.
void Publisher::add_frames(const MemoryWal& wal) {
  const uint64_t tip = wal.tip().sequence;
  if (tip < state_.tip.sequence) {
    published_.last_kept[++state_.discards % Published::kStates] = tip;
    published_.discards = state_.discards;
  }
  if (tip > published_.high_water) published_.high_water = tip;
  std::atomic_thread_fence(std::memory_order_release);
  const uint64_t known =
      std::max({state_.tip.sequence, wal.checkpointed(), tip - std::min<uint64_t>(tip, Published::kFrames)});
  size_t ring_bytes = ring_bytes_;
  for (uint64_t sequence = known + 1; sequence <= tip; sequence++) {
    const PageImage frame = wal.holds(sequence) ? wal.frame(sequence) : PageImage();
    const SharedPage page = frame.bytes();
    const bool fits = memory_.size() >= sizeof(Published) && page != nullptr &&
                      page->size() == state_.page_size &&
                      tip - sequence < Published::ring_pages(state_.page_size);
    published_.page_numbers[sequence % Published::kFrames].store(frame.number, std::memory_order_relaxed);
    published_.has_content[sequence % Published::kFrames].store(fits, std::memory_order_relaxed);
    if (fits) std::memcpy(published_.ring_page(sequence, state_.page_size), page->data(), page->size());
    if (fits) ring_bytes += page->size();
  }
  set_ring_bytes(std::min(ring_bytes, Published::kFrameBytes));
}

void Publisher::frames_released(uint64_t sequence) noexcept {
  if (!DQLITE_CHECK(checks_, sequence <= state_.backfill)) return;
  const bool is_idle = sequence == state_.tip.sequence;
  const bool is_surplus = is_idle && publishers_of_process > kMostKeptIdleRings;
  // The frame at `sequence` stays, because Mapping::newest_frame checks that it is still in the rings.
  if (is_surplus || ring_bytes_of_process > base::memory_share(kBusyRingBytes)) free_ring_before(sequence);
}

// Under a memory limit, the ring may outgrow its share before a checkpoint, or while a snapshot is open. Guests then
// ask for the older frames by message.
void Publisher::fit_ring_to_budget() {
  const uint64_t share = base::memory_share(kBusyRingBytes);
  if (ring_bytes_ <= share) return;

  const uint64_t kept_frames = share / 2 / state_.page_size;
  if (state_.tip.sequence > kept_frames) free_ring_before(state_.tip.sequence - kept_frames);
}

// To a guest, a freed frame looks like one that a later frame has overwritten (rule 2). So this is safe for guests of
// every version, wherever they are suspended, and also for those whose slots the host no longer sees.
void Publisher::free_ring_before(uint64_t first_kept) {
  if (!may_free_ || ring_bytes_ == 0 || first_kept <= first_kept_) return;
  const uint64_t tip = state_.tip.sequence;
  if (!DQLITE_CHECK(checks_, first_kept <= tip)) return;
  const size_t kept_bytes = (tip + 1 - first_kept) * state_.page_size;
  if (kept_bytes >= Published::kFrameBytes) return;

  first_kept_ = first_kept;
  const uint64_t last_freed = first_kept - 1;
  published_.high_water =
      std::max(published_.high_water.load(), last_freed + Published::ring_pages(state_.page_size));

  // The unused part begins behind the tip, and may wrap around.
  const std::span<uint8_t> ring(published_.content);
  const auto start = static_cast<size_t>(published_.ring_page(tip + 1, state_.page_size) - ring.data());
  const size_t unused_bytes = ring.size() - kept_bytes;
  const size_t bytes_at_end = std::min(unused_bytes, ring.size() - start);
  SharedMemory::free_pages(ring.subspan(start, bytes_at_end));
  SharedMemory::free_pages(ring.first(unused_bytes - bytes_at_end));
  set_ring_bytes(std::min(ring_bytes_.load(), kept_bytes));
}

bool Publisher::changed(const MemoryWal& wal, const PinnedVersion& file, bool is_served) noexcept {
  // A guest that holds an earlier state relies on these. A replaced copy gets a new publisher.
  if (!DQLITE_CHECK(checks_, wal.newest().index >= state_.newest.index)) return false;
  if (!DQLITE_CHECK(checks_, wal.newest().sequence >= state_.newest.sequence)) return false;
  if (!DQLITE_CHECK(checks_, wal.checkpointed() >= state_.backfill)) return false;
  if (!DQLITE_CHECK(checks_, wal.checkpointed() == state_.backfill || file.get() != file_)) return false;
  const CheckpointRecord& record = file->record();
  if (!DQLITE_CHECK(checks_, state_.database == 0 || record.database == state_.database)) return false;
  if (!DQLITE_CHECK(checks_, state_.database == 0 || record.page_size == state_.page_size)) return false;

  try {
    if (file.get() != file_) add_version(file);
  } catch (const std::bad_alloc&) {
    return false;
  }
  const bool is_decision =
      wal.newest().index != state_.newest.index || wal.tip().sequence < state_.tip.sequence;
  add_frames(wal);
  if (wal.tip().is_proposed() && !wal.tip().is_remote) published_.own_until = wal.tip().sequence;
  published_.has_long_queue = database_.write_lock().queue_size().is_long();
  const bool is_dropped = database_.is_dropped();
  if (is_dropped) published_.is_dropped = true;
  state_.number++;
  state_.newest = wal.newest();
  state_.tip = wal.tip();
  state_.backfill = wal.checkpointed();
  state_.is_served = is_served;
  state_.is_schema_proposed = wal.has_proposed_schema();
  state_.is_page1_proposed = wal.is_proposed(1);
  published_.states[state_.number % Published::kStates] = state_;
  published_.number = state_.number;
  if (is_decision || is_dropped) SharedMemory::wake(published_.writable.is_awaited);
  fit_ring_to_budget();
  if (retire_at_) return is_served && state_.tip.sequence < *retire_at_;
  // The snapshots of a dropped database are read to their end. One that was never created has no pages.
  return !is_dropped || state_.database != 0;
}

void Publisher::retire() noexcept {
  published_.is_retired = 1;
  SharedMemory::wake(published_.writable.is_awaited);
  MutexLock lock(mutex_);
  versions_.clear();
}

void Publisher::add_guest(const void* key, std::string who, SharedMemory slots) {
  // Under this mutex, either the publisher has retired already and the guest maps again, or it stays for the guest.
  MutexLock database_lock(database_.mutex());
  MutexLock lock(mutex_);
  guests_.push_back({key, std::move(who), std::move(slots)});
  retire_at_.reset();
  guests_of_process++;
  publish_cost();
}

void Publisher::remove_guest(const void* key) {
  {
    MutexLock lock(mutex_);
    guests_of_process -= guests_.remove_if([key](const Guest& guest) { return guest.key == key; });
  }
  database_.release_unread();
}

void Publisher::retire_if_unused() {
  if (MutexLock lock(mutex_); !guests_.empty()) return;
  WritePredictor& predictor = database_.write_predictor();  // acquires the mutex itself
  MutexLock lock(database_.mutex());
  if (database_.readers().observer().get() != this) return;
  if (MutexLock guests_lock(mutex_); !DQLITE_CHECK(checks_, guests_.empty())) return;
  predictor.learn_from(published_.writable.write_predictor);

  const bool waits_for_guest =
      state_.file_page_count >= kLargeFilePages && state_.is_served && published_.is_cheap;
  if (!waits_for_guest) return database_.readers().retire_observer();

  // After so many frames, a new table costs little beside the commits that wrote them.
  retire_at_ = state_.tip.sequence + state_.file_page_count;
}

// A slot that changes meanwhile may show a mixture. Its new snapshot is of the newest state, for which
// nothing has to be kept.
template <typename Visit>
void Publisher::visit_slots(Visit visit) {
  for (const Guest& guest : guests_) {
    const ReaderSlots& all = guest.slots.as<ReaderSlots>();
    for (const ReaderSlot& slot :
         std::span(all.slots).first(std::min(all.used.load(), ReaderSlots::kSlots))) {
      if (!slot.active) continue;
      const auto version = versions_.find(slot.file_version);
      if (version != versions_.end()) visit(guest, slot, version->second);
    }
  }
}

void Publisher::visit_readers(const std::function<void(ReadSnapshot&)>& visit) {
  MutexLock lock(mutex_);
  for (auto& [number, version] : versions_) version.is_read = number == state_.file_version;
  visit_slots([&](const Guest&, const ReaderSlot& slot, Version& version) {
    version.is_read = true;
    ReadSnapshot reader;
    reader.active = true;
    reader.writes = slot.writes.load();  // before the sequence, which a COMMIT raises first
    reader.backfill = slot.backfill;
    reader.sequence = slot.sequence;
    reader.valid = published_.valid_until(slot.discards, slot.committed);
    visit(reader);
  });
  std::erase_if(versions_, [](const auto& numbered) { return !numbered.second.is_read; });
}

std::string Publisher::longest_reader(Deadline& since) {
  MutexLock lock(mutex_);
  std::string who;
  const Deadline just_now = Clock::now() - std::chrono::milliseconds(1);
  visit_slots([&](const Guest& guest, const ReaderSlot& slot, const Version& version) {
    const bool is_old = slot.sequence < state_.newest.sequence;
    const Deadline overtaken = is_old ? std::min(version.replaced_at, just_now) : Deadline::max();
    if (overtaken >= since) return;
    since = overtaken;
    who = guest.who;
  });
  return who;
}

// The guest checks afterwards that nothing was discarded or retired meanwhile.
Result<sharing::Done> Publisher::read(const sharing::Read& request) {
  switch (request.what) {
    case sharing::Read::kPageNumbers: {
      std::vector<uint32_t> numbers;
      if (MutexLock lock(database_.mutex()); !database_.wal().page_numbers(request.from, request.to, numbers))
        break;
      sharing::Done done;
      for (const uint32_t number : numbers) codec::Writer(done.bytes).u32(number);
      return done;
    }
    case sharing::Read::kFrame: {
      const PageImage frame = *find_frame(database_, request);
      DQLITE_TRY_VALUE(sharing::Done done, frame_answer(frame));
      append_following_frames(database_, request, done.bytes);
      return done;
    }
    case sharing::Read::kNewestFrame:
      if (const auto frame = find_frame(database_, request)) return frame_answer(*frame);
      break;
    case sharing::Read::kFilePage:
      return read_file(request.to, request.page);
    default:
      break;
  }
  return gone_from(database_);
}

Result<sharing::Done> Publisher::read_file(uint64_t file_version, uint32_t page_number) {
  PinnedVersion file;
  if (MutexLock lock(mutex_); versions_.contains(file_version)) file = versions_.at(file_version).file;
  if (file == nullptr) return gone_from(database_);
  sharing::Done done{page_number, Bytes(file->record().page_size)};
  DQLITE_TRY(database_.versions().read(*file, page_number, done.bytes));
  return done;
}

}  // namespace dqlite::vfs
