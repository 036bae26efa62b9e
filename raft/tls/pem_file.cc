#include "raft/tls/pem_file.h"

#include <fcntl.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string>
#include <string_view>
#include <utility>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/small_file.h"
#include "codec/base/status.h"
#include "codec/base/text/key_text.h"
#include "codec/base/text/quoting.h"
#include "codec/bytes.h"

namespace dqlite::raft::tls {
namespace {

// One block as PEM_read_bio_ex() returns it.
struct PemBlock {
  ~PemBlock() {
    OPENSSL_secure_free(label);
    OPENSSL_secure_free(headers);
    OPENSSL_secure_clear_free(der, static_cast<size_t>(der_size));
  }

  char* label = nullptr;    // such as "CERTIFICATE"
  char* headers = nullptr;  // empty, except in the old form of an encrypted key
  uint8_t* der = nullptr;
  long der_size = 0;
};

constexpr std::string_view kPemBegin = "-----BEGIN";
constexpr std::string_view kPemEnd = "-----END";
constexpr std::string_view kPemDashes = "-----";
constexpr std::string_view kPemByteOrderMark = "\xEF\xBB\xBF";

Status damaged_pem(const std::string& path) {
  return {Code::kInvalid, path + " is truncated or corrupt; copy it again"};
}

// Returns why OpenSSL would not recognize the BEGIN or END marker at `position` in `line`, with the remedy, or else null.
const char* marker_problem(std::string_view line, size_t position) {
  const std::string_view before = line.substr(0, position);
  const size_t closing = line.find(kPemDashes, position + kPemDashes.size());
  const bool has_text_after = closing != std::string_view::npos && closing + kPemDashes.size() < line.size();
  if (before.empty() && !has_text_after) return nullptr;

  if (line.contains("\\n")) return "its line ends are escaped as \\n; write real line ends";
  if (line.find_first_of("\"'") != std::string_view::npos) return "it is in quotes; remove them";
  if (!has_text_after && before.find_first_not_of(" \t") == std::string_view::npos)
    return "it is indented; remove the blanks at the beginning of its lines";
  return "other text is on the line of -----BEGIN or -----END; give each of them a line of its own";
}

// Returns the number of blocks that are not commented out. OpenSSL silently skips a block whose BEGIN line it does not recognize,
// and a key or an authority would then be missing. So such a line is an error here.
Result<size_t> count_pem_blocks(const std::string& path, std::string_view text) {
  if (text.contains('\0'))
    return Status(Code::kInvalid, path + " is binary or UTF-16; save it as PEM text in UTF-8");

  size_t begins = 0;
  size_t ends = 0;
  bool has_headers = false;
  bool has_blank_line = false;
  for (size_t number = 1; !text.empty(); number++) {
    if (text.starts_with(kPemByteOrderMark)) text.remove_prefix(kPemByteOrderMark.size());
    // A file that is still being written may end within the first marker of a block.
    if (!text.empty() && kPemBegin.starts_with(text)) return damaged_pem(path);

    std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    line = line.substr(0, line.find_last_not_of(" \t\r") + 1);

    // OpenSSL takes a blank line for the end of headers, which only the old form of an encrypted key has.
    if (line.starts_with("Proc-Type:")) has_headers = true;
    if (line.empty() && begins > ends && !has_headers) has_blank_line = true;

    const size_t marker = std::min(line.find(kPemBegin), line.find(kPemEnd));
    if (marker == std::string_view::npos) continue;
    if (line.contains('\r'))
      return Status(Code::kInvalid, path + " has lines that end with CR alone; save it with LF or CRLF");

    const std::string_view unindented = line.substr(line.find_first_not_of(" \t"));
    if (unindented.starts_with('#') || unindented.starts_with(';') || unindented.starts_with("//")) continue;
    if (const char* problem = marker_problem(line, marker)) {
      return Status(Code::kInvalid,
                    formatted("cannot read the PEM block at line {} of {}: {}", number, path, problem));
    }

    if (line.starts_with(kPemBegin)) begins++;
    if (line.starts_with(kPemEnd)) ends++;
  }

  if (begins != ends) return damaged_pem(path);
  if (has_blank_line)
    return Status(Code::kInvalid, path + " has blank lines within a PEM block; remove them");
  return begins;
}

constexpr size_t kLongestFile = 1 << 20;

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

Status load_key_file(const std::string& path, const std::string& advice, FileText& text) {
  constexpr base::ReadRules kRules{.most_bytes = kLongestFile, .must_be_regular = true, .uses_reserve = true};
  base::FileContent content = base::read_small_file(path, kRules);

  // `text` takes the buffer also after an error, because it erases the secret.
  text.bytes = std::move(content.bytes);
  text.mode = content.mode;
  if (content.error == EFBIG)
    return {Code::kInvalid, path + " is not a key or certificate file; check tls= in the URI"};
  if (content.error != 0) return cannot_read(path, content.error, advice);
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

// Decodes the DER itself, because OpenSSL's readers of keys ask for a passphrase on the application's terminal.
Status add_block(const std::string& path, const PemBlock& block, PemFile& file) {
  const std::string_view label = block.label;
  if (label == PEM_STRING_PKCS7 || label == PEM_STRING_X509_TRUSTED) {
    return {Code::kInvalid,
            formatted("cannot use the {} block in {}; convert it with {}", label, path,
                      label == PEM_STRING_PKCS7 ? "openssl pkcs7 -print_certs" : "openssl x509")};
  }
  const bool is_certificate = label == PEM_STRING_X509 || label == PEM_STRING_X509_OLD;
  const bool is_key = label.ends_with(PEM_STRING_PKCS8INF) && !label.starts_with("OPENSSH");
  if (!is_certificate && !is_key) return Status::ok();
  if (label == PEM_STRING_PKCS8 || std::strstr(block.headers, ",ENCRYPTED") != nullptr) {
    return {Code::kInvalid,
            "the key in " + path + " is protected by a passphrase; remove the passphrase with openssl pkey"};
  }
  const uint8_t* data = block.der;
  const long size = block.der_size;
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
  if (const int error = base::write_durably(descriptor, bytes); error != 0) return error;
  const int directory = base::open_file(std::filesystem::path(path).replace_filename("."), O_RDONLY);
  if (directory < 0) return 0;  // a directory may be writable and not readable
  const FileCloser closer{directory};
  return ::fsync(directory) == 0 || errno == EINVAL ? 0 : errno;
}

Status cannot_write(const std::string& path, int error) {
  const Code code = error == EEXIST ? Code::kBusy : error == ENOSPC ? Code::kFull : Code::kRefused;
  return {code, base::file_failure_text("write", path, error)};
}

// A container's secret is a read-only mount, on which chmod fails even for root.
std::string remedy_for_open_key(const std::string& path) {
  struct statvfs mount {};
  const bool is_read_only = ::statvfs(path.c_str(), &mount) == 0 && (mount.f_flag & ST_RDONLY) != 0;
  struct stat file {};
  const bool is_of_other_user =
      ::geteuid() != 0 && ::stat(path.c_str(), &file) == 0 && file.st_uid != ::geteuid();
  if (!is_read_only && !is_of_other_user) return "run chmod 640 " + base::shell_word(path);

  return std::string(is_read_only ? "it is mounted read-only" : "it belongs to another user") +
         ", so give it the mode 0440 and this program's group where it is provided: in Kubernetes with defaultMode and fsGroup, in "
         "Docker Swarm with the secret's mode and gid, or else at the original file; or name a private copy of it";
}

}  // namespace

Result<PemFile> parse_pem(const std::string& path, ByteView bytes) {
  const std::string_view text = as_text(bytes);
  DQLITE_TRY_VALUE(const size_t count, count_pem_blocks(path, text));
  PemFile file;
  if (count == 0) return file;

  const OpenSslScope scope;
  const Owned<BIO> source(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
  if (source == nullptr) return openssl_failure("read " + path);

  // The first flag wipes OpenSSL's copies of a key. The second one allows blanks at the end of a line.
  constexpr unsigned kFlags = PEM_FLAG_SECURE | PEM_FLAG_EAY_COMPATIBLE;
  for (size_t index = 0; index < count; index++) {
    PemBlock block;
    if (PEM_read_bio_ex(source.get(), &block.label, &block.headers, &block.der, &block.der_size, kFlags) != 1)
      return damaged_pem(path);
    DQLITE_TRY(add_block(path, block, file));
  }
  return file;
}

Result<PemFile> read_pem_file(const std::string& path, const std::string& advice) {
  FileText text;
  DQLITE_TRY(path == base::kKeyInVariable ? read_variable(text) : load_key_file(path, advice, text));
  Result<PemFile> file = parse_pem(path, text.bytes);
  if (file && !file->keys.empty() && (text.mode & S_IRWXO) != 0)
    return Status(Code::kRefused, "insecure permissions: every user of this machine can access " + path +
                                      "; " + remedy_for_open_key(path));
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
