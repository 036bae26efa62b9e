// Opens a TCP connection to host:port. If the host has several addresses, the first one that accepts wins.
//
// A name may stand for an IPv4 and an IPv6 address, or for a machine that is gone. So the next address is
// tried when one refuses, or has not answered for a moment; the earlier attempt continues in parallel (RFC 8305).
// The time-out includes the lookup of the name, which may hang. Called on application threads.
#pragma once

#include <sys/socket.h>

#include <chrono>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/net/socket_address.h"
#include "codec/base/status.h"
#include "codec/base/threads/worker.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::extension {

// A wait checks for its cancellation at this interval.
constexpr std::chrono::milliseconds kCancelInterval{100};

// The size of a connection's packets, in both directions. Small ones let a diagnosis pass a path with a wrong MTU.
enum class PacketSize : uint8_t { kNormal, kSmall };

// Returns a non-blocking socket, which no forked child keeps. kInvalid: there is no such host. kNoQuorum: no
// address accepts. kTimeout: nobody had answered by the deadline.
Result<vfs::HeldDescriptor> connect_to(const std::string& address, Clock::time_point deadline,
                                       const Cancel& is_cancelled, PacketSize packets = PacketSize::kNormal);
// Connects to the host `name` at one of `addresses`, of which there must be at least one.
Result<vfs::HeldDescriptor> connect_to_any(const std::string& name, base::SocketAddresses addresses,
                                           Clock::time_point deadline, const Cancel& is_cancelled,
                                           PacketSize packets = PacketSize::kNormal);
// Waits for the `events` of poll() on a socket to the host `name`. kTimeout: the deadline came first.
Status wait_or_cancel(int socket, short events, const std::string& name, Deadline deadline,
                      const Cancel& is_cancelled);

}  // namespace dqlite::extension
