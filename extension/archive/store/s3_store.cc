#include "extension/archive/store/s3_store.h"

#include <ctime>
#include <set>
#include <thread>
#include <utility>

#include "codec/checksum.h"
#include "extension/archive/store/s3_request.h"
#include "extension/archive/store/store.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kMostXmlBytes = 4 << 20;  // a page of 1,000 keys has about 400 KB
// An endless listing fails at either limit. The limits allow a piece every ten seconds for three years.
constexpr size_t kMostListedObjects = 10'000'000;
constexpr size_t kMostListingPages = 20'000;
// The pauses before the retries, in steps. The first retry is at once: a server may have closed a kept connection.
constexpr int kRetrySteps[] = {0, 2, 8};
constexpr std::chrono::milliseconds kRetryStep{50};

bool is_worth_retrying(const Result<HttpResponse>& response) {
  if (!response) return response.status().code() == Code::kIo;
  const int status = response->status;
  return status == 408 || status == 429 || status == 500 || (status >= 502 && status <= 504);
}

}  // namespace

Result<std::unique_ptr<Store>> S3Store::open(const Settings& settings, std::chrono::milliseconds timeout) {
  DQLITE_TRY_VALUE(Bucket bucket, bucket_of(settings));
  return std::unique_ptr<Store>(std::make_unique<S3Store>(settings, std::move(bucket), timeout));
}

S3Store::S3Store(Settings settings, Bucket bucket, std::chrono::milliseconds timeout)
    : settings_(std::move(settings)),
      bucket_(std::move(bucket)),
      client_({bucket_.server, bucket_.uses_tls, settings_.ca, timeout}) {}

std::string S3Store::description() const {
  return settings_.store.substr(0, settings_.store.find_last_not_of('/') + 1);
}

Status S3Store::put(const std::string& name, ByteView bytes, const Cancel& is_cancelled) {
  return send("write", name, {"PUT", bucket_.prefix + name, {}, bytes}, is_cancelled).status();
}

Result<Bytes> S3Store::get(const std::string& name, const Cancel& is_cancelled) {
  return send("read", name, {"GET", bucket_.prefix + name}, is_cancelled);
}

Status S3Store::remove(const std::string& name, const Cancel& is_cancelled) {
  const Status status = send("delete", name, {"DELETE", bucket_.prefix + name}, is_cancelled).status();
  return status.code() == Code::kNotFound ? Status::ok() : status;
}

Status S3Store::list(const std::string& prefix, const std::string& after, const Visit& visit,
                     const Cancel& is_cancelled) {
  const std::string key_prefix = bucket_.prefix + prefix;
  const std::string context = "cannot list " + description() + "/" + prefix;
  S3Request request{"GET", "", {{"list-type", "2"}, {"prefix", key_prefix}}};
  if (!after.empty()) request.query["start-after"] = bucket_.prefix + after;
  std::set<uint64_t> seen_pages;  // by their first keys, or by their tokens if they are empty
  for (size_t count = 0; count <= kMostListedObjects && seen_pages.size() < kMostListingPages;) {
    DQLITE_TRY_VALUE(const Bytes xml, send("list", prefix, request, is_cancelled));
    const Result<ListingPage> page = parse_listing_page(as_text(xml));
    if (!page) return page.status().in(context);
    const bool is_empty = page->entries.empty();
    if (!seen_pages
             .insert(codec::checksum(as_bytes(is_empty ? page->next_token : page->entries[0].key), is_empty))
             .second)
      return {Code::kIo, context + ": the server repeats a page of the listing"};
    for (const ListingPage::Entry& entry : page->entries) {
      if (!entry.key.starts_with(key_prefix)) continue;
      const std::string name = entry.key.substr(bucket_.prefix.size());
      if (name <= after || !is_object_name(name)) continue;
      DQLITE_TRY(visit(name, entry.size_bytes));
    }
    if (page->next_token.empty()) return Status::ok();
    count += page->entries.size();
    request.query.erase("start-after");
    request.query["continuation-token"] = page->next_token;
  }
  return {Code::kIo,
          context + ": the listing is too long; give the archive a prefix of its own, or lower keep="};
}

Result<Bytes> S3Store::send(const char* action, const std::string& name, const S3Request& request,
                            const Cancel& is_cancelled) {
  Result<HttpResponse> response = send_with_retries(request, is_cancelled);
  const int success = request.method == "GET" ? 200 : 204;
  if (response && (response->status == 200 || response->status == success)) return std::move(response->body);
  const Status failure = response ? refusal(request, *response) : response.status();
  if (failure.code() == interrupted().code()) return failure;
  // A host without an address, or a malformed response, is not the caller's mistake.
  return Status(
      failure.code() == Code::kInvalid ? Code::kIo : failure.code(),
      std::string("cannot ") + action + " " + description() + "/" + name + ": " + failure.message());
}

Result<HttpResponse> S3Store::send_with_retries(const S3Request& request, const Cancel& is_cancelled) {
  const size_t most_bytes =
      request.method == "GET" && !request.key.empty() ? kMostObjectBytes : kMostXmlBytes;
  const std::string head = signed_head(settings_, bucket_, request, std::time(nullptr));
  for (size_t retry = 0;; retry++) {
    if (is_cancelled()) return interrupted();
    Result<HttpResponse> response = client_.request(head, request.body, most_bytes, is_cancelled);
    if (retry == std::size(kRetrySteps) || !is_worth_retrying(response)) return response;
    for (int step = 0; step < kRetrySteps[retry]; step++) {
      if (is_cancelled()) return interrupted();
      std::this_thread::sleep_for(kRetryStep);
    }
  }
}

Status S3Store::refusal(const S3Request& request, const HttpResponse& response) const {
  const S3Error error = parse_s3_error(as_text(response.body).substr(0, kMostXmlBytes),
                                       {settings_.id, settings_.secret, settings_.token});
  std::string message = "HTTP " + std::to_string(response.status);
  if (!error.code.empty()) message += " " + error.code;
  if (!error.message.empty()) message += " (" + error.message + ")";
  // A 404 without this code may come from a missing bucket, or from a proxy.
  if (response.status == 404 && error.code == "NoSuchKey" && !request.key.empty())
    return {Code::kNotFound, message};
  if (response.status == 401 || response.status == 403)
    return {Code::kRefused, message + "; check id=, secret=, their permissions, and this machine's clock"};
  if (response.status / 100 == 3)
    return {Code::kIo, message + "; redirects are not followed, so check store= and region="};
  return {Code::kIo, message};
}

}  // namespace dqlite::extension::archive
