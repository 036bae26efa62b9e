#include "extension/ctl/contact.h"

#include <unistd.h>

#include <algorithm>
#include <map>
#include <vector>

#include "extension/client/port_probe.h"
#include "extension/ctl/terminal.h"

namespace dqlite::ctl {
namespace {

using extension::PortOwner;

// The least time for which a port is probed, and the time after which the next member of a list gets its turn.
constexpr std::chrono::milliseconds kProbeTime{1000};
// The time for which dqlite_health waits for a node (extension/sql/tables.cc).
constexpr std::chrono::milliseconds kHealthTimeout{2000};

PortOwner owner_of(SqlConnection& connection, const std::string& address, Clock::duration timeout) {
  const auto ms = std::max(kProbeTime, std::chrono::ceil<std::chrono::milliseconds>(timeout));
  const Result<Table> found = connection.query("SELECT dqlite_ctl_probe(?, CAST(? AS INTEGER)) AS owner",
                                               {address, std::to_string(ms.count())});
  return found ? static_cast<PortOwner>(std::stoi(found->at(0, "owner").text)) : PortOwner::kSilent;
}

// `failure` is that of the request which preceded the probe.
std::string why_no_answer(const std::string& address, PortOwner owner, const std::string& failure) {
  if (owner == PortOwner::kNobody)
    return "the node is not running at " + address + " (" + failure +
           "); start the application there, or give the address of another member";
  if (owner == PortOwner::kHttp)
    return address +
           " is an HTTP port; give the address on which the node listens for members and clients (--listen)";
  if (owner == PortOwner::kSilent)
    return failure + "; check the address and the firewall, or wait longer with --timeout";
  return failure;
}

}  // namespace

Status check_directory(const Location& location) {
  std::error_code failure;
  if (std::filesystem::exists(location.directory / "dqlite-node", failure)) return Status::ok();
  if (failure)
    return {Code::kRefused, "cannot read " + location.directory.string() + ": " + failure.message()};
  return no_node_in(location);
}

Status check_running(SqlConnection& connection, const Location& location) {
  // A user who cannot see the lock is told so by the open.
  if (::access((location.directory / "dqlite-node").c_str(), R_OK | X_OK) != 0) return Status::ok();
  DQLITE_TRY_VALUE(const Table found,
                   connection.query("SELECT dqlite_ctl_is_running(?) AS runs", {location.directory}));
  if (found.at(0, "runs").text == "1") return Status::ok();
  return {Code::kRefused, "the node is not running: no process has opened " + location.directory.string() +
                              "; start the application, or run the node alone with: dqlite-run " +
                              location.options() + "/"};
}

Status join_local_node(SqlConnection& connection, const Location& location) {
  const Progress quietly("", exit_interrupted);
  Status joined = connection.query("SELECT dqlite_start(?)", {location.directory}).status();
  // A host of 0.1.0 takes the request for the open of a file. It has no code for that, and its text cannot change.
  if (joined.message().find("dqlite-node failed: Is a directory") == std::string::npos) return joined;
  return {
      Code::kUnsupported,
      "the node in " + location.directory.string() +
          " runs a version before 0.3.0, which cannot report its health; restart it with the new version"};
}

// The table has one error code for all failures, so only its duration shows a timeout.
Result<Table> ask_running_node(Deadline deadline, const std::function<Result<Table>()>& ask) {
  while (true) {
    const Clock::time_point begin = Clock::now();
    Result<Table> rows = ask();
    const Clock::time_point end = Clock::now();
    if (rows || end - begin < kHealthTimeout || end >= deadline || stop_signal() != 0) return rows;
  }
}

Result<Table> ask_first_member(SqlConnection& connection, Location& location, Deadline deadline,
                               const std::function<Result<Table>()>& ask) {
  const Progress quietly("", [&connection] { connection.interrupt(); });
  const std::vector<std::string> members = location.addresses;
  const auto ask_member = [&](const std::string& address) {
    std::iter_swap(location.addresses.begin(), std::ranges::find(location.addresses, address));
    return stop_signal() == 0 ? ask() : check_not_stopped();
  };
  std::map<std::string, std::pair<PortOwner, std::string>> failures;
  for (const std::string& address : members) {
    Result<Table> rows = ask_member(address);
    if (rows) return rows;
    failures[address] = {PortOwner::kSilent, rows.status().message()};
  }
  for (bool may_wait = true; may_wait;) {
    may_wait = false;
    for (const std::string& address : members) {
      DQLITE_TRY(check_not_stopped());
      PortOwner& owner = failures[address].first;
      if (owner != PortOwner::kSilent) continue;
      owner = owner_of(connection, address, members.size() == 1 ? deadline - Clock::now() : kProbeTime);
      if (owner == PortOwner::kOther) return ask_running_node(deadline, [&] { return ask_member(address); });
      may_wait = may_wait || (owner == PortOwner::kSilent && Clock::now() < deadline);
    }
  }
  DQLITE_TRY(check_not_stopped());
  std::string text = members.size() == 1 ? "" : "no member has answered:";
  for (const std::string& address : members) {
    text += (text.empty() ? "" : "\n  ") +
            why_no_answer(address, failures[address].first, failures[address].second);
  }
  return Status(Code::kTimeout, text);
}

}  // namespace dqlite::ctl
