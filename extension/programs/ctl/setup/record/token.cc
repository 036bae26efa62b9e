#include "extension/programs/ctl/setup/record/token.h"

#include <sstream>

#include "codec/base/random.h"

namespace dqlite::ctl {
namespace {

constexpr std::string_view kTokenPrefix = "dqlite1.";
constexpr std::string_view kBase64Digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
constexpr int kBase64Bits = 6;

// Adds no padding.
std::string to_base64(std::string_view bytes) {
  std::string digits;
  uint32_t pending = 0;
  int bits = 0;
  for (const char byte : bytes) {
    pending = pending << 8 | static_cast<uint8_t>(byte);
    for (bits += 8; bits >= kBase64Bits; bits -= kBase64Bits)
      digits += kBase64Digits[(pending >> (bits - kBase64Bits)) % 64];
  }
  if (bits > 0) digits += kBase64Digits[(pending << (kBase64Bits - bits)) % 64];
  return digits;
}

// Skips every character that is not a digit.
std::string from_base64(std::string_view digits) {
  std::string bytes;
  uint32_t pending = 0;
  int bits = 0;
  for (const char digit : digits) {
    const size_t value = kBase64Digits.find(digit);
    if (value == std::string_view::npos) continue;

    pending = pending << kBase64Bits | static_cast<uint32_t>(value);
    bits += kBase64Bits;
    if (bits < 8) continue;

    bits -= 8;
    bytes += static_cast<char>(pending >> bits);
  }
  return bytes;
}

// FNV-1a, which only has to detect an incomplete copy.
std::string token_checksum(std::string_view content) {
  uint32_t hash = 2166136261;
  for (const char byte : content) hash = (hash ^ static_cast<uint8_t>(byte)) * 16777619;
  return std::to_string(hash);
}

}  // namespace

std::string encode_token(const Token& token) {
  std::string content = token.units + "\n" + token.first_machine + "\n";
  for (const std::string& option : token.options) content += option + "\n";
  content += "\n" + token.key;
  if (!token.layout.empty()) content += '\0';
  for (const std::string& line : token.layout) content += line + "\n";
  return std::string(kTokenPrefix) + to_base64(token_checksum(content) + "\n" + content);
}

Result<Token> decode_token(std::string_view text) {
  const size_t prefix = text.find(kTokenPrefix);
  if (prefix == std::string_view::npos) {
    return Status(Code::kRefused,
                  "invalid token: it does not begin with " + std::string(kTokenPrefix) +
                      " as this version's tokens do; copy the line that the first machine has printed");
  }

  const std::string decoded = from_base64(text.substr(prefix + kTokenPrefix.size()));
  std::istringstream lines(decoded);
  std::string checksum;
  std::getline(lines, checksum);
  if (!lines.good() || checksum != token_checksum(decoded.substr(checksum.size() + 1)))
    return Status(Code::kRefused, "invalid token: it is incomplete or altered; copy the whole line again");

  Token token;
  std::getline(lines, token.units);
  std::getline(lines, token.first_machine);
  for (std::string option; std::getline(lines, option) && !option.empty();) token.options.push_back(option);
  std::getline(lines, token.key, '\0');
  for (std::string line; std::getline(lines, line);) token.layout.push_back(line);
  return token;
}

bool contains_token(std::string_view text) {
  constexpr size_t kMinDigits = 40;  // a shorter word may be a host name
  const size_t prefix = text.find(kTokenPrefix);
  if (prefix == std::string_view::npos) return false;

  const std::string_view digits = text.substr(prefix + kTokenPrefix.size(), kMinDigits);
  return digits.size() == kMinDigits && digits.find_first_not_of(kBase64Digits) == std::string_view::npos;
}

// An Ed25519 key is 32 random bytes, and RFC 8410 gives the bytes before them.
Result<std::string> new_key_text() {
  constexpr size_t kKeyBytes = 48;
  std::string key("\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20", 16);
  while (key.size() < kKeyBytes) {
    DQLITE_TRY_VALUE(const uint64_t random, base::random_number());
    key.append(reinterpret_cast<const char*>(&random), sizeof random);
  }
  return to_base64(key);
}

}  // namespace dqlite::ctl
