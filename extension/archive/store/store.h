// A place that keeps named byte strings: a directory, or a bucket of an S3 server.
//
// Names consist of digits, lower-case letters, '-' and '/'. An object appears whole or not at all. All calls block, and
// several threads may make them at once. An error names the store and the object, has the store's own words, and
// contains no secret.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "codec/base/status.h"
#include "codec/base/threads/worker.h"
#include "codec/bytes.h"

namespace dqlite::extension::archive {

// No object is larger, either as it is stored or decompressed.
constexpr size_t kMostObjectBytes = 32 << 20;

class Store {
 public:
  // An error ends the listing, and is returned.
  using Visit = std::function<Status(const std::string& name, uint64_t size_bytes)>;

  virtual ~Store() = default;
  // Durable on return. After a failure the object may exist.
  virtual Status put(const std::string& name, ByteView bytes, const Cancel& is_cancelled) = 0;
  // kNotFound: the store answers, and has no such object.
  virtual Result<Bytes> get(const std::string& name, const Cancel& is_cancelled) = 0;
  // Ok if there is no such object.
  virtual Status remove(const std::string& name, const Cancel& is_cancelled) = 0;
  // Visits, in any order, the objects whose names begin with `prefix` and sort after `after`. The prefix is empty or
  // ends with '/'. A directory or bucket that does not exist is an error, and not an empty store.
  virtual Status list(const std::string& prefix, const std::string& after, const Visit& visit,
                      const Cancel& is_cancelled) = 0;
  // The path or the URL, for messages.
  [[nodiscard]] virtual std::string description() const = 0;
  // Names the own directory of the node that writes. A store that every user may write gives new objects to that directory's users.
  virtual void set_node_directory(const std::string&) {}
};

// Conversions between texts, bytes and numbers that the stores share. Pure functions.

// True if an object may have this name. A listing skips all others.
inline bool is_object_name(std::string_view name) {
  return !name.empty() && !name.ends_with('/') &&
         name.find_first_not_of("0123456789abcdefghijklmnopqrstuvwxyz-/") == std::string_view::npos;
}

}  // namespace dqlite::extension::archive
