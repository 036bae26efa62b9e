// One connection of the system's SQLite in a child process, which can be paused before any system call, sync or memory barrier.
// It cannot be in the test's process, whose POSIX locks would end whenever the recorder closes a file. One thread.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>

#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files::test {

// To destroy it kills the process, which leaves the same files as an exit without sqlite3_close().
class SqliteProcess {
 public:
  enum Step : uint8_t {
    kLock = 1,
    kWrite = 2,
    kSync = 4,
    kBarrier = 8,    // for example between the two copies of the header in the -shm file
    kMetadata = 16,  // opens, closes, truncates or deletes a file
    kAnyStep = 31,
  };
  // Pauses before one of the `steps`, when `skipped` of them have passed. The default never pauses.
  struct Pause {
    uint8_t steps;
    unsigned skipped;
  };
  struct Answer {
    int code = 0;       // SQLite's primary result code
    std::string value;  // the first column of the last row, or the error message
  };

  // A script that closes the connection. The next script opens it again.
  static constexpr const char* kClose = ".close";

  // `seed` determines the salts of the WAL.
  explicit SqliteProcess(const std::filesystem::path& database, unsigned seed = 1);
  ~SqliteProcess();
  SqliteProcess(const SqliteProcess&) = delete;
  SqliteProcess& operator=(const SqliteProcess&) = delete;

  // These two return nothing if the process has paused. A script first rolls back a transaction that the previous one has left open.
  std::optional<Answer> start(const std::string& script, Pause pause = {});
  std::optional<Answer> resume(Pause pause = {});
  // Returns the value of a script that must succeed.
  std::string run(const std::string& script);

  [[nodiscard]] Step next_step() const { return next_step_; }

 private:
  Descriptor socket_;
  pid_t pid_ = 0;
  Step next_step_ = kAnyStep;
};

}  // namespace dqlite::launcher::files::test
