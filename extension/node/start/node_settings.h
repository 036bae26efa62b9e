// The settings of a node that stay constant while it runs, from the URI of its start and from what its directory remembers.
//
// The functions that choose them do no I/O, and change only their arguments. Any thread.
#pragma once

#include <chrono>

#include "codec/base/clock.h"
#include "extension/node/start/parameter_changes.h"
#include "extension/node/start/remembered_parameters.h"
#include "extension/node/start/start_plan.h"
#include "raft/node.h"

namespace dqlite::extension {

// The limits for clients of the gateway.
struct ClientLimits {
  // At the same time; 0: no client is served.
  int clients = parameter::kClients.default_amount;
  // How long a transaction, a request or an answer may wait for its client.
  int idle_ms = parameter::kIdle.default_amount;
};

struct NodeSettings {
  NodeAddresses addresses{};
  NodeSecurity security{};
  raft::ReplicaSettings replica{};
  ClientLimits client_limits{};
  int timeout_ms = 0;          // of clients, and of the node's own requests
  int default_timeout_ms = 0;  // of a connection that gives none
  int file_delay_ms = 0;
  bool drops_deleted = false;     // true with on_delete=drop
  bool is_meant_to_join = false;  // true if the URI of this start has join=
  bool has_archive = false;
  // The start sets these two, because they need the disk.
  bool inherits_guests = false;  // true if guests of an earlier host were there
  NodeValues values{};           // with which further opens are compared

  // True if only processes of this machine can notice whether the node runs: it has no address and no archive.
  [[nodiscard]] bool is_private() const {
    return addresses.listen.empty() && addresses.http_port.empty() && !has_archive;
  }
  [[nodiscard]] int timeout_ms_of(const vfs::OpenParameters& connection) const {
    return connection.timeout_ms.value_or(default_timeout_ms);
  }
  // Returns the end of the node's time-out, counted from now.
  [[nodiscard]] Deadline deadline() const { return Clock::now() + std::chrono::milliseconds(timeout_ms); }
};

// Returns the settings of a node that starts, and brings `remembered` up to date. The caller provides `addresses` and `security`,
// because they need the resolver and the key file.
NodeSettings choose_settings(const vfs::OpenParameters& parameters, const StartPlan& plan,
                             const raft::Identity& stored, NodeAddresses addresses, NodeSecurity security,
                             RememberedParameters& remembered);

// Returns `stored` with those parameters of a start that the identity remembers.
raft::Identity with_parameters(raft::Identity stored, const NodeSettings& settings,
                               const vfs::OpenParameters& parameters);

// Returns the options of the consensus, except its directory, its callbacks and what concerns only this start.
raft::NodeOptions consensus_options(const NodeSettings& settings, const raft::Identity& identity);

}  // namespace dqlite::extension
