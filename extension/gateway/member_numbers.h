// Numbers that clients gave to members which they added. Clients of Canonical's dqlite choose a member's id
// themselves, while here the cluster does.
//
// A number is valid on every connection to this node, until its process exits. Any thread.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "codec/base/mutex.h"

namespace dqlite::extension {

class MemberNumbers {
 public:
  void note(uint64_t number, const std::string& address) {
    const MutexLock lock(mutex_);
    addresses_[number] = address;
  }
  // Returns an empty text if no client gave this number.
  std::string address_of(uint64_t number) {
    const MutexLock lock(mutex_);
    const auto found = addresses_.find(number);
    return found == addresses_.end() ? "" : found->second;
  }

 private:
  Mutex mutex_;
  std::map<uint64_t, std::string> addresses_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
