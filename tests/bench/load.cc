#include "tests/bench/load.h"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstring>
#include <latch>
#include <memory>
#include <random>
#include <sstream>
#include <thread>
#include <vector>

#include "codec/base/clock.h"
#include "tests/bench/sql.h"

namespace dqlite::bench {
namespace {

// Longest pause before another attempt. Without a pause a refused thread takes the processor from the one
// that it waits for.
constexpr int kLongestPauseUs = 1000;
constexpr int kNotCommitted = SQLITE_IOERR | (42 << 8);

struct Figures {
  int64_t done = 0;
  int64_t refused = 0;
  int64_t at_once = 0;
  std::vector<float> times_us;
};

struct Group {
  int threads = 0;
  int size_bytes = 0;
  std::string statements;
};

std::vector<std::string> split(const std::string& text, char separator) {
  std::vector<std::string> parts;
  std::istringstream input(text);
  for (std::string part; std::getline(input, part, separator);) parts.push_back(part);
  return parts;
}

// The connection and the transaction of one thread, which alone uses them.
class Worker {
 public:
  Worker(const std::string& uri, const Group& group, int64_t keys, size_t seed)
      : db_(open(uri)), keys_(keys), random_(seed), body_(group.size_bytes) {
    for (const std::string& text : split(group.statements, ';')) {
      size_t begin = text.find_first_not_of(' ');
      int times = std::max(1, std::atoi(text.c_str() + begin));
      const std::string statement = text.substr(text.find_first_not_of(" 0123456789"));
      steps_.push_back({statement == "WORK" ? nullptr : prepare(db_, statement), times});
    }
  }
  ~Worker() {
    for (const Step& step : steps_) sqlite3_finalize(step.statement);
    sqlite3_close(db_);
  }
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;

  void work_until(Clock::time_point end, const std::atomic<bool>& is_over) {
    for (Clock::time_point begin = Clock::now(); begin < end && !is_over;) {
      int64_t refused = 0;
      key_ = static_cast<int64_t>(random_() % static_cast<uint64_t>(keys_)) + 1;
      bool done = attempt();
      while (!done && Clock::now() < end) {
        refused++;
        std::this_thread::sleep_for(std::chrono::microseconds(random_() % kLongestPauseUs));
        done = attempt();
      }
      Clock::time_point now = Clock::now();
      figures_.times_us.push_back(std::chrono::duration<float, std::micro>(now - begin).count());
      figures_.refused += refused;
      if (done && now < end) {
        figures_.done++;
        figures_.at_once += refused == 0;
      }
      begin = now;
    }
  }

  [[nodiscard]] const Figures& figures() const { return figures_; }

 private:
  struct Step {
    sqlite3_stmt* statement;
    int times;
  };

  // Runs the whole transaction. Returns false if another writer blocked it, or a host was lost.
  bool attempt() {
    for (const Step& step : steps_) {
      if (step.statement == nullptr) {
        std::this_thread::sleep_for(std::chrono::milliseconds(step.times));
        continue;
      }
      for (int i = 0; i < step.times; i++) {
        bind(step.statement);
        int code = sqlite3_step(step.statement);
        bool busy = (code & 0xff) == SQLITE_BUSY || sqlite3_extended_errcode(db_) == kNotCommitted;
        if (!busy) check(db_, code, sqlite3_sql(step.statement));
        sqlite3_reset(step.statement);
        if (busy) {
          if (!sqlite3_get_autocommit(db_))
            check(db_, sqlite3_exec(db_, "ROLLBACK", nullptr, nullptr, nullptr), "ROLLBACK");
          return false;
        }
      }
    }
    return true;
  }

  void bind(sqlite3_stmt* statement) {
    int parameters = sqlite3_bind_parameter_count(statement);
    if (parameters == 0) return;
    if (parameters == 2) sqlite3_bind_int64(statement, 2, key_);
    // The body must not be compressible, or systems that compress would have nothing to carry.
    for (size_t i = 0; i < body_.size(); i += sizeof(uint64_t)) {
      uint64_t word = random_();
      std::memcpy(&body_[i], &word, std::min(sizeof word, body_.size() - i));
    }
    sqlite3_bind_blob(statement, 1, body_.data(), static_cast<int>(body_.size()), SQLITE_STATIC);
  }

  sqlite3* db_;
  int64_t keys_;
  int64_t key_ = 1;
  std::mt19937_64 random_;
  std::vector<char> body_;
  std::vector<Step> steps_;
  Figures figures_;
};

// Only the rows before the database's first load count. Else a system that has inserted more would read a
// larger table.
int64_t count_keys(const std::string& uri) {
  sqlite3* db = open(uri);
  int64_t keys = std::atol(first_value(db, "PRAGMA user_version").c_str());
  if (keys == 0) {
    keys = std::max(1L, std::atol(first_value(db, "SELECT max(id) FROM t").c_str()));
    first_value(db, "PRAGMA user_version = " + std::to_string(keys));
  }
  sqlite3_close(db);
  return keys;
}

std::string summary(const std::vector<const Figures*>& workers) {
  Figures all;
  for (const Figures* one : workers) {
    all.done += one->done;
    all.refused += one->refused;
    all.at_once += one->at_once;
    all.times_us.insert(all.times_us.end(), one->times_us.begin(), one->times_us.end());
  }
  std::sort(all.times_us.begin(), all.times_us.end());
  size_t count = all.times_us.size();
  std::ostringstream line;
  line << all.done << ' ' << all.refused << ' ' << all.at_once << ' ' << all.times_us[count / 2] << ' '
       << all.times_us[count * 99 / 100] << ' ' << all.times_us.back();
  return line.str();
}

}  // namespace

std::string run_load(const std::string& uri, const std::string& load) {
  std::vector<std::string> parts = split(load, '|');
  std::chrono::milliseconds duration(std::stoi(parts.front()));
  const int64_t keys = count_keys(uri);

  std::vector<std::vector<std::unique_ptr<Worker>>> groups;
  std::vector<Worker*> workers;
  for (size_t i = 1; i < parts.size(); i++) {
    Group group;
    std::istringstream input(parts[i]);
    input >> group.threads >> group.size_bytes;
    std::getline(input, group.statements);
    auto& members = groups.emplace_back();
    for (int number = 0; number < group.threads; number++) {
      members.push_back(std::make_unique<Worker>(uri, group, keys, std::random_device()()));
      workers.push_back(members.back().get());
    }
  }
  std::latch ready(static_cast<std::ptrdiff_t>(workers.size()));
  std::vector<std::thread> threads;
  std::atomic<bool> is_over{false};
  for (Worker* worker : workers) {
    threads.emplace_back([&, worker] {
      ready.arrive_and_wait();
      const bool has_end = duration.count() != 0;
      worker->work_until(has_end ? Clock::now() + duration : Clock::time_point::max(), is_over);
    });
  }
  if (duration.count() == 0) {
    pollfd input{STDIN_FILENO, POLLIN, 0};
    poll(&input, 1, -1);
    is_over = true;
  }
  for (std::thread& thread : threads) thread.join();

  std::string answer;
  for (const auto& members : groups) {
    std::vector<const Figures*> figures;
    for (const auto& member : members) figures.push_back(&member->figures());
    answer += (answer.empty() ? "" : " ") + summary(figures);
  }
  return answer;
}

}  // namespace dqlite::bench
