#include "raft/tls/pem_text.h"

#include <algorithm>

namespace dqlite::raft::tls {
namespace {

constexpr std::string_view kPemBegin = "-----BEGIN ";
constexpr std::string_view kPemEnd = "-----END ";
constexpr std::string_view kPemDashes = "-----";

// Leaves ASCII with "\n" as the only line end. Byte order marks and the zeros of UTF-16 are dropped.
std::string_view normalize_pem(Bytes& text) {
  size_t size = 0;
  for (const uint8_t byte : text) {
    if (byte == 0 || byte >= 0x80) continue;
    const bool is_escape = (byte == 'n' || byte == 'r') && size > 0 && text[size - 1] == '\\';
    if (is_escape) size--;
    text[size++] = is_escape || byte == '\r' ? uint8_t{'\n'} : byte;
  }
  return {reinterpret_cast<const char*>(text.data()), size};
}

std::string_view without_indentation(std::string_view text) {
  return text.substr(std::min(text.find_first_not_of(" \t\"'"), text.size()));
}

// Takes the block at the beginning of `text` out of it.
Result<PemBlock> take_pem_block(const std::string& path, std::string_view& text) {
  text.remove_prefix(kPemBegin.size());
  const size_t label_size = text.find(kPemDashes);
  if (label_size == std::string_view::npos) return damaged_pem(path);
  const std::string_view label = text.substr(0, label_size);
  text.remove_prefix(label_size + kPemDashes.size());
  const std::string end = std::string(kPemEnd).append(label).append(kPemDashes);
  const size_t body_size = text.find(kPemDashes);
  if (body_size == std::string_view::npos || !text.substr(body_size).starts_with(end))
    return damaged_pem(path);
  const PemBlock block{label, text.substr(0, body_size)};
  text.remove_prefix(body_size + end.size());
  return block;
}

}  // namespace

Status damaged_pem(const std::string& path) {
  return {Code::kInvalid, path + " is truncated or corrupt; copy it again"};
}

Result<std::vector<PemBlock>> split_pem(const std::string& path, Bytes& text) {
  std::vector<PemBlock> blocks;
  std::string_view rest = normalize_pem(text);
  while (!(rest = without_indentation(rest)).empty()) {
    if (rest.starts_with(kPemBegin)) {
      DQLITE_TRY_VALUE(const PemBlock block, take_pem_block(path, rest));
      blocks.push_back(block);
      continue;
    }
    if (kPemBegin.starts_with(rest) || rest.starts_with(kPemEnd)) return damaged_pem(path);
    const std::string_view line = rest.substr(0, rest.find('\n'));
    const bool is_comment = line.starts_with('#') || line.starts_with(';') || line.starts_with("//");
    if (!is_comment && line.find(kPemBegin) != std::string_view::npos) {
      return Status(Code::kInvalid, "cannot read a PEM block in " + path +
                                        ": other text precedes -----BEGIN on its line; remove that text");
    }
    rest.remove_prefix(std::min(line.size() + 1, rest.size()));
  }
  return blocks;
}

}  // namespace dqlite::raft::tls
