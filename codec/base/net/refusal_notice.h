// Lets the processes of a tool tell `dqlite-ctl run` that one of their reads was refused.
//
// The notice is a datagram to an abstract Unix socket, because the tool may change its user and close its descriptors. Every user
// can send to such a socket, so the datagram holds a secret from the tool's environment. No call blocks.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::base {

// The variable DQLITE_RUN_REFUSALS, whose value is a RefusalListener::address. It is no parameter.
constexpr const char* kRefusalNoticeSetting = "run_refusals";

// Does nothing if `address` is empty, or if nobody listens there. Any thread.
void send_refusal_notice(const std::string& address);

// One thread at a time.
class RefusalListener {
 public:
  RefusalListener() = default;
  ~RefusalListener();
  RefusalListener(const RefusalListener&) = delete;
  RefusalListener& operator=(const RefusalListener&) = delete;

  Status open();
  // Has the form NAME:SECRET.
  [[nodiscard]] const std::string& address() const { return address_; }
  // True if a notice has arrived since the last call.
  bool take_notice();

 private:
  int socket_ = -1;
  std::string address_;
};

}  // namespace dqlite::base
