#include "vfs/sharing/shared_read_lease.h"

namespace dqlite::vfs {

Result<std::unique_ptr<SharedReadLease>> SharedReadLease::create(const std::string& directory) {
  DQLITE_TRY_VALUE(HeldDescriptor descriptor, SharedMemory::create(sizeof(codec::ReadLease), directory));
  DQLITE_TRY_VALUE(std::unique_ptr<SharedReadLease> created, map(descriptor, Clock::duration::zero()));
  created->descriptor_ = std::make_unique<HeldDescriptor>(std::move(descriptor));
  return created;
}

Result<std::unique_ptr<SharedReadLease>> SharedReadLease::map(const HeldDescriptor& descriptor,
                                                              Clock::duration clock_offset) {
  DQLITE_TRY_VALUE(SharedMemory memory, SharedMemory::map(descriptor, sizeof(codec::ReadLease)));
  return std::make_unique<SharedReadLease>(std::move(memory), clock_offset);
}

}  // namespace dqlite::vfs
