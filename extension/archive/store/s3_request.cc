#include "extension/archive/store/s3_request.h"

#include <expat.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <new>
#include <optional>
#include <string_view>
#include <utility>

#include "codec/base/net/socket_address.h"
#include "codec/base/text/conversions.h"
#include "codec/base/text/utf8.h"
#include "codec/options/settings.h"
#include "extension/archive/store/store.h"
#include "raft/tls/symmetric.h"

namespace dqlite::extension::archive {
namespace {

constexpr std::string_view kHostLabelLetters = "abcdefghijklmnopqrstuvwxyz0123456789-";

// Returns the URL of the bucket `name` of an s3:// store.
Result<Url> bucket_url(const Settings& settings, const std::string& name, const std::string& region) {
  const std::string aws = std::string(settings.uses_fips ? "https://s3-fips." : "https://s3.") +
                          (settings.uses_dual_stack ? "dualstack." : "") + aws_domain(region);
  Result<Url> url = parse_url(settings.endpoint.empty() ? aws : settings.endpoint);
  if (!url || url->path.find_first_of("@?#") != std::string::npos)
    return Status(
        Code::kInvalid,
        "endpoint=, AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL must be a URL such as https://host:9000");
  // AWS and Fly's provider Tigris have deprecated the bucket in the path. Their certificates cover no name with dots.
  const std::string& host = url->server.host;
  const bool prefers_host =
      (settings.endpoint.empty() || host == "fly.storage.tigris.dev" || host == "t3.storage.dev") &&
      name.find_first_not_of(kHostLabelLetters) == std::string::npos;
  const bool is_virtual =
      (settings.addressing_style == "virtual" || (settings.addressing_style != "path" && prefers_host)) &&
      !base::numeric_socket_address(url->server);
  std::string text =
      (url->uses_tls ? "https://" : "http://") + (is_virtual ? name + "." : "") + url->authority;
  std::string_view rest = url->path;
  for (std::string segment; !(segment = take_segment(rest)).empty();) text += "/" + segment;
  return parse_url(is_virtual ? text : text + "/" + name);
}

constexpr size_t kMostXmlPathBytes = 256;
constexpr size_t kMostShownBytes = 300;  // without ARNs
constexpr size_t kMostShownArnBytes = 700;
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

// True if `word` is the name of a role or a resource at AWS, possibly in quotes.
bool is_arn(std::string_view word) {
  return word.find("arn:") <= 1 && word.find_first_of("=&") == std::string_view::npos;
}

// Returns the words of `text` that may be shown.
std::string shown_words(std::string_view text, const std::vector<std::string>& secrets, size_t longest_word) {
  std::string shown;
  for (size_t arn_bytes = 0; !text.empty() && shown.size() < kMostShownBytes + arn_bytes;) {
    const std::string_view word = text.substr(0, text.find_first_of(" \t\r\n"));
    const bool is_shown_arn = is_arn(word) && arn_bytes + word.size() <= kMostShownArnBytes;
    if (is_shown_arn) arn_bytes += word.size();
    size_t hidden = word.size() > longest_word && !is_shown_arn ? word.size() : 0;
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
  if (codec::lower_case(bucket.region).find_first_not_of(std::string(kHostLabelLetters) + "_") !=
      std::string::npos)
    return Status(Code::kInvalid, "region= or AWS_REGION must be a name such as eu-central-1");
  const bool names_server = !is_s3_url(settings.store);
  if (settings.store.find_first_of("@?#") != std::string::npos) return bad_store;
  std::string_view rest = settings.store;
  const std::string scheme = take_segment(rest);
  const std::string authority = names_server ? take_segment(rest) : "";
  const bool host_names_bucket = names_server && settings.addressing_style == "virtual";
  const std::string name = host_names_bucket ? "" : take_segment(rest);
  if ((name.empty() && !host_names_bucket) || percent_encoded(name) != name) return bad_store;
  for (std::string segment; !(segment = take_segment(rest)).empty(); bucket.prefix += segment + "/") {
    if (segment == "." || segment == "..") return bad_store;
  }
  const Result<Url> url = names_server
                              ? parse_url(scheme + "//" + authority + (name.empty() ? "" : "/") + name)
                              : bucket_url(settings, name, bucket.region);
  if (!url) return names_server ? bad_store : url.status();
  bucket.url = *url;
  if (settings.credential_source.kind != CredentialSource::Kind::kAccessKey) return bucket;
  if (settings.id.empty() || settings.secret.empty()) {
    return Status(Code::kInvalid,
                  "credentials are missing; give id= and secret= in a file of settings, or set "
                  "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE; for the role of an EC2 "
                  "instance, give instance_role=on");
  }
  if (!is_header_word(settings.id) || !is_header_word(settings.token))
    return Status(Code::kInvalid, "id= or token= contains a space or a character that is not ASCII");
  return bucket;
}

std::string signed_head(const Credentials& credentials, const Bucket& bucket, const S3Request& request,
                        time_t now) {
  tm parts{};
  char stamp[32] = "";
  std::strftime(stamp, sizeof(stamp), "%Y%m%dT%H%M%SZ", ::gmtime_r(&now, &parts));
  const std::string body_hash = base::hex_of_bytes(raft::tls::sha256(request.body));
  const bool is_put = request.method == "PUT";
  std::map<std::string, std::string> headers{
      {"content-md5", is_put ? raft::tls::md5_base64(request.body) : ""},
      {"host", bucket.url.authority},
      {"x-amz-content-sha256", body_hash},
      {"x-amz-date", stamp},
      {"x-amz-security-token", credentials.token}};
  std::erase_if(headers, [](const auto& header) { return header.second.empty(); });

  const std::string path = percent_encoded(
      bucket.url.path + (request.key.empty() && !bucket.url.path.empty() ? "" : "/") + request.key, true);
  std::string query;
  for (const auto& [name, value] : request.query)
    query.append(query.empty() ? "" : "&").append(name).append("=").append(percent_encoded(value));
  std::string head =
      formatted("{} {}{}{} HTTP/1.1\r\n", request.method, path, query.empty() ? "" : "?", query);
  std::string canonical = request.method + "\n" + path + "\n" + query + "\n";
  std::string names;
  for (const auto& [name, value] : headers) {
    head.append(name).append(": ").append(value).append("\r\n");
    canonical.append(name).append(":").append(value).append("\n");
    names.append(names.empty() ? "" : ";").append(name);
  }
  canonical += "\n" + names + "\n" + body_hash;

  const std::string scope = std::string(stamp, 8) + "/" + bucket.region + "/s3/aws4_request";
  const std::string first_key = "AWS4" + credentials.secret;
  Bytes key(first_key.begin(), first_key.end());
  for (std::string_view rest = scope; !rest.empty();)
    key = raft::tls::hmac_sha256(key, as_bytes(take_segment(rest)));
  const std::string signed_text = "AWS4-HMAC-SHA256\n" + std::string(stamp) + "\n" + scope + "\n" +
                                  base::hex_of_bytes(raft::tls::sha256(as_bytes(canonical)));
  if (is_put) head += "content-length: " + std::to_string(request.body.size()) + "\r\n";
  return formatted(
      "{}user-agent: dqlite\r\nauthorization: AWS4-HMAC-SHA256 Credential={}/{}, SignedHeaders={}, "
      "Signature={}\r\n\r\n",
      head, credentials.id, scope, names,
      base::hex_of_bytes(raft::tls::hmac_sha256(key, as_bytes(signed_text))));
}

std::map<std::string, std::string> xml_children(std::string_view xml, std::string_view parent) {
  std::map<std::string, std::string> children;
  const bool is_xml = XmlWalk([&](const std::string& path, const std::string& text) {
                        if (path.starts_with(parent)) children[path.substr(parent.size())] = text;
                      }).run(xml);
  if (!is_xml) children.clear();
  return children;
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
                        if (path == "/ListBucketResult/Contents/Size") size = base::whole_number(text);
                        if (path != "/ListBucketResult/Contents") return;
                        are_entries_whole = are_entries_whole && !key.empty() && size;
                        page.entries.push_back({std::exchange(key, {}), std::exchange(size, {}).value_or(0)});
                      }).run(xml);
  if (is_truncated == "false") page.next_token.clear();
  if (is_xml && are_entries_whole &&
      (is_truncated == "false" || (is_truncated == "true" && !page.next_token.empty())))
    return page;
  return Status(Code::kIo, std::string("the server's response is not a valid listing (ListObjectsV2)") +
                               kAddressingAdvice);
}

S3Error parse_s3_error(std::string_view xml, const std::vector<std::string>& secrets,
                       std::string_view bucket_region) {
  constexpr size_t kLongestCode = 63;  // a signature has 64 digits
  constexpr size_t kLongestAwsHost = 128;
  std::map<std::string, std::string> fields = xml_children(xml, "/Error/");
  if (fields.empty()) fields = xml_children(xml, "/ErrorResponse/Error/");
  S3Error error{
      shown_words(fields["Code"], secrets, kLongestCode),
      shown_words(fields["Message"], secrets, kLongestShownWord),
      shown_words(bucket_region.empty() ? fields["Region"] : bucket_region, secrets, kLongestShownWord)};
  if (error.region.empty() && fields["Endpoint"].find(".amazonaws.com") != std::string::npos)
    error.region = shown_words(fields["Endpoint"], secrets, kLongestAwsHost);
  return error;
}

std::string error_text(int status, const S3Error& error) {
  return "HTTP " + std::to_string(status) + (error.code.empty() ? "" : " " + error.code) +
         (error.message.empty() ? "" : " (" + error.message + ")");
}

// 501 means that the server lacks the operation, and 507 that it is full.
bool is_temporary(int status, const S3Error& error) {
  return (status >= 500 && status != 501 && status != 507) || status == 408 || status == 429 ||
         error.code == "RequestTimeout" || error.code == "SlowDown" || error.code == "Throttling" ||
         error.code == "IDPCommunicationError";
}

}  // namespace dqlite::extension::archive
