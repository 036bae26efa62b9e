#include "extension/node/start/replica_parameters.h"

#include <utility>

namespace dqlite::extension {

raft::ReplicaSettings replica_settings_of(const codec::ParameterValues& values) {
  return {.is_standby = values.text(parameter::kRole) == "standby",
          .remove_after_ms = static_cast<uint32_t>(values.amount_or_default(parameter::kRemoveAfter))};
}

std::string replica_mismatch(const vfs::OpenParameters& parameters, const raft::ReplicaSettings& settings) {
  const std::string restart =
      "; stop all programs that use the node, and give the parameter to the first that starts";
  if (parameters.values.text(parameter::kRole) == "standby" && !settings.is_standby)
    return "cannot apply role=standby: the node is already running without it" + restart;

  const std::optional<int> remove_after_ms = parameters.values.amount(parameter::kRemoveAfter);
  if (!remove_after_ms || std::cmp_equal(*remove_after_ms, settings.remove_after_ms)) return "";
  return "remove_after= is ignored: the node is already running with another value" + restart;
}

}  // namespace dqlite::extension
