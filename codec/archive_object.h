// The envelope of every object in an archive, version 1. Integers are little-endian.
//
//   offset  size
//        0     4  "DQAR"
//        4     4  version: 1
//        8     8  fingerprint of the key; 0 if the block is not encrypted
//       16    32  random salt
//       48     4  size of the content
//       52     n  the content as one LZ4 block
//   52 + n     8  XXH3 of all bytes before it, seeded with the XXH3 of the object's name
//
// Later versions must keep the first two fields and the last one, so that damage is not mistaken for a new version.
//
// An encrypted block is followed by its tag of 16 bytes, which counts in n. The cipher is AES-256-GCM. Its key and its
// nonce are the 44 bytes of HKDF-SHA256(key, salt, "dqlite archive object"), and it also authenticates the first 52
// bytes, followed by the name. The fingerprint is the 8 bytes of HKDF-SHA256(key, no salt, "dqlite archive key"), with
// the lowest bit set. extension/archive/store/object_store.cc encrypts.
//
// Example: the content "hello" under the name "a/b", without a key, and with a salt of zeros:
//   44 51 41 52  01 00 00 00  (40 zeros)  05 00 00 00  50 68 65 6c 6c 6f  8f a9 c6 b2 67 02 80 84
//
// Pure functions.
#pragma once

#include <array>
#include <string_view>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::codec {

constexpr size_t kArchiveHeaderBytes = 52;

struct ArchiveHeader {
  uint64_t fingerprint = 0;
  std::array<uint8_t, 32> salt{};
  uint32_t content_bytes = 0;
};

// Returns the header and the block. The caller may encrypt the block, and must then call `finish_archive_object`.
Bytes begin_archive_object(uint64_t fingerprint, const std::array<uint8_t, 32>& salt, ByteView content);
// Appends the checksum.
void finish_archive_object(std::string_view name, Bytes& object);

struct ArchiveObject {
  ArchiveHeader header;
  ByteView block;  // points into the stored bytes
};

// kCorrupt: the object is damaged, has another name, or has more content than `most_bytes`. kUnsupported: it has a
// later version.
Result<ArchiveObject> decode_archive_object(std::string_view name, ByteView stored, size_t most_bytes);
// The block must have been decrypted.
Result<Bytes> archive_object_content(const ArchiveObject& object);

}  // namespace dqlite::codec
