// The URI parameters that a node remembers beside those in its identity, whose format takes no more fields.
//
// `dqlite-node/parameters` is a text file with a line `name=value` for each, in the order of the names. Unknown
// names are kept, and an older version ignores the file. The line for `tls` is always there:
//
//   advertise=db1.example:9001
//   advertised_for=db1.example:9001 0.0.0.0:9001
//   tls=off
//
// That file has no checksum, so the same text is also the body of the mirrored file `settings`
// (raft/log/checked_file.h), which counts if the two differ. But older versions change only `parameters`, so a
// well-formed `parameters` counts if such a version has run the node last.
//
// Only the holder of the directory's lock may write. `read`, `repair` and `save` block on the disk.
#pragma once

#include <map>
#include <string>

#include "codec/base/status.h"
#include "raft/log/identity.h"

namespace dqlite::extension {

class RememberedParameters {
 public:
  static constexpr const char* kTls = "tls";
  static constexpr const char* kNoTls = "off";

  // A directory without the files remembers nothing. kCorrupt: none of them is valid.
  static Result<RememberedParameters> read(const std::string& node_directory);

  // Rewrites the files if `read` found them to differ. Called before `set`. A failure is logged, and the next start retries.
  void repair(raft::IdentityFile& identity) const;

  // Empty if there is none.
  [[nodiscard]] std::string value(const std::string& name) const;
  // An empty value is forgotten. No value may have a line break.
  void set(const std::string& name, const std::string& value);
  // Replaces the files durably, if anything was changed.
  [[nodiscard]] Status save() const;

 private:
  [[nodiscard]] Status store() const;

  std::string node_directory_;
  std::map<std::string, std::string> values_;
  bool is_changed_ = false;
  bool needs_repair_ = false;
  bool is_text_damaged_ = false;
};

}  // namespace dqlite::extension
