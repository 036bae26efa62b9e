#include "vfs/link/held_descriptor.h"

#include <sys/stat.h>
#include <unistd.h>

#include <new>
#include <utility>

#include "codec/base/fork.h"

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
    ::close(descriptor);
    throw;
  }
}

HeldDescriptor::HeldDescriptor(HeldDescriptor&& other) noexcept
    : slot_(std::exchange(other.slot_, nullptr)), device_(other.device_), inode_(other.inode_) {}

HeldDescriptor::~HeldDescriptor() {
  if (slot_ == nullptr) return;
  const base::NoFork no_fork;
  const int descriptor = is_ours() ? number() : -1;
  base::Descriptors::remove(*slot_);
  if (descriptor >= 0) ::close(descriptor);
}

bool HeldDescriptor::is_ours() const {
  if (slot_ == nullptr) return false;

  struct stat file {};
  return ::fstat(number(), &file) == 0 && file.st_dev == device_ && file.st_ino == inode_;
}

void HeldDescriptor::close_all_after_fork() {
  held_descriptors.close_all();
}

}  // namespace dqlite::vfs
