#include "codec/base/net/refusal_notice.h"

#include <sys/socket.h>

#include <cerrno>
#include <cstring>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/net/unix_socket.h"
#include "codec/base/random.h"

namespace dqlite::base {
namespace {

int notice_socket() {
  return open_socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK);
}

std::string abstract_path(const std::string& address) {
  return '\0' + address.substr(0, address.find(':'));
}

}  // namespace

void send_refusal_notice(const std::string& address) {
  if (address.empty()) return;

  const std::string path = abstract_path(address);
  const int socket = notice_socket();
  if (socket < 0) return;

  if (address_socket(socket, path, ::connect) == 0)
    (void)::send(socket, address.data(), address.size(), MSG_NOSIGNAL);
  close_descriptor(socket);
}

RefusalListener::~RefusalListener() {
  if (socket_ >= 0) close_descriptor(socket_);
}

Status RefusalListener::open() {
  DQLITE_TRY_VALUE(const uint64_t name, random_number());
  DQLITE_TRY_VALUE(const uint64_t secret, random_number());
  address_ = "dqlite-tool-" + std::to_string(name) + ":" + std::to_string(secret);

  socket_ = notice_socket();
  if (socket_ >= 0 && address_socket(socket_, abstract_path(address_), ::bind) == 0) return Status::ok();
  return {Code::kIo, std::string("cannot create a Unix socket: ") + std::strerror(errno)};
}

bool RefusalListener::take_notice() {
  bool has_notice = false;
  std::string datagram(address_.size(), 0);
  for (ssize_t size = 0; !has_notice && size >= 0;) {
    size = ::recv(socket_, datagram.data(), datagram.size(), 0);
    has_notice = size == std::ssize(address_) && datagram == address_;
  }
  return has_notice;
}

}  // namespace dqlite::base
