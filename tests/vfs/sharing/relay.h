// Carries the links of one process to another, message by message, so that a test can count, hold back,
// alter and cut them. Any thread.
#pragma once

#include <atomic>
#include <condition_variable>
#include <functional>
#include <list>
#include <map>
#include <mutex>
#include <thread>

#include "vfs/link/link.h"

namespace dqlite::vfs::test {

using sharing::Kind;

class Relay {
 public:
  Relay() = default;
  ~Relay();
  Relay(const Relay&) = delete;
  Relay& operator=(const Relay&) = delete;

  struct Ends {
    int caller = -1;
    int callee = -1;
  };
  // Returns the sockets of a new link, which the caller owns.
  Ends connect();

  // Holds back each message for which `is_held` is true, and those behind it, until `release`.
  void hold(std::function<bool(Kind)> is_held);
  void hold_next(Kind kind);
  // Holds back everything, as if one of the processes were stopped. What was sent before still arrives.
  void freeze();
  [[nodiscard]] bool is_holding();
  void release();
  // Lets `editor` change each frame before it is delivered. If it returns false, the link ends after those bytes.
  using Editor = std::function<bool(Kind, Bytes& frame)>;
  void edit(Editor editor);
  // Lets `change` alter each message of that type.
  template <typename Message>
  void alter(std::function<void(Message&)> change) {
    edit([change](Kind kind, Bytes& frame) {
      if (kind != Message::kKind) return true;
      Message message = *sharing::decode<Message>(*sharing::open_frame(frame));
      change(message);
      frame.clear();
      sharing::append_frame(frame, message);
      return true;
    });
  }
  // Ends all links. What is held back is lost.
  void cut();
  // Ends them for the caller: the callee still gets what is held back.
  void cut_caller();
  // Makes the present links lose all further messages without ending, as after a change of address. New links work.
  void mute();
  // Number of messages of that kind that have reached the relay.
  [[nodiscard]] int count(Kind kind);
  // Their size, with the heads of their frames.
  [[nodiscard]] size_t bytes(Kind kind);

 private:
  struct Line {
    Ends sockets;
    std::thread requests;
    std::thread answers;
    std::atomic<int> running{2};
    std::atomic<int> arriving{0};  // messages that are being read, or are held back
    std::atomic<bool> is_mute{false};
    ~Line();
  };

  void carry(Line& line, int from, int to);
  bool pass(Bytes& frame);
  bool has_unseen_message();

  std::mutex mutex_;  // guards what follows
  std::condition_variable released_;
  std::function<bool(Kind)> is_held_;
  Editor editor_;
  bool is_holding_ = false;
  uint64_t releases_ = 0;
  std::map<Kind, int> counts_;
  std::map<Kind, size_t> bytes_;
  std::list<Line> lines_;  // last: its threads use the rest
};

}  // namespace dqlite::vfs::test
