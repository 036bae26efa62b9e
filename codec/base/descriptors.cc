#include "codec/base/descriptors.h"

#include <sys/stat.h>
#include <unistd.h>

namespace dqlite::base {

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
      close(descriptor);
  }
}

}  // namespace dqlite::base
