// The names under which machines, the holders, have plain files with data: one member's copy, and the rules by which members
// agree on them. They are not in the Raft log, which has no kind of entry for them.
//
// 1. The founder makes the first edition of each holder's list (raft/bootstrap/local_data.h), and the holder makes all others.
// 2. A reservation ends when the cluster has or drops the database, when the file is gone, or when the holder has left.
// 3. A newer edition replaces an older one. Two copies of one edition are intersected, so a stale copy brings no name back.
// 4. A list that another node has amended, or an older version has stored, may lack names. Its copies are united instead.
// 5. A member passes additions on to all members, and asks a majority of the voters before it takes a name for unused.
//
// The node file `reserved`, JoinReply::reservations and an exchange have the list of the holders. Its last element has no names,
// and has the `Stamp` of each holder in the place of an address. The file of an older version lacks that element.
// A holder lists a name twice if the founding has decided for its file. The other holders then count only if that file is lost.
//
// Any thread. Has no I/O and no clock; reservation_sync.h drives it, and tests/sim/reservations_test.cc simulates it.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "raft/bootstrap/data_summary.h"
#include "raft/node.h"

namespace dqlite::extension {

class Reservations {
 public:
  struct Machine {
    uint64_t instance = 0;
    std::string address;
    uint64_t edition = 0;           // of its list
    bool is_from_founding = false;  // true if that list has gained no name since the founding
  };

  // Returns null if there are no reservations.
  [[nodiscard]] SharedBytes encode();
  void replace(const std::vector<raft::MachineData>& machines);
  Status replace(const SharedBytes& encoded);
  // These two add files that the founding did not cover: those of this member, and those of a machine that is not a member yet.
  // A complete list replaces a partial one. `last_drop` is the newest drop that was applied here.
  void announce(const raft::NodeStatus& status, const raft::SharedSummary& files, raft::Index last_drop);
  void amend(const raft::MachineData& machine, raft::Index last_drop);

  // Returns a number that grows with each change.
  [[nodiscard]] uint64_t version();
  [[nodiscard]] bool is_empty();
  // True if the machine had too many files to list, so that every name is reserved for it.
  [[nodiscard]] bool is_partial(uint64_t instance);
  // Returns the names of one holder, or by default of all.
  [[nodiscard]] std::vector<std::string> names(uint64_t instance = 0);
  // Returns the machines whose file may become the database. If there are several, their files must be compared.
  [[nodiscard]] std::vector<Machine> holders_of(const std::string& name);
  // Returns this member, if the name is reserved for it.
  [[nodiscard]] std::optional<Machine> own_reservation(const std::string& name);

  // Called when that machine has no such file. `machine` must have been looked up before the file.
  void release(const std::string& name, const Machine& machine);
  // `applied` must have been read before the call.
  void release_names(const std::function<bool(const std::string& name)>& is_replicated, raft::Index applied);
  void release_dropped(const std::string& name, raft::Index drop);
  // Releases the names of machines that were removed or replaced.
  void follow_members(const raft::NodeStatus& status);
  // Releases the names of machines that have never joined. Returns true if there were any.
  bool release_missing_machines();

  // --- the exchange between members ---
  [[nodiscard]] uint64_t digest();
  // Returns the lists, including the empty ones, or nothing if they have this digest.
  [[nodiscard]] Bytes offer(std::optional<uint64_t> known_digest = {});
  Status merge(ByteView offered);
  // Returns a number that grows whenever all members are due for an exchange. Must be read before `offer`.
  [[nodiscard]] uint64_t round();
  // Called if this member may have missed the end of a reservation.
  void suspect_stale();
  [[nodiscard]] std::vector<raft::MemberStatus> uninformed(const raft::NodeStatus& status);
  void note_informed(const raft::MemberStatus& peer, uint64_t round);
  // True if this member and those that have answered are a majority of the voters.
  static bool has_majority(const raft::NodeStatus& status, const std::set<raft::NodeId>& answered);

 private:
  struct Stamp {
    uint64_t edition = 0;
    bool is_amended = true;
    // These two keep a lagging member from applying the past to a newer list.
    raft::Index last_drop = 0;  // the list is newer than this drop
    raft::Index member_at = 0;  // the holder was a member at this commit index
    bool is_from_founding = false;
    static void fields(auto& m, auto& each) {
      each(m.edition, m.is_amended, m.last_drop, m.member_at, m.is_from_founding);
    }
  };
  struct Holder {
    uint64_t instance = 0;
    std::string address{};
    bool has_joined = false;
    bool is_partial = false;           // true if it may have any name
    std::vector<std::string> names{};  // sorted
    Stamp stamp{};
    std::set<std::string> ended{};  // released names; not stored
    static void fields(auto& m, auto& each) {
      each(m.instance, m.address, m.has_joined, m.is_partial, m.names);
    }

    [[nodiscard]] Machine machine() const {
      return {instance, address, stamp.edition, stamp.is_from_founding};
    }
    [[nodiscard]] bool is_empty() const { return names.empty() && !is_partial; }
    [[nodiscard]] bool may_have(const std::string& name) const;
    // These three return true if the list has changed.
    bool unite(const Holder& other);
    bool reconcile(Holder copy);
    bool release(const std::set<std::string>& released);
  };

  static Holder holder_for(const raft::MachineData& machine);
  static Result<std::vector<Holder>> decode(ByteView encoded);
  Holder* find(uint64_t instance) DQLITE_REQUIRES(mutex_);
  Holder& add(const raft::MachineData& machine, raft::Index last_drop) DQLITE_REQUIRES(mutex_);
  void merge_holder(Holder other) DQLITE_REQUIRES(mutex_);
  bool remove_holders(const std::function<bool(const Holder&)>& has_left) DQLITE_REQUIRES(mutex_);

  Mutex mutex_;
  std::vector<Holder> holders_ DQLITE_GUARDED_BY(mutex_);  // an empty list stays, for rule 3
  uint64_t self_ DQLITE_GUARDED_BY(mutex_) = 0;
  bool has_announced_ DQLITE_GUARDED_BY(mutex_) = false;
  uint64_t version_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t digest_ DQLITE_GUARDED_BY(mutex_) = 0;  // of the lists at `digest_version_`
  uint64_t digest_version_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t round_ DQLITE_GUARDED_BY(mutex_) = 0;
  // By instance: the last edition of a removed holder; the boot counter of a member and the round at its last exchange.
  std::map<uint64_t, uint64_t> removed_ DQLITE_GUARDED_BY(mutex_);
  std::map<uint64_t, std::pair<uint64_t, uint64_t>> informed_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
