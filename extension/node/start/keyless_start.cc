#include "extension/node/start/keyless_start.h"

#include <algorithm>
#include <chrono>
#include <future>
#include <system_error>
#include <vector>

#include "codec/base/net/socket_address.h"
#include "codec/base/threads/worker.h"
#include "codec/key_choice.h"
#include "extension/node/start/remembered_parameters.h"
#include "raft/log/unchanged_disk.h"
#include "raft/recovery/member_files.h"

namespace dqlite::extension {
namespace {

// An advertised name that takes longer counts as being on the network.
constexpr std::chrono::seconds kKeylessLookupTime{5};

enum class AddressScope : uint8_t { kLoopback, kNetwork, kUnresolved };

AddressScope resolve_scope(const base::Address& address) {
  const Result<base::SocketAddresses> found = base::resolve_blocking(address);
  if (!found.is_ok()) return AddressScope::kUnresolved;
  return std::ranges::all_of(*found, &base::SocketAddress::is_loopback) ? AddressScope::kLoopback
                                                                        : AddressScope::kNetwork;
}

// The resolver has no timeout, so another thread waits for it.
AddressScope scope_of(const std::string& text, Deadline deadline) {
  const Result<base::Address> address = base::parse_address(text);
  if (!address.is_ok()) return AddressScope::kUnresolved;
  if (base::numeric_socket_address(*address)) return resolve_scope(*address);

  std::future<AddressScope> answer;
  try {
    answer = base::run_detached("dqlite-resolve", [name = *address] { return resolve_scope(name); });
  } catch (const std::system_error&) {
    return AddressScope::kUnresolved;
  }
  return answer.wait_until(deadline) == std::future_status::ready ? answer.get() : AddressScope::kUnresolved;
}

// Returns a cause, or an empty text. A name that does not resolve yet is no cause, because the node admits no other machine.
std::string peer_on_network(const std::vector<std::string>& peers, Deadline deadline) {
  for (const std::string& peer : peers) {
    if (scope_of(peer, deadline) == AddressScope::kNetwork) return "its peer " + peer + " is not on loopback";
  }
  return "";
}

std::vector<std::string> listed_peers(const std::string& join) {
  std::vector<std::string> peers;
  if (const Result<base::Addresses> list = base::parse_address_list(join); list.is_ok()) {
    for (const base::Address& address : *list) peers.push_back(address.text());
  }
  return peers;
}

// The start itself reports a Raft log that cannot be read.
std::vector<std::string> stored_peers(const StartInspection& inspection) {
  raft::NodeOptions options;
  options.directory = inspection.paths.node_directory;
  raft::UnchangedDisk disk(raft::posix_disk());
  const Result<raft::OfflineLog> log = raft::read_offline_log(disk, options, inspection.identity, {});
  return log.is_ok() ? log->peers : std::vector<std::string>();
}

// Returns why the node counts as being on the network, or an empty text.
Result<std::string> why_on_network(const StartInspection& inspection, const vfs::OpenParameters& parameters,
                                   RememberedParameters remembered) {
  const StartFacts& facts = inspection.facts;
  const std::string listen = listen_address(parameters, facts.listen);
  DQLITE_TRY_VALUE(const base::Address own, base::parse_address(listen));
  const Result<base::SocketAddresses> found = base::resolve_blocking(own);
  if (!found.is_ok()) return found.status().in("listen");
  if (!std::ranges::all_of(*found, &base::SocketAddress::is_loopback))
    return "other machines could read and change all data at " + listen;

  DQLITE_TRY_VALUE(const NodeAddresses addresses, choose_addresses(parameters, facts.listen, remembered));
  if (!addresses.advertise.empty() &&
      scope_of(addresses.advertise, Clock::now() + kKeylessLookupTime) != AddressScope::kLoopback)
    return "it advertises " + addresses.advertise.substr(0, addresses.advertise.rfind(':')) +
           ", which is not on loopback";

  const bool continues_join = facts.node == StartFacts::Node::kJoining;
  std::vector<std::string> peers =
      listed_peers(parameters.join.value_or(continues_join ? facts.join_target : ""));

  // The Raft log is read only if the node has not run under this rule yet, because that doubles the time of a start.
  const bool was_confined = remembered.value(codec::kWithoutKey) == codec::kWithoutKeyOnLoopback;
  if (facts.node == StartFacts::Node::kMember && !was_confined) {
    const std::vector<std::string> members = stored_peers(inspection);
    peers.insert(peers.end(), members.begin(), members.end());
  }

  const std::chrono::milliseconds timeout(
      parameters.timeout_ms.value_or(inspection.identity.default_timeout_ms()));
  return peer_on_network(peers, Clock::now() + timeout / 2);
}

Status refuse_without_key(const std::string& cause) {
  return {
      Code::kRefused,
      "cannot use the network without a key: " + cause +
          "; create a key with 'dqlite-ctl key FILE', and start every node with --tls FILE (tls=FILE in a URI), "
          "or start this node with --tls off if its cluster has no key and a firewall protects the port"};
}

}  // namespace

Status check_keyless_start(const StartInspection& inspection, const vfs::OpenParameters& parameters) {
  const StartFacts& facts = inspection.facts;
  if (parameters.tls || listen_address(parameters, facts.listen).empty()) return Status::ok();

  DQLITE_TRY_VALUE(const RememberedParameters remembered,
                   RememberedParameters::read(inspection.paths.node_directory));
  if (remembered.has_key() || remembered.has_chosen_no_key()) return Status::ok();

  DQLITE_TRY_VALUE(const std::string cause, why_on_network(inspection, parameters, remembered));
  if (cause.empty()) return Status::ok();

  const bool may_have_peers = facts.node > StartFacts::Node::kNew && !facts.listen.empty();
  if (!may_have_peers) return refuse_without_key(cause);
  return {Code::kRefused, "cannot use the network without a key: " + cause + "; start the node with " +
                              codec::kStepForKeylessMember};
}

Status check_keyless_join(const std::string& join, Deadline deadline) {
  const std::string cause = peer_on_network(listed_peers(join), part_of_time(deadline, 1, 2));
  return cause.empty() ? Status::ok() : refuse_without_key(cause);
}

}  // namespace dqlite::extension
