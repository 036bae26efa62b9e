// Numbers that clients gave to members which they added. Clients of Canonical's dqlite choose a member's id
// themselves, while here the cluster does.
//
// A number is valid on every connection to this node, until its process ends. Any thread.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <string>

namespace dqlite::extension {

class MemberNumbers {
 public:
  void note(uint64_t number, const std::string& address) {
    std::lock_guard lock(mutex_);
    addresses_[number] = address;
  }
  // Returns an empty text if no client gave this number.
  std::string address_of(uint64_t number) {
    std::lock_guard lock(mutex_);
    const auto found = addresses_.find(number);
    return found == addresses_.end() ? "" : found->second;
  }

 private:
  std::mutex mutex_;
  std::map<uint64_t, std::string> addresses_;
};

}  // namespace dqlite::extension
