// Network side of founding a cluster from a list of machines: asks all of them, round by round, and answers
// them, as raft/bootstrap/founding.h decides. Used by a node without a cluster.
//
// The list is written out, or is one name that stands for several addresses (a service), which is looked up
// before each round. Loop thread.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "raft/bootstrap/founding.h"
#include "raft/bootstrap/local_data.h"
#include "raft/log/disk.h"
#include "raft/net/exchange.h"
#include "raft/net/lookup.h"

namespace dqlite::raft {

class FoundingClient {
 public:
  struct Events {
    // A member of a cluster was found there. Nothing more is asked until `resume`.
    std::function<void(const base::Address&)> join;
    // All machines have promised: the callee founds the cluster. If that fails, it calls `resume`.
    std::function<void()> found;
    // `problem` has changed.
    std::function<void()> held_up;
    // `force` no longer holds, because of `problem`.
    std::function<void()> force_refused;
  };

  // `least`: the number of machines that a name must lead to. `data` may be null.
  FoundingClient(net::Context& context, std::vector<base::Address> list, net::Hello hello,
                 FoundingPromise promise, size_t least, LocalData* data, Events events);

  void tick();
  void resume();
  // Resumes after the longest pause, because each round in which this node is to found writes to all machines' disks.
  void resume_later();
  Founding::Answer answer(const net::FoundingRequest& request);
  // See Founding::force.
  void force();

  [[nodiscard]] const std::vector<base::Address>& list() const { return list_; }
  [[nodiscard]] const std::vector<base::Address>& addresses() const { return addresses_; }
  [[nodiscard]] const std::string& problem() const {
    return founding_.problem().empty() ? lookup_problem_ : founding_.problem();
  }
  [[nodiscard]] bool lacks_machines() const { return founding_.lacks_machines(); }
  [[nodiscard]] const std::vector<MachineData>& machines_with_data() const {
    return founding_.machines_with_data();
  }

 private:
  [[nodiscard]] bool is_name() const { return list_.size() == 1; }
  void begin_round();
  void ask_all();
  void heard(uint64_t round, size_t position, const Result<net::ProbeAnswer>& answer);
  void decide();
  void rest();

  net::Context& context_;
  const std::vector<base::Address> list_;
  std::vector<base::Address> addresses_;  // the list, or what the name stands for
  const net::Hello hello_;
  const size_t least_;
  LocalData* const data_;
  const Events events_;
  Founding founding_;
  net::Probes probes_;
  std::unique_ptr<net::Lookup> lookup_;
  std::string lookup_problem_;
  bool is_resting_ = true;  // between two rounds
  bool is_stopped_ = false;
  uint64_t next_at_ms_ = 0;
  unsigned rounds_ = 0;
};

// Promise of a node without a cluster to follow another node and to found nothing (raft/bootstrap/founding.h): the
// file `<node directory>/promised`. It means nothing once this node is a member.
//
// Body of the mirrored file (raft/log/checked_file.h), with a promise to instance 7 at db1:9001 as an example:
//   u64   instance of the other node   07 00 00 00 00 00 00 00
//   text  its address                  08 00 00 00 "db1:9001"
// Blocking: the reader thread, or the thread that opens the node.
Status write_promise_marker(Disk& disk, const std::string& directory, const FoundingPromise& promise);
// Returns instance 0 if there is no promise, and kCorrupt if the file cannot be read.
Result<FoundingPromise> read_promise_marker(Disk& disk, const std::string& directory);

}  // namespace dqlite::raft
