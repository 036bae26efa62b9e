#include "codec/base/io/descriptors.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>

#include "codec/base/io/descriptor_table.h"

namespace dqlite::base {
namespace {

// The size of the reserve. A checkpoint needs two descriptors at a time, the log one for its next segment,
// and a connection of another member one.
constexpr int kReserve = 8;

// Each slot holds a descriptor + 1, or 0 for none. The first one is never given away, so that there is
// always something to fill a gap with.
std::array<std::atomic<int>, kReserve + 1> reserve_slots;

// A chroot or a sandbox may have no /dev.
int open_null() {
  const int null = ::open("/dev/null", O_RDONLY | O_CLOEXEC);
  return null >= 0 ? null : ::open("/", O_PATH | O_CLOEXEC);
}

// Returns false if another thread was faster; the caller still has the descriptor then.
bool put(std::atomic<int>& slot, int descriptor) {
  int empty = 0;
  return slot.compare_exchange_strong(empty, descriptor + 1);
}

}  // namespace

Descriptors::~Descriptors() {
  for (Slot* slot = slots_.load(); slot != nullptr;) {
    Slot* next = slot->next_;
    delete slot;
    slot = next;
  }
}

Descriptors::Slot& Descriptors::add(int descriptor, uint64_t inode) {
  for (Slot* slot = slots_.load(); slot != nullptr; slot = slot->next_) {
    int empty = kEmpty;
    if (slot->descriptor() != kEmpty || !slot->descriptor_.compare_exchange_strong(empty, descriptor))
      continue;
    slot->inode_ = inode;
    return *slot;
  }
  Slot* slot = new Slot;
  slot->descriptor_ = descriptor;
  slot->inode_ = inode;
  slot->next_ = slots_.load();
  while (!slots_.compare_exchange_weak(slot->next_, slot)) {
  }
  return *slot;
}

void Descriptors::remove(Slot& slot) {
  slot.inode_ = 0;
  slot.descriptor_.store(kEmpty);
}

void Descriptors::remove(int descriptor) {
  for (Slot* slot = slots_.load(); slot != nullptr; slot = slot->next_) {
    int found = descriptor;
    if (slot->descriptor_.compare_exchange_strong(found, kEmpty)) return;
  }
}

void Descriptors::close_all() {
  for (Slot* slot = slots_.load(); slot != nullptr; slot = slot->next_) {
    const int descriptor = slot->descriptor();
    if (descriptor < 0) continue;
    slot->descriptor_.store(kClosedByFork);
    struct stat file {};
    if (slot->inode_ == 0 || (fstat(descriptor, &file) == 0 && file.st_ino == slot->inode_))
      close_descriptor(descriptor);
  }
}

bool give_from_reserve() {
  if (errno != EMFILE && errno != ENFILE) return false;
  for (int i = 1; i <= kReserve; i++) {
    const int kept = reserve_slots[i].exchange(0);
    if (kept == 0) continue;
    close_descriptor(kept - 1);
    return true;
  }
  return false;
}

void close_file(int descriptor) {
  const uint32_t epoch = known_descriptor_epoch();
  if (!release_descriptor(descriptor)) return;

  const int null = reserve_slots[0].load() - 1;
  for (int i = 1; i <= kReserve && null >= 0; i++) {
    if (reserve_slots[i].load() != 0) continue;
    // dup3 closes the old file and takes its number in one step.
    if (::dup3(writable_descriptor(null), descriptor, O_CLOEXEC) < 0) break;

    const int kept = keep_descriptor(descriptor, epoch);
    if (kept >= 0 && !put(reserve_slots[i], kept)) close_descriptor(kept);
    return;
  }
  ::close(descriptor);
}

void fill_reserve() {
  const int error = errno;
  const bool has_spare_descriptors = can_open(3 * kReserve);
  for (std::atomic<int>& slot : reserve_slots) {
    int held = slot.load();
    const bool is_lost = held != 0 && readable_descriptor(held - 1) < 0;
    if (is_lost && slot.compare_exchange_strong(held, 0)) close_descriptor(held - 1);

    if (slot.load() != 0 || !has_spare_descriptors) continue;
    const int descriptor = open_descriptor(open_null);
    if (descriptor >= 0 && !put(slot, descriptor)) close_descriptor(descriptor);
  }
  errno = error;
}

bool can_open(int count) {
  if (count == 0) return true;
  const int descriptor = open_descriptor(open_null);
  if (descriptor < 0) return false;
  const bool can = can_open(count - 1);
  close_descriptor(descriptor);
  return can;
}

void close_reserve_after_fork() {
  for (std::atomic<int>& slot : reserve_slots) {
    const int kept = slot.exchange(0);
    if (kept != 0) close_descriptor(kept - 1);
  }
}

}  // namespace dqlite::base
