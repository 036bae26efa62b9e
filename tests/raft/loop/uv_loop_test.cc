#include "raft/loop/uv_loop.h"

#include <array>
#include <semaphore>
#include <thread>

#include "codec/base/threads/wakeup.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

namespace {

// An executor whose work lasts until the test lets it end.
struct BusyExecutor {
  ThreadExecutor executor;
  std::atomic<bool> is_at_work{false};
  std::atomic<bool> may_end{false};

  BusyExecutor() {
    const auto work = [this] {
      is_at_work = true;
      is_at_work.notify_all();
      may_end.wait(false);
    };
    WORKS(executor.start("test", {work}, [](const Status&) {}));
  }
  void end() {
    may_end = true;
    may_end.notify_all();
    executor.close();
    CHECK(executor.wait_ended(timeout()));
  }
};

}  // namespace

TEST_GROUP(UvLoop) {
  class Iterations final : public LoopDelegate {
   public:
    std::string order;  // t: iteration ended, s: sent, p: posted job
    void on_tick() override {}
    void on_soon() override {}
    void on_iteration_end() override { order += 't'; }
    void on_iteration_sent() override {
      order += 's';
      at_sent();
    }
    [[nodiscard]] bool is_gathering() const override { return gathers; }
    std::function<void()> at_sent = [] {};
    bool gathers = false;
  };
  Iterations iterations;
  UvLoop loop{iterations};
  std::atomic<int> failures{0};
  std::atomic<bool> took_jobs_when_told{false};

  void start() {
    WORKS(loop.start(10, [this](const Status&) {
      took_jobs_when_told = loop.post([] {});
      failures++;
    }));
  }
  void setup() override {
    WORKS(loop.open());
  }
};

TEST(UvLoop, one_that_failed_takes_no_more_jobs_and_keeps_none) {
  auto kept = std::make_shared<int>(1);
  const std::weak_ptr<int> is_kept = kept;
  CHECK(loop.post([this, kept] {
    loop.post([kept] {});  // this job waits for an iteration that never comes
    throw std::bad_alloc();
  }));
  kept.reset();
  start();
  CHECK(loop.wait_ended(timeout()));
  LONGS_EQUAL(1, failures);
  CHECK_FALSE(took_jobs_when_told);
  CHECK_FALSE(loop.post([] {}));
  CHECK(is_kept.expired());
}

TEST(UvLoop, one_that_was_ended_takes_no_more_jobs) {
  CHECK(loop.post([this] { loop.end(); }));
  start();
  CHECK(loop.wait_ended(timeout()));
  LONGS_EQUAL(0, failures);
  CHECK_FALSE(loop.post([] {}));
}

TEST(UvLoop, what_a_job_asks_for_is_sent_before_the_threads_are_told) {
  CHECK(loop.post([this] { iterations.order += 'p'; }));
  CHECK(loop.post([this] { loop.end(); }));
  start();
  CHECK(loop.wait_ended(timeout()));
  STRCMP_EQUAL("tsp", iterations.order.c_str());
}

TEST(UvLoop, gathered_jobs_keep_their_order_and_run_without_another_job) {
  iterations.gathers = true;
  start();
  std::string order;
  base::Wakeup ran;
  for (int round = 0; round < 3; round++) {
    loop.post_gathered([&] { order += 'a'; });
    loop.post([&] { order += 'b'; });
    for (int alone = 0; alone < 2; alone++) {
      loop.post_gathered([&] { ran.wake(); });
      CHECK(ran.wait_until(timeout()));
    }
  }
  CHECK(loop.post_gathered([this] { loop.end(); }));
  CHECK(loop.wait_ended(timeout()));
  STRCMP_EQUAL("ababab", order.c_str());
}

TEST(UvLoop, no_wake_of_many_threads_is_lost) {
  constexpr int kThreads = 4;
  constexpr int kJobs = 2000;
  start();
  int done = 0;  // only the loop's thread uses it
  std::array<std::binary_semaphore, kThreads> ran{std::binary_semaphore{0}, std::binary_semaphore{0},
                                                  std::binary_semaphore{0}, std::binary_semaphore{0}};
  std::vector<std::thread> threads;
  for (std::binary_semaphore& mine : ran) {
    threads.emplace_back([this, &done, &mine] {
      for (int job = 0; job < kJobs; job++) {
        loop.post([&done, &mine] {
          done++;
          mine.release();
        });
        loop.poke();
        mine.acquire();  // so that the loop sleeps, or is about to, when a job comes
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  CHECK(loop.post([this] { loop.end(); }));
  CHECK(loop.wait_ended(timeout()));
  LONGS_EQUAL(kThreads * kJobs, done);
}

TEST(UvLoop, what_its_thread_does_for_a_lane_holds_it_up_for_a_moment_only) {
  BusyExecutor busy;
  // Only the loop's thread uses it; in the first iterations the second thread may not be ready.
  int iterations_before = 5;
  iterations.at_sent = [&] {
    if (--iterations_before == 0) loop.attend(busy.executor);
  };
  start();
  busy.is_at_work.wait(false);
  std::binary_semaphore ran{0};
  CHECK(loop.post([&] { ran.release(); }));
  ran.acquire();
  // The end of the loop does not wait for the executor either.
  CHECK(loop.post([this] { loop.end(); }));
  CHECK(loop.wait_ended(timeout()));
  busy.end();
}

TEST(UvLoop, a_lane_that_is_at_work_elsewhere_keeps_it_from_nothing) {
  BusyExecutor busy;
  busy.executor.wake();
  busy.is_at_work.wait(false);
  iterations.at_sent = [&] { loop.attend(busy.executor); };  // the executor always seems to have work
  start();
  std::binary_semaphore ran{0};
  for (int i = 0; i < 100; i++) {
    CHECK(loop.post([&] { ran.release(); }));
    ran.acquire();
  }
  CHECK(loop.post([this] { loop.end(); }));
  CHECK(loop.wait_ended(timeout()));
  busy.end();
}
