#include "raft/tls/pem_file.h"

#include <fcntl.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/status.h"
#include "codec/base/text/key_text.h"
#include "codec/base/text/quoting.h"
#include "codec/bytes.h"

namespace dqlite::raft::tls {
namespace {

struct PemBlock {
  std::string_view label;  // such as "CERTIFICATE"
  std::string_view body;   // base64 with white space; an encrypted key has headers before it
};

constexpr std::string_view kPemBegin = "-----BEGIN ";
constexpr std::string_view kPemEnd = "-----END ";
constexpr std::string_view kPemDashes = "-----";

Status damaged_pem(const std::string& path) {
  return {Code::kInvalid, path + " is truncated or corrupt; copy it again"};
}

// Leaves ASCII with "\n" as the only line end. Byte order marks and the zeros of UTF-16 are dropped.
std::string_view normalize_pem(Bytes& text) {
  size_t size = 0;
  for (const uint8_t byte : text) {
    if (byte == 0 || byte >= 0x80) continue;
    const bool is_escape = (byte == 'n' || byte == 'r') && size > 0 && text[size - 1] == '\\';
    if (is_escape) size--;
    text[size++] = is_escape || byte == '\r' ? uint8_t{'\n'} : byte;
  }
  return {reinterpret_cast<const char*>(text.data()), size};
}

std::string_view without_indentation(std::string_view text) {
  return text.substr(std::min(text.find_first_not_of(" \t\"'"), text.size()));
}

// Takes the block at the beginning of `text` out of it.
Result<PemBlock> take_pem_block(const std::string& path, std::string_view& text) {
  text.remove_prefix(kPemBegin.size());
  const size_t label_size = text.find(kPemDashes);
  if (label_size == std::string_view::npos) return damaged_pem(path);
  const std::string_view label = text.substr(0, label_size);
  text.remove_prefix(label_size + kPemDashes.size());
  const std::string end = std::string(kPemEnd).append(label).append(kPemDashes);
  const size_t body_size = text.find(kPemDashes);
  if (body_size == std::string_view::npos || !text.substr(body_size).starts_with(end))
    return damaged_pem(path);
  const PemBlock block{label, text.substr(0, body_size)};
  text.remove_prefix(body_size + end.size());
  return block;
}

// Splits the text of a PEM file into its blocks (RFC 7468).
//
// Accepts the forms in which editors, YAML and environment variables leave such a text: indented, in quotes,
// with any line ends, on one line, with "\n" written out, in UTF-16, and with files joined without a line end.
// A block that is commented out is ignored. Any other block that cannot be read is an error.
//
// Rewrites `text` in place, so that no copy of a key is made. The blocks point into it. `path` is for errors.
Result<std::vector<PemBlock>> split_pem(const std::string& path, Bytes& text) {
  std::vector<PemBlock> blocks;
  std::string_view rest = normalize_pem(text);
  while (!(rest = without_indentation(rest)).empty()) {
    if (rest.starts_with(kPemBegin)) {
      DQLITE_TRY_VALUE(const PemBlock block, take_pem_block(path, rest));
      blocks.push_back(block);
      continue;
    }
    if (kPemBegin.starts_with(rest) || rest.starts_with(kPemEnd)) return damaged_pem(path);
    const std::string_view line = rest.substr(0, rest.find('\n'));
    const bool is_comment = line.starts_with('#') || line.starts_with(';') || line.starts_with("//");
    if (!is_comment && line.find(kPemBegin) != std::string_view::npos) {
      return Status(Code::kInvalid, "cannot read a PEM block in " + path +
                                        ": other text precedes -----BEGIN on its line; remove that text");
    }
    rest.remove_prefix(std::min(line.size() + 1, rest.size()));
  }
  return blocks;
}

constexpr off_t kLongestFile = 1 << 20;

struct FileText {
  ~FileText() { OPENSSL_cleanse(bytes.data(), bytes.size()); }
  Bytes bytes;
  mode_t mode = 0;
};

struct FileCloser {
  ~FileCloser() { base::close_file(descriptor); }
  int descriptor;
};

Status cannot_read(const std::string& path, int error, const std::string& advice) {
  const std::string message = "cannot read " + path + " (from tls= in the URI): " + std::strerror(error);
  if (error == ENOENT) return {Code::kNotFound, message + ". " + advice};
  if (error != EACCES) return {Code::kRefused, message};
  return {Code::kRefused,
          message + ". Make it readable by the user of this process, uid " + std::to_string(::geteuid())};
}

// O_NONBLOCK: the open of a named pipe would wait for a writer.
Status read_text(const std::string& path, const std::string& advice, FileText& text) {
  const int descriptor = base::open_file(path, O_RDONLY | O_NONBLOCK | O_NOCTTY);
  if (descriptor < 0) return cannot_read(path, errno, advice);
  const FileCloser closer{descriptor};
  struct stat found {};
  if (::fstat(descriptor, &found) != 0) return cannot_read(path, errno, advice);
  if (!S_ISREG(found.st_mode) || found.st_size > kLongestFile)
    return {Code::kInvalid, path + " is not a key or certificate file; check tls= in the URI"};
  text.mode = found.st_mode;
  text.bytes.resize(static_cast<size_t>(found.st_size));
  const base::Transferred read = base::read_at(descriptor, 0, text.bytes);
  if (read.error != 0) return cannot_read(path, read.error, advice);
  text.bytes.resize(read.bytes);
  return Status::ok();
}

Status read_variable(FileText& text) {
  const std::string* key = base::captured_key.load();
  if (key == nullptr) {
    return {
        Code::kNotFound,
        "cannot read the key: the node takes it from the variable DQLITE_TLS, which has none in this process; set that "
        "variable to the key, or to the path of a key file"};
  }

  std::string file = base::key_file_of(*key);
  text.bytes.assign(file.begin(), file.end());
  OPENSSL_cleanse(file.data(), file.size());
  return Status::ok();
}

// Returns false if the body is no base64.
bool decode_base64(std::string_view body, FileText& decoded) {
  FileText digits;
  digits.bytes.reserve(body.size());
  for (const char c : body) {
    if (c != ' ' && c != '\t' && c != '\n') digits.bytes.push_back(static_cast<uint8_t>(c));
  }
  if (digits.bytes.empty()) return false;
  decoded.bytes.resize(digits.bytes.size());
  const int size =
      EVP_DecodeBlock(decoded.bytes.data(), digits.bytes.data(), static_cast<int>(digits.bytes.size()));
  const auto padding = std::count(digits.bytes.begin(), digits.bytes.end(), '=');
  if (size <= padding) return false;
  decoded.bytes.resize(static_cast<size_t>(size - padding));
  return true;
}

// Decodes the block itself, since OpenSSL's readers ask for a pass phrase on the application's terminal.
Status add_block(const std::string& path, const PemBlock& block, PemFile& file) {
  const std::string_view label = block.label;
  if (label == PEM_STRING_PKCS7 || label == PEM_STRING_X509_TRUSTED) {
    return {Code::kInvalid, "cannot use the " + std::string(label) + " block in " + path +
                                "; convert it with " +
                                (label == PEM_STRING_PKCS7 ? "openssl pkcs7 -print_certs" : "openssl x509")};
  }
  const bool is_certificate = label == PEM_STRING_X509 || label == PEM_STRING_X509_OLD;
  const bool is_key = label.ends_with(PEM_STRING_PKCS8INF) && !label.starts_with("OPENSSH");
  if (!is_certificate && !is_key) return Status::ok();
  if (label == PEM_STRING_PKCS8 || block.body.find(",ENCRYPTED") != std::string_view::npos) {
    return {Code::kInvalid,
            "the key in " + path + " is protected by a passphrase; remove the passphrase with openssl pkey"};
  }
  FileText der;
  if (!decode_base64(block.body, der)) return damaged_pem(path);
  const uint8_t* data = der.bytes.data();
  const auto size = static_cast<long>(der.bytes.size());
  const bool is_read = is_certificate
                           ? file.certificates.emplace_back(d2i_X509(nullptr, &data, size)) != nullptr
                           : file.keys.emplace_back(d2i_AutoPrivateKey(nullptr, &data, size)) != nullptr;
  return is_read ? Status::ok() : damaged_pem(path);
}

Status encode_pem(const PemFile& content, FileText& text) {
  const OpenSslScope scope;
  const Owned<BIO> sink(BIO_new(BIO_s_secmem()));
  bool is_whole = sink != nullptr;
  for (const Certificate& certificate : content.certificates)
    is_whole = is_whole && PEM_write_bio_X509(sink.get(), certificate.get()) == 1;
  for (const Key& key : content.keys) {
    is_whole = is_whole &&
               PEM_write_bio_PrivateKey(sink.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr) == 1;
  }
  if (!is_whole) return openssl_failure("write a key");
  char* data = nullptr;
  const long size = BIO_get_mem_data(sink.get(), &data);
  text.bytes.assign(data, data + size);
  return Status::ok();
}

// Returns 0 or an errno.
int fill_durably(int descriptor, const std::string& path, ByteView bytes) {
  if (const int error = base::write_at(descriptor, 0, bytes).error; error != 0) return error;
  if (::fsync(descriptor) != 0) return errno;
  const int directory = base::open_file(std::filesystem::path(path).replace_filename("."), O_RDONLY);
  if (directory < 0) return 0;  // a directory may be writable and not readable
  const FileCloser closer{directory};
  return ::fsync(directory) == 0 || errno == EINVAL ? 0 : errno;
}

Status cannot_write(const std::string& path, int error) {
  const Code code = error == EEXIST ? Code::kBusy : error == ENOSPC ? Code::kFull : Code::kRefused;
  return {code, "cannot write " + path + ": " + base::file_error_text(error, path)};
}

}  // namespace

Result<PemFile> parse_pem(const std::string& path, Bytes& text) {
  DQLITE_TRY_VALUE(const std::vector<PemBlock> blocks, split_pem(path, text));
  PemFile file;
  const OpenSslScope scope;
  for (const PemBlock& block : blocks) DQLITE_TRY(add_block(path, block, file));
  return file;
}

Result<PemFile> read_pem_file(const std::string& path, const std::string& advice) {
  FileText text;
  DQLITE_TRY(path == base::kKeyInVariable ? read_variable(text) : read_text(path, advice, text));
  Result<PemFile> file = parse_pem(path, text.bytes);
  if (file && !file->keys.empty() && (text.mode & S_IRWXO) != 0)
    return Status(Code::kRefused, "insecure permissions: every user of this machine can access " + path +
                                      "; run chmod 640 " + base::shell_word(path));
  return file;
}

// The file is not made by base::create_file, which would give root's key to the owner of the directory.
Status write_pem_file(const std::string& path, const PemFile& content) {
  FileText text;
  DQLITE_TRY(encode_pem(content, text));
  const int descriptor = base::open_descriptor(
      [&] { return ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR); });
  if (descriptor < 0) return cannot_write(path, errno);
  const FileCloser closer{descriptor};
  const int error = fill_durably(descriptor, path, text.bytes);
  if (error == 0) return Status::ok();
  ::unlink(path.c_str());
  return cannot_write(path, error);
}

}  // namespace dqlite::raft::tls
