#include "extension/programs/ctl/setup/listed_machines.h"

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/net/socket_address.h"
#include "codec/base/text/key_text.h"
#include "extension/programs/common/own_address.h"
#include "extension/programs/ctl/contact/target.h"

namespace dqlite::ctl {
namespace {

// Longer than the first retransmission of a lost packet.
constexpr int kConnectTimeoutMs = 2000;

bool accepts_connection(const base::SocketAddress& address) {
  const int socket = ::socket(address.family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (socket < 0) return false;

  pollfd event{socket, POLLOUT, 0};
  const bool has_begun = ::connect(socket, address.get(), address.length) == 0 || errno == EINPROGRESS;
  const bool is_connected =
      has_begun && ::poll(&event, 1, kConnectTimeoutMs) == 1 && event.revents == POLLOUT;
  ::close(socket);
  return is_connected;
}

}  // namespace

std::string own_machine(const std::vector<base::Address>& machines) {
  for (const base::Address& machine : machines) {
    if (launcher::has_address(machine, base::is_this_machine)) return machine.text();
  }
  return "";
}

std::string first_running_machine(const std::vector<base::Address>& machines) {
  const auto found = std::ranges::find_if(machines, is_running_machine);
  return found == machines.end() ? "" : found->text();
}

bool is_running_machine(const base::Address& machine) {
  return launcher::has_address(machine, accepts_connection);
}

bool cluster_has_database(const std::vector<base::Address>& machines, const std::string& key,
                          const std::string& key_path) {
  Location location{.key = key.empty() ? key_path : base::kKeyInVariable};
  for (const base::Address& machine : machines) location.addresses.push_back(machine.text());

  // The library copies the key when it is loaded.
  ::setenv(base::kSavedKeyVariable, key.c_str(), 1);
  Result<Target> target = Target::open(std::move(location), {}, false);
  ::unsetenv(base::kSavedKeyVariable);
  if (!target.is_ok()) return false;

  const Result<std::vector<std::string>> names = target->database_names();
  return names.is_ok() && !names->empty();
}

}  // namespace dqlite::ctl
