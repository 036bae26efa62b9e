// Hashes, key derivation and authenticated encryption, for the archive. Any thread.
//
// Functions without a Status throw std::bad_alloc if OpenSSL fails, since it has no other cause to fail there.
#pragma once

#include <string>
#include <string_view>

#include "codec/bytes.h"

namespace dqlite::raft::tls {

Bytes sha256(ByteView bytes);
Bytes hmac_sha256(ByteView key, ByteView bytes);
std::string base64(ByteView bytes);
// Returns the MD5 in base64, or an empty text if the system's OpenSSL forbids MD5.
std::string md5_base64(ByteView bytes);
// RFC 5869.
Bytes hkdf_sha256(ByteView key, ByteView salt, std::string_view purpose, size_t size);

// The size of a `secret` below: the key of AES-256-GCM, then its nonce. A secret must encrypt only one message.
constexpr size_t kGcmSecretBytes = 44;

// Encrypts `bytes` from `offset` on, in place, and appends the tag.
void gcm_encrypt(ByteView secret, ByteView associated, Bytes& bytes, size_t offset);
// Decrypts in place, and removes the tag. Returns false if the tag is wrong.
[[nodiscard]] bool gcm_decrypt(ByteView secret, ByteView associated, Bytes& bytes);

}  // namespace dqlite::raft::tls
