// The token that carries a setup to the other machines (README.md has its format), and the cluster key in it.
//
// Both are secrets, so no error repeats any part of them.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::ctl {

struct Token {
  std::string units;                  // the service and its further units, separated by spaces
  std::string first_machine;          // its address in --join; empty if that is unknown
  std::vector<std::string> options;   // such as "--join=a,b,c"; none is empty or has a line feed
  std::string key;                    // the content of the key file; empty if the operator provides the key
  std::vector<std::string> layout{};  // see data_layout.h; empty in a token from before version 0.29

  bool operator==(const Token&) const = default;
};

std::string encode_token(const Token& token);
// Ignores white space and quotes, which mail and terminals add.
Result<Token> decode_token(std::string_view text);
bool contains_token(std::string_view text);

// Returns a new cluster key as one line of text (codec/base/text/key_text.h).
Result<std::string> new_key_text();

}  // namespace dqlite::ctl
