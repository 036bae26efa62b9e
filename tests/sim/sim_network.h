// Network between all nodes. It delays, loses, repeats, reorders and damages messages, cuts links in one
// direction or both, and holds a link up to deliver everything at once later.
//
// Messages travel as the bytes of raft/net/wire.h, and the real frame reader takes them apart. Before two
// processes talk, each one judges the hello of the other with the real HandshakePolicy. A request (to
// join, to propose) is never repeated, as on a TCP connection; if it or its answer is lost, the asker learns
// that the link is gone.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "raft/core/random.h"
#include "raft/net/network.h"
#include "tests/sim/counters.h"
#include "tests/sim/trace.h"

namespace dqlite::raft::sim {

// Process as the network sees it. Implemented by SimProcess.
class NetworkHost {
 public:
  virtual ~NetworkHost() = default;
  [[nodiscard]] virtual int host() const = 0;
  [[nodiscard]] virtual uint64_t generation() const = 0;  // number of the process, never used twice
  // Runs the job on the host's loop after `delay`, unless the process has ended by then.
  virtual void arrive(Micros delay, std::function<void()> job) = 0;
  virtual net::Hello make_hello(NodeId peer) = 0;
  virtual Status judge_hello(const net::Hello& hello) = 0;
  virtual Status judge_answer(NodeId peer, const net::Hello& answer) = 0;
  virtual void handle_frame(net::ConnectionId from, NodeId sender, const net::Frame& frame) = 0;
  virtual void link_lost(NodeId peer) = 0;
  // Tells how the peer judged this process's hello.
  virtual void link_judged(NodeId peer, const Status& status) = 0;
};

struct NetworkPlan {
  Micros delay = 500;  // shortest
  Micros jitter = 1000;
  uint64_t loss = 0;  // this and the next three: per thousand
  uint64_t repeat = 0;
  uint64_t corrupt = 0;
  uint64_t reorder = 0;
};

class SimNetwork {
 public:
  SimNetwork(Timeline& timeline, Trace& trace, Counters& counters, uint64_t seed)
      : timeline_(timeline), trace_(trace), counters_(counters), random_(seed) {}

  // --- processes ---
  void attach(const std::string& address, NetworkHost& process);
  // `is_noticed`: the others see at once that its connections are closed.
  void detach(NetworkHost& process, bool is_noticed);
  // Sends a message of the algorithm, or a request. `expected`: the member believed to be there, or 0.
  void send(NetworkHost& from, const std::string& address, NodeId expected, Bytes frame, bool is_request);
  [[nodiscard]] bool is_connected(const NetworkHost& from, const std::string& address) const;
  // Ends the connections of members that `judge` refuses, and tells them why.
  void refuse(NetworkHost& host, const std::function<Status(const net::Hello&)>& judge);
  // True if something from this start of a member arrived within the last few seconds, and its end is not
  // known.
  [[nodiscard]] bool hears(const NetworkHost& host, uint64_t instance, uint64_t boot_nonce) const;
  // Answers a request.
  void reply(NetworkHost& from, net::ConnectionId to, Bytes frame);
  [[nodiscard]] NetworkHost* process_at(const std::string& address) const;
  // Time that a message takes on a connection of its own, where others may overtake it. Nothing: it is lost.
  std::optional<Micros> passage(int from, int to);

  // --- faults ---
  void set_plan(const NetworkPlan& plan) { plan_ = plan; }
  [[nodiscard]] const NetworkPlan& plan() const { return plan_; }
  void cut_one_way(int from, int to) { cuts_.insert({from, to}); }
  void cut(int a, int b);
  void heal() { cuts_.clear(); }
  [[nodiscard]] bool is_cut(int from, int to) const { return cuts_.contains({from, to}); }
  [[nodiscard]] bool has_cuts() const { return !cuts_.empty(); }
  // Holds up what is sent from one host to the other, and delivers it at once after this time.
  void clog(int from, int to, Micros duration);
  void unclog() { clogged_until_.clear(); }
  // Adds this time to each message from or to the host.
  void delay_host(int host, Micros delay) { host_delays_[host] = delay; }

 private:
  struct Asker {
    uint64_t generation;
    NodeId asked;  // the member that was asked, or 0
  };
  struct Heard {
    uint64_t instance;
    uint64_t boot_nonce;
    Micros at;
  };
  struct Parcel {
    uint64_t from_generation;
    int from_host;
    std::string address;
    NodeId expected;
    Bytes frame;
    net::ConnectionId connection;  // of a request, else 0
  };

  bool chance(uint64_t per_thousand) { return per_thousand > 0 && random_.below(1000) < per_thousand; }
  [[nodiscard]] NetworkHost* find(uint64_t generation) const;
  Micros earliest_arrival(int from, int to);
  Micros transit(int from, int to);
  void deliver(const std::shared_ptr<Parcel>& parcel);
  void hand_over(NetworkHost& to, const Parcel& parcel);
  bool send_hello(NetworkHost& from, NetworkHost& to, NodeId expected);
  static Status exchange_hellos(NetworkHost& from, NetworkHost& to, NodeId expected);
  void lose(uint64_t from_generation, NodeId to, bool is_request);

  Timeline& timeline_;
  Trace& trace_;
  Counters& counters_;
  Random random_;
  NetworkPlan plan_;
  std::map<std::string, NetworkHost*> addresses_;
  std::map<uint64_t, NetworkHost*> generations_;
  std::map<std::pair<int, int>, Micros> last_arrival_;
  std::map<std::pair<int, int>, Micros> clogged_until_;
  std::map<int, Micros> host_delays_;
  std::set<std::pair<int, int>> cuts_;
  std::set<std::pair<uint64_t, uint64_t>> hello_received_;  // pairs of processes
  std::map<uint64_t, std::map<uint64_t, Heard>> heard_;     // by receiving process, then by sending process
  std::map<net::ConnectionId, Asker> askers_;
  net::ConnectionId next_connection_ = 1;
};

}  // namespace dqlite::raft::sim
