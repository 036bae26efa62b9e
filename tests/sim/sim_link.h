// A link from a lease client to a server. Its messages stay in order, and those of other links may overtake them. After
// one is lost, nothing more arrives in that direction.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "tests/sim/sim_database.h"

namespace dqlite::raft::sim {

class SimLeaseServer;

class SimLink : public std::enable_shared_from_this<SimLink> {
 public:
  using Handle = std::shared_ptr<SimLink>;

  // Dials the node that the process of `client` takes for the leader. Returns null if there is none.
  static Handle dial(SimHost& client);
  SimLink(SimHost& client, std::string address, const SimProcess& server);

  // --- the client ---
  void send(std::function<void(SimLeaseServer&, const Handle&)> message);
  void close();
  // False if the link is known to have ended, or if another node is taken for the leader.
  [[nodiscard]] bool is_open() const;

  // --- the server ---
  void reply(const Result<sharing::Grant>& reply);
  void reply(const Result<Index>& reply);
  void report_waiting();
  void shut_down();

  // The replies that have arrived at the client.
  bool has_waiting = false;
  std::optional<Result<sharing::Grant>> grant;
  std::optional<Result<Index>> outcome;

 private:
  struct Direction {
    int from = 0;
    int to = 0;
    Micros last_arrival = 0;
    bool is_broken = false;
  };

  [[nodiscard]] SimProcess* server() const;
  [[nodiscard]] bool has_client() const;
  std::optional<Micros> delay_in(Direction& direction);
  void send_to_client(std::function<void(SimLink&)> message);

  SimHost& client_;
  const std::string address_;
  const uint64_t client_generation_;
  const uint64_t server_generation_;
  const bool notices_exit_;  // of the server's process, as after a kill and unlike a power failure
  Direction up_;
  Direction down_;
  bool is_closed_ = false;  // at the client
};

}  // namespace dqlite::raft::sim
