#include "extension/archive/store/s3_store.h"

#include <algorithm>
#include <ctime>
#include <set>
#include <thread>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/random.h"
#include "codec/checksum.h"
#include "extension/archive/store/s3_request.h"
#include "extension/archive/store/store.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kMostXmlBytes = 4 << 20;  // a page of 1,000 keys has about 400 KB
// An endless listing fails at either limit. The limits allow a piece every ten seconds for three years.
constexpr size_t kMostListedObjects = 10'000'000;
constexpr size_t kMostListingPages = 20'000;
constexpr int kBriefRetryCount = 3;
constexpr std::chrono::milliseconds kRetryCancelCheck{50};

// Returns the pause before a retry, which is counted from 0. The first retry is at once, because a server may have
// closed a kept connection. The pause then doubles up to 3.2 seconds, less a random part of up to a half.
std::chrono::milliseconds retry_pause(int retry) {
  const uint64_t longest_ms = retry == 0 ? 0 : 100U << std::min(retry, 5);
  const Result<uint64_t> random = base::random_number();
  return std::chrono::milliseconds(longest_ms - (random ? *random % (longest_ms / 2 + 1) : 0));
}

bool rejects_key(const S3Error& error) {
  return error.code == "ExpiredToken" || error.code == "InvalidToken" ||
         error.code == "TokenRefreshRequired" || error.code == "InvalidAccessKeyId";
}

const char* needed_permission(const S3Request& request) {
  if (request.key.empty()) return "s3:ListBucket";
  if (request.method == "GET") return "s3:GetObject";
  return request.method == "PUT" ? "s3:PutObject" : "s3:DeleteObject";
}

}  // namespace

Result<std::unique_ptr<Store>> S3Store::open(const Settings& settings, const Times& times) {
  DQLITE_TRY_VALUE(Bucket bucket, bucket_of(settings));
  return std::unique_ptr<Store>(std::make_unique<S3Store>(settings, std::move(bucket), times));
}

S3Store::S3Store(Settings settings, Bucket bucket, const Times& times)
    : settings_(std::move(settings)),
      bucket_(std::move(bucket)),
      times_(times),
      credentials_(settings_),
      client_(bucket_.url, settings_, times.timeout) {}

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
  Result<Bytes> body = send_with_retries(request, is_cancelled);
  const Code code = body.status().code();
  if (body || code == interrupted().code()) return body;
  // A malformed response is not the caller's mistake, and a failed connection says nothing about the cluster.
  return Status(code == Code::kInvalid || code == Code::kNoQuorum ? Code::kIo : code,
                formatted("cannot {} {}/{}: {}", action, description(), name, body.status().message()));
}

Result<Bytes> S3Store::send_with_retries(const S3Request& request, const Cancel& is_cancelled) {
  const Deadline limit = times_.limit ? Clock::now() + *times_.limit : Deadline::max();
  Deadline retry_until;
  bool has_renewed = false;
  for (int retry = 0; !is_cancelled(); retry++) {
    Cause cause = Cause::kPermanent;
    Result<Bytes> body = send_once(request, cause, is_cancelled);
    if (retry == 0) retry_until = Clock::now() + times_.retry_time;
    const bool is_early = retry < kBriefRetryCount;
    const bool has_time = Clock::now() < retry_until;
    const bool retries = (cause == Cause::kTemporary && (is_early || has_time)) ||
                         (cause == Cause::kTimeout && has_time) ||
                         (cause == Cause::kUnreachable && (is_early || (has_time && has_answered_))) ||
                         (cause == Cause::kRejectedKey && !std::exchange(has_renewed, true));
    const bool is_late = Clock::now() >= limit && (times_.always_limits || !has_answered_);
    if (!retries || is_late) return body;
    for (const Deadline end = Clock::now() + retry_pause(retry); Clock::now() < end && !is_cancelled();)
      std::this_thread::sleep_for(std::min<Clock::duration>(end - Clock::now(), kRetryCancelCheck));
  }
  return interrupted();
}

// Each attempt is signed anew, because the key may have been renewed.
Result<Bytes> S3Store::send_once(const S3Request& request, Cause& cause, const Cancel& is_cancelled) {
  const size_t most_bytes =
      request.method == "GET" && !request.key.empty() ? kMostObjectBytes : kMostXmlBytes;
  const Result<Credentials> key = credentials_.get(std::time(nullptr), is_cancelled);
  Result<HttpResponse> response = key.status();
  if (key)
    response = client_.request(signed_head(*key, bucket_, request, std::time(nullptr)), request.body,
                               most_bytes, is_cancelled);
  if (response.status().code() == Code::kIo) cause = Cause::kTemporary;
  if (response.status().code() == Code::kTimeout) cause = Cause::kTimeout;
  if (response.status().code() == Code::kNoQuorum) cause = Cause::kUnreachable;
  if (!response) return response.status();
  has_answered_ = true;
  if (response->status == 200 || (response->status == 204 && request.method != "GET"))
    return std::move(response->body);
  const S3Error error = parse_s3_error(as_text(response->body).substr(0, kMostXmlBytes),
                                       {key->id, key->secret, key->token}, response->bucket_region);
  if (is_temporary(response->status, error)) cause = Cause::kTemporary;
  if (rejects_key(error) && credentials_.discard(*key)) cause = Cause::kRejectedKey;
  return refusal(request, response->status, error);
}

Status S3Store::refusal(const S3Request& request, int status, const S3Error& error) const {
  const std::string message = error_text(status, error);
  // A 404 without this code may come from a missing bucket, or from a proxy.
  const bool lacks_key = status == 404 && error.code == "NoSuchKey";
  if (lacks_key && !request.key.empty()) return {Code::kNotFound, message};
  // A server that expects the bucket in the host name takes a listing for the request of an object, or has a code
  // such as PathStyleDomainForbidden.
  if (lacks_key || error.code.contains("Domain")) return {Code::kIo, message + kAddressingAdvice};
  if (rejects_key(error)) return {Code::kRefused, message + "; check " + credentials_.description()};
  if (status == 401 || status == 403) {
    const bool is_signed = error.code != "SignatureDoesNotMatch" && error.code != "RequestTimeTooSkewed";
    return {Code::kRefused,
            message + "; check " + credentials_.description() +
                (is_signed ? std::string(", which need the permission ") + needed_permission(request)
                           : ", their secret, and this machine's clock")};
  }
  if (status <= 400 && !error.region.empty() && error.region != bucket_.region)
    return {Code::kIo,
            message + "; the bucket is in " + error.region + ", so check region= or AWS_REGION, and store="};
  if (status / 100 == 3)
    return {Code::kIo, message + "; redirects are not followed, so check store= and region="};
  return {Code::kIo, message};
}

}  // namespace dqlite::extension::archive
