#include "tests/bench/cluster_driver/application.h"

#include <chrono>
#include <sstream>
#include <thread>
#include <utility>

namespace dqlite::bench {
namespace {

constexpr std::chrono::milliseconds kApplicationTime(1);
constexpr double kWriteShare = 0.1;

}  // namespace

Application::Script::Script(const std::string& text) {
  std::istringstream input(text);
  for (std::string step; std::getline(input >> std::ws, step, ';');) {
    if (step == "WORK") {
      steps.emplace_back();
    } else {
      steps.emplace_back(statements.size());
      statements.push_back(step);
    }
  }
}

Failure Application::Script::run(Client& client, size_t first, const Keys& keys) const {
  for (const std::optional<size_t>& statement : steps) {
    if (!statement) {
      std::this_thread::sleep_for(kApplicationTime);
    } else if (Failure failure = client.execute(first + *statement, keys); !failure.message.empty()) {
      return failure;
    }
  }
  return {};
}

Application::Application(ApplicationOptions options)
    : options_(std::move(options)), write_(options_.write), read_(options_.read) {
  std::vector<std::string> statements = read_.statements;
  statements.insert(statements.end(), write_.statements.begin(), write_.statements.end());
  for (int database = 0; database < options_.databases; database++) {
    Connections opened;
    opened.writer = opened.reader = connect(options_.target, database, statements);
    if (options_.read_target != options_.target)
      opened.reader = connect(options_.read_target, database, read_.statements);
    read_.run(*opened.reader, 0, next_request().keys);
    if (!options_.reconnects) kept_.push_back(opened);
  }
}

Request Application::next_request() {
  std::uniform_int_distribution<int64_t> key(1, options_.largest_key);
  return {.writes = read_.steps.empty() || std::bernoulli_distribution(kWriteShare)(random_),
          .database = std::uniform_int_distribution(0, options_.databases - 1)(random_),
          .keys = {key(random_), key(random_)}};
}

Failure Application::attempt(const Request& request) {
  if (options_.reconnects) {
    const Script& script = request.writes ? write_ : read_;
    const std::string& target = request.writes ? options_.target : options_.read_target;
    return script.run(*connect(target, request.database, script.statements), 0, request.keys);
  }
  const Connections& kept = kept_[request.database];
  if (request.writes) return write_.run(*kept.writer, read_.statements.size(), request.keys);
  return read_.run(*kept.reader, 0, request.keys);
}

std::unique_ptr<Client> Application::connect(std::string target, int database,
                                             const std::vector<std::string>& statements) const {
  if (const size_t at = target.find("{}"); at != std::string::npos)
    target.replace(at, 2, std::to_string(database));
  return options_.connect(target, statements);
}

}  // namespace dqlite::bench
