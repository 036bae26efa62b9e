#include "extension/node/node_health.h"

#include <vector>

#include "codec/base/event_log.h"
#include "extension/node/node_condition.h"
#include "extension/node/running_node.h"
#include "vfs/sqlite/plain_files.h"

namespace dqlite::extension {

// A part of the node reports a condition with one line here: see HealthFacts for the lists.
HealthFacts health_facts(RunningNode& node) {
  HealthFacts facts;
  facts.status = node.consensus().status();
  facts.is_caught_up = node.consensus().is_caught_up();
  facts.is_meant_to_join = node.is_meant_to_join();
  facts.missing_voters = node.cluster_bootstrap().gate().obstacle();
  facts.expired_certificate = node.security().expiry();
  facts.storage_faults = node.monitor().file_faults();
  facts.storage_faults.push_back(node.databases().apply_waits_for());
  facts.problems.push_back(why_unreachable(facts.status));
  if (const std::string cause = node.lease_server().refusals().cause(Clock::now()); !cause.empty())
    facts.storage_faults.push_back(
        "the host cannot serve other processes of its machine, so raise its limits: " + cause);
  facts.warnings.push_back(node.security().warning());
  facts.warnings.push_back(node.databases().permissions().warning());
  facts.warnings.push_back(node.doubt());
  facts.warnings.push_back(node.notice());
  facts.warnings.push_back(vfs::plain_write_warning(node.databases()));
  facts.warnings.push_back(base::event_log_trouble());
  for (vfs::Database* database : node.databases().databases()) {
    facts.storage_faults.push_back(database->availability().message());
    facts.warnings.push_back(database->long_wait(Clock::now()));
  }
  return facts;
}

std::string long_writers(RunningNode& node) {
  std::vector<std::string> writers;
  for (vfs::Database* database : node.databases().databases()) {
    const std::string holder = database->write_lock().long_holder();
    if (!holder.empty()) writers.push_back(database->name() + ": " + holder);
  }
  return joined(writers);
}

}  // namespace dqlite::extension
