#include "raft/tls/symmetric.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/kdf.h>

#include <memory>
#include <new>

#include "raft/tls/openssl.h"

namespace dqlite::raft::tls {
namespace {

constexpr size_t kSha256Bytes = 32;
constexpr size_t kGcmKeyBytes = 32;
constexpr size_t kGcmTagBytes = 16;

void must_succeed(bool has_succeeded) {
  if (!has_succeeded) throw std::bad_alloc();
}

int int_size(ByteView bytes) {
  return static_cast<int>(bytes.size());
}

// Transforms `text` in place. Encryption writes `tag`, and decryption checks it.
bool run_gcm(bool encrypts, ByteView secret, ByteView associated, std::span<uint8_t> text, uint8_t* tag) {
  const OpenSslScope scope;
  const std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)> owner(EVP_CIPHER_CTX_new(),
                                                                              EVP_CIPHER_CTX_free);
  EVP_CIPHER_CTX* gcm = owner.get();
  int size = 0;
  must_succeed(gcm != nullptr &&
               EVP_CipherInit_ex(gcm, EVP_aes_256_gcm(), nullptr, secret.data(), &secret[kGcmKeyBytes],
                                 encrypts) == 1 &&
               EVP_CipherUpdate(gcm, nullptr, &size, associated.data(), int_size(associated)) == 1 &&
               EVP_CipherUpdate(gcm, text.data(), &size, text.data(), int_size(text)) == 1);
  return (encrypts || EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_GCM_SET_TAG, kGcmTagBytes, tag) == 1) &&
         EVP_CipherFinal_ex(gcm, tag, &size) == 1 &&
         (!encrypts || EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_GCM_GET_TAG, kGcmTagBytes, tag) == 1);
}

}  // namespace

Bytes sha256(ByteView bytes) {
  Bytes hash(kSha256Bytes);
  const OpenSslScope scope;
  must_succeed(EVP_Digest(bytes.data(), bytes.size(), hash.data(), nullptr, EVP_sha256(), nullptr) == 1);
  return hash;
}

Bytes hmac_sha256(ByteView key, ByteView bytes) {
  Bytes hash(kSha256Bytes);
  const OpenSslScope scope;
  must_succeed(HMAC(EVP_sha256(), key.data(), int_size(key), bytes.data(), bytes.size(), hash.data(),
                    nullptr) != nullptr);
  return hash;
}

std::string base64(ByteView bytes) {
  Bytes text((bytes.size() + 2) / 3 * 4 + 1);
  return {text.begin(), text.begin() + EVP_EncodeBlock(text.data(), bytes.data(), int_size(bytes))};
}

std::string md5_base64(ByteView bytes) {
  uint8_t hash[16];
  const OpenSslScope scope;
  if (EVP_Digest(bytes.data(), bytes.size(), hash, nullptr, EVP_md5(), nullptr) != 1) return {};
  return base64(hash);
}

Bytes hkdf_sha256(ByteView key, ByteView salt, std::string_view purpose, size_t size) {
  Bytes derived(size);
  const OpenSslScope scope;
  const std::unique_ptr<EVP_PKEY_CTX, decltype(&EVP_PKEY_CTX_free)> owner(
      EVP_PKEY_CTX_new_id(EVP_PKEY_HKDF, nullptr), EVP_PKEY_CTX_free);
  EVP_PKEY_CTX* hkdf = owner.get();
  must_succeed(hkdf != nullptr && EVP_PKEY_derive_init(hkdf) == 1 &&
               EVP_PKEY_CTX_set_hkdf_md(hkdf, EVP_sha256()) == 1 &&
               EVP_PKEY_CTX_set1_hkdf_key(hkdf, key.data(), int_size(key)) == 1 &&
               (salt.empty() || EVP_PKEY_CTX_set1_hkdf_salt(hkdf, salt.data(), int_size(salt)) == 1) &&
               EVP_PKEY_CTX_add1_hkdf_info(hkdf, reinterpret_cast<const uint8_t*>(purpose.data()),
                                           static_cast<int>(purpose.size())) == 1 &&
               EVP_PKEY_derive(hkdf, derived.data(), &size) == 1);
  return derived;
}

void gcm_encrypt(ByteView secret, ByteView associated, Bytes& bytes, size_t offset) {
  const size_t end = bytes.size();
  bytes.resize(end + kGcmTagBytes);
  must_succeed(
      run_gcm(true, secret, associated, std::span(bytes).subspan(offset, end - offset), &bytes[end]));
}

bool gcm_decrypt(ByteView secret, ByteView associated, Bytes& bytes) {
  if (bytes.size() < kGcmTagBytes) return false;
  const size_t end = bytes.size() - kGcmTagBytes;
  const bool is_authentic = run_gcm(false, secret, associated, std::span(bytes).first(end), &bytes[end]);
  bytes.resize(is_authentic ? end : 0);
  return is_authentic;
}

}  // namespace dqlite::raft::tls
