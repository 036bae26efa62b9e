// Compares the parameters of an open with those of a node that is already running.
//
// A parameter of the node changes only when a process starts the node or takes it over. Until then, each difference is a warning.
// `listen` and `tls` are not compared, because a different value fails the open. Neither are `join`, `restore` and `restore_from`,
// which are orders for a new node. Any thread; only `read_stored_values` and `check_other_archive` use the disk.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "codec/base/status.h"
#include "extension/node/start/remembered_parameters.h"
#include "raft/log/identity.h"
#include "vfs/options/open_request.h"

namespace dqlite::extension {

// Values by the name of the parameter. Each is written as a user would type it, and equal values have equal texts.
using NodeValues = std::map<std::string_view, std::string>;

// Returns the values that an open gives for the node. Its addresses must have been checked.
NodeValues given_values(const vfs::OpenParameters& parameters);
// These two return the values that a directory stores.
NodeValues stored_values(const raft::Identity& identity, const RememberedParameters& remembered,
                         bool includes_subdirectories);
Result<NodeValues> read_stored_values(const std::string& directory);
// Returns `stored` with the values that only the host knows.
NodeValues running_values(NodeValues stored, int clients, bool allows_plaintext);

// Returns a line for each given value that differs from the running one, with the advice to restart the node.
std::string difference_warnings(const NodeValues& given, const NodeValues& running);
// Fails if `archive=` is a path that does not exist, unless it is the running node's.
Status check_other_archive(const vfs::OpenParameters& parameters, const NodeValues& running);

// What the opens of a guest have given, and no host has applied yet. One thread at a time.
class PendingParameters {
 public:
  void note_first_open(const vfs::OpenParameters& parameters);
  void note_later_open(const vfs::OpenParameters& parameters);
  // Forgets the values that the node has. Otherwise an old process would undo a later deployment when it takes over.
  void forget_equal(const NodeValues& running);

  // Returns a line for each difference, and for the newest mistake in a URI. `may_host` is true if this process can take over.
  [[nodiscard]] std::string warnings(const NodeValues& running, bool may_host) const;
  // Returns the values that a takeover applies.
  [[nodiscard]] NodeValues changes(const NodeValues& running) const;
  // Returns `parameters` with those changes, and with the warnings that remain afterwards.
  [[nodiscard]] vfs::OpenParameters with_changes(vfs::OpenParameters parameters,
                                                 const NodeValues& running) const;
  // Returns `parameters` with the warnings for a takeover that has failed with those changes.
  [[nodiscard]] vfs::OpenParameters without_changes(vfs::OpenParameters parameters, const NodeValues& running,
                                                    const Status& failure) const;

 private:
  [[nodiscard]] std::string warnings_apart_from(const NodeValues& excluded, const NodeValues& running) const;

  NodeValues of_first_open_;
  NodeValues of_later_opens_;
  std::string mistake_;
};

}  // namespace dqlite::extension
