#include "extension/node/start/node_settings.h"

#include "tests/extension/fixture.h"

using namespace dqlite;
using namespace dqlite::extension;

TEST_GROUP(NodeSettings) {
  vfs::OpenParameters parameters;
  StartPlan plan;
  raft::Identity stored;
  NodeAddresses addresses;
  RememberedParameters remembered;

  NodeSettings chosen() {
    return choose_settings(parameters, plan, stored, addresses, {}, remembered);
  }
};

TEST(NodeSettings, a_later_start_keeps_the_remembered_settings_and_forgets_the_others) {
  parameters.timeout_ms = 1234;
  parameters.values.set(parameter::kFileDelay, 7700);
  parameters.values.set(parameter::kOnDelete, "drop");
  parameters.values.set(parameter::kRole, "standby");
  parameters.values.set(parameter::kClients, 3);
  parameters.join = "127.0.0.1:9001";
  const NodeSettings first = chosen();
  LONGS_EQUAL(3, first.client_limits.clients);
  CHECK(first.is_meant_to_join);

  stored = with_parameters(stored, first, parameters);
  parameters = {};
  const NodeSettings second = chosen();
  LONGS_EQUAL(5000, second.timeout_ms);
  LONGS_EQUAL(7700, second.file_delay_ms);
  CHECK(second.drops_deleted);
  CHECK(second.replica.is_standby);
  LONGS_EQUAL(ClientLimits().clients, second.client_limits.clients);
  CHECK_FALSE(second.is_meant_to_join);

  parameters.values.set(parameter::kOnDelete, "restore");
  CHECK_FALSE(chosen().drops_deleted);
}

TEST(NodeSettings, the_timeout_of_a_start_holds_for_clients_unless_it_is_short_and_never_for_connections) {
  parameters.timeout_ms = 60'000;
  LONGS_EQUAL(60'000, chosen().timeout_ms);
  LONGS_EQUAL(5000, chosen().timeout_ms_of({}));

  parameters.timeout_ms = 30;
  LONGS_EQUAL(5000, chosen().timeout_ms);
  LONGS_EQUAL(30, chosen().timeout_ms_of(parameters));
}

TEST(NodeSettings, a_timeout_that_an_earlier_version_has_stored_stays_until_another_is_given) {
  const auto stored_after = [&](int before_ms, std::optional<int> given_ms) {
    stored.timeout_ms = before_ms;
    parameters.timeout_ms = given_ms;
    const int after_ms = with_parameters(stored, chosen(), parameters).timeout_ms;
    LONGS_EQUAL(after_ms, chosen().timeout_ms_of({}));
    return after_ms;
  };
  LONGS_EQUAL(1000, stored_after(1000, std::nullopt));
  LONGS_EQUAL(30'000, stored_after(30'000, 30'000));
  LONGS_EQUAL(5000, stored_after(30'000, 40'000));
  LONGS_EQUAL(5000, stored_after(999, std::nullopt));
  LONGS_EQUAL(5000, stored_after(30, 30));
}

TEST(NodeSettings, values_are_remembered_in_the_form_that_the_previous_release_reads) {
  parameters.values.set(parameter::kFileDelay, "1s");
  parameters.values.set(parameter::kRemoveAfter, "off");
  parameters.values.set(parameter::kRole, "Standby");
  parameters.values.set(parameter::kOnDelete, "restore");
  parameters.values.set(parameter::kClients, 3);
  chosen();

  CHECK_IS("1000", remembered.value("file_delay"));
  CHECK_IS("0", remembered.value("remove_after"));
  CHECK_IS("standby", remembered.value("role"));
  CHECK_IS("", remembered.value("on_delete"));
  CHECK_IS("", remembered.value("clients"));
}

TEST(NodeSettings, only_a_node_without_addresses_and_archive_is_private) {
  CHECK(chosen().is_private());
  addresses.listen = "127.0.0.1:9001";
  CHECK_FALSE(chosen().is_private());
  addresses = {};
  addresses.http_port = "127.0.0.1:8008";
  CHECK_FALSE(chosen().is_private());
  addresses = {};
  plan.archive = "/archive";
  CHECK_FALSE(chosen().is_private());
}

TEST(NodeSettings, the_consensus_gets_the_given_options_and_otherwise_the_stored_ones) {
  stored.weight = 7;
  stored.voters = 5;
  parameters.values.set(parameter::kVoters, 1);
  parameters.values.set(parameter::kFailureDomain, "east");
  const NodeSettings settings = chosen();
  const raft::NodeOptions options =
      consensus_options(settings, with_parameters(stored, settings, parameters));
  LONGS_EQUAL(7, options.weight);
  LONGS_EQUAL(1, options.roles.voters);
  CHECK_IS("east", options.failure_domain);
}
