// Runs the SQL of one dqlite_exec() or dqlite_query() in a guest whose node leads.
//
// The guest serves itself, as the host's gateway would: on a thread and a connection of its own, with the
// rights of a client. So the statement needs no network, and continues when the host changes. Used on one
// application thread at a time.
#pragma once

#include <sys/types.h>

#include <string>
#include <thread>

#include "codec/base/status.h"

namespace dqlite::extension {

class GuestSession {
 public:
  GuestSession() = default;
  // Waits for the thread, which ends when the client's end of the connection is shut down.
  ~GuestSession();
  GuestSession(const GuestSession&) = delete;
  GuestSession& operator=(const GuestSession&) = delete;

  // Returns the client's end, which is non-blocking and which the caller must close. Called once.
  Result<int> start(const std::string& directory, int timeout_ms);

  // Does for all sessions what Gateway::freeze does.
  static void freeze_all();

 private:
  std::thread thread_;
  pid_t process_ = 0;  // that has the thread
};

}  // namespace dqlite::extension
