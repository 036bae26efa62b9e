// Carries out the commands of a transcript on a cluster in memory, one at a time, and returns what every
// member did. README.md lists the commands. Nothing happens by itself, except that a member's disk and state
// machine finish their work at once unless they are held.
//
// A command that cannot be carried out answers with one line "error: ..."; a violated guarantee of Raft
// (tests/raft/core/observer.h) with "BROKEN: ...". Used by one thread.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "tests/raft/transcripts/transcript_printer.h"

namespace dqlite::raft {

class Interpreter {
 public:
  Interpreter();
  // Returns what happened, one line for each event.
  Lines run(const std::string& command);

 private:
  using Words = std::vector<std::string>;  // words of a command; the first is the verb
  using Verb = void (Interpreter::*)(const Words&);

  // Selects the messages that a command is about: all on the named links, among the named members, and of
  // the named kinds.
  struct Filter {
    std::set<std::pair<NodeId, NodeId>> links;
    std::set<NodeId> among;
    std::set<std::string> kinds;
    [[nodiscard]] bool takes(const Message& message) const;
  };

  // --- output ---
  void say(const std::string& line) { out_.push_back(line); }
  void indent(size_t first_line);
  // Does `what` to one member, and reports how it, its disk and its state machine have changed.
  void act(TestMember& m, const std::function<void()>& what);
  bool step_disk(TestMember& m);
  bool step_state_machine(TestMember& m);
  void pump(TestMember& m);
  void say_changes(const Moment& before, TestMember& m, bool whole);
  void say_sent(size_t first_message);
  void say_queued(const TestMember& m, size_t before);
  void deliver_one(const Message& message);

  // --- parsing ---
  [[nodiscard]] TestMember& member(const std::string& word);
  [[nodiscard]] TestMember& living(const std::string& word);
  [[nodiscard]] static Filter filter(const Words& words);
  [[nodiscard]] static Message message(const Words& words);

  // --- verbs: set-up ---
  void nodes(const Words& w);
  void blank(const Words& w);
  void options(const Words& w);
  void first_role(const Words& w);
  void first_log(const Words& w);
  // --- verbs: clocks and the network ---
  void tick(const Words& w);
  void campaign(const Words& w);
  void elect(const Words& w);
  void forget_leader(const Words& w);
  void run_all(const Words& w);
  void deliver(const Words& w);
  void stabilize(const Words& w);
  void copy(const Words& w);
  void drop(const Words& w);
  void network(const Words& w);
  void forge(const Words& w);
  void cut(const Words& w);
  void isolate(const Words& w);
  void heal(const Words& w);
  // --- verbs: disks, state machines, crashes ---
  void hold(const Words& w);
  void release(const Words& w);
  void write(const Words& w);
  void crash(const Words& w);
  void restart(const Words& w);
  void compact(const Words& w);
  void install(const Words& w);
  // --- verbs: requests ---
  void propose(const Words& w);
  void read(const Words& w);
  void transfer(const Words& w);
  void add(const Words& w);
  void remove(const Words& w);
  void role(const Words& w);
  void may_campaign(const Words& w);
  // --- verbs: inspection ---
  void state(const Words& w);
  void disk(const Words& w);

  void change(const Words& w, const std::function<Result<Index>(Core&)>& what);

  static const std::map<std::string, Verb>& verbs();

  std::unique_ptr<Cluster> cluster_;
  // False if a command delivers everything: each message is then named once, at its delivery.
  bool says_sent_ = true;
  Lines out_;
};

}  // namespace dqlite::raft
