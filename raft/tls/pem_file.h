// Files with keys and certificates, in PEM.
//
// A file is taken only whole, and never with a private key that every user may read. The text of a key is
// wiped from memory after use. Calls block on the disk. Any thread.
#pragma once

#include <string>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"
#include "raft/tls/openssl.h"

namespace dqlite::raft::tls {

// What a file holds, each kind in its order. Blocks of other kinds and text between them are ignored.
struct PemFile {
  std::vector<Key> keys;
  std::vector<Certificate> certificates;
};

// Accepts CRLF and a byte-order mark of UTF-8. A block that cannot be read is an error, unless it is commented out. `path` is for errors.
Result<PemFile> parse_pem(const std::string& path, ByteView bytes);
// kNotFound: there is no such file. `advice` ends that message.
Result<PemFile> read_pem_file(const std::string& path, const std::string& advice);
// Writes a new file that only its owner may read, durably. Returns kBusy if the name is taken.
Status write_pem_file(const std::string& path, const PemFile& content);

}  // namespace dqlite::raft::tls
