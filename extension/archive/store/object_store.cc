#include "extension/archive/store/object_store.h"

#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <utility>

#include "codec/archive_object.h"
#include "codec/base/random.h"
#include "codec/options/ctl_timeout.h"
#include "codec/options/path_values.h"
#include "extension/archive/settings/variable_names.h"
#include "extension/archive/store/aws_environment.h"
#include "extension/archive/store/directory_store.h"
#include "extension/archive/store/s3_store.h"
#include "extension/archive/store/store.h"
#include "extension/archive/store/whole_file.h"
#include "raft/tls/symmetric.h"
#include "vfs/options/environment.h"

namespace dqlite::extension::archive {
namespace {

uint64_t archive_key_fingerprint(const Bytes& key) {
  if (key.empty()) return 0;
  return codec::Reader(raft::tls::hkdf_sha256(key, {}, "dqlite archive key", sizeof(uint64_t))).u64() | 1;
}

Bytes object_secret(const Bytes& key, ByteView salt) {
  return raft::tls::hkdf_sha256(key, salt, "dqlite archive object", raft::tls::kGcmSecretBytes);
}

Bytes header_and_name(ByteView object, const std::string& name) {
  Bytes both;
  codec::Writer out(both);
  out.raw(object.first(codec::kArchiveHeaderBytes));
  out.raw(as_bytes(name));
  return both;
}

Result<Bytes> unpack_object(const std::vector<Bytes>& keys, const std::string& name, ByteView stored) {
  DQLITE_TRY_VALUE(codec::ArchiveObject object, codec::decode_archive_object(name, stored, kMostObjectBytes));
  const uint64_t fingerprint = object.header.fingerprint;
  const auto key = std::find_if(keys.begin(), keys.end(), [&](const Bytes& each) {
    return archive_key_fingerprint(each) == fingerprint;
  });
  if (key == keys.end() && fingerprint == 0) {
    return Status(
        Code::kRefused,
        "the object is not encrypted, although the settings have a key; if the archive was begun "
        "without a key, add the line key=none after the other keys, or append ',none' to DQLITE_ARCHIVE_KEY");
  }
  if (key == keys.end()) {
    return Status(
        Code::kRefused,
        "the object is encrypted with a key that the settings lack; add that key as a key= line, or to DQLITE_ARCHIVE_KEY");
  }
  if (key->empty()) return codec::archive_object_content(object);
  Bytes block(object.block.begin(), object.block.end());
  if (!raft::tls::gcm_decrypt(object_secret(*key, object.header.salt), header_and_name(stored, name), block))
    return Status(Code::kCorrupt, "corrupt object: authentication failed; it was changed or renamed");
  return codec::archive_object_content({object.header, block});
}

// True if dqlite-run has saved its variables for this archive. For other archives the program's own variables count.
bool has_saved_variables(const std::string& location, codec::Settings variables) {
  const auto is_named_by = [&](const char* parameter) {
    const Result<std::string> named = codec::archive_location_of(variables[parameter]);
    return named && *named == location;
  };
  return variables.contains(std::string(kSavedMarker)) &&
         (is_named_by("archive") || is_named_by("restore_from"));
}

// Without `--timeout`, dqlite-ctl retries as long as an application once the store has answered, so that a brief outage
// does not end a long restore.
S3Store::Times request_times(std::chrono::milliseconds retry_time) {
  S3Store::Times times{.retry_time = retry_time};
  if (!codec::kCtlTimeout) return times;

  if (codec::kCtlTimeout->is_given) times.timeout = std::min(times.timeout, codec::kCtlTimeout->duration);
  times.limit = codec::kCtlTimeout->duration;
  times.always_limits = codec::kCtlTimeout->is_given;
  return times;
}

}  // namespace

Result<std::unique_ptr<ObjectStore>> ObjectStore::open(const std::string& location,
                                                       std::chrono::milliseconds retry_time) {
  struct stat found {};
  if (!is_url(location) && ::stat(location.c_str(), &found) != 0) {
    const int error = errno;
    const Status failure = file_failure("open the archive", location, error);
    if (error == EACCES) return Status(Code::kIo, failure.message());
    return Status(Code::kIo, failure.message() + "; it must be an existing directory, or a file of settings");
  }
  const bool is_file = !is_url(location) && !S_ISDIR(found.st_mode);
  Result<Bytes> text = is_file ? load_file(location, kMostSettingsBytes) : Bytes();
  if (!text) return Status(Code::kInvalid, "invalid archive settings: " + text.status().message());
  Result<Settings> settings = Settings{.store = location};
  if (is_file) settings = parse_settings(as_text(*text), std::filesystem::path(location).parent_path());
  const std::string context =
      is_file ? "invalid archive settings in " + location : "invalid archive settings";
  if (!settings) return settings.status().in(context);
  const codec::Settings variables = vfs::environment_variables();
  DQLITE_TRY(add_variables(variables, *settings).in("invalid archive settings"));

  Result<std::unique_ptr<Store>> store =
      std::unique_ptr<Store>(std::make_unique<DirectoryStore>(settings->store));
  if (is_url(settings->store)) {
    const Status completed = has_saved_variables(location, variables)
                                 ? complete_from_saved(*settings, variables, ::secure_getenv)
                                 : complete_settings(*settings, ::secure_getenv);
    DQLITE_TRY(completed.in(context));
    store = S3Store::open(*settings, request_times(retry_time));
  }
  if (!store) return store.status().in(context);
  auto opened = std::make_unique<ObjectStore>(std::move(*settings), std::move(*store));
  if (is_file) opened->file_ = location;
  opened->file_text_ = std::move(*text);
  return opened;
}

ObjectStore::ObjectStore(Settings settings, std::unique_ptr<Store> store)
    : settings_(std::move(settings)), store_(std::move(store)) {}

// The text is compared, because a file may change twice within the resolution of its time.
bool ObjectStore::is_outdated() const {
  if (file_.empty()) return false;
  const Result<Bytes> text = load_file(file_, kMostSettingsBytes);
  return !text || *text != file_text_;
}

Result<uint64_t> ObjectStore::write(const std::string& name, ByteView content, const Cancel& is_cancelled) {
  const Status too_large(Code::kInvalid, "cannot write " + name + ": the object is too large");
  if (content.size() > kMostObjectBytes) return too_large;
  std::array<uint8_t, 32> salt{};
  for (size_t i = 0; i < salt.size(); i += sizeof(uint64_t)) {
    DQLITE_TRY_VALUE(const uint64_t random, base::random_number());
    std::memcpy(&salt[i], &random, sizeof(uint64_t));
  }
  const Bytes& key = settings_.keys.front();
  Bytes object = codec::begin_archive_object(archive_key_fingerprint(key), salt, content);
  if (!key.empty())
    raft::tls::gcm_encrypt(object_secret(key, salt), header_and_name(object, name), object,
                           codec::kArchiveHeaderBytes);
  codec::finish_archive_object(name, object);
  if (object.size() > kMostObjectBytes) return too_large;
  DQLITE_TRY(store_->put(name, object, is_cancelled));
  return object.size();
}

Result<Bytes> ObjectStore::unpack(const std::string& name, ByteView stored) const {
  Result<Bytes> content = unpack_object(settings_.keys, name, stored);
  if (!content) return content.status().in("cannot read " + store_->description() + "/" + name);
  return content;
}

Result<Bytes> ObjectStore::fetch(const std::string& name, const Cancel& is_cancelled) {
  Result<Bytes> stored = store_->get(name, is_cancelled);
  if (stored.status().code() == Code::kRefused) return Status(Code::kIo, stored.status().message());
  return stored;
}

Result<Bytes> ObjectStore::read(const std::string& name, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const Bytes stored, fetch(name, is_cancelled));
  return unpack(name, stored);
}

}  // namespace dqlite::extension::archive
