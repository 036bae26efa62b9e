#include "extension/server/gateway/guest_session.h"

#include <unistd.h>

#include <exception>
#include <new>

#include "codec/base/fork.h"
#include "codec/base/threads/thread.h"
#include "extension/server/gateway/client_database.h"
#include "extension/server/gateway/gateway.h"

namespace dqlite::extension {
namespace {

constinit base::ProcessLocal<Service> own_service;

void serve_own_process(int descriptor, const std::string& directory, int timeout_ms) {
  constexpr int kNoLimit = -1;  // the client is the application, which may read as slowly as it likes
  try {
    Service& service = own_service.get();
    base::Descriptors descriptors;
    ClientSocket socket({descriptor}, descriptors, service, kNoLimit);
    uint64_t protocol = 0;
    if (socket.receive_protocol(protocol) != ClientSocket::Arrival::kWhole) return;
    ClientDatabase database(directory, timeout_ms, socket, service);
    while (socket.receive(kNoLimit) == ClientSocket::Arrival::kWhole) {
      const Result<codec::ClientRequest> request = codec::decode_request(socket.header(), socket.body());
      const Failure failure = request ? database.handle(*request)
                                      : codec::ClientFailure{kUnknownRequest, request.status().message()};
      if (failure) socket.send(codec::encode_failure(*failure));
    }
  } catch (const std::exception&) {
    // The client finds its connection closed, and reports that.
  }
}

}  // namespace

GuestSession::~GuestSession() {
  if (process_ != ::getpid()) new (&thread_) std::thread;  // a forked child has no such thread
  if (!thread_.joinable()) return;
  own_service.get().is_over() ? thread_.detach() : thread_.join();  // a frozen one never ends
}

void GuestSession::freeze_all() {
  own_service.get().end(Service::Phase::kProcessExits);
}

Result<int> GuestSession::start(const std::string& directory, int timeout_ms) {
  const std::string reason =
      Gateway::may_call_sqlite() ? vfs::why_no_clients() : "its SQLite library is single-threaded";
  if (!reason.empty()) {
    return Status(Code::kRefused, "dqlite_exec() and dqlite_query() are unavailable in this process: " +
                                      reason + "; run the statement directly");
  }
  return connect_in_process([&](int descriptor) {
    process_ = ::getpid();
    thread_ =
        base::start_thread("dqlite-client", [=] { serve_own_process(descriptor, directory, timeout_ms); });
  });
}

}  // namespace dqlite::extension
