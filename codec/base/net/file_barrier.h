// Waits until `dqlite-run --files` has stored all changes of files that were made before the call.
//
// A request is a connection to a Unix socket. The answer is one packet: a status code, and its message. It carries two
// descriptors, the watcher's inotify instance and a shared BarrierState. With those, later calls need no request while no
// event is queued and the state is kIdle. That is safe because the watcher sets kBusy before it reads events.
//
// Any thread. Takes no lock, so a forked child may use the object too.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <cstdint>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/status.h"

namespace dqlite::base {

enum class BarrierState : uint32_t {
  kBusy,
  kIdle,      // all events that were read are stored
  kFinished,  // the program has ended, and all its changes are stored
};

class FileBarrier {
 public:
  explicit FileBarrier(std::string socket_path) : socket_path_(std::move(socket_path)) {}
  ~FileBarrier();
  FileBarrier(const FileBarrier&) = delete;
  FileBarrier& operator=(const FileBarrier&) = delete;

  Status wait(Clock::duration timeout);

  // These three are the steps of `wait`, and do not block. The first returns true if no request is needed.
  [[nodiscard]] bool is_clear() const;
  // Returns a socket that becomes readable when the answer has arrived.
  Result<int> begin_request();
  // Returns the answer, and closes `socket`.
  Status end_request(int socket);

 private:
  struct Watcher {
    int events;
    dev_t device;  // of `events`, because a program may close any descriptor
    ino_t inode;
    const std::atomic<BarrierState>* state;

    [[nodiscard]] bool is_open() const;
    [[nodiscard]] bool has_stored_all() const;
  };

  Status receive_answer(int socket, Deadline deadline);
  Status read_answer(int socket);
  void adopt(int events, int memory);

  const std::string socket_path_;
  std::atomic<const Watcher*> watcher_{
      nullptr};  // one that is replaced is leaked, because other threads may read it
};

}  // namespace dqlite::base
