#include "extension/sharing/host_dialer.h"

#include <fcntl.h>
#include <unistd.h>

#include <string_view>

#include "codec/base/node_files.h"
#include "extension/sharing/guest_listener.h"
#include "raft/log/directory_lock.h"

namespace dqlite::extension {
namespace {

using base::inode_at;

// True if a signal or a debugger has stopped it: see proc(5).
bool is_process_stopped(pid_t process) {
  const int descriptor = base::open_file("/proc/" + std::to_string(process) + "/stat", O_RDONLY);
  if (descriptor < 0) return false;
  char line[64] = {};
  (void)!::read(descriptor, line, sizeof(line) - 1);
  base::close_file(descriptor);
  const std::string_view text = line;
  const std::string_view state = text.substr(text.rfind(')') + 1);
  return state.starts_with(" T") || state.starts_with(" t");
}

}  // namespace

HostDialer::HostDialer(vfs::NodePaths paths, std::optional<vfs::HeldDescriptor> first)
    : paths_(std::move(paths)),
      directory_inode_(inode_at(paths_.node_directory)),
      generation_(paths_.node_directory),
      first_(std::move(first)) {
  (void)generation_.refresh();  // `dial` reports a failure
}

Status HostDialer::check_directory() const {
  if (inode_at(paths_.node_directory) == directory_inode_ &&
      inode_at(paths_.node_directory + "/identity") != 0)
    return Status::ok();
  return {Code::kPoisoned, paths_.node_directory +
                               " was deleted or replaced while this process was using it; move it back, or "
                               "restart the program"};
}

Result<vfs::HeldDescriptor> HostDialer::connect_to_host() {
  if (const MutexLock lock(mutex_); first_) {
    vfs::HeldDescriptor first = std::move(*first_);
    first_.reset();
    return first;
  }
  return GuestListener::connect_to_host(paths_.node_directory);
}

Result<std::unique_ptr<vfs::Link>> HostDialer::dial(Deadline) {
  DQLITE_TRY(check_directory());
  Result<vfs::HeldDescriptor> socket = connect_to_host();
  if (socket.status().code() == Code::kFull) return socket.status();
  listener_ = socket ? GuestListener::process_of(socket->number()) : -1;
  if (!socket) return Status(Code::kBusy, silence());
  // A host raises the host generation before it listens.
  DQLITE_TRY(generation_.refresh());
  const codec::sharing::Hello hello{.who = "process " + std::to_string(::getpid())};
  return std::make_unique<vfs::Link>(std::move(*socket), hello);
}

pid_t HostDialer::host_pid() const {
  return raft::DirectoryLock::holder(paths_.node_directory).value_or(0);
}

std::string HostDialer::silence() {
  const pid_t listener = listener_;
  const pid_t host = listener > 0 ? listener : host_pid();
  if (std::string reason = fault(); listener < 0 && !reason.empty()) return reason;
  if (host == 0)
    return "the process that ran the node of " + paths_.directory +
           " has exited, and no other process has taken over yet";
  const std::string who = "process " + std::to_string(host) + ", which runs the node of " + paths_.directory;
  if (listener != 0 && is_process_stopped(host))
    return who + ", is suspended; resume it (SIGCONT) or terminate it";
  return who + (listener < 0 ? ", is starting or stopping the node" : ", is not responding");
}

std::string HostDialer::fault() {
  const MutexLock lock(mutex_);
  return fault_;
}

void HostDialer::set_fault(std::string fault) {
  const MutexLock lock(mutex_);
  fault_ = std::move(fault);
}

}  // namespace dqlite::extension
