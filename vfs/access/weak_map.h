// Finds objects by a key for as long as somebody else owns them. The objects need not know the map, because it sweeps
// expired entries whenever its size has doubled. The caller serializes all calls.
#pragma once

#include <map>
#include <memory>
#include <vector>

namespace dqlite::vfs {

template <typename Key, typename Value>
class WeakMap {
 public:
  // Returns null if there is no such object.
  [[nodiscard]] std::shared_ptr<Value> find(const Key& key) const {
    const auto found = entries_.find(key);
    return found == entries_.end() ? nullptr : found->second.lock();
  }

  // Returns the object at `address`, or null. The address is only compared.
  template <typename Base>
  [[nodiscard]] std::shared_ptr<Value> find_address(const Base* address) const {
    for (const auto& [key, entry] : entries_) {
      if (std::shared_ptr<Value> value = entry.lock(); value.get() == address) return value;
    }
    return nullptr;
  }

  [[nodiscard]] std::vector<std::shared_ptr<Value>> values() const {
    std::vector<std::shared_ptr<Value>> all;
    for (const auto& [key, entry] : entries_) {
      if (std::shared_ptr<Value> value = entry.lock()) all.push_back(std::move(value));
    }
    return all;
  }

  void set(const Key& key, const std::shared_ptr<Value>& value) {
    if (entries_.size() >= sweep_at_) {
      std::erase_if(entries_, [](const auto& entry) { return entry.second.expired(); });
      sweep_at_ = 2 * entries_.size();
    }
    entries_[key] = value;
  }

 private:
  std::map<Key, std::weak_ptr<Value>> entries_;
  size_t sweep_at_ = 0;
};

}  // namespace dqlite::vfs
