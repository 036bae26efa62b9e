#include "extension/programs/ctl/contact/contact.h"

#include <unistd.h>

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "codec/base/io/node_names.h"
#include "extension/client/port_probe.h"
#include "extension/programs/ctl/setup/record/setup_files.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

using extension::ClusterReport;
using extension::PortOwner;

// A port that takes longer to answer a probe counts as silent.
constexpr int kProbeMs = 1000;
// The least time that a node has to answer, and the time after which the next member of a list first gets its turn.
constexpr std::chrono::milliseconds kShortestWait{2000};

int64_t wait_ms(Clock::duration wanted) {
  return std::max(kShortestWait, std::chrono::ceil<std::chrono::milliseconds>(wanted)).count();
}

PortOwner owner_of(SqlConnection& connection, const std::string& address) {
  const Result<PortOwner> owner = call_library(connection, library::kProbe(address, kProbeMs));
  return owner ? *owner : PortOwner::kSilent;
}

// `failure` is that of the request which preceded the probe.
std::string why_no_answer(const std::string& address, PortOwner owner, const std::string& failure) {
  if (owner == PortOwner::kNobody)
    return formatted(
        "the node is not running at {} ({}); start the application there, or give the address of another "
        "member. If the application is running, its node may have failed to start; for the cause, run "
        "'dqlite-ctl status' there with --database",
        address, failure);
  if (owner == PortOwner::kHttp)
    return address +
           " is an HTTP port; give the address on which the node listens for members and clients (--listen)";
  if (owner == PortOwner::kSilent)
    return failure + "; check the address and the firewall, or wait longer with --timeout";
  return failure;
}

std::string remedy_for_stopped_node(const Location& location) {
  const std::optional<Setup> setup = setup_of_directory(location.directory);
  if (!setup)
    return "start the application, or run the node alone with: dqlite-run " + location.options() + "/";

  return formatted(
      "start it with 'sudo systemctl start {}'; if it does not start or is still starting, '{}' says why",
      setup->node_unit(), journal_command(setup->node_unit()));
}

}  // namespace

Status check_directory(const Location& location) {
  std::error_code failure;
  if (std::filesystem::exists(location.directory / base::kNodeDirectoryName, failure)) return Status::ok();
  if (failure)
    return {Code::kRefused, "cannot read " + location.directory.string() + ": " + failure.message()};
  return no_node_in(location);
}

Status check_running(SqlConnection& connection, const Location& location) {
  // A user who cannot see the lock is told so by the open.
  if (::access((location.directory / base::kNodeDirectoryName).c_str(), R_OK | X_OK) != 0)
    return Status::ok();
  DQLITE_TRY_VALUE(const bool is_running, call_library(connection, library::kIsRunning(location.directory)));
  if (is_running) return Status::ok();

  return {Code::kRefused, "the node is not running: no process is using " + location.directory.string() +
                              "; " + remedy_for_stopped_node(location)};
}

Status join_local_node(SqlConnection& connection, const Location& location) {
  const Progress quietly("", exit_interrupted);
  return connection.query("SELECT dqlite_start(?)", {location.directory}).status();
}

Result<ClusterReport> ask_local_node(SqlConnection& connection, Deadline deadline, const HealthQuery& ask) {
  const Progress quietly("", [&connection] { connection.interrupt(); });
  DQLITE_TRY(check_not_stopped());
  return ask(wait_ms(deadline - Clock::now()));
}

// The first round is short, so that a member that hangs, or an HTTP port, costs little time. Members that have timed out
// get twice the time in each further round, and the last one gets all that is left.
Result<ClusterReport> ask_first_member(SqlConnection& connection, Location& location, Deadline deadline,
                                       const HealthQuery& ask) {
  const Progress quietly("", [&connection] { connection.interrupt(); });
  const std::vector<std::string> members = location.addresses;
  const auto put_first = [&location](const std::string& address) {
    std::iter_swap(location.addresses.begin(), std::ranges::find(location.addresses, address));
  };
  std::map<std::string, Status> failures;
  std::map<std::string, PortOwner> owners;
  std::vector<std::string> waiting = members;
  Clock::duration turn = kShortestWait;
  do {
    for (const std::string& address : waiting) {
      DQLITE_TRY(check_not_stopped());
      put_first(address);
      Result<ClusterReport> report = ask(wait_ms(std::min(turn, deadline - Clock::now())));
      if (report) return report;
      failures[address] = report.status();
    }
    for (const std::string& address : std::exchange(waiting, {})) {
      DQLITE_TRY(check_not_stopped());
      const bool has_timed_out = failures[address].code() == Code::kTimeout;
      PortOwner& owner = owners[address] = owner_of(connection, address);
      if (owner == PortOwner::kOther && !has_timed_out) return put_first(address), failures[address];
      if (owner == PortOwner::kOther) owner = PortOwner::kSilent;
      if (owner == PortOwner::kSilent) waiting.push_back(address);
    }
    turn = waiting.size() == 1 ? deadline - Clock::now() : std::min(2 * turn, deadline - Clock::now());
  } while (!waiting.empty() && Clock::now() < deadline);
  DQLITE_TRY(check_not_stopped());
  std::string text = members.size() == 1 ? "" : "no member has answered:";
  for (const std::string& address : members) {
    if (!text.empty()) text += {kNextLine, ' ', ' '};
    text += why_no_answer(address, owners[address], failures[address].message());
  }
  return Status(Code::kTimeout, text);
}

}  // namespace dqlite::ctl
