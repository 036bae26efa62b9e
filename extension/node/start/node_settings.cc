#include "extension/node/start/node_settings.h"

#include <optional>
#include <utility>

#include "codec/base/text/url_secrets.h"
#include "codec/key_choice.h"
#include "extension/node/start/replica_parameters.h"

namespace dqlite::extension {

NodeSettings choose_settings(const vfs::OpenParameters& parameters, const StartPlan& plan,
                             const raft::Identity& stored, NodeAddresses addresses, NodeSecurity security,
                             RememberedParameters& remembered) {
  if (parameters.on_delete) remembered.set("on_delete", parameters.on_delete == "drop" ? "drop" : "");
  if (parameters.file_delay_ms) remembered.set("file_delay", std::to_string(*parameters.file_delay_ms));
  if (security.is_confined() && !addresses.listen.empty())
    remembered.set(codec::kWithoutKey, codec::kWithoutKeyOnLoopback);

  const ClientLimits defaults;
  return {.addresses = std::move(addresses),
          .security = std::move(security),
          .replica = choose_replica_settings(parameters, remembered),
          .client_limits = {.clients = parameters.clients.value_or(defaults.clients),
                            .idle_ms = parameters.idle_ms.value_or(defaults.idle_ms)},
          .timeout_ms = parameters.timeout_ms.value_or(stored.timeout_ms),
          .file_delay_ms = remembered_file_delay_ms(remembered),
          .drops_deleted = remembered.value("on_delete") == "drop",
          .is_meant_to_join = parameters.join.has_value(),
          .has_archive = !plan.archive.empty()};
}

raft::Identity with_parameters(raft::Identity stored, const NodeSettings& settings,
                               const vfs::OpenParameters& parameters) {
  stored.listen = settings.addresses.listen;
  stored.timeout_ms = settings.timeout_ms;

  const auto take = [](uint32_t& kept, const std::optional<int>& given) {
    if (given) kept = static_cast<uint32_t>(*given);
  };
  take(stored.voters, parameters.voters);
  take(stored.standbys, parameters.standbys);
  take(stored.grace_ms, parameters.grace_ms);
  take(stored.weight, parameters.weight);
  if (parameters.failure_domain) stored.failure_domain = *parameters.failure_domain;
  return stored;
}

raft::NodeOptions consensus_options(const NodeSettings& settings, const raft::Identity& identity) {
  raft::NodeOptions options;
  options.listen = settings.addresses.listen;
  options.advertise = settings.addresses.advertise;
  options.url = base::without_credentials(settings.addresses.url);  // every member shows it without a login
  options.replica = settings.replica;
  options.has_archive = settings.has_archive;
  options.security = settings.security.settings();
  options.admits_only_owners = settings.security.is_confined();

  const bool allows_plaintext = !options.security.keyring || options.security.allows_plaintext;
  options.serves_http = settings.addresses.http_at_listen && allows_plaintext;

  options.roles.voters = identity.voters;
  if (identity.standbys != raft::Identity::kNoLimit) options.roles.standbys = identity.standbys;
  options.roles.grace_ms = identity.grace_ms;
  options.failure_domain = identity.failure_domain;
  options.weight = identity.weight;
  return options;
}

}  // namespace dqlite::extension
