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
#include "extension/archive/settings/settings.h"
#include "extension/archive/store/url.h"

namespace dqlite::extension::archive {

struct Bucket {
  Url url{};             // its path is such as "/bucket", or empty if the host names the bucket
  std::string prefix{};  // of all keys; empty, or ends with '/'
  std::string region{};
};

// Checks all settings that requests contain. An error repeats none of them.
Result<Bucket> bucket_of(const Settings& settings);

struct Credentials {
  std::string id{};
  std::string secret{};
  std::string token{};
  time_t expires = 0;  // 0 if that is not known
};

struct S3Request {
  std::string method;
  std::string key{};  // with the prefix; empty for the bucket itself
  std::map<std::string, std::string> query{};
  ByteView body{};
};

// Returns the request line and the headers, with the empty line after them.
std::string signed_head(const Credentials& credentials, const Bucket& bucket, const S3Request& request,
                        time_t now);

// Reads the XML documents of an S3 server, with expat. A document with a DTD is refused, so no entity is expanded.

// Returns the texts of the elements under `parent`, a path such as "/Error/", by their names. Empty if `xml` is malformed.
std::map<std::string, std::string> xml_children(std::string_view xml, std::string_view parent);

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
  std::string region;  // where the bucket is, if the request went elsewhere: a region, or else a host
};

// Parses an error of S3 or STS. The fields are empty if this is no error document. They are fit to be shown: short,
// printable, on one line, and without `secrets`. The message may quote the request, so it also lacks all words that are
// as long as a secret key, except for ARNs. `bucket_region` is the header of that name.
S3Error parse_s3_error(std::string_view xml, const std::vector<std::string>& secrets,
                       std::string_view bucket_region = {});
// Returns a text such as "HTTP 403 AccessDenied (Access Denied)".
std::string error_text(int status, const S3Error& error);
// True if the same request may succeed later.
bool is_temporary(int status, const S3Error& error);

// Follows an error that a wrong addressing style may cause.
constexpr const char* kAddressingAdvice =
    "; check that the URL has the form https://host/bucket/prefix; if the provider needs the bucket in the "
    "host name, set addressing_style=virtual, with https://bucket.host/prefix or s3://bucket/prefix";

}  // namespace dqlite::extension::archive
