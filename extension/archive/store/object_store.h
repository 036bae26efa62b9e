// The store of an archive, with its settings. It compresses, checks and encrypts each object (codec/archive_object.h).
//
// Any thread. All calls block.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include "codec/base/threads/worker.h"
#include "extension/archive/settings/settings.h"
#include "extension/archive/store/store.h"

namespace dqlite::extension::archive {

class ObjectStore {
 public:
  // How long a request to a bucket is retried after a temporary failure. A restore would otherwise have to begin again.
  static constexpr std::chrono::milliseconds kLongRetries = std::chrono::minutes(1);
  // Only three retries within a second, for a caller that has its own backoff and must report a failure promptly.
  static constexpr std::chrono::milliseconds kBriefRetries{0};

  // `location` is a value of `archive=`: a directory, a file of settings, or s3://bucket/prefix. Sends no request.
  static Result<std::unique_ptr<ObjectStore>> open(const std::string& location,
                                                   std::chrono::milliseconds retry_time = kLongRetries);
  ObjectStore(Settings settings, std::unique_ptr<Store> store);

  [[nodiscard]] const Settings& settings() const { return settings_; }
  // True if the file of settings has changed since `open`.
  [[nodiscard]] bool is_outdated() const;
  [[nodiscard]] Store& store() { return *store_; }

  // Returns the size of the object in the store.
  Result<uint64_t> write(const std::string& name, ByteView content, const Cancel& is_cancelled);
  // Like `Store::get`, but a refusal is kIo, because it says nothing about the object.
  Result<Bytes> fetch(const std::string& name, const Cancel& is_cancelled);
  // Returns the content of what `fetch` has returned. kCorrupt: the object is damaged, or has another name than it
  // was written with. kRefused: the settings lack its key. kUnsupported: a later version has written it.
  [[nodiscard]] Result<Bytes> unpack(const std::string& name, ByteView stored) const;
  Result<Bytes> read(const std::string& name, const Cancel& is_cancelled);

 private:
  const Settings settings_;
  const std::unique_ptr<Store> store_;
  std::string file_;  // of settings; empty if there is none
  Bytes file_text_;
};

}  // namespace dqlite::extension::archive
