#include "extension/server/sharing/guest_socket.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <system_error>

#include "codec/base/fork.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/net/unix_socket.h"
#include "codec/base/system/proc_files.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "raft/log/directory_lock.h"

namespace dqlite::extension {
namespace {

// How often the thread checks whether the program has closed the socket [G43].
constexpr int kSocketCheckMs = 1000;
constexpr int kShortagePauseMs = 50;

std::string socket_path(const std::string& node_directory) {
  return node_directory + "/" + base::kGuestSocketFile;
}

Status socket_failure(const std::string& node_directory, int error) {
  const std::string what = socket_path(node_directory) + ": " + base::file_error_text(error, node_directory);
  if (error != EMFILE && error != ENFILE) return {Code::kBusy, what};
  return {Code::kFull, what + "; close some files, or raise the limit (ulimit -n)"};
}

// Returns a socket on which `call`, which binds or connects it, has returned 0.
template <typename Call>
Result<vfs::HeldDescriptor> open_socket_with(const std::string& node_directory, Call call) {
  const base::NoFork no_fork;
  const int descriptor = base::open_socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK);
  if (descriptor < 0) return socket_failure(node_directory, errno);
  vfs::HeldDescriptor socket(descriptor);
  if (call(descriptor) != 0) return socket_failure(node_directory, errno);
  return socket;
}

// `call` is bind or connect.
template <typename Call>
Result<vfs::HeldDescriptor> open_socket(const std::string& node_directory, Call call) {
  return open_socket_with(node_directory, [&](int socket) {
    return base::address_socket(socket, socket_path(node_directory), call);
  });
}

bool accept_guest(int listener, vfs::LeaseServer& lease_server) {
  const base::NoFork no_fork;  // a child with this socket would hide the exit of the host from the guest
  const int guest = base::accept_socket(listener);
  if (guest < 0) return false;
  const bool is_own = GuestListener::process_of(guest) == ::getpid();
  lease_server.admit(guest, {}, is_own ? vfs::Origin::kOwnProcess : vfs::Origin::kGuest);
  return true;
}

// True if a signal or a debugger has stopped it: see proc(5).
bool is_process_stopped(pid_t process) {
  const std::vector<std::string> fields = base::process_stat_fields(std::to_string(process));
  return !fields.empty() && (fields[0] == "T" || fields[0] == "t");
}

}  // namespace

Result<std::unique_ptr<GuestListener>> GuestListener::open(const std::string& node_directory) {
  remove(node_directory);
  DQLITE_TRY_VALUE(vfs::HeldDescriptor socket, open_socket(node_directory, ::bind));
  base::settle_socket(socket_path(node_directory));
  return std::make_unique<GuestListener>(std::move(socket));
}

bool GuestListener::exists(const std::string& node_directory) {
  return base::inode_at(socket_path(node_directory)) != 0;
}

void GuestListener::remove(const std::string& node_directory) {
  base::remove_file(socket_path(node_directory));
}

Result<vfs::HeldDescriptor> GuestListener::connect_to_host(const std::string& node_directory) {
  return open_socket(node_directory, ::connect);
}

pid_t GuestListener::process_of(int socket) {
  ucred other{};
  socklen_t size = sizeof(other);
  ::getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &other, &size);
  return other.pid;
}

GuestListener::~GuestListener() {
  is_closing_ = true;
  if (socket_.is_ours()) ::shutdown(socket_.number(), SHUT_RDWR);
  if (thread_.joinable()) thread_.join();
}

Status GuestListener::serve(vfs::LeaseServer& lease_server) {
  if (::listen(socket_.number(), SOMAXCONN) != 0)
    return {Code::kIo, std::string("cannot listen on the guest socket: ") + std::strerror(errno)};
  try {
    thread_ = base::start_thread("dqlite-door", [this, &lease_server] { accept_all(lease_server); });
    return Status::ok();
  } catch (const std::system_error& error) {
    return {Code::kFull, std::string("cannot start a thread: ") + error.what()};
  }
}

// Waits in poll(), since a waiting accept() would occupy a descriptor number of the program.
void GuestListener::accept_all(vfs::LeaseServer& lease_server) {
  for (;;) {
    pollfd watched{socket_.number(), POLLIN, 0};
    const int ready = ::poll(&watched, 1, kSocketCheckMs);
    if (is_closing_ || !socket_.is_ours()) return;
    if (ready == 0) continue;
    base::have_thread_data();
    if (!accept_guest(socket_.number(), lease_server) && !refuse_guest(lease_server))
      ::poll(nullptr, 0, kShortagePauseMs);
  }
}

// Tells one guest that there is no descriptor for it, by one of the reserve [G44]. False: that failed, too.
bool GuestListener::refuse_guest(vfs::LeaseServer& lease_server) noexcept {
  if (!base::give_from_reserve()) return false;
  const int guest = base::accept_socket(socket_.number());
  if (guest < 0) return false;
  try {
    const std::string reason = "too many open files: process " + std::to_string(::getpid()) +
                               ", which runs the node, has no file descriptor left for another process; "
                               "raise its limit (ulimit -n)";
    lease_server.refusals().note_refusal(reason, Clock::now());
    Bytes answer;
    codec::sharing::append_frame(answer, codec::sharing::Failure{static_cast<uint32_t>(Code::kBusy), reason});
    pollfd request{guest, POLLIN, 0};  // a guest that cannot send reads no answer
    ::poll(&request, 1, kShortagePauseMs);
    (void)!::send(guest, answer.data(), answer.size(), MSG_NOSIGNAL);
  } catch (const std::bad_alloc&) {
    // The guest tries again.
  }
  base::close_file(guest);
  return true;
}

HostDialer::HostDialer(vfs::NodePaths paths, std::optional<vfs::HeldDescriptor> first)
    : paths_(std::move(paths)),
      directory_(paths_.node_directory),
      generation_(paths_.node_directory),
      first_(std::move(first)) {
  (void)generation_.refresh(directory_.place());  // `dial` reports a failure
}

Status HostDialer::check_confinement() const {
  if (Status checked = directory_.check(); checked.code() == Code::kRefused) return checked;
  if (!directory_.is_hidden()) return Status::ok();

  return {
      Code::kBusy,
      "no process is running the node of " + paths_.directory +
          ", and this process cannot start it, because it cannot reach that path since it has changed its root "
          "directory or its user; start the node with dqlite-run"};
}

Result<vfs::HeldDescriptor> HostDialer::connect_to_host() {
  if (const MutexLock lock(mutex_); first_) {
    vfs::HeldDescriptor first = std::move(*first_);
    first_.reset();
    return first;
  }

  const HeldDirectory::Place directory = directory_.place();
  if (directory.base == AT_FDCWD) return GuestListener::connect_to_host(paths_.node_directory);

  // Each attempt starts a process, which a guest must not do many times a second for as long as the node is down.
  if (!has_host()) return socket_failure(paths_.node_directory, ECONNREFUSED);
  return open_socket_with(paths_.node_directory, [&](int socket) {
    return base::connect_in_directory(socket, directory.base, base::kGuestSocketFile);
  });
}

Result<std::unique_ptr<vfs::Link>> HostDialer::dial(Deadline) {
  DQLITE_TRY(check_directory());
  Result<vfs::HeldDescriptor> socket = connect_to_host();
  if (socket.status().code() == Code::kFull) return socket.status();
  listener_ = socket ? GuestListener::process_of(socket->number()) : -1;
  if (!socket) return Status(Code::kBusy, silence());
  // A host raises the host generation before it listens.
  DQLITE_TRY(generation_.refresh(directory_.place()));
  const codec::sharing::Hello hello{
      .who = "process " + std::to_string(::getpid()), .sends_fence = 1, .release = DQLITE_VERSION};
  return std::make_unique<vfs::Link>(std::move(*socket), hello);
}

std::optional<pid_t> HostDialer::lock_holder() const {
  const HeldDirectory::Place directory = directory_.place();
  return raft::DirectoryLock::holder_at(directory.base, directory.path);
}

pid_t HostDialer::host_pid() const {
  return lock_holder().value_or(0);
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
