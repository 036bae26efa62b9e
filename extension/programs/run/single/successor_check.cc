#include "extension/programs/run/single/successor_check.h"

#include <climits>

#include "extension/programs/common/kernel_sockets.h"

extern "C" {
#include "extension/programs/common/binaries/program_file.h"
}

namespace dqlite::launcher {
namespace {

constexpr std::chrono::seconds kSuccessorCheckInterval{4};

// A script may change PATH through env, so only the exec shows whether env finds its program.
bool has_executable(const std::string& program) {
  char file[PATH_MAX];
  return find_command(program.c_str(), kInPath, file) != 0 && follow_interpreters(file, kEnvItself) != 0;
}

// Otherwise the port may belong to the program that runs now.
bool runs_on_other_machine(const codec::LockAnswer& answer) {
  const base::Address own = base::parse_host_and_port(answer.own_address).value_or(base::Address{});
  const base::Address holder = base::parse_host_and_port(answer.lock.address).value_or(base::Address{});
  return answer.lock.is_running && !own.host.empty() && !own.is_loopback() && own.host != holder.host;
}

}  // namespace

void SuccessorCheck::follow(const codec::LockAnswer& answer, Deadline now) {
  if (now < check_at_) return;
  check_at_ = now + kSuccessorCheckInterval;

  // A new leader does not know yet that the holder's program runs. If that cleared the finding, a failover would be promised
  // until the next check.
  const bool is_run_unknown = answer.lock.fence.is_set() && !answer.lock.is_running;
  if (!is_run_unknown) port_obstacle_ = runs_on_other_machine(answer) ? taken_port() : "";

  obstacle_ = port_obstacle_;
  if (!has_executable(options_.program))
    obstacle_ = options_.program + " or its interpreter is missing, or is not executable";
}

// The program may listen at any address, so only a listener at the usual ones is certain to be in its way, or to get its connections.
std::string SuccessorCheck::taken_port() const {
  if (options_.forward.empty()) return "";

  for (const base::Address& listener : listening_addresses().value_or(std::vector<base::Address>())) {
    const bool is_usual = listener.is_wildcard() || listener.host == "127.0.0.1";
    for (const ForwardRule& rule : options_.forward) {
      const bool is_forwarder = rule.listen.port == listener.port && listener.is_wildcard();
      if (rule.is_mapped() && is_usual && !is_forwarder && listener.port == rule.program.port)
        return "another process listens on the program's port " + std::to_string(listener.port);
    }
  }
  return "";
}

}  // namespace dqlite::launcher
