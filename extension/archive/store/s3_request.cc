#include "extension/archive/store/s3_request.h"

#include <expat.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <new>
#include <optional>
#include <string_view>
#include <utility>

#include "codec/base/utf8.h"
#include "extension/archive/store/store.h"
#include "raft/tls/symmetric.h"
#include "vfs/options/settings.h"

namespace dqlite::extension::archive {
namespace {

constexpr std::string_view kHostLabelLetters = "abcdefghijklmnopqrstuvwxyz0123456789-";

std::string hex_of_bytes(ByteView bytes, const char* digits = "0123456789abcdef") {
  std::string text;
  for (const uint8_t byte : bytes) text += {digits[byte >> 4], digits[byte & 15]};
  return text;
}

std::string percent_encoded(std::string_view text, bool keeps_slashes) {
  std::string encoded;
  for (const char& c : text) {
    const bool is_plain = (c >= 'A' && c <= 'Z') || kHostLabelLetters.find(c) != std::string_view::npos ||
                          c == '_' || c == '.' || c == '~' || (c == '/' && keeps_slashes);
    encoded += is_plain ? std::string(1, c) : "%" + hex_of_bytes(as_bytes({&c, 1}), "0123456789ABCDEF");
  }
  return encoded;
}

// Removes the first segment from `path`, and returns it. Empty segments are skipped.
std::string take_segment(std::string_view& path) {
  path.remove_prefix(std::min(path.find_first_not_of('/'), path.size()));
  std::string segment(path.substr(0, path.find('/')));
  path.remove_prefix(segment.size());
  return segment;
}

// Removes the scheme and the authority from `url`. Returns false if they are not those of a web server.
bool take_server(std::string_view& url, Bucket& bucket) {
  const std::string scheme = vfs::lower_case(take_segment(url));
  bucket.uses_tls = scheme != "http:";
  bucket.authority = take_segment(url);
  Result<raft::net::Address> server = raft::net::parse_address(bucket.authority);
  if (!server) server = raft::net::parse_address(bucket.authority + (bucket.uses_tls ? ":443" : ":80"));
  if (server) bucket.server = *server;
  return server && (scheme == "https:" || scheme == "http:");
}

// Returns the URL of a bucket at AWS. Its certificates do not cover a bucket's name with dots as a part of the host.
std::string aws_url(const std::string& name, const std::string& region) {
  const std::string host =
      "s3." + region + (region.starts_with("cn-") ? ".amazonaws.com.cn" : ".amazonaws.com");
  const bool fits_host = name.find_first_not_of(kHostLabelLetters) == std::string::npos;
  return "https://" + (fits_host ? name + "." + host : host + "/" + name);
}

bool is_header_word(const std::string& text) {
  return std::all_of(text.begin(), text.end(), [](char c) { return c > ' ' && c <= '~'; });
}

constexpr size_t kMostXmlPathBytes = 256;
constexpr size_t kMostShownBytes = 300;
constexpr size_t kLongestShownWord = 39;  // a secret of AWS has 40 characters

// Calls `visit` at the end of each element, with a path such as "/Error/Code".
class XmlWalk {
 public:
  using Visit = std::function<void(const std::string& path, const std::string& text)>;

  explicit XmlWalk(Visit visit) : visit_(std::move(visit)) {}

  // Returns false if the document is malformed or refused.
  bool run(std::string_view xml) {
    XML_Parser parser = parser_.get();
    if (parser == nullptr) throw std::bad_alloc();
    XML_SetUserData(parser, this);
    XML_SetElementHandler(
        parser, [](void* self, const char* name, const char**) { step(self, &XmlWalk::begin, name); },
        [](void* self, const char* name) { step(self, &XmlWalk::end, name); });
    XML_SetCharacterDataHandler(parser, [](void* self, const char* text, int size) {
      step(self, &XmlWalk::add, {text, static_cast<size_t>(size)});
    });
    XML_SetStartDoctypeDeclHandler(parser, [](void* self, const char*, const char*, const char*, int) {
      static_cast<XmlWalk*>(self)->stop();
    });
    return XML_Parse(parser, xml.data(), static_cast<int>(xml.size()), XML_TRUE) == XML_STATUS_OK;
  }

 private:
  // No exception may pass through expat.
  static void step(void* self, void (XmlWalk::*handle)(std::string_view), std::string_view argument) {
    auto& walk = *static_cast<XmlWalk*>(self);
    try {
      (walk.*handle)(argument);
    } catch (const std::bad_alloc&) {
      walk.stop();
    }
  }

  void stop() { XML_StopParser(parser_.get(), XML_FALSE); }
  void begin(std::string_view name) {
    text_.clear();
    path_.append("/").append(name);
    if (path_.size() > kMostXmlPathBytes) stop();
  }
  void add(std::string_view text) { text_.append(text); }
  void end(std::string_view) {
    visit_(path_, std::exchange(text_, {}));
    path_.resize(std::min(path_.rfind('/'), path_.size()));
  }

  const std::unique_ptr<XML_ParserStruct, decltype(&XML_ParserFree)> parser_{XML_ParserCreate(nullptr),
                                                                             XML_ParserFree};
  const Visit visit_;
  std::string path_;
  std::string text_;
};

// Returns the words of `text` that may be shown.
std::string shown_words(std::string_view text, const std::vector<std::string>& secrets, size_t longest_word) {
  std::string shown;
  while (!text.empty() && shown.size() < kMostShownBytes) {
    const std::string_view word = text.substr(0, text.find_first_of(" \t\r\n"));
    size_t hidden = word.size() > longest_word ? word.size() : 0;
    for (const std::string& secret : secrets) {
      // A secret with spaces may reach beyond the word.
      const size_t at = text.substr(0, word.size() + secret.size()).find(secret);
      if (!secret.empty() && at < word.size()) hidden = std::max({hidden, word.size(), at + secret.size()});
    }
    if (!word.empty()) shown.append(shown.empty() ? "" : " ").append(hidden > 0 ? "[hidden]" : word);
    text.remove_prefix(std::max({hidden, word.size(), size_t{1}}));
  }
  return base::printable_utf8(shown);
}

}  // namespace

Result<Bucket> bucket_of(const Settings& settings) {
  const Status bad_store(Code::kInvalid,
                         "the store must be a directory, s3://bucket/prefix or https://host/bucket/prefix, "
                         "without credentials or parameters in the URL");
  Bucket bucket{.region = settings.region.empty() ? "us-east-1" : settings.region};
  if (vfs::lower_case(bucket.region).find_first_not_of(std::string(kHostLabelLetters) + "_") !=
      std::string::npos)
    return Status(Code::kInvalid, "region= or AWS_REGION must be a name such as eu-central-1");
  std::string_view rest = settings.store;
  const bool names_server = !vfs::lower_case(settings.store).starts_with("s3://");
  if (!names_server) take_segment(rest);
  if (rest.find_first_of("@?#") != std::string_view::npos || (names_server && !take_server(rest, bucket)))
    return bad_store;
  const std::string name = take_segment(rest);
  if (name.empty() || percent_encoded(name, false) != name) return bad_store;
  bucket.path = "/" + name;
  for (std::string segment; !(segment = take_segment(rest)).empty(); bucket.prefix += segment + "/") {
    if (segment == "." || segment == "..") return bad_store;
  }
  if (!names_server) {
    const std::string url =
        settings.endpoint.empty() ? aws_url(name, bucket.region) : settings.endpoint + bucket.path;
    rest = url;
    if (rest.find_first_of("@?#") != std::string_view::npos || !take_server(rest, bucket))
      return Status(Code::kInvalid, "AWS_ENDPOINT_URL must be a URL such as https://host:9000");
    bucket.path.clear();
    for (std::string segment; !(segment = take_segment(rest)).empty();) bucket.path += "/" + segment;
  }
  if (settings.id.empty() || settings.secret.empty()) {
    return Status(Code::kInvalid,
                  "credentials are missing; give id= and secret= in a file of settings, or set "
                  "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
  }
  if (!is_header_word(settings.id) || !is_header_word(settings.token))
    return Status(Code::kInvalid, "id= or token= contains a space or a character that is not ASCII");
  return bucket;
}

std::string signed_head(const Settings& settings, const Bucket& bucket, const S3Request& request,
                        time_t now) {
  tm parts{};
  char stamp[32] = "";
  std::strftime(stamp, sizeof(stamp), "%Y%m%dT%H%M%SZ", ::gmtime_r(&now, &parts));
  const std::string body_hash = hex_of_bytes(raft::tls::sha256(request.body));
  const bool is_put = request.method == "PUT";
  std::map<std::string, std::string> headers{
      {"content-md5", is_put ? raft::tls::md5_base64(request.body) : ""},
      {"host", bucket.authority},
      {"x-amz-content-sha256", body_hash},
      {"x-amz-date", stamp},
      {"x-amz-security-token", settings.token}};
  std::erase_if(headers, [](const auto& header) { return header.second.empty(); });

  const std::string path = percent_encoded(
      bucket.path + (request.key.empty() && !bucket.path.empty() ? "" : "/") + request.key, true);
  std::string query;
  for (const auto& [name, value] : request.query)
    query.append(query.empty() ? "" : "&").append(name).append("=").append(percent_encoded(value, false));
  std::string head = request.method + " " + path + (query.empty() ? "" : "?") + query + " HTTP/1.1\r\n";
  std::string canonical = request.method + "\n" + path + "\n" + query + "\n";
  std::string names;
  for (const auto& [name, value] : headers) {
    head.append(name).append(": ").append(value).append("\r\n");
    canonical.append(name).append(":").append(value).append("\n");
    names.append(names.empty() ? "" : ";").append(name);
  }
  canonical += "\n" + names + "\n" + body_hash;

  const std::string scope = std::string(stamp, 8) + "/" + bucket.region + "/s3/aws4_request";
  const std::string first_key = "AWS4" + settings.secret;
  Bytes key(first_key.begin(), first_key.end());
  for (std::string_view rest = scope; !rest.empty();)
    key = raft::tls::hmac_sha256(key, as_bytes(take_segment(rest)));
  const std::string signed_text = "AWS4-HMAC-SHA256\n" + std::string(stamp) + "\n" + scope + "\n" +
                                  hex_of_bytes(raft::tls::sha256(as_bytes(canonical)));
  if (is_put) head += "content-length: " + std::to_string(request.body.size()) + "\r\n";
  return head + "user-agent: dqlite\r\nauthorization: AWS4-HMAC-SHA256 Credential=" + settings.id + "/" +
         scope + ", SignedHeaders=" + names +
         ", Signature=" + hex_of_bytes(raft::tls::hmac_sha256(key, as_bytes(signed_text))) + "\r\n\r\n";
}

Result<ListingPage> parse_listing_page(std::string_view xml) {
  ListingPage page;
  std::string key;
  std::optional<uint64_t> size;
  std::string is_truncated;
  bool are_entries_whole = true;
  const bool is_xml = XmlWalk([&](const std::string& path, const std::string& text) {
                        if (path == "/ListBucketResult/IsTruncated") is_truncated = text;
                        if (path == "/ListBucketResult/NextContinuationToken") page.next_token = text;
                        if (path == "/ListBucketResult/Contents/Key") key = text;
                        if (path == "/ListBucketResult/Contents/Size") size = whole_number(text);
                        if (path != "/ListBucketResult/Contents") return;
                        are_entries_whole = are_entries_whole && !key.empty() && size;
                        page.entries.push_back({std::exchange(key, {}), std::exchange(size, {}).value_or(0)});
                      }).run(xml);
  if (is_truncated == "false") page.next_token.clear();
  if (is_xml && are_entries_whole &&
      (is_truncated == "false" || (is_truncated == "true" && !page.next_token.empty())))
    return page;
  return Status(
      Code::kIo,
      "the server's response is not a valid listing (ListObjectsV2); check that the URL has the form "
      "https://host/bucket/prefix");
}

S3Error parse_s3_error(std::string_view xml, const std::vector<std::string>& secrets) {
  S3Error error;
  const bool is_xml = XmlWalk([&](const std::string& path, const std::string& text) {
                        if (path == "/Error/Code") error.code = text;
                        if (path == "/Error/Message") error.message = text;
                      }).run(xml);
  if (!is_xml) return {};
  constexpr size_t kLongestCode = 63;  // a signature has 64 digits
  return {shown_words(error.code, secrets, kLongestCode),
          shown_words(error.message, secrets, kLongestShownWord)};
}

}  // namespace dqlite::extension::archive
