// Worker processes on three machines that serve requests for a given time, after a short warm-up.
// A request that fails is counted, and retried at once with the same input.
//
// The lines of the output:
//   1       the workers' process IDs, after the warm-up; the given time begins with the next line of input
//   2       the processor time of workers and servers in microseconds, as soon as the given time is over;
//           the workers exit after another line of input, so that a profile can end first
//   3       writes that were acknowledged, attempts that failed, and failed attempts that may be committed, all
//           including the warm-up; then the writing requests that ended after the warm-up, and those of them that
//           failed at least once; then for each machine the requests that ended in the given time
//   4 to 6  for each machine, the durations of its writing requests in microseconds
//   7       the durations of all requests that only read
//   8       the message of one failed attempt, or nothing
#pragma once

#include <sys/types.h>

#include <chrono>
#include <functional>
#include <memory>
#include <vector>

#include "tests/bench/cluster_driver/application.h"

namespace dqlite::bench {

constexpr int kMachines = 3;

struct Workload {
  // Called in each worker's process.
  std::function<std::unique_ptr<Application>(int worker)> start_application;
  // The workers are assigned to the machines in turn.
  int workers = 0;
  // The number of requests in progress. Each new request goes to the next machine, as behind a round-robin
  // balancer, and its duration includes the wait for a worker there. With 0 the workers never pause.
  int clients = 0;
  std::chrono::milliseconds duration{};
  // The processes whose processor time is added to that of the workers.
  std::vector<pid_t> servers;
};

void run_workers(const Workload& workload);

}  // namespace dqlite::bench
