// Connects a guest to whichever process runs its node, and says why none answers. Any thread.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "codec/base/mutex.h"
#include "extension/sharing/generation_file.h"
#include "vfs/link/link_pool.h"
#include "vfs/replica/database_set.h"

namespace dqlite::extension {

class HostDialer final : public vfs::Dialer {
 public:
  // `first`: a socket from GuestListener::connect_to_host, for the first link, if there is one.
  HostDialer(vfs::NodePaths paths, std::optional<vfs::HeldDescriptor> first);

  uint64_t peer() override { return generation_.number(); }
  Result<std::unique_ptr<vfs::Link>> dial(Deadline deadline) override;
  std::string silence() override;

  // Fails if the node's directory is gone, or another one has its name [G33].
  [[nodiscard]] Status check_directory() const;
  // The pid by which the host knows itself; 0: there is no host.
  [[nodiscard]] pid_t host_pid() const;
  // Why this process could not take over, or empty.
  [[nodiscard]] std::string fault();
  void set_fault(std::string fault);

 private:
  Result<vfs::HeldDescriptor> connect_to_host();

  const vfs::NodePaths paths_;
  const uint64_t directory_inode_;
  GenerationView generation_;
  std::atomic<pid_t> listener_{0};  // GuestListener::process_of at the last attempt; -1: nobody listened
  Mutex mutex_;
  std::optional<vfs::HeldDescriptor> first_ DQLITE_GUARDED_BY(mutex_);
  std::string fault_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
