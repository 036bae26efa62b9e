// Where the requests for a bucket go, and their signatures (AWS Signature Version 4); the documents that
// answer them. Pure functions.
#pragma once

#include <cstdint>
#include <ctime>
#include <map>
#include <string>
#include <string_view>
#include <vector>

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

// Reads the XML documents of an S3 server, with expat. A document with a DTD is refused, so no entity is expanded.

// A response to ListObjectsV2.
struct ListingPage {
  struct Entry {
    std::string key;
    uint64_t size_bytes = 0;
  };

  std::vector<Entry> entries;
  std::string next_token;  // empty on the last page
};

Result<ListingPage> parse_listing_page(std::string_view xml);

struct S3Error {
  std::string code;
  std::string message;
};

// Both fields are empty if this is no error document. They are fit to be shown: short, printable, on one line, and
// without `secrets`. The message also lacks all words that are as long as a signature, since it may quote the request.
S3Error parse_s3_error(std::string_view xml, const std::vector<std::string>& secrets);

}  // namespace dqlite::extension::archive
