#include "extension/node/start/replica_parameters.h"

#include <cstdlib>
#include <utility>

namespace dqlite::extension {

raft::ReplicaSettings choose_replica_settings(const vfs::OpenParameters& parameters,
                                              RememberedParameters& remembered) {
  if (parameters.is_standby) remembered.set("role", "standby");
  if (parameters.remove_after_ms) remembered.set("remove_after", std::to_string(*parameters.remove_after_ms));

  const bool is_standby = remembered.value("role") == "standby";
  return {is_standby,
          static_cast<uint32_t>(std::strtoul(remembered.value("remove_after").c_str(), nullptr, 10))};
}

std::string replica_mismatch(const vfs::OpenParameters& parameters, const raft::ReplicaSettings& settings) {
  const std::string restart =
      "; stop all programs that use the node, and give the parameter to the first that starts";
  if (parameters.is_standby && !settings.is_standby)
    return "cannot apply role=standby: the node is already running without it" + restart;
  if (!parameters.remove_after_ms || std::cmp_equal(*parameters.remove_after_ms, settings.remove_after_ms))
    return "";
  return "remove_after= is ignored: the node is already running with another value" + restart;
}

}  // namespace dqlite::extension
