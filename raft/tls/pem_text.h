// Splits the text of a PEM file into its blocks (RFC 7468).
//
// Accepts the forms in which editors, YAML and environment variables leave such a text: indented, in quotes,
// with any line ends, on one line, with "\n" written out, in UTF-16, and with files joined without a line end.
// A block that is commented out is ignored. Any other block that cannot be read is an error. Pure functions.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::raft::tls {

struct PemBlock {
  std::string_view label;  // such as "CERTIFICATE"
  std::string_view body;   // base64 with white space; an encrypted key has headers before it
};

// Rewrites `text` in place, so that no copy of a key is made. The blocks point into it. `path` is for errors.
Result<std::vector<PemBlock>> split_pem(const std::string& path, Bytes& text);

Status damaged_pem(const std::string& path);

}  // namespace dqlite::raft::tls
