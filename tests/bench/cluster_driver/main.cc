// The compiled part of cluster.sh.
//
//   cluster_driver proxy
//       See proxy.h.
//   cluster_driver workers NAME=VALUE...
//       See workers.h and application.h. Every name that this file reads is required. `client` is `postgres`,
//       `etcd`, `sqlite` or the path of the extension. A target is a connection string, a port or a URI.
//       With `application=tpcc`, see tpcc.h; `write` is then the statement that begins a writing transaction.
#include <sys/prctl.h>

#include <csignal>
#include <iostream>
#include <sstream>
#include <string>
#include <vector>

#include "tests/bench/cluster_driver/client.h"
#include "tests/bench/cluster_driver/posix.h"
#include "tests/bench/cluster_driver/proxy.h"
#include "tests/bench/cluster_driver/tpcc.h"
#include "tests/bench/cluster_driver/workers.h"
#include "tests/bench/sql.h"

using namespace dqlite::bench;

namespace {

using Arguments = std::vector<std::string>;

std::string value_of(const Arguments& arguments, const std::string& name) {
  for (const std::string& argument : arguments) {
    if (argument.starts_with(name + "=")) return argument.substr(name.size() + 1);
  }
  fail("missing argument", name);
}

std::unique_ptr<Application> start_application(const Arguments& arguments, int worker) {
  const int machine = worker % kMachines;
  ApplicationOptions options{.connect = connect_to_sqlite,
                             .write = value_of(arguments, "write"),
                             .read = value_of(arguments, "read"),
                             .largest_key = std::stoll(value_of(arguments, "largest_key")),
                             .databases = std::stoi(value_of(arguments, "databases")),
                             .reconnects = value_of(arguments, "reconnects") == "1",
                             .target = value_of(arguments, "target" + std::to_string(machine)),
                             .read_target = value_of(arguments, "read_target" + std::to_string(machine))};
  const std::string client = value_of(arguments, "client");
  if (client == "postgres") {
    options.connect = connect_to_postgres;
  } else if (client == "etcd") {
    options.connect = [](const std::string& port, const auto& /*statements*/) {
      return connect_to_etcd(std::stoi(port));
    };
  } else if (client != "sqlite") {
    load_extension(client);
  }

  if (value_of(arguments, "application") == "tpcc")
    return start_tpcc(options.connect(options.target, {options.write, "COMMIT"}), options.write, worker);
  return start_scripts(options);
}

std::vector<pid_t> parse_pids(const std::string& text) {
  std::vector<pid_t> pids;
  std::istringstream input(text);
  for (pid_t pid = 0; input >> pid;) pids.push_back(pid);
  return pids;
}

}  // namespace

int main(int argc, char** argv) {
  const Arguments arguments(argv + 1, argv + argc);
  const std::string command = arguments.empty() ? "" : arguments[0];
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  prctl(PR_SET_TIMERSLACK, 1);  // the default would add 50 microseconds to each sleep
  if (command == "proxy") {
    run_proxy();
  } else if (command == "workers") {
    run_workers({.start_application = [&](int worker) { return start_application(arguments, worker); },
                 .workers = std::stoi(value_of(arguments, "workers")),
                 .clients = std::stoi(value_of(arguments, "clients")),
                 .duration = std::chrono::milliseconds(std::stoi(value_of(arguments, "duration_ms"))),
                 .servers = parse_pids(value_of(arguments, "servers"))});
  } else {
    std::cerr << "usage: cluster_driver proxy\n       cluster_driver workers NAME=VALUE...\n";
    return 2;
  }
  return 0;
}
