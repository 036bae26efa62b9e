// Gives any bytes to the decoders of an archive: its objects, its servers' responses, and its settings.
#include <cstdint>
#include <cstdlib>

#include "codec/archive_object.h"
#include "extension/archive/format.h"
#include "extension/archive/settings/settings.h"
#include "extension/archive/settings/utc_time.h"
#include "extension/archive/store/aws_environment.h"
#include "extension/archive/store/credentials.h"
#include "extension/archive/store/http_client.h"
#include "extension/archive/store/s3_request.h"
#include "extension/archive/store/store.h"
#include "extension/archive/store/url.h"

namespace {

using namespace dqlite;
using namespace dqlite::extension::archive;

void require(bool condition) {
  if (!condition) std::abort();
}

// The checksum is added here, because the fuzzer would never find it.
void try_object(ByteView bytes) {
  (void)codec::decode_archive_object("a", bytes, 1 << 16);
  Bytes stored(bytes.begin(), bytes.end());
  codec::finish_archive_object("a", stored);
  const Result<codec::ArchiveObject> object = codec::decode_archive_object("a", stored, 1 << 16);
  if (!object) return;
  const Result<Bytes> content = codec::archive_object_content(*object);
  require(!content || content->size() == object->header.content_bytes);
}

void try_piece(ByteView bytes) {
  codec::Reader in(bytes);
  const Object piece{.last = {.index = in.u8()}};
  const Result<std::vector<PieceEntry>> entries = decode_piece(piece, in.rest());
  require(!entries || entries->size() == piece.last.index);
}

// The result must not depend on where the input is divided.
void try_response(ByteView bytes) {
  ResponseParser whole(1000);
  ResponseParser halves(1000);
  const bool is_ok = whole.feed(bytes).is_ok();
  require(is_ok ==
          (halves.feed(bytes.first(bytes.size() / 2)) && halves.feed(bytes.subspan(bytes.size() / 2))));
  require(!is_ok ||
          (whole.is_complete() == halves.is_complete() && whole.response().body == halves.response().body));
  require(whole.response().body.size() <= 1000);
}

void try_xml(std::string_view text) {
  (void)parse_listing_page(text);
  const S3Error error = parse_s3_error(text, {"hush"});
  require((error.code + " " + error.message + " " + error.region).find("hush") == std::string::npos);
}

void try_credentials(std::string_view text) {
  for (const Result<Credentials>& key : {parse_credentials_json(text), parse_credentials_xml(text)})
    require(!key || is_header_word(key->id + key->token));
}

void try_proxy(std::string_view text) {
  std::string credentials;
  require(parse_proxy(text, credentials).status().message().find("hush") == std::string::npos);
  for (const char* host : {"a.b", "10.0.0.1", "::1"}) (void)bypasses_proxy({host, 443}, text);
}

void try_settings(std::string_view text) {
  const Result<Settings> settings = parse_settings(text, "/");
  const Status status = settings ? bucket_of(*settings).status() : settings.status();
  require(status.message().find("hush") == std::string::npos);
}

}  // namespace

// The first byte chooses the decoder.
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const ByteView bytes(data + 1, size - 1);
  const std::string_view text = as_text(bytes);
  if (*data == 'o') try_object(bytes);
  if (*data == 'p') try_piece(bytes);
  if (*data == 'h') try_response(bytes);
  if (*data == 'x') try_xml(text);
  if (*data == 's') try_settings(text);
  if (*data == 'c') try_credentials(text);
  if (*data == 'u') try_proxy(text);
  if (*data == 'a') (void)parse_aws_file(text);
  if (const auto name = *data == 'n' ? parse_name(text) : std::nullopt)
    require(name_of(name->cluster, name->object) == text);
  if (const auto time = *data == 't' ? parse_time(text) : std::nullopt) (void)time_text(*time);
  if (const auto age = *data == 'a' ? parse_age(text) : std::nullopt) require(age->count() >= 0);
  return 0;
}
