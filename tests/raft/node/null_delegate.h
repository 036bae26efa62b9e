// Delegate that accepts every hello and ignores every message. A test overrides what it is about.
#pragma once

#include "raft/net/transport.h"

namespace dqlite::raft {

class NullDelegate : public net::TransportDelegate {
 public:
  net::Hello make_hello(NodeId) override {
    net::Hello hello;
    hello.feature_level = kSupportedFeatureLevel;
    return hello;
  }
  Status judge_hello(const net::Hello&) override { return Status::ok(); }
  Status judge_answer(NodeId, const net::Hello&) override { return Status::ok(); }
  void handle_message(Message) override {}
  void handle_heard(NodeId) override {}
  void handle_request(net::ConnectionId, net::Request) override {}
  void handle_reply(NodeId, net::Reply) override {}
  void handle_boot_report(NodeId, const net::BootReport&) override {}
  void handle_link_lost(NodeId) override {}
};

}  // namespace dqlite::raft
