// Stores a member's reservations (reservations.h), and exchanges them with the other members.
//
// An exchange is an inquiry: u16 tag, u64 digest, and the lists as a blob, which may be empty. The answer has the lists if their
// digest differs.
// Any thread. All functions but `answer` block, on the disk or on the cluster.
#pragma once

#include "extension/node/import/reservations.h"

namespace dqlite::extension {

class ReservationSync {
 public:
  // The time after which an inquiry about reservations is given up.
  static constexpr std::chrono::seconds kSilence{2};

  ReservationSync(Reservations& reservations, std::string node_directory)
      : reservations_(reservations), node_directory_(std::move(node_directory)) {}

  Status load();
  // Does nothing if nothing has changed.
  Status save();

  // Gives the lists to the responding members that lack them, and merges theirs. With `only_voters`, waits at most kSilence.
  void spread(raft::Node& node, bool only_voters);
  // Merges the lists of a majority of the voters.
  Status learn(raft::Node& node, Deadline deadline);

  static bool is_question(ByteView question);
  Result<Bytes> answer(ByteView question);

 private:
  Reservations& reservations_;
  const std::string node_directory_;
  Mutex saving_;  // held over disk calls
  uint64_t saved_version_ DQLITE_GUARDED_BY(saving_) = 0;
  bool has_file_ DQLITE_GUARDED_BY(saving_) = false;
};

}  // namespace dqlite::extension
