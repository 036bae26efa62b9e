#include "extension/programs/run/single/service_watch.h"

#include <algorithm>

#include "extension/programs/common/kernel_sockets.h"

namespace dqlite::launcher {
namespace {

constexpr int kChecksPerTimeout = 6;
constexpr std::chrono::milliseconds kLongestCheckInterval{5000};
// A program that has just started is checked this often, because a switchover waits for it.
constexpr std::chrono::milliseconds kStartCheckInterval{250};
constexpr std::chrono::milliseconds kStartCheckTime{10000};
// An answer to a new attempt is awaited at this interval.
constexpr std::chrono::milliseconds kAnswerInterval{50};
constexpr std::chrono::milliseconds kAnswerTime{500};
// Ports that seem closed for this long are also tried.
constexpr std::chrono::milliseconds kHiddenPortDelay{10000};

}  // namespace

ServiceWatch::ServiceWatch(const SingleOptions& options, const std::string& own_address, Deadline now)
    : options_(options),
      own_host_(base::parse_host_and_port(own_address).value_or(base::Address{}).host),
      began_at_(now),
      attempt_at_(options.health_check ? now : Deadline::max()),
      starting_until_(now + kStartCheckTime),
      ports_at_(options.forward.empty() ? Deadline::max() : now),
      open_at_(now) {}

void ServiceWatch::advance(Claimant& claimant, Deadline now) {
  if (options_.health_check) check_health(*options_.health_check, claimant, now);
  if (now >= ports_at_) check_ports(claimant, now);
}

Deadline ServiceWatch::next_deadline(Deadline now) const {
  const bool awaits_answer = !attempts_.empty() && now < attempts_.back().began_at() + kAnswerTime;
  return std::min({attempt_at_, ports_at_, awaits_answer ? now + kAnswerInterval : Deadline::max()});
}

// The forwarder may have the program's port at an address that is not loopback.
bool ServiceWatch::is_forwarder(const base::Address& address) const {
  return std::ranges::any_of(options_.forward, [&address](const ForwardRule& rule) {
    return rule.is_mapped() && rule.listen.port == address.port && !address.is_loopback();
  });
}

base::SocketAddresses ServiceWatch::local_addresses(const base::Address& address) const {
  return addresses_of_local_program(address, own_host_, std::bind_front(&ServiceWatch::is_forwarder, this));
}

void ServiceWatch::check_health(const HealthCheck& check, Claimant& claimant, Deadline now) {
  const std::chrono::milliseconds timeout = options_.health_limits.timeout;
  if (now >= attempt_at_) {
    const bool is_starting = attempts_.empty() && now < starting_until_;
    attempt_at_ = now + std::min(timeout / kChecksPerTimeout,
                                 is_starting ? kStartCheckInterval : kLongestCheckInterval);
    // Requests must not pile up in a program that is overloaded.
    if (std::ssize(attempts_) <= kChecksPerTimeout)
      attempts_.emplace_back(check, local_addresses(check.address), now);
  }

  for (HealthAttempt& attempt : attempts_) {
    const HealthResult result = attempt.advance(now);
    if (result.kind == HealthResult::Kind::kNotChecked) continue;

    claimant.note_check(result.failure, now);
    if (result.kind == HealthResult::Kind::kPassed) starting_until_ = Deadline::min();
  }

  attempts_.remove_if(
      [&](const HealthAttempt& each) { return each.has_ended() || now >= each.began_at() + timeout; });
}

// A connection would reach the program as an empty request.
bool ServiceWatch::has_listener() const {
  const std::optional<std::vector<base::Address>> listeners = listening_addresses();
  if (!listeners) return true;

  return std::ranges::any_of(*listeners, [this](const base::Address& listener) {
    return std::ranges::any_of(options_.forward, [&](const ForwardRule& rule) {
      const bool is_of_other_member = listener.host.starts_with("127.") &&
                                      base::Address{own_host_}.is_loopback() && listener.host != own_host_ &&
                                      listener.host != "127.0.0.1" && listener.host != rule.program.host &&
                                      listener.host != rule.listen.host;
      return listener.port == rule.program.port && !is_of_other_member && !is_forwarder(listener);
    });
  });
}

// A firewall's rule may lead a port into a container. The kernel completes such a local connection at once.
bool ServiceWatch::accepts_connection(Deadline now) const {
  for (const ForwardRule& rule : options_.forward) {
    for (const base::SocketAddress& address : local_addresses(rule.program)) {
      const OutgoingSocket probe(address, now);
      if (probe.connect_result(now) != 0) continue;

      set_reset_on_close(probe.descriptor(), false);
      return true;
    }
  }
  return false;
}

void ServiceWatch::check_ports(Claimant& claimant, Deadline now) {
  const bool is_open = has_listener() || (now >= open_at_ + kHiddenPortDelay && accepts_connection(now));
  if (is_open) {
    open_at_ = now;
    claimant.note_open_port(now);
  }

  const bool is_starting = !is_open && now < began_at_ + kStartCheckTime;
  ports_at_ = now + (is_starting ? kStartCheckInterval
                     : is_open   ? kLongestCheckInterval
                                 : std::chrono::milliseconds(1000));
}

}  // namespace dqlite::launcher
