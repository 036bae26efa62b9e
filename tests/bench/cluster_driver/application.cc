#include "tests/bench/cluster_driver/application.h"

#include <chrono>
#include <random>
#include <sstream>
#include <thread>
#include <utility>

namespace dqlite::bench {
namespace {

constexpr std::chrono::milliseconds kApplicationTime(1);
constexpr double kWriteShare = 0.1;

struct Script {
  explicit Script(const std::string& text) {
    std::istringstream input(text);
    for (std::string step; std::getline(input >> std::ws, step, ';');) {
      steps.push_back(step);
      if (step != "WORK") statements.push_back(step);
    }
  }

  Failure run(Client& client, const Values& keys) const {
    for (const std::string& step : steps) {
      if (step == "WORK") {
        std::this_thread::sleep_for(kApplicationTime);
      } else if (Failure failure = client.execute(step, keys, nullptr); !failure.message.empty()) {
        return failure;
      }
    }
    return {};
  }

  std::vector<std::string> steps;
  std::vector<std::string> statements;  // the steps other than WORK
};

class ScriptApplication final : public Application {
 public:
  explicit ScriptApplication(ApplicationOptions options)
      : options_(std::move(options)), write_(options_.write), read_(options_.read) {
    std::vector<std::string> statements = read_.statements;
    statements.insert(statements.end(), write_.statements.begin(), write_.statements.end());
    for (int database = 0; database < options_.databases; database++) {
      Connections opened;
      opened.writer = opened.reader = connect(options_.target, database, statements);
      if (options_.read_target != options_.target)
        opened.reader = connect(options_.read_target, database, read_.statements);
      read_.run(*opened.reader, random_keys());
      if (!options_.reconnects) kept_.push_back(opened);
    }
  }

  bool choose_request() override {
    writes_ = read_.steps.empty() || std::bernoulli_distribution(kWriteShare)(random_);
    database_ = std::uniform_int_distribution(0, options_.databases - 1)(random_);
    keys_ = random_keys();
    return writes_;
  }

  Failure attempt() override {
    const Script& script = writes_ ? write_ : read_;
    if (options_.reconnects) {
      const std::string& target = writes_ ? options_.target : options_.read_target;
      return script.run(*connect(target, database_, script.statements), keys_);
    }
    const Connections& kept = kept_[database_];
    return script.run(writes_ ? *kept.writer : *kept.reader, keys_);
  }

 private:
  struct Connections {
    std::shared_ptr<Client> writer;
    std::shared_ptr<Client> reader;
  };

  Values random_keys() {
    std::uniform_int_distribution<int64_t> key(1, options_.largest_key);
    return {key(random_), key(random_)};
  }

  [[nodiscard]] std::unique_ptr<Client> connect(std::string target, int database,
                                                const std::vector<std::string>& statements) const {
    if (const size_t at = target.find("{}"); at != std::string::npos)
      target.replace(at, 2, std::to_string(database));
    return options_.connect(target, statements);
  }

  ApplicationOptions options_;
  Script write_;
  Script read_;
  std::vector<Connections> kept_;  // by database
  std::mt19937_64 random_{std::random_device()()};

  // The chosen request.
  bool writes_ = false;
  int database_ = 0;
  Values keys_;
};

}  // namespace

std::unique_ptr<Application> start_scripts(ApplicationOptions options) {
  return std::make_unique<ScriptApplication>(std::move(options));
}

}  // namespace dqlite::bench
