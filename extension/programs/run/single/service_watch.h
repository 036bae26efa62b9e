// Checks the program of one run from the supervisor: its --health-check, and whether a port of --forward is open. No function blocks.
//
// Health checks overlap, and each may take the whole timeout, so that a program which is only slow passes them.
#pragma once

#include <list>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/net/socket_address.h"
#include "extension/programs/common/health_check.h"
#include "extension/programs/run/single/claimant.h"
#include "extension/programs/run/single/single_options.h"

namespace dqlite::launcher {

class ServiceWatch {
 public:
  // `own_address` is that of the node, and may be empty. `options` must outlive this object.
  ServiceWatch(const SingleOptions& options, const std::string& own_address, Deadline now);

  // Passes new results to `claimant`.
  void advance(Claimant& claimant, Deadline now);
  [[nodiscard]] Deadline next_deadline(Deadline now) const;

 private:
  [[nodiscard]] bool is_forwarder(const base::Address& address) const;
  [[nodiscard]] base::SocketAddresses local_addresses(const base::Address& address) const;
  void check_health(const HealthCheck& check, Claimant& claimant, Deadline now);
  [[nodiscard]] bool has_listener() const;
  [[nodiscard]] bool accepts_connection(Deadline now) const;
  void check_ports(Claimant& claimant, Deadline now);

  const SingleOptions& options_;
  const std::string own_host_;
  const Deadline began_at_;

  std::list<HealthAttempt> attempts_;  // the oldest first
  Deadline attempt_at_;
  Deadline starting_until_;  // checks are frequent until then; the first check that passes ends that time

  Deadline ports_at_;
  Deadline open_at_;  // when a port was last open, or else `began_at_`
};

}  // namespace dqlite::launcher
