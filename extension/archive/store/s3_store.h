// A store in a bucket of an S3 server: PUT, GET, DELETE and ListObjectsV2.
//
// All four may be repeated safely. A request is retried three times within a second if its connection fails or the
// server is overloaded. Within `Times::retry_time` it is then retried further, also after a timeout, but not if no
// connection can be made to a server that has never answered. A rejected temporary key is renewed once.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "codec/base/threads/worker.h"
#include "extension/archive/settings/settings.h"
#include "extension/archive/store/credentials.h"
#include "extension/archive/store/http_client.h"
#include "extension/archive/store/s3_request.h"
#include "extension/archive/store/store.h"

namespace dqlite::extension::archive {

class S3Store final : public Store {
 public:
  struct Times {
    std::chrono::milliseconds retry_time{0};  // from the first failure of a request
    std::chrono::milliseconds timeout = std::chrono::seconds(30);
    // If set, no request to a server that has never answered is retried later than this after its first attempt began.
    std::optional<std::chrono::milliseconds> limit{};
    bool always_limits = false;  // true if `limit` also applies after an answer
  };

  // `settings` are complete. Sends no request.
  static Result<std::unique_ptr<Store>> open(const Settings& settings, const Times& times);
  S3Store(Settings settings, Bucket bucket, const Times& times);

  Status put(const std::string& name, ByteView bytes, const Cancel& is_cancelled) override;
  Result<Bytes> get(const std::string& name, const Cancel& is_cancelled) override;
  Status remove(const std::string& name, const Cancel& is_cancelled) override;
  Status list(const std::string& prefix, const std::string& after, const Visit& visit,
              const Cancel& is_cancelled) override;
  [[nodiscard]] std::string description() const override;

 private:
  // Decides whether a request is retried.
  enum class Cause : uint8_t { kPermanent, kTemporary, kTimeout, kUnreachable, kRejectedKey };

  // Returns the body of a successful response. A failure begins with "cannot <action> <the URL of name>".
  Result<Bytes> send(const char* action, const std::string& name, const S3Request& request,
                     const Cancel& is_cancelled);
  Result<Bytes> send_with_retries(const S3Request& request, const Cancel& is_cancelled);
  // Sets `cause` if it fails.
  Result<Bytes> send_once(const S3Request& request, Cause& cause, const Cancel& is_cancelled);
  [[nodiscard]] Status refusal(const S3Request& request, int status, const S3Error& error) const;

  const Settings settings_;
  const Bucket bucket_;
  const Times times_;
  CredentialProvider credentials_;
  HttpClient client_;
  std::atomic<bool> has_answered_{false};
};

}  // namespace dqlite::extension::archive
