#include "vfs/link/held_descriptor.h"

#include <sys/stat.h>
#include <unistd.h>

#include <new>
#include <utility>

#include "codec/base/fork.h"
#include "codec/base/io/descriptor_table.h"

namespace dqlite::vfs {
namespace {

// The list is leaked on purpose: threads use it while static objects are destroyed.
base::Descriptors& held_descriptors = *new base::Descriptors;

}  // namespace

HeldDescriptor::HeldDescriptor(int descriptor) {
  struct stat file {};
  ::fstat(descriptor, &file);
  device_ = file.st_dev;
  inode_ = file.st_ino;
  try {
    slot_ = &held_descriptors.add(descriptor, inode_);
  } catch (const std::bad_alloc&) {
    base::close_descriptor(descriptor);
    throw;
  }
}

HeldDescriptor::HeldDescriptor(HeldDescriptor&& other) noexcept
    : slot_(std::exchange(other.slot_, nullptr)), device_(other.device_), inode_(other.inode_) {}

HeldDescriptor::~HeldDescriptor() {
  if (slot_ == nullptr) return;
  const base::NoFork no_fork;
  const int descriptor = slot_->descriptor();
  const bool is_open = has_own_inode(descriptor);
  base::Descriptors::remove(*slot_);
  if (base::release_descriptor(descriptor) && is_open) ::close(descriptor);
}

bool HeldDescriptor::is_ours() const {
  return slot_ != nullptr && has_own_inode(number());
}

bool HeldDescriptor::has_own_inode(int descriptor) const {
  struct stat file {};
  return ::fstat(descriptor, &file) == 0 && file.st_dev == device_ && file.st_ino == inode_;
}

void HeldDescriptor::close_all_after_fork() {
  held_descriptors.close_all();
}

}  // namespace dqlite::vfs
