#include "extension/programs/run/single/relay_target.h"

#include <sys/epoll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "codec/forwarder_socket.h"

namespace dqlite::launcher {
namespace {

// If this were longer, held clients would reach a program later after its start.
constexpr std::chrono::milliseconds kProbeInterval{50};
constexpr std::chrono::milliseconds kProbeIntervalWithoutClients{1000};
// If this were shorter, the ordinary start of a program would be reported.
constexpr std::chrono::seconds kUnreachableReportDelay{10};
// Without this limit, clients of many addresses would make each round of probes long.
constexpr size_t kMaxTargetHosts = 16;
// A port in TIME_WAIT is used again after this time, as with the sysctl tcp_tw_reuse.
constexpr std::chrono::seconds kPortReuseDelay{1};

void add_distinct_address(base::SocketAddresses& addresses, const base::SocketAddress& address) {
  if (!std::ranges::contains(addresses, address)) addresses.push_back(address);
}

}  // namespace

void RelayTarget::reset(const ForwardTarget& target, bool must_accept) {
  target_ = target;
  must_accept_ = must_accept;
  lookups_.clear();
  for (const std::string& host : target.hosts) lookups_.emplace_back(base::Address{host, target.port});
  source_lookup_ = target.source.empty() ? HostLookup() : HostLookup({target.source, target.port});

  open_address_.reset();
  closed_since_.reset();
  failure_.reset();
  round_began_at_ = {};
  untried_.clear();
  probe_.reset();
}

void RelayTarget::note_client(int client) {
  if (!target_.is_local) return;

  const base::SocketAddress arrival = base::SocketAddress::local_end(client);
  if (target_.needs_source && !base::SocketAddress::remote_end(client).is_loopback()) {
    // A probe that began without this address may have a loopback source, and this client would use it.
    if (!visited_address_) probe_.reset();
    visited_address_ = arrival;
  }
  if (target_.hosts.size() >= kMaxTargetHosts) return;

  const std::string host = arrival.numeric().host;
  if (std::ranges::contains(target_.hosts, host)) return;

  target_.hosts.push_back(host);
  lookups_.emplace_back(base::Address{host, target_.port});
}

// Returns nothing if a client from the network would appear as a local one.
std::optional<base::SocketAddress> RelayTarget::remote_source(const base::SocketAddress& address) {
  const int family = address.family();
  const auto is_usable = [family](const base::SocketAddress& each) {
    return each.family() == family && !each.is_loopback() && base::is_this_machine(each);
  };
  for (const base::SocketAddress& each : source_lookup_.addresses()) {
    if (is_usable(each)) return each;
  }

  const std::optional<base::SocketAddress> routed = routed_source(family);
  if (routed && !routed->is_loopback()) return routed;

  // A machine without a network has only loopback addresses. All its clients are local, so they may appear as such.
  if (!visited_address_) return address.wildcard();
  return is_usable(*visited_address_) ? visited_address_ : std::nullopt;
}

TargetSocket RelayTarget::connect(const base::SocketAddress& address, Deadline now) {
  if (target_.tls_port_id == 0) return open_socket(address, now);
  if (key_.keyring() == nullptr) return {ForwardFailure::kNoKey, now};

  TargetSocket socket = open_socket(address, now);
  socket.stream.connect(key_.keyring(), address, codec::forwarder_preamble(target_.tls_port_id));
  return socket;
}

// The kernel would not choose a port in TIME_WAIT, so that 470 connections a second would take them all. It lets a bound socket replace
// one, if TCP timestamps make that safe.
TargetSocket RelayTarget::open_socket(const base::SocketAddress& address, Deadline now) {
  const std::optional<base::SocketAddress> source =
      target_.needs_source ? remote_source(address) : address.wildcard();
  if (!source) return {ForwardFailure::kNoSource, now};

  if (!closed_ports_.empty() && now >= closed_ports_.front().second + kPortReuseDelay) {
    TargetSocket socket(address, now, source->with_port(closed_ports_.front().first));
    closed_ports_.pop_front();
    if (socket.descriptor() >= 0) return socket;
  }
  return {address, now, target_.needs_source ? std::optional(source->with_port(0)) : std::nullopt};
}

void RelayTarget::note_failure(Deadline began_at) {
  open_address_.reset();
  if (!closed_since_) closed_since_ = began_at;
}

std::optional<TargetSocket> RelayTarget::probe(bool has_clients, Deadline now) {
  if (open_address_ || !target_.is_set()) return std::nullopt;

  const auto interval = has_clients ? kProbeInterval : kProbeIntervalWithoutClients;
  if (untried_.empty() && now >= round_began_at_ + interval) begin_round(now);

  for (; !untried_.empty(); untried_.erase(untried_.begin())) {
    if (!probe_) {
      probe_.emplace(connect(untried_.front(), now));
      awaits_accept_ = false;
      watch_socket(epoll_, probe_->descriptor(), EPOLLIN | EPOLLOUT | EPOLLET, probe_->descriptor());
    }

    const int error = probe_result(now);
    if (error == EINPROGRESS) return std::nullopt;
    if (error == 0) {
      open_address_ = untried_.front();
      prefer_first_address(now);
      closed_since_.reset();
      failure_.reset();
      untried_.clear();
      if (must_accept_) {
        set_reset_on_close(probe_->descriptor(), false);
        probe_.reset();
      }
      return std::exchange(probe_, std::nullopt);
    }

    note_error(untried_.front().text(), error);
    probe_.reset();
  }
  return std::nullopt;
}

// Returns 0 if the target is open, EINPROGRESS during the attempt, and otherwise the error.
int RelayTarget::probe_result(Deadline now) {
  if (!awaits_accept_) {
    const int error = probe_->continue_attempt(now);
    if (error != 0 || !must_accept_) return error;

    ::shutdown(probe_->descriptor(), SHUT_WR);
    awaits_accept_ = true;
  }

  char first = 0;
  if (::recv(probe_->descriptor(), &first, 1, MSG_PEEK) >= 0) return 0;
  return errno == EAGAIN ? EINPROGRESS : errno;
}

// A program that listens on all addresses may have begun to do so in the middle of a round. It would then be reached at the source
// address from now on, and Apache's "Require local" trusts a connection whose two ends have the same address.
void RelayTarget::prefer_first_address(Deadline now) {
  const bool has_equal_ends = probe_->source().with_port(target_.port) == *open_address_;
  if (!target_.needs_source || !has_equal_ends || *open_address_ == first_address_) return;

  // The kernel completes a local connection at once.
  TargetSocket first = connect(first_address_, now);
  if (first.connect_result(now) != 0) return;

  set_reset_on_close(probe_->descriptor(), false);
  probe_.emplace(std::move(first));
  open_address_ = first_address_;
}

void RelayTarget::begin_round(Deadline now) {
  note_failure(now);
  round_began_at_ = now;
  has_round_failed_ = false;

  for (HostLookup& lookup : lookups_) {
    for (const base::SocketAddress& address : lookup.addresses()) add_distinct_address(untried_, address);
    lookup.refresh();
  }
  source_lookup_.refresh();

  // A member's own address may be that of a NAT gateway, or a name with a stale record.
  if (target_.is_local)
    std::erase_if(untried_, [](const base::SocketAddress& each) { return !base::is_this_machine(each); });

  const size_t loops = std::erase_if(untried_, [this](const base::SocketAddress& each) {
    return std::ranges::any_of(listeners_,
                               [&](const base::SocketAddress& listener) { return leads_to(each, listener); });
  });
  if (untried_.empty())
    return note_error(target_.text(), loops > 0 ? ForwardFailure::kLoop : ForwardFailure::kUnresolved);
  first_address_ = untried_.front();
}

void RelayTarget::note_error(std::string address, int error) {
  if (!std::exchange(has_round_failed_, true)) failure_ = ForwardFailure{std::move(address), error};
}

std::optional<ForwardFailure> RelayTarget::lasting_failure(Deadline now) const {
  if (!failure_ || !closed_since_) return std::nullopt;
  if (failure_->error == ForwardFailure::kLoop || now >= *closed_since_ + kUnreachableReportDelay)
    return failure_;
  return std::nullopt;
}

}  // namespace dqlite::launcher
