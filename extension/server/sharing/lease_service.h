// What a node does for other processes beside reads and writes: admits followers, and answers the calls of
// guests. Called on the threads of link handlers.
#pragma once

#include <string>

#include "codec/base/threads/worker.h"
#include "extension/node/local_node.h"
#include "vfs/options/open_request.h"
#include "vfs/sharing/guest_node.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::extension {

class NodeLeaseService final : public vfs::LeaseService {
 public:
  explicit NodeLeaseService(LocalNode& node) : node_(node) {}

  Status admit_member(const codec::sharing::Hello& hello) override;
  Status admit_guest(const codec::sharing::Hello& hello) override;
  Result<Bytes> call(ByteView request, const vfs::GuestPresence& caller, const Cancel& is_cancelled) override;

 private:
  LocalNode& node_;
};

// Returns kRefused, with the remedy, if a guest's library is too old for the node in `directory`.
Status check_guest_version(const codec::sharing::Hello& hello, const std::string& directory);

// A guest's open of a database, which the host judges and carries out like a further one of its own.

// The host's answer: what holds after a takeover by the guest, where its own URI says nothing.
struct HostSettings {
  uint32_t timeout_ms = 0;
  uint32_t clients = 0;
  uint32_t idle_ms = 0;
  uint32_t plaintext = 0;
  std::string listen{};
  // These two concern the opened database.
  uint32_t was_never_recreated = 0;
  std::string warning{};
  static void fields(auto& m, auto& each) {
    each(m.timeout_ms, m.clients, m.idle_ms, m.plaintext, m.listen, m.was_never_recreated, m.warning);
  }
};

HostSettings settings_of(const NodeSettings& settings);

// Called in the guest; may be retried. Waits and fails as vfs::GuestNode::call does.
Result<HostSettings> open_at_host(vfs::GuestNode& guest, const vfs::OpenRequest& request, bool create,
                                  Deadline deadline, const Cancel& is_cancelled);
// Like `open_at_host`, but opens nothing. Each line of `warnings` is a warning of the node while this process is its guest.
Result<HostSettings> report_to_host(vfs::GuestNode& guest, const std::string& warnings, Deadline deadline,
                                    const Cancel& is_cancelled);

}  // namespace dqlite::extension
