#include "extension/programs/ctl/contact/reported_service.h"

namespace dqlite::ctl {

std::string ReportedService::description() const {
  if (!is_from_leader) return "the state of the lock '" + name + "' is unknown without a leader";
  if (is_unchecked())
    return "nothing reports whether the program of the lock '" + name +
           "' serves; that needs --forward or --health-check";

  const std::string text =
      "the service '" + name + "' is " + state + (address.empty() ? "" : " on " + address);
  return problem.empty() ? text : text + ": " + problem;
}

Result<std::vector<ReportedService>> reported_services(Target& target) {
  DQLITE_TRY_VALUE(const Table locks, target.locks());

  std::vector<ReportedService> services;
  services.reserve(locks.rows.size());
  for (size_t row = 0; row < locks.rows.size(); row++) {
    const auto text = [&](const char* column) { return locks.at(row, column).text; };
    services.push_back({.name = text("name"),
                        .state = text("service"),
                        .problem = text("service_problem"),
                        .address = text("address"),
                        .epoch = text("epoch"),
                        .is_running = !text("state").empty() && text("state") != "tool",
                        .is_from_leader = locks.at(row, "waiting").type != Cell::Type::kNull});
  }
  return services;
}

}  // namespace dqlite::ctl
