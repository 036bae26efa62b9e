// Where the requests for a bucket go, and their signatures (AWS Signature Version 4). Pure functions.
#pragma once

#include <ctime>
#include <map>
#include <string>

#include "codec/base/status.h"
#include "extension/archive/store/settings.h"
#include "raft/net/address.h"

namespace dqlite::extension::archive {

struct Bucket {
  bool uses_tls = true;
  std::string authority{};  // the host, and the port if the URL has one
  raft::net::Address server{};
  std::string path{};    // such as "/bucket"; empty if the host names the bucket
  std::string prefix{};  // of all keys; empty, or ends with '/'
  std::string region{};
};

// Checks all settings that requests contain. An error repeats none of them.
Result<Bucket> bucket_of(const Settings& settings);

struct S3Request {
  std::string method;
  std::string key{};  // with the prefix; empty for the bucket itself
  std::map<std::string, std::string> query{};
  ByteView body{};
};

// Returns the request line and the headers, with the empty line after them.
std::string signed_head(const Settings& settings, const Bucket& bucket, const S3Request& request, time_t now);

}  // namespace dqlite::extension::archive
