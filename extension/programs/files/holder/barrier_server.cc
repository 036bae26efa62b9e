#include "extension/programs/files/holder/barrier_server.h"

#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

#include "codec/base/io/node_files.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/net/unix_socket.h"
#include "codec/bytes.h"

namespace dqlite::launcher::files {
namespace {

// Further requests wait in the backlog, so that descriptors are left for the files.
constexpr size_t kMaxBarrierRequests = 512;
constexpr size_t kMaxAnswerBytes = 4000;

}  // namespace

Result<BarrierServer> BarrierServer::open(const std::string& path, int events) {
  BarrierServer server;
  server.events_ = events;
  server.memory_ = Descriptor(static_cast<int>(::syscall(SYS_memfd_create, "dqlite-files", 0)));
  if (!server.memory_.is_open() || ::ftruncate(server.memory_.get(), sizeof(base::BarrierState)) != 0)
    return failed_to("create shared memory for", path);

  void* const state = ::mmap(nullptr, sizeof(base::BarrierState), PROT_READ | PROT_WRITE, MAP_SHARED,
                             server.memory_.get(), 0);
  if (state == MAP_FAILED) return failed_to("map shared memory for", path);
  server.state_ = new (state) std::atomic(base::BarrierState::kBusy);

  base::remove_file(path);
  server.listener_ = Descriptor(::socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (!server.listener_.is_open() || base::address_socket(server.descriptor(), path, ::bind) != 0 ||
      ::listen(server.descriptor(), SOMAXCONN) != 0)
    return failed_to("listen on", path);

  base::settle_socket(path);
  return server;
}

void BarrierServer::accept_requests() {
  while (requests_.size() < kMaxBarrierRequests) {
    Descriptor socket(::accept4(listener_.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
    if (!socket.is_open()) return;
    requests_.push_back({std::move(socket), Clock::now()});
  }
}

void BarrierServer::answer(const Status& outcome, Deadline accepted_before) {
  const std::string text = static_cast<char>(outcome.code()) + outcome.message();
  Bytes packet(text.begin(), text.end());
  packet.resize(std::min(packet.size(), kMaxAnswerBytes));
  const base::PassedDescriptors descriptors{events_, memory_.get()};
  for (; !requests_.empty() && requests_.front().accepted_at < accepted_before; requests_.pop_front())
    base::send_with_descriptors(requests_.front().socket.get(), packet, descriptors);
}

}  // namespace dqlite::launcher::files
