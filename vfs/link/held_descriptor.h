// Owns a socket or a piece of shared memory, in a process whose program knows nothing of it.
//
// A forked child closes all of them, or it would keep its parent's snapshots and leases alive [G17]. A
// program may close all its descriptors and get their numbers again for other files: those are neither
// written to nor closed [G43]. Any thread.
#pragma once

#include <cstdint>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"

namespace dqlite::vfs {

class HeldDescriptor {
 public:
  // `descriptor` comes from codec/base/io/descriptor_table.h. Closes it if it throws.
  explicit HeldDescriptor(int descriptor);
  HeldDescriptor(HeldDescriptor&& other) noexcept;
  HeldDescriptor& operator=(HeldDescriptor&&) = delete;
  ~HeldDescriptor();

  // Negative in a forked child, and once it is known that the program has closed it.
  [[nodiscard]] int number() const { return base::readable_descriptor(slot_->descriptor()); }
  // False if the number belongs to another file by now, or to none.
  [[nodiscard]] bool is_ours() const;

  // Takes no lock.
  static void close_all_after_fork();

 private:
  [[nodiscard]] bool has_own_inode(int descriptor) const;

  base::Descriptors::Slot* slot_ = nullptr;
  uint64_t device_ = 0;
  uint64_t inode_ = 0;
};

}  // namespace dqlite::vfs
