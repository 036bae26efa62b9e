// Reads the XML documents of an S3 server, with expat. A document with a DTD is refused, so no entity is expanded.
// Pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::extension::archive {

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
