// Addresses of Unix sockets, and messages that carry descriptors. Any thread; no call takes a lock. A transfer neither blocks
// nor raises SIGPIPE.
#pragma once

#include <sys/socket.h>
#include <sys/types.h>

#include <array>
#include <cstdint>
#include <span>
#include <string>

namespace dqlite::base {

// The descriptors of one message. Unused places are -1.
using PassedDescriptors = std::array<int, 2>;

// Calls connect() or bind(), also if `path` is too long for an address. Returns 0, or -1 with errno.
int address_socket(int socket, const std::string& path, int (*call)(int, const sockaddr*, socklen_t));
// Connects a socket that does not block to the socket `name` in an open directory. It needs neither a path to that directory nor
// /proc, but starts a process for a moment, which the other end takes for its peer. Returns 0, or -1 with errno.
int connect_in_directory(int socket, int directory, const std::string& name);

// Behaves as send(). `descriptors` is not empty, and fits into PassedDescriptors.
ssize_t send_with_descriptors(int socket, std::span<const uint8_t> bytes, std::span<const int> descriptors);
// Behaves as recv(). The caller must close the descriptors.
ssize_t receive_with_descriptors(int socket, std::span<uint8_t> out, PassedDescriptors& descriptors);

}  // namespace dqlite::base
