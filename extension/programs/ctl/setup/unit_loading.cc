#include "extension/programs/ctl/setup/unit_loading.h"

#include <algorithm>
#include <array>

#include "codec/base/text/lists.h"
#include "extension/programs/ctl/setup/systemd.h"

namespace dqlite::ctl {
namespace {

// A timer that is not enabled yet is missing from the property TriggeredBy, so the installed ones are asked too.
bool has_timer(const Service& service) {
  const auto is_timer = [](const std::string& unit) { return unit.ends_with(".timer"); };
  if (std::ranges::any_of(service.triggers(), is_timer)) return true;

  std::vector<std::string> timers{service.name.substr(0, service.name.rfind('.')) + ".timer"};
  const Result<std::string> listed = systemctl({"list-unit-files", "--type=timer", "--no-legend", "--full"});
  for (const std::string& word : base::parts_of(listed.is_ok() ? *listed : "", " \n")) {
    if (is_timer(word) && !word.ends_with("@.timer")) timers.push_back(word);
  }

  const Result<std::string> targets = systemctl({"show", "--property=Unit", "--value"}, timers);
  return targets.is_ok() && std::ranges::contains(base::parts_of(*targets, "\n"), service.name);
}

// A timer only delays the start of a unit that never ends.
Result<Service> load_further_unit(const std::string& name) {
  DQLITE_TRY_VALUE(Service service, load_service(name));
  service.has_timer = service.setting("Restart") != "always" && has_timer(service);
  return service;
}

bool lists_unit(const Service& service, const char* property, const std::string& unit) {
  return std::ranges::contains(split_unit_words(service.property(property)), unit);
}

// systemd shows both sides of a dependency only while both units are loaded.
bool is_ordered_before(const Service& job, const Service& later) {
  if (!lists_unit(job, "Before", later.name) && !lists_unit(later, "After", job.name)) return false;
  if (!job.has_timer) return true;

  // Such an order may only keep two units apart. A timer's job would then run on every machine.
  return std::ranges::any_of(std::array{"Requires", "Wants", "BindsTo"},
                             [&](const char* property) { return lists_unit(later, property, job.name); });
}

// A worker counts like the service, and other jobs may be in between.
bool precedes_server(const Setup& setup, const Service& job) {
  std::vector<Service> others;
  for (const std::string& name : setup.units()) {
    if (name == job.name) continue;

    Result<Service> other = name == setup.service ? load_service(name) : load_further_unit(name);
    if (other.is_ok()) others.push_back(std::move(*other));
  }

  std::vector<const Service*> reached{&job};
  for (size_t index = 0; index < reached.size(); index++) {
    for (const Service& other : others) {
      if (std::ranges::contains(reached, &other) || !is_ordered_before(*reached[index], other)) continue;
      if (!other.is_job()) return true;

      reached.push_back(&other);
    }
  }
  return false;
}

}  // namespace

Result<Service> load_unit(const Setup& setup, const std::string& name) {
  if (name == setup.service) return load_service(name);

  DQLITE_TRY_VALUE(Service service, load_further_unit(name));
  service.precedes_service = service.type() == "oneshot" && precedes_server(setup, service);
  return service;
}

}  // namespace dqlite::ctl
