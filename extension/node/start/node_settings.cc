#include "extension/node/start/node_settings.h"

#include <optional>
#include <utility>

#include "codec/base/text/url_secrets.h"
#include "codec/key_choice.h"

namespace dqlite::extension {
namespace {

// Earlier versions stored the timeout of a start, on which other programs may rely until a start gives another.
int default_timeout_of(const raft::Identity& stored, const vfs::OpenParameters& parameters) {
  const int stored_ms = stored.default_timeout_ms();
  const bool is_replaced = parameters.timeout_ms.value_or(stored_ms) != stored_ms;
  return is_replaced ? parameter::kTimeout.default_amount : stored_ms;
}

}  // namespace

NodeSettings choose_settings(const vfs::OpenParameters& parameters, const StartPlan& plan,
                             const raft::Identity& stored, NodeAddresses addresses, NodeSecurity security,
                             RememberedParameters& remembered) {
  remembered.remember(parameters.values);
  if (security.is_confined() && !addresses.listen.empty())
    remembered.set(codec::kWithoutKey, codec::kWithoutKeyOnLoopback);

  // A connection that asks to fail fast must not make the node's clients fail.
  const int default_timeout_ms = default_timeout_of(stored, parameters);
  const int given_ms = parameters.timeout_ms.value_or(0);
  const int timeout_ms = given_ms >= parameter::kLowestWithoutUnitMs ? given_ms : default_timeout_ms;

  const codec::ParameterValues kept = remembered.values();
  return {
      .addresses = std::move(addresses),
      .security = std::move(security),
      .replica = {.is_standby = kept.text(parameter::kRole) == "standby",
                  .remove_after_ms = static_cast<uint32_t>(kept.amount_or_default(parameter::kRemoveAfter))},
      .client_limits = {.clients = parameters.values.amount_or_default(parameter::kClients),
                        .idle_ms = parameters.values.amount_or_default(parameter::kIdle)},
      .timeout_ms = timeout_ms,
      .default_timeout_ms = default_timeout_ms,
      .file_delay_ms = kept.amount_or_default(parameter::kFileDelay),
      .drops_deleted = kept.text(parameter::kOnDelete) == "drop",
      .is_meant_to_join = parameters.join.has_value(),
      .has_archive = !plan.archive.empty()};
}

raft::Identity with_parameters(raft::Identity stored, const NodeSettings& settings,
                               const vfs::OpenParameters& parameters) {
  stored.listen = settings.addresses.listen;
  stored.timeout_ms = settings.default_timeout_ms;

  const auto take = [&parameters](uint32_t& kept, const parameter::Declaration& declared) {
    if (const std::optional<int> given = parameters.values.amount(declared))
      kept = static_cast<uint32_t>(*given);
  };
  take(stored.voters, parameter::kVoters);
  take(stored.standbys, parameter::kStandbys);
  take(stored.grace_ms, parameter::kGrace);
  take(stored.weight, parameter::kWeight);
  stored.failure_domain = parameters.values.text(parameter::kFailureDomain).value_or(stored.failure_domain);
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
