// Thread of the node inside the application's process. It blocks every signal, so that no handler of the
// application runs on it and SIGPIPE kills nobody. When memory is short it waits (codec/base/memory_retry.h).
// Any number of threads can wait for its end, with a deadline.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <thread>

#include "codec/base/clock.h"
#include "codec/base/mutex.h"
#include "codec/base/status.h"

namespace dqlite::raft {

class Thread {
 public:
  ~Thread();  // waits without a limit: only tests destroy a node
  using Failed = std::function<void(const Status&)>;
  // `name`: at most 15 characters. `failed` is called, on the thread, if an exception ended `body` (out of
  // memory).
  Status start(const char* name, std::function<void()> body, Failed failed);
  // True: the thread has ended, or was never started.
  bool wait_ended(Deadline deadline);

 private:
  struct Ended {
    Mutex mutex;
    Condition changed;
    bool is_set DQLITE_GUARDED_BY(mutex) = false;
  };

  std::shared_ptr<Ended> ended_ = std::make_shared<Ended>();
  std::thread thread_;
};

}  // namespace dqlite::raft
