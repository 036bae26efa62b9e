// What one worker process does for a request: it chooses a database and keys, and runs statements.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <random>
#include <string>
#include <vector>

#include "tests/bench/cluster_driver/client.h"

namespace dqlite::bench {

struct ApplicationOptions {
  std::function<std::unique_ptr<Client>(const std::string& target,
                                        const std::vector<std::string>& statements)>
      connect;
  // Statements with semicolons between them. `WORK` stands for an application that is busy for 1 ms.
  std::string write;
  // If this is not empty, nine of ten requests run these statements instead.
  std::string read;
  // Each key is a random number from 1 to this one.
  int64_t largest_key = 1;
  // Each request goes to a random database, whose number replaces `{}` in `target`.
  int databases = 1;
  // True if each request opens a connection, and prepares its statements.
  bool reconnects = false;
  std::string target;
  // Where requests that only read go. If this equals `target`, both kinds share a connection.
  std::string read_target;
};

struct Request {
  bool writes;
  int database;
  Keys keys;
};

class Application {
 public:
  // Opens every database, as a worker that has run for a while has done.
  explicit Application(ApplicationOptions options);

  Request next_request();
  Failure attempt(const Request& request);

 private:
  struct Script {
    explicit Script(const std::string& text);
    // `first` is the client's number for the first of `statements`.
    Failure run(Client& client, size_t first, const Keys& keys) const;

    std::vector<std::string> statements;
    std::vector<std::optional<size_t>> steps;  // the number of a statement, or nothing for WORK
  };
  struct Connections {
    std::shared_ptr<Client> writer;
    std::shared_ptr<Client> reader;
  };

  [[nodiscard]] std::unique_ptr<Client> connect(std::string target, int database,
                                                const std::vector<std::string>& statements) const;

  ApplicationOptions options_;
  Script write_;
  Script read_;
  std::vector<Connections> kept_;  // by database; the statements of `read_` precede those of `write_`
  std::mt19937_64 random_{std::random_device()()};
};

}  // namespace dqlite::bench
