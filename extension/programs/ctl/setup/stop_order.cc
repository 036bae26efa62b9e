#include "extension/programs/ctl/setup/stop_order.h"

#include <algorithm>
#include <cstdlib>
#include <iostream>
#include <thread>

#include "codec/base/clock.h"
#include "codec/base/io/node_names.h"
#include "codec/base/text/lists.h"
#include "extension/programs/ctl/setup/local_processes.h"
#include "extension/programs/ctl/setup/service_data.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/setup/unit_loading.h"

namespace dqlite::ctl {
namespace {

// systemctl submits its next job within milliseconds, unless the machine is overloaded. The node serves meanwhile.
constexpr std::chrono::seconds kNextJobTime{1};
// A process that has outlived a reload by this time will not be replaced by it.
constexpr std::chrono::seconds kReloadTime{5};
constexpr std::chrono::milliseconds kReloadPollInterval{200};

// Returns the units that are running or starting, and that nobody has asked to stop. Further units come first, as in any stop.
std::vector<Service> units_in_use(const Setup& setup) {
  std::map<std::string, std::string> jobs = queued_jobs();
  std::vector<Service> services;
  for (const std::string& unit : setup.units()) {
    Result<Service> service = load_unit(setup, unit);
    if (!service.is_ok() || jobs[unit] == "stop") continue;

    // A job that has finished may still count as active.
    const std::string state = service->property("ActiveState");
    const bool is_working = state == "activating" || service->property("SubState") == "running";
    const bool is_up = service->is_job() ? is_working : !service->is_stopped() && state != "failed";
    if (is_up) services.insert(services.begin(), std::move(*service));
  }
  return services;
}

// The note is a transient unit that is part of the service. So a later `systemctl stop SERVICE` removes it, although the service is
// stopped already, and the service then stays stopped. Its description lists the units to start.
Status stop_until_node_returns(const Setup& setup, const Service& service) {
  std::cerr << "stopping " << service.name << " before its node\n";
  if (service.is_job()) return systemctl({"stop", "--no-block"}, {service.name}).status();

  std::vector<std::string> units = service.companions;
  std::erase_if(units, [&](const std::string& unit) { return std::ranges::contains(setup.units(), unit); });
  units.push_back(service.name);
  DQLITE_TRY(systemctl({"stop", "--no-block"}, units));

  return output_of_command({"systemd-run", "--unit=" + stop_note_unit(service.name),
                            "--description=" + base::join(units, " "), "--property=PartOf=" + service.name,
                            "--remain-after-exit", "true"})
      .status();
}

// Nothing here waits for a unit's stop, because the node's own job does.
Status prepare_node_stop(const Setup& setup) {
  if (units_in_use(setup).empty()) return Status::ok();

  std::this_thread::sleep_for(kNextJobTime);
  if (queued_jobs()[setup.node_unit()] != "stop") return Status::ok();

  for (const Service& service : units_in_use(setup)) DQLITE_TRY(stop_until_node_returns(setup, service));
  return Status::ok();
}

Status start_if_stopped_with_node(const std::string& unit) {
  const std::string note = stop_note_unit(unit);
  std::map<std::string, std::string> properties = unit_properties(note);
  if (properties["ActiveState"] != "active") return Status::ok();

  std::cerr << "starting " << unit << ", which was stopped with its node\n";
  DQLITE_TRY(systemctl({"start", "--no-block"}, base::parts_of(properties["Description"], " ")));
  return systemctl({"stop"}, {note}).status();
}

// Returns the processes that have opened a database as root and then changed to a user who may not use the node, as those of Postfix do.
std::vector<std::string> locked_out_processes(const Setup& setup, const std::string& unit) {
  const std::string directory = base::node_directory_in(ServiceData(setup.options).node_directory());
  std::vector<std::string> ids;
  for (const LocalProcess& process : local_processes()) {
    if (process.is_program_of(unit) && !process.opened_file({directory}).empty() &&
        !may_write(process.credentials, directory))
      ids.push_back(process.id);
  }
  return ids;
}

bool has_outlived_a_node(const Setup& setup, const std::string& unit) {
  const auto start_time = [](const std::string& name) {
    return std::strtoull(unit_properties(name)["ActiveEnterTimestampMonotonic"].c_str(), nullptr, 10);
  };
  return start_time(unit) < start_time(setup.node_unit());
}

// The alternative is to give the database to that user, from whom the service keeps it on purpose.
Status renew_locked_out_processes(const Setup& setup, const std::string& unit) {
  if (!has_outlived_a_node(setup, unit)) return Status::ok();

  const std::vector<std::string> ids = locked_out_processes(setup, unit);
  if (ids.empty()) return Status::ok();

  std::cerr << "reloading or restarting " << unit << ", whose processes may not reconnect to the node\n";
  const bool is_reloaded =
      unit_properties(unit)["CanReload"] == "yes" && systemctl({"reload"}, {unit}).is_ok();
  for (const Deadline end = Clock::now() + kReloadTime; is_reloaded && Clock::now() < end;) {
    const std::vector<std::string> present = locked_out_processes(setup, unit);
    if (std::ranges::find_first_of(present, ids) == present.end()) return Status::ok();
    std::this_thread::sleep_for(kReloadPollInterval);
  }
  return systemctl({"try-restart", "--no-block"}, {unit}).status();
}

}  // namespace

Status follow_node(const Setup& setup) {
  // The order unit also stops after a crash of the node, whose restart must not be delayed.
  if (unit_properties(setup.node_unit())["SubState"] != "running") return Status::ok();

  const std::string job = queued_jobs()[setup.node_unit()];
  if (job == "stop" || job == "restart") return prepare_node_stop(setup);

  for (const std::string& unit : setup.units()) DQLITE_TRY(start_if_stopped_with_node(unit));
  for (const std::string& unit : setup.units()) DQLITE_TRY(renew_locked_out_processes(setup, unit));
  return Status::ok();
}

}  // namespace dqlite::ctl
