// A store in a bucket of an S3 server: PUT, GET, DELETE and ListObjectsV2.
//
// All four may be repeated safely. A request is retried three times within half a second if its connection fails or the
// server is overloaded. Any longer wait is left to the caller.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include "codec/base/worker.h"
#include "extension/archive/store/http_client.h"
#include "extension/archive/store/s3_request.h"
#include "extension/archive/store/settings.h"
#include "extension/archive/store/store.h"

namespace dqlite::extension::archive {

class S3Store final : public Store {
 public:
  // Sends no request.
  static Result<std::unique_ptr<Store>> open(const Settings& settings,
                                             std::chrono::milliseconds timeout = std::chrono::seconds(30));
  S3Store(Settings settings, Bucket bucket, std::chrono::milliseconds timeout);

  Status put(const std::string& name, ByteView bytes, const Cancel& is_cancelled) override;
  Result<Bytes> get(const std::string& name, const Cancel& is_cancelled) override;
  Status remove(const std::string& name, const Cancel& is_cancelled) override;
  Status list(const std::string& prefix, const std::string& after, const Visit& visit,
              const Cancel& is_cancelled) override;
  [[nodiscard]] std::string description() const override;

 private:
  // Returns the body of a successful response. A failure begins with "cannot <action> <the URL of name>".
  Result<Bytes> send(const char* action, const std::string& name, const S3Request& request,
                     const Cancel& is_cancelled);
  Result<HttpResponse> send_with_retries(const S3Request& request, const Cancel& is_cancelled);
  [[nodiscard]] Status refusal(const S3Request& request, const HttpResponse& response) const;

  const Settings settings_;
  const Bucket bucket_;
  HttpClient client_;
};

}  // namespace dqlite::extension::archive
