// The URI parameters that a node remembers beside those in its identity, whose format takes no more fields.
//
// `dqlite-node/parameters` is a text file with a line `name=value` for each, in the order of the names. Unknown
// names are kept, and an older version ignores the file. The line for `tls` is always there:
//
//   advertise=db1.example:9001
//   advertised_for=db1.example:9001 0.0.0.0:9001
//   tls=off
//
// The caller has the lock on the directory. `read` and `save` block on the disk.
#pragma once

#include <map>
#include <string>

#include "codec/base/status.h"

namespace dqlite::extension {

class RememberedParameters {
 public:
  static constexpr const char* kTls = "tls";
  static constexpr const char* kNoTls = "off";

  // A directory without the file remembers nothing. kCorrupt: the file is malformed.
  static Result<RememberedParameters> read(const std::string& node_directory);

  // Empty if there is none.
  [[nodiscard]] std::string value(const std::string& name) const;
  // An empty value is forgotten. No value may have a line break.
  void set(const std::string& name, const std::string& value);
  // Replaces the file durably, if anything was changed.
  [[nodiscard]] Status save() const;

 private:
  std::string node_directory_;
  std::map<std::string, std::string> values_;
  bool is_changed_ = false;
};

}  // namespace dqlite::extension
