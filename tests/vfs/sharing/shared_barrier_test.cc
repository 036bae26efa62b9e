#include "vfs/sharing/shared_barrier.h"

#include <list>

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// Barriers that end when the test lets them.
struct BarrierFixture : Utest {
  // Returns when the new thread has begun a barrier, or waits for one.
  void begin_read(Deadline deadline = far_deadline()) {
    const auto has_begun = std::make_shared<std::atomic<bool>>(false);
    const auto ask = [this, has_begun] {
      const int number = ++asked;
      *has_begun = true;
      for (int seen = answered; seen < number; seen = answered) answered.wait(seen);
      return is_failing ? Status(Code::kTimeout, "no leader is known") : Status::ok();
    };
    const auto is_cancelled = [this, has_begun] {
      *has_begun = true;
      return is_interrupted.load();
    };
    reads.push_back(
        std::async(std::launch::async, [=, this] { return barrier.pass(deadline, is_cancelled, ask); }));
    eventually([&] { return has_begun->load(); });
  }

  [[nodiscard]] long ended_count() const {
    return std::ranges::count_if(reads, [](const auto& read) {
      return read.wait_for(Clock::duration()) == std::future_status::ready;
    });
  }

  // Ends the barriers in the order in which they have begun.
  void answer(int count) {
    answered += count;
    answered.notify_all();
  }

  void teardown() override { answer(100); }

  Checks checks;
  SharedBarrier barrier{checks};
  std::atomic<int> answered{0};
  std::atomic<int> asked{0};
  std::atomic<bool> is_failing{false};
  std::atomic<bool> is_interrupted{false};
  std::list<std::future<Status>> reads;
};

}  // namespace

TEST_GROUP_BASE(SharedBarriers, BarrierFixture){};

TEST(SharedBarriers, reads_share_the_next_barrier_but_none_that_began_before_them) {
  for (int i = 0; i < 6; i++) begin_read();
  LONGS_EQUAL(2, asked.load());

  answer(2);
  eventually([&] { return asked == 4 && ended_count() == 2; });

  answer(2);
  for (std::future<Status>& read : reads) CHECK(read.get().is_ok());
  LONGS_EQUAL(4, asked.load());
}

TEST(SharedBarriers, a_failed_barrier_confirms_nothing_and_a_waiting_read_begins_another) {
  for (int i = 0; i < 3; i++) begin_read();
  is_failing = true;
  answer(2);
  eventually([&] { return asked == 3 && ended_count() == 2; });

  is_failing = false;
  answer(1);
  CHECK(reads.front().get().code() == Code::kTimeout);
  CHECK(reads.back().get().is_ok());
}

TEST(SharedBarriers, a_waiting_read_ends_at_its_deadline_or_its_interrupt) {
  for (int i = 0; i < 3; i++) begin_read();
  CHECK(barrier.pass(Clock::now(), {}, Status::ok).code() == Code::kTimeout);

  is_interrupted = true;
  CHECK(reads.back().get().code() == Code::kTimeout);
  LONGS_EQUAL(2, asked.load());
}
