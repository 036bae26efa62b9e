// A cluster of Raft cores in memory: the members, their disks, and the network between them. A test
// controls all of it.
//
// The test, or the simulation, decides which message is delivered, which write reaches its disk and who crashes.
// Only hellos are exchanged automatically, when a member starts and when the network is healed. After a crash a member has only what its disk holds. The observer sees
// every step, and remembers it across crashes, so it finds a guarantee that is violated after a restart.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/raft/core/observer.h"
#include "tests/raft/core/test_member.h"

namespace dqlite::raft {

// Commands for the tests: a text, or a change of a stream that names its base.
SharedBytes command(const std::string& text);
SharedBytes stream_command(uint64_t stream, EntryId base, uint64_t salt);

// Entries and messages for tests that write them by hand.
inline Entry command_entry(Index index, Term term, const std::string& text = "x") {
  return {index, term, EntryKind::kCommand, command(text)};
}
inline Message append(NodeId from, NodeId to, Term term, EntryId previous, std::vector<Entry> entries,
                      Index commit = 0) {
  return {from, to, term, AppendRequest{previous, commit, 0, std::move(entries)}};
}

class Cluster {
 public:
  // The cluster has the members 1 to `voters`. Their logs are empty, and begin behind `base`.
  explicit Cluster(int voters, Index base = 0);
  virtual ~Cluster() = default;

  TestMember& add_blank(NodeId id);  // adds a member whose configuration is empty
  TestMember& member(NodeId id) { return *members.at(id); }
  Core& core(NodeId id) { return *members.at(id)->core; }
  // Called before the first tick. `set_log` gives a member's log entries of these terms, which are durable;
  // `term` is its current term.
  void set_options(const std::function<void(CoreOptions&)>& change);
  void set_first_role(NodeId id, MemberRole role);
  void set_log(NodeId id, const std::vector<Term>& terms, Term term, Index commit = 0);

  // --- single steps; false if there is nothing to do ---
  void collect(TestMember& m);
  bool write_one(TestMember& m);
  bool apply_some(TestMember& m, Index count);
  bool answer_log_read(TestMember& m);
  bool finish_install(TestMember& m, bool ok);
  bool tell_commit(TestMember& m);  // as the driver's timer does if no entry follows a commit
  void send_snapshot(TestMember& m, NodeId to);
  void deliver(const Message& message);
  void deliver_hello(NodeId from, NodeId to);
  void tick(NodeId id, int count = 1);
  void crash(NodeId id);
  void restart(NodeId id);
  // Makes the state machine durable, and drops all but `keep` applied entries.
  void compact(TestMember& m, Index keep);
  void flush_writes_at_crash(TestMember& m, const Persist& torn, size_t entries_kept);

  // --- many steps at once ---
  void settle();                             // delivers and completes everything until nothing changes
  void pump(NodeId id);                      // completes the work of this member's disk and state machine
  bool tell_commits();                       // runs the commit timers that are not held
  void tick_all(int count = 1);              // ticks every live member, and settles after each tick
  void tick_silently(NodeId id, int count);  // ticks one member; what it sends stays in the network
  void drop_all() { network.clear(); }
  void drop(const std::function<bool(const Message&)>& which);
  void isolate(NodeId id);
  void cut(NodeId a, NodeId b);
  void cut_one_way(NodeId from, NodeId to);
  void heal();
  void time_out(NodeId id);  // ticks this member alone until it campaigns; delivers nothing
  void elect(NodeId id);     // also delivers everything; fails the test if the member does not lead then
  EntryId propose(NodeId id, const std::string& text);  // fails the test if it is refused
  Status try_propose(NodeId id, Proposal proposal);
  std::vector<Message> in_flight(const std::function<bool(const Message&)>& which) const;
  NodeId leader() const;  // the live leader of the highest term, or 0
  // Returns the terms of the entries behind the start, as in "1 1 2".
  std::string log_of(NodeId id) const;

  std::map<NodeId, std::unique_ptr<TestMember>> members;
  std::deque<Message> network;
  std::set<std::pair<NodeId, NodeId>> cuts;
  std::function<bool(const Message&)> lose;  // true: this message is lost
  bool hellos_held = false;                  // true if the test delivers the hellos itself
  Observer observer;
  Configuration first_configuration;

 protected:
  void start(TestMember& m);
  void exchange_hellos();
  void route(TestMember& m, Message message);
  void observe(TestMember& m);
};

}  // namespace dqlite::raft
