#include "raft/net/local_peer.h"

#include <fcntl.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cstdint>
#include <cstring>
#include <sstream>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/net/socket_address.h"

namespace dqlite::raft::net {
namespace {

// The kernel may skip a row if the table changes between two reads.
constexpr int kTableSearches = 3;
// A user namespace shows this ID for every user that it does not map.
constexpr uid_t kOverflowUser = 65534;

void copy_to_query(const sockaddr_storage& address, void* host, uint16_t& port) {
  if (address.ss_family == AF_INET) {
    const auto& ipv4 = reinterpret_cast<const sockaddr_in&>(address);
    std::memcpy(host, &ipv4.sin_addr, sizeof(ipv4.sin_addr));
    port = ipv4.sin_port;
  } else {
    const auto& ipv6 = reinterpret_cast<const sockaddr_in6&>(address);
    std::memcpy(host, &ipv6.sin6_addr, sizeof(ipv6.sin6_addr));
    port = ipv6.sin6_port;
  }
}

// Asks the kernel for one socket (sock_diag(7)).
std::optional<inet_diag_msg> socket_by_netlink(const sockaddr_storage& local,
                                               const sockaddr_storage& remote) {
  struct {
    nlmsghdr header;
    inet_diag_req_v2 socket;
  } query{};
  query.header.nlmsg_len = sizeof(query);
  query.header.nlmsg_type = SOCK_DIAG_BY_FAMILY;
  query.header.nlmsg_flags = NLM_F_REQUEST;
  query.socket.sdiag_family = static_cast<uint8_t>(local.ss_family);
  query.socket.sdiag_protocol = IPPROTO_TCP;
  query.socket.id.idiag_cookie[0] = query.socket.id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;
  copy_to_query(local, query.socket.id.idiag_src, query.socket.id.idiag_sport);
  copy_to_query(remote, query.socket.id.idiag_dst, query.socket.id.idiag_dport);

  // The kernel answers before `send` returns.
  struct {
    nlmsghdr header;
    inet_diag_msg socket;
  } answer{};
  const int kernel = base::open_socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK, NETLINK_SOCK_DIAG);
  const bool is_answered = ::send(kernel, &query, sizeof(query), 0) == sizeof(query) &&
                           ::recv(kernel, &answer, sizeof(answer), 0) == sizeof(answer) &&
                           answer.header.nlmsg_type == SOCK_DIAG_BY_FAMILY;
  base::close_descriptor(kernel);

  if (!is_answered) return std::nullopt;
  return answer.socket;
}

// One end of a connection, as the two tables print it.
struct TableAddress {
  std::string in_tcp;  // empty for an address of IPv6
  std::string in_tcp6;
};

// The tables print each word of a host in the machine's byte order. An IPv6 socket has an IPv4 address in its mapped form.
TableAddress table_address(const sockaddr_storage& address) {
  std::array<uint32_t, 4> words{0, 0, htonl(0xffff), 0};
  const std::array<uint32_t, 4> mapped = words;
  unsigned port = 0;
  if (address.ss_family == AF_INET) {
    const auto& ipv4 = reinterpret_cast<const sockaddr_in&>(address);
    words[3] = ipv4.sin_addr.s_addr;
    port = ntohs(ipv4.sin_port);
  } else {
    const auto& ipv6 = reinterpret_cast<const sockaddr_in6&>(address);
    std::memcpy(words.data(), &ipv6.sin6_addr, sizeof(words));
    port = ntohs(ipv6.sin6_port);
  }

  constexpr size_t kPrefixDigits = 24;
  const std::string text =
      formatted("{:08X}{:08X}{:08X}{:08X}:{:04X}", words[0], words[1], words[2], words[3], port);
  const bool is_ipv4 = std::memcmp(words.data(), mapped.data(), 3 * sizeof(uint32_t)) == 0;
  return {is_ipv4 ? text.substr(kPrefixDigits) : "", text};
}

// Returns what follows `key` in the first row that contains it, or an empty text.
std::string rest_of_row(int table, const std::string& key) {
  std::string unread;
  std::array<char, 8192> buffer{};
  for (ssize_t size = 0; (size = ::read(table, buffer.data(), buffer.size())) > 0;) {
    unread.append(buffer.data(), static_cast<size_t>(size));
    const size_t rows_end = unread.rfind('\n') + 1;
    const size_t found = unread.find(key);
    if (found < rows_end)
      return unread.substr(found + key.size(), unread.find('\n', found) - found - key.size());
    unread.erase(0, rows_end);
  }
  return "";
}

// Only an established socket of a process counts, because the table shows a closed one as root's.
std::optional<uid_t> user_in_table(const char* path, const std::string& local, const std::string& remote) {
  const int table = base::open_file(path, O_RDONLY);
  if (table < 0) return std::nullopt;

  constexpr const char* kEstablished = " 01 ";
  std::string row;
  base::close_unless_owned(table,
                           [&] { row = rest_of_row(table, " " + local + " " + remote + kEstablished); });
  base::close_file(table);

  std::string other;
  uid_t user = 0;
  uint64_t inode = 0;
  std::istringstream(row) >> other >> other >> other >> user >> other >> inode;
  if (inode == 0) return std::nullopt;
  return user;
}

bool are_all_users_mapped() {
  uint64_t first_inside = 0;
  uint64_t first_outside = 0;
  uint64_t count = UINT32_MAX;  // a kernel without user namespaces has no such file
  std::istringstream(base::read_note("/proc/thread-self/uid_map")) >> first_inside >> first_outside >> count;
  return count == UINT32_MAX;
}

bool owns_directory(uid_t user, const std::string& directory) {
  struct stat found {};
  return ::stat(directory.c_str(), &found) == 0 && found.st_uid == user;
}

bool is_admitted(uid_t user, const std::string& directory) {
  return user == 0 || user == ::geteuid() || owns_directory(user, directory);
}

}  // namespace

std::optional<uid_t> user_of_peer(int descriptor) {
  sockaddr_storage own{};
  sockaddr_storage peer{};
  socklen_t own_size = sizeof(own);
  socklen_t peer_size = sizeof(peer);
  if (::getsockname(descriptor, reinterpret_cast<sockaddr*>(&own), &own_size) != 0 ||
      ::getpeername(descriptor, reinterpret_cast<sockaddr*>(&peer), &peer_size) != 0)
    return std::nullopt;

  std::optional<uid_t> user;
  // The kernel answers with the listener if it finds no connection.
  const std::optional<inet_diag_msg> socket = socket_by_netlink(peer, own);
  if (socket && socket->idiag_state != TCP_LISTEN) {
    // Only an established socket of a process counts, because the kernel shows any other as root's.
    if (socket->idiag_state != TCP_ESTABLISHED || socket->idiag_inode == 0) return std::nullopt;
    user = socket->idiag_uid;
  }

  // The row of the peer's socket has the peer's address first. /proc/self would fail once the main thread has exited.
  const TableAddress local = table_address(peer);
  const TableAddress remote = table_address(own);
  for (int search = 0; search < kTableSearches && !user; search++) {
    if (!local.in_tcp.empty()) user = user_in_table("/proc/thread-self/net/tcp", local.in_tcp, remote.in_tcp);
    if (!user) user = user_in_table("/proc/thread-self/net/tcp6", local.in_tcp6, remote.in_tcp6);
  }

  if (user == kOverflowUser && !are_all_users_mapped()) return std::nullopt;
  return user;
}

Status check_local_peer(int descriptor, const std::string& directory) {
  const std::optional<uid_t> user = user_of_peer(descriptor);
  if (user && is_admitted(*user, directory)) return Status::ok();

  const std::string peer =
      user ? "the user with ID " + std::to_string(*user) : "a user that /proc/self/net/tcp does not show";
  return {Code::kRefused,
          "refused a connection with " + peer +
              ": a node without a key admits only root, its own user and the owner of its directory; "
              "connect as one of them, or restart the node with a key in --tls (tls= in a URI), "
              "or with --tls off to admit everyone"};
}

Status check_reached_user(int descriptor, const std::string& directory, const std::string& address) {
  const base::SocketAddress remote = base::SocketAddress::remote_end(descriptor);
  // A connection that was reset has no remote end any more.
  const bool is_connected = remote.family() != AF_UNSPEC;
  if (is_connected && !base::is_this_machine(remote)) return Status::ok();

  constexpr const char* kRemedy =
      "if the node is yours, give --tls off (tls=off in a URI, ?tls=off after an address)";
  const std::optional<uid_t> user = user_of_peer(descriptor);
  if (!user) {
    return {Code::kNoQuorum, "cannot identify the user of the node at " + address +
                                 ": it has closed the connection, or runs in another namespace; " + kRemedy};
  }

  // A guest trusts its host, who owns the node's own directory.
  const bool is_host = !directory.empty() && owns_directory(*user, base::node_directory_in(directory));
  if (is_host || is_admitted(*user, directory)) return Status::ok();
  return {Code::kRefused,
          formatted("refused the node at {}: it belongs to the user with ID {}, and a connection without a "
                    "key trusts only root, its own user and the owner of its node; check the address or, {}",
                    address, *user, kRemedy)};
}

}  // namespace dqlite::raft::net
