#include "extension/programs/common/kernel_sockets.h"

#include <arpa/inet.h>
#include <netinet/tcp.h>

#include <array>
#include <charconv>
#include <fstream>
#include <functional>
#include <sstream>

namespace dqlite::launcher {
namespace {

struct KernelSocket {
  base::Address local;
  base::Address remote;
  unsigned state = 0;
  uint64_t inode = 0;  // 0 if no process has the socket
};

// Reads a text such as "0100007F:1F90", whose host consists of words in the machine's byte order.
base::Address read_kernel_address(const std::string& text) {
  constexpr size_t kWordDigits = 8;
  constexpr size_t kIpv4InIpv6 = 3;
  const size_t colon = std::min(text.find(':'), text.size());
  std::array<uint32_t, 4> words{};
  for (size_t index = 0; index < std::min(colon / kWordDigits, words.size()); index++)
    std::from_chars(&text[index * kWordDigits], &text[(index + 1) * kWordDigits], words[index], 16);

  const bool is_mapped = words[0] == 0 && words[1] == 0 && words[2] == htonl(0xffff);
  std::array<char, INET6_ADDRSTRLEN> host{};
  ::inet_ntop(colon == kWordDigits || is_mapped ? AF_INET : AF_INET6, &words[is_mapped ? kIpv4InIpv6 : 0],
              host.data(), host.size());

  base::Address address{host.data()};
  if (colon < text.size()) std::from_chars(&text[colon + 1], text.data() + text.size(), address.port, 16);
  return address;
}

// Each table begins with its listeners, and is read until `take` returns false. Returns false if there is no table.
bool read_socket_tables(const std::function<bool(const KernelSocket&)>& take) {
  bool has_table = false;
  for (const char* path : {"/proc/self/net/tcp", "/proc/self/net/tcp6"}) {
    std::ifstream table(path);
    std::string line;
    has_table |= static_cast<bool>(std::getline(table, line));  // the titles

    while (std::getline(table, line)) {
      KernelSocket socket;
      std::string local;
      std::string remote;
      std::string other;
      std::istringstream(line) >> other >> local >> remote >> std::hex >> socket.state >> std::dec >> other >>
          other >> other >> other >> other >> socket.inode;

      socket.local = read_kernel_address(local);
      socket.remote = read_kernel_address(remote);
      if (!take(socket)) break;
    }
  }
  return has_table;
}

}  // namespace

std::optional<std::vector<base::Address>> listening_addresses() {
  std::vector<base::Address> addresses;
  const bool is_known = read_socket_tables([&addresses](const KernelSocket& socket) {
    if (socket.state == TCP_LISTEN) addresses.push_back(socket.local);
    return socket.state == TCP_LISTEN;
  });
  return is_known ? std::optional(addresses) : std::nullopt;
}

std::map<uint64_t, base::Address> listening_sockets() {
  std::map<uint64_t, base::Address> sockets;
  read_socket_tables([&sockets](const KernelSocket& socket) {
    if (socket.state == TCP_LISTEN) sockets.emplace(socket.inode, socket.local);
    return socket.state == TCP_LISTEN;
  });
  return sockets;
}

// A socket that its process has closed has no inode either, but is in another state.
bool is_in_backlog(const base::Address& client, uint16_t port) {
  bool is_waiting = false;
  read_socket_tables([&](const KernelSocket& socket) {
    if (socket.remote != client || socket.local.port != port) return true;

    const bool is_open =
        socket.state == TCP_SYN_RECV || socket.state == TCP_ESTABLISHED || socket.state == TCP_CLOSE_WAIT;
    is_waiting = is_open && socket.inode == 0;
    return false;
  });
  return is_waiting;
}

}  // namespace dqlite::launcher
