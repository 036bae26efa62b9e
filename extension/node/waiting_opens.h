// Lets the open of an existing file wait without a limit until its machine has a cluster, because some programs take any error
// for corruption, and replace the file.
//
// The host waits for a limited time, and then returns kWaits, with the cause as the message. The opening process
// repeats the open, so a guest outlasts its host, and reports the cause on its own standard error. Any thread.
#pragma once

#include <set>
#include <string>

#include "extension/formation/founding_gate.h"
#include "extension/import/existing_data.h"

namespace dqlite::extension {

class WaitingOpens {
 public:
  // No other failure of an open has this code. Guests of other versions rely on it.
  static constexpr Code kWaits = Code::kNotCommitted;

  // The references must outlive this object.
  WaitingOpens(raft::Node& node, FoundingGate& gate, ExistingData& data, vfs::Adopter& adopter)
      : node_(node), gate_(gate), data_(data), adopter_(adopter) {}

  // Adopts the file of the request, if there is one, when the cluster can commit and no other machine's file comes first.
  // `join` begins or continues the join.
  Status adopt(const vfs::OpenRequest& request, int timeout_ms, const std::function<Status()>& join);
  // Waits until the name is not reserved. After the time-out, statements wait in their busy handler.
  void await_holder(const std::string& name, int timeout_ms);

 private:
  bool is_older_than_cluster(const vfs::OpenRequest& request);
  Status await_comparison(const std::string& name, int timeout_ms);
  std::string obstacle(const std::string& name);

  raft::Node& node_;
  FoundingGate& gate_;
  ExistingData& data_;
  vfs::Adopter& adopter_;
  Mutex mutex_;
  std::set<std::string> waiting_ DQLITE_GUARDED_BY(mutex_);  // names
};

}  // namespace dqlite::extension
