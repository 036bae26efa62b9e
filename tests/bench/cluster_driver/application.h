// What one worker process does for a request: it chooses the input, and runs statements.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "tests/bench/cluster_driver/client.h"

namespace dqlite::bench {

class Application {
 public:
  virtual ~Application() = default;
  // Chooses the next request. Returns true if it commits a change.
  virtual bool choose_request() = 0;
  // Runs the chosen request. Every attempt has the same input.
  virtual Failure attempt() = 0;
};

struct ApplicationOptions {
  std::function<std::unique_ptr<Client>(const std::string& target,
                                        const std::vector<std::string>& statements)>
      connect;
  // Statements with semicolons between them. `WORK` stands for an application that is busy for 1 ms.
  std::string write;
  // If this is not empty, nine of ten requests run these statements instead.
  std::string read;
  // The keys $1 and $2 are random numbers from 1 to this one.
  int64_t largest_key = 1;
  // Each request goes to a random database, whose number replaces `{}` in `target`.
  int databases = 1;
  // True if each request opens a connection, and prepares its statements.
  bool reconnects = false;
  std::string target;
  // Where requests that only read go. If this equals `target`, both kinds share a connection.
  std::string read_target;
};

// Returns an application that runs fixed statements. It has opened every database, as a worker that has run for a
// while has done.
std::unique_ptr<Application> start_scripts(ApplicationOptions options);

}  // namespace dqlite::bench
