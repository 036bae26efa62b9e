// The end of a setup: waits until the units have started and the service serves, and reports what works and what could not be checked.
#pragma once

#include "extension/programs/ctl/contact/target.h"
#include "extension/programs/ctl/setup/cluster_service.h"
#include "extension/programs/ctl/setup/service_check.h"

namespace dqlite::ctl {

// Fails if the service does not work. Does not wait for machines that are not set up yet. `expectation` matters only with --single.
Status check_started_units(const Setup& setup, Target& node, ServiceObserver::Expectation expectation);
// Returns the first failure instead, if there is one. `failover` is the answer that `status` gives, and may be empty.
Status print_report(const Setup& setup, const ServiceReport& report, const std::string& failover = "");

}  // namespace dqlite::ctl
