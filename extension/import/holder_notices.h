// Tells the other members of a holder whose files were not known when they joined (reservations.h).
//
// A notice is an inquiry: u16 tag, u64 instance, the address, and the summary. A member
// that does not answer, or is too old, is asked again for as long as this process runs. Any thread, unless a function says otherwise.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <set>

#include "extension/import/reservations.h"

namespace dqlite::extension {

class HolderNotices {
 public:
  explicit HolderNotices(Reservations& reservations) : reservations_(reservations) {}

  // Returns true if `send` has tried to give the same notice to every member.
  bool add(const raft::MachineData& holder);
  // One thread; blocks on the cluster. A notice about this machine is added here when all other members have it.
  void send(raft::Node& node);
  // Gives a notice to the members that respond and get the Raft log, and waits for the answers of the voters.
  static void send_once(raft::Node& node, const raft::MachineData& holder);

  static bool is_notice(ByteView question);
  // The caller has the reservations saved.
  static Status receive(ByteView question, Reservations& reservations);

 private:
  struct Notice {
    raft::MachineData holder;
    std::set<raft::NodeId> informed{};  // belongs to the thread of `send`, as do the next two
    std::chrono::seconds retry{1};
    Deadline due_at{};
    std::atomic<bool> was_tried{false};
  };

  bool deliver(raft::Node& node, Notice& notice);

  Reservations& reservations_;
  Mutex mutex_;
  std::map<uint64_t, std::shared_ptr<Notice>> notices_ DQLITE_GUARDED_BY(mutex_);  // by instance
};

}  // namespace dqlite::extension
