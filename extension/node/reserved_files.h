// Keeps a database from being read or created as an empty one while a machine has a plain file of its name (reservations.h).
// The use of such a name on any member makes that machine adopt its file, as an open there would.
//
// Members ask the holder with an inquiry: u16 tag, and the name as a text. The answer is a u8 `Progress`, or the error of its
// last adoption. Any thread, unless a function says otherwise.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "extension/node/reservations.h"
#include "vfs/replica/database_set.h"

namespace dqlite::extension {

class ReservedFiles {
 public:
  // `wake` must lead to a call of `serve_requests`. The references must outlive this object.
  ReservedFiles(vfs::DatabaseSet& databases, Reservations& reservations, std::function<void()> wake)
      : databases_(databases), reservations_(reservations), wake_(std::move(wake)) {}

  // Returns kBusy, with the cause, and requests the adoption, if the name is reserved. Never waits.
  Status check(const std::string& name);
  // Called on the leader before it creates a database, because a member of an older version calls no `check`. Fails for a
  // reserved name, unless the transaction is the holder's adoption.
  Status check_creation(raft::Node& node, const std::string& name, Deadline deadline);
  // True if the cluster has pages under this name, or this node has lost them.
  [[nodiscard]] bool is_replicated(const std::string& name);

  static bool is_question(ByteView question);
  Result<Bytes> answer(ByteView question);

  // Adopts the requested files, or asks their holders to. One thread; blocks on the disk and on the cluster.
  using Adopt = std::function<Status(const std::string& name)>;
  void serve_requests(raft::Node& node, const Adopt& adopt);

 private:
  enum class Progress : uint8_t { kNoFile, kPlain, kCommitting, kReplicated };
  struct Request {
    bool is_due = false;
    bool is_own_file = false;  // true if another member takes this machine for the holder
    Status failure{};          // of the last attempt
    Deadline retry_at{};
  };

  Status request(const std::string& name, bool is_own_file);
  Status serve(raft::Node& node, const Adopt& adopt, const std::string& name, bool is_own_file);
  Progress own_progress(const std::string& name);
  Result<Progress> ask(raft::Node& node, const Reservations::Machine& holder, const std::string& name,
                       Deadline deadline);

  vfs::DatabaseSet& databases_;
  Reservations& reservations_;
  const std::function<void()> wake_;
  Mutex mutex_;
  std::map<std::string, Request> requests_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
