#include "tests/bench/cluster_driver/workers.h"

#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <csignal>
#include <cstdlib>
#include <ctime>
#include <iostream>
#include <new>
#include <string>
#include <thread>
#include <tuple>

#include "codec/base/clock.h"
#include "tests/bench/cluster_driver/posix.h"

namespace dqlite::bench {
namespace {

constexpr std::chrono::milliseconds kMinWarmUp(150);
constexpr std::chrono::seconds kMaxWarmUp(5);
constexpr std::chrono::milliseconds kPollInterval(2);
constexpr std::chrono::seconds kHangTimeout(120);
constexpr size_t kMaxSamples = 1 << 20;  // later durations are dropped

// The requests that wait for a worker on one machine: a pipe with the times at which they were sent.
class RequestQueue {
 public:
  RequestQueue() { checked(pipe(ends_.data()), "pipe"); }

  void push() const {
    const Clock::time_point now = Clock::now();
    checked(write(ends_[1], &now, sizeof now), "sending a request");
  }

  [[nodiscard]] Clock::time_point pop() const {
    Clock::time_point sent;
    checked(read(ends_[0], &sent, sizeof sent), "receiving a request");
    return sent;
  }

 private:
  std::array<int, 2> ends_{};
};

class Durations {
 public:
  void add(Clock::duration duration) {
    const size_t sample = count_++;
    if (sample < kMaxSamples) samples_us_[sample] = duration / std::chrono::microseconds(1);
  }

  void print() const {
    for (size_t i = 0; i < std::min(count_.load(), kMaxSamples); i++) std::cout << samples_us_[i] << ' ';
    std::cout << '\n';
  }

 private:
  std::atomic<size_t> count_;
  std::array<uint32_t, kMaxSamples> samples_us_;
};

struct Machine {
  RequestQueue requests;
  std::atomic<int64_t> done;
  Durations writes;
};

// The memory that all processes share. `begin` and `end` are set when the warm-up is over.
struct SharedState {
  std::atomic<Deadline> begin{Deadline::max()};
  std::atomic<Deadline> end{Deadline::max()};
  std::atomic<int> connected;
  std::atomic<uint64_t> requests;
  std::atomic<int64_t> acknowledged;
  std::atomic<int64_t> failed;
  std::atomic<int64_t> unknown;
  std::atomic<int64_t> writers;
  std::atomic<int64_t> refused_writers;
  std::array<char, 200> first_failure;
  std::array<Machine, kMachines> machines;
  Durations reads;
  RequestQueue exits;  // workers wait here, so that the processor time does not include their exits

  void send_request() { machines[requests++ % kMachines].requests.push(); }
};

class WorkerProcess {
 public:
  WorkerProcess(const Workload& workload, SharedState& shared, int worker)
      : workload_(workload),
        shared_(shared),
        machine_(shared.machines[worker % kMachines]),
        application_(workload.start_application(worker)) {
    shared_.connected++;
  }

  void run() {
    const bool is_balanced = workload_.clients > 0;
    Clock::time_point sent = machine_.requests.pop();
    while (Clock::now() < shared_.end.load()) {
      const bool writes = application_->choose_request();
      const Outcome outcome = serve();
      if (writes) count_writer(outcome);
      if (!outcome.succeeded) break;
      record(writes, sent, Clock::now());
      if (is_balanced) shared_.send_request();
      sent = is_balanced ? machine_.requests.pop() : Clock::now();
    }
    std::ignore = shared_.exits.pop();
  }

 private:
  struct Outcome {
    bool succeeded;  // false if the time ran out first
    bool was_refused;
  };

  Outcome serve() {
    bool was_refused = false;
    do {
      const Failure failure = application_->attempt();
      if (failure.message.empty()) return {.succeeded = true, .was_refused = was_refused};
      was_refused = true;
      if (shared_.failed++ == 0)
        failure.message.copy(shared_.first_failure.data(), shared_.first_failure.size() - 1);
      if (failure.may_be_committed) shared_.unknown++;
    } while (Clock::now() < shared_.end.load());
    return {.succeeded = false, .was_refused = true};
  }

  void count_writer(Outcome outcome) {
    if (Clock::now() < shared_.begin.load()) return;
    shared_.writers++;
    if (outcome.was_refused) shared_.refused_writers++;
  }

  void record(bool writes, Clock::time_point sent, Clock::time_point now) {
    if (writes) shared_.acknowledged++;
    if (now < shared_.begin.load()) return;
    if (now < shared_.end.load()) machine_.done++;
    // A request that ends late has a duration, too. Otherwise a starved worker would not show in p99.
    (writes ? machine_.writes : shared_.reads).add(now - sent);
  }

  const Workload& workload_;
  SharedState& shared_;
  Machine& machine_;
  std::unique_ptr<Application> application_;
};

std::vector<pid_t> start_workers(const Workload& workload, SharedState& shared) {
  std::vector<pid_t> pids;
  for (int i = 0; i < workload.workers; i++) {
    pids.push_back(checked(fork(), "fork"));
    if (pids.back() != 0) continue;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    WorkerProcess(workload, shared, i).run();
    std::_Exit(0);
  }
  while (shared.connected < workload.workers) {
    if (waitpid(-1, nullptr, WNOHANG) > 0) fail("starting the workers", "a worker has exited");
    std::this_thread::sleep_for(kPollInterval);
  }
  return pids;
}

// At first the requests are spread evenly, and the fastest machine inflates the rate. They have gathered at the
// slowest machines after about two transactions for each worker. A guest's first write also costs more than later ones.
void warm_up(const Workload& workload, const SharedState& shared) {
  const Deadline latest = Clock::now() + kMaxWarmUp;
  std::this_thread::sleep_for(kMinWarmUp);
  while (shared.acknowledged < 2 * workload.workers && Clock::now() < latest)
    std::this_thread::sleep_for(kPollInterval);
}

std::chrono::nanoseconds processor_time(const std::vector<pid_t>& pids) {
  std::chrono::nanoseconds total{};
  for (const pid_t pid : pids) {
    clockid_t clock{};
    timespec spent{};
    if (clock_getcpuclockid(pid, &clock) != 0 || clock_gettime(clock, &spent) != 0)
      fail("reading the processor time", "a process has exited");
    total += std::chrono::seconds(spent.tv_sec) + std::chrono::nanoseconds(spent.tv_nsec);
  }
  return total;
}

// Returns the processor time that was spent in the given time.
std::chrono::nanoseconds measure(const Workload& workload, SharedState& shared,
                                 const std::vector<pid_t>& workers) {
  const auto before = processor_time(workers) + processor_time(workload.servers);
  shared.begin = Clock::now();
  shared.end = shared.begin.load() + workload.duration;
  std::this_thread::sleep_until(shared.end.load());
  return processor_time(workers) + processor_time(workload.servers) - before;
}

void print_results(const SharedState& shared) {
  std::cout << shared.acknowledged << ' ' << shared.failed << ' ' << shared.unknown;
  std::cout << ' ' << shared.writers << ' ' << shared.refused_writers;
  for (const Machine& machine : shared.machines) std::cout << ' ' << machine.done;
  std::cout << '\n';
  for (const Machine& machine : shared.machines) machine.writes.print();
  shared.reads.print();
  std::cout << shared.first_failure.data() << std::endl;
}

}  // namespace

void run_workers(const Workload& workload) {
  void* memory =
      mmap(nullptr, sizeof(SharedState), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) checked(-1, "mmap");
  SharedState& shared = *new (memory) SharedState();
  alarm((workload.duration + kHangTimeout) / std::chrono::seconds(1));
  const std::vector<pid_t> workers = start_workers(workload, shared);

  // A worker that never pauses needs one request to start.
  for (int i = 0; i < (workload.clients > 0 ? workload.clients : workload.workers); i++)
    shared.send_request();
  warm_up(workload, shared);
  for (const pid_t pid : workers) std::cout << pid << ' ';
  std::cout << std::endl;
  std::string line;
  std::getline(std::cin, line);
  std::cout << measure(workload, shared, workers) / std::chrono::microseconds(1) << std::endl;
  std::getline(std::cin, line);
  // A worker stops when it receives a request after the end.
  for (int i = 0; i < workload.workers; i++) {
    shared.machines[i % kMachines].requests.push();
    shared.exits.push();
  }
  for (int status = 0; wait(&status) > 0;) {
    if (status != 0) fail("running the workers", "a worker has failed");
  }
  print_results(shared);
}

}  // namespace dqlite::bench
