// The access key that signs the requests to a bucket. A temporary key is fetched from its source, and is renewed five
// minutes before it expires.
//
// Any thread; calls block. No error contains a secret.
#pragma once

#include <ctime>
#include <string>
#include <string_view>

#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "extension/archive/settings/settings.h"
#include "extension/archive/store/s3_request.h"

namespace dqlite::extension::archive {

// These parse the response of a container's agent or of EC2, and the response to AssumeRoleWithWebIdentity.
Result<Credentials> parse_credentials_json(std::string_view json);
Result<Credentials> parse_credentials_xml(std::string_view xml);

class CredentialProvider {
 public:
  // `settings` are complete, and must outlive the provider.
  explicit CredentialProvider(const Settings& settings) : settings_(settings) {}

  // If a renewal fails, the previous key is returned until it expires. kRefused: a retry would fail, too. The other
  // codes are those of `HttpClient::request`.
  Result<Credentials> get(time_t now, const Cancel& is_cancelled);
  // Forgets a key that the store has rejected. Returns true if `get` may now return another key.
  bool discard(const Credentials& rejected);
  // Returns words for messages, such as "the credentials of the container".
  [[nodiscard]] std::string description() const;

 private:
  [[nodiscard]] Result<Credentials> fetch(const Cancel& is_cancelled) const;

  const Settings& settings_;
  Mutex mutex_;
  Credentials current_ DQLITE_GUARDED_BY(mutex_);  // without an id if there is none
  time_t renew_at_ DQLITE_GUARDED_BY(mutex_) = 0;
};

}  // namespace dqlite::extension::archive
