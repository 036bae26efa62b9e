// Decides who may talk to this node: judges every hello, and the answers to this node's own hellos.
//
// A hello is refused, with a message, if it comes from another cluster, if its member id belongs to
// another instance or is this node's own, or if another member was expected. It is also refused if its boot
// counter went back, or stands still with another nonce: that is the sign of a directory that was copied or
// restored from a backup, and such a member could vote twice [B7]. A start is refused, too, while another
// process of the same member is heard [M13]. The identity file keeps the boot counters of peers durably; their
// nonces are known only while this process runs. Finally, a member must run the previous release or a later
// version (raft/net/peer_version.h), and support the cluster's feature level.
//
// Members tell each other which starts they know, and at which addresses. So all of them refuse a copied
// directory, even if only some have met the original, and the leader finds a member that has moved. Each
// member sends news at once; besides, it reports to the leader from time to time, and the leader to all
// members. Of two processes with one identity the leader decides which one counts, and the other one fails
// when it is told. If the one that counts has ended, the other one replaces it as a restored member.
//
// Loop thread; the writes go to the reader.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <utility>

#include "raft/log/identity.h"
#include "raft/loop/job_queue.h"
#include "raft/net/wire.h"

namespace dqlite::raft {

// Location of a member, as its user configured it.
struct Placement {
  std::string failure_domain;
  uint64_t weight = 0;
  std::string url{};
};

// Refusals for a removed node: what members tell it, and what it tells its own users.
Status refusal_to_removed(const std::string& name);
Status refusal_of_removed();

// Connects hellos with the member's core (raft/core/peer_record.h). `speak` makes the record for the
// receiver. `listen` takes the hello of each member that is accepted, before any message of
// that connection. `succeed` takes a newer start of this member that the leader knows and no longer hears.
struct PeerRecordHooks {
  std::function<PeerRecord(NodeId)> speak{};
  std::function<void(const net::Hello&)> listen{};
  std::function<void(const net::MemberStart&)> succeed{};
};

class HandshakePolicy {
 public:
  HandshakePolicy(BootMemory& boot_memory, JobQueue& reader) : boot_memory_(boot_memory), reader_(reader) {}

  void set_identity(const Identity& identity, const std::string& address);
  [[nodiscard]] const Identity& identity() const { return identity_; }
  // Address at which others reach this node; empty without network.
  [[nodiscard]] const std::string& address() const { return address_; }
  void set_configuration(const Configuration& configuration) { configuration_ = configuration; }

  void set_placement(const Placement& placement) { placement_ = placement; }
  void set_replica(const ReplicaSettings& replica) { replica_ = replica; }
  void set_has_archive(bool has_archive) { has_archive_ = has_archive; }
  void set_weight_of(NodeId id, uint64_t weight) { placements_[id].weight = weight; }
  // Location that a member reported since this process started, or this node's own.
  [[nodiscard]] std::optional<Placement> placement_of(NodeId id) const;
  // True if a member is configured with an archive. Unset if it was not heard since this process started.
  [[nodiscard]] std::optional<bool> has_archive(NodeId id) const;
  // Version of the library that a member runs. Empty if its newest known start has sent no hello to this
  // process.
  [[nodiscard]] std::string version_of(const Member& member) const;
  // True if the leader hears a start of the member that has not exchanged hellos with this process.
  [[nodiscard]] bool needs_hello(const Member& member) const;

  // `was_removed` knows the members that were removed. They are refused with kNotFound, from which they learn
  // it.
  void set_removed(std::function<bool(NodeId)> was_removed) { was_removed_ = std::move(was_removed); }

  // Called when this node has run for long enough to have heard every process that runs.
  void set_has_listened() { has_listened_ = true; }
  // True if this process was started from a directory that is older than that start.
  [[nodiscard]] bool is_older_than(const net::MemberStart& start) const;

  void set_peer_record_hooks(PeerRecordHooks peer_records) { peer_records_ = std::move(peer_records); }

  // True for another cluster, unless it is one that this node has left.
  [[nodiscard]] bool is_of_another_cluster(const net::Hello& hello) const;
  [[nodiscard]] bool has_left(const ClusterId& cluster) const;
  // True if the answer to a probe comes from that member's own directory, and not from an older copy of it, but names
  // the successor of this cluster. A restored directory that continues alone has another id, and stops nobody.
  [[nodiscard]] bool shows_departure(NodeId id, const net::Hello& answer) const;

  // `to`: the receiver; 0: anybody.
  [[nodiscard]] net::Hello make_hello(NodeId to = 0) const;
  Status judge_hello(const net::Hello& hello);
  Status judge_answer(NodeId peer, const net::Hello& answer);
  // Judges the answer of a node that was only probed (raft/net/exchange.h). That node was not told which member
  // asks, so its answer holds no peer record for this one, and `listen` is not called.
  Status judge_sighting(const net::Hello& answer) { return judge_member(answer); }

  [[nodiscard]] uint64_t boot_counter_of(uint64_t instance) const { return newest(instance).counter; }
  // Starts that this node knows, for other members.
  [[nodiscard]] net::BootReport report() const;
  // True if something was learned since the last call that others may not know.
  bool take_news() { return std::exchange(has_news_, false); }
  // Takes the report of another member. A failure means that this process is not the newest start of its
  // member.
  Status learn(const net::BootReport& report, bool from_leader);
  // Forgets what the leader last reported on who is alive, since that is too old.
  void forget_alive() { alive_.clear(); }
  // Judges an accepted connection again: refused if a newer start of that member has shown itself since, or if
  // the feature level has risen beyond what the member supports.
  [[nodiscard]] Status judge_again(const net::Hello& hello) const;
  // `hears` tells whether a start of a member, by instance and nonce, is heard at the moment.
  void set_hears(std::function<bool(uint64_t, uint64_t)> hears) { hears_ = std::move(hears); }

  // True if the newest start of the member is connected to this node.
  [[nodiscard]] bool is_heard(const Member& member) const;
  // Returns the address that the member's newest start has reported, or else that of the configuration, which may be older.
  // The links and the status take every address from here.
  [[nodiscard]] std::string address_of(const Member& member) const;

 private:
  struct Boot {
    uint64_t counter = 0;
    uint64_t nonce = 0;
    std::string address{};  // empty: not known

    bool operator==(const Boot&) const = default;
  };

  // The library of a member, as one of its starts described it.
  struct Library {
    uint64_t boot_counter = 0;
    std::string version;
    bool has_archive = false;
  };

  [[nodiscard]] Status judge_cluster(const net::Hello& hello) const;
  [[nodiscard]] Status not_a_member() const;
  [[nodiscard]] bool is_of_removed(const net::Hello& hello) const;
  Status judge_member(const net::Hello& hello);
  Status welcome(const net::Hello& hello);
  Status judge_boot(const net::Hello& hello);
  [[nodiscard]] Status judge_level(const net::Hello& hello) const;
  [[nodiscard]] bool is_outdated(const net::Hello& hello) const;
  [[nodiscard]] bool runs_elsewhere(const net::Hello& hello) const;
  [[nodiscard]] Boot newest(uint64_t instance) const;
  [[nodiscard]] std::optional<net::MemberStart> ended_start(NodeId id) const;
  void remember(uint64_t instance, const Boot& boot);

  BootMemory& boot_memory_;
  JobQueue& reader_;
  Identity identity_;
  std::string address_;
  Placement placement_;
  ReplicaSettings replica_;
  bool has_archive_ = false;
  std::map<NodeId, Placement> placements_;
  std::map<NodeId, Library> libraries_;
  Configuration configuration_;
  std::function<bool(NodeId)> was_removed_;
  std::map<uint64_t, Boot> boots_;      // by instance, since this process started
  std::map<uint64_t, uint64_t> alive_;  // by instance: the nonce of the start that the leader hears
  std::function<bool(uint64_t, uint64_t)> hears_;
  PeerRecordHooks peer_records_;
  bool has_listened_ = false;
  bool has_news_ = false;
};

}  // namespace dqlite::raft
