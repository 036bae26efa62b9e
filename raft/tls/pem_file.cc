#include "raft/tls/pem_file.h"

#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string_view>

#include "codec/base/node_files.h"
#include "codec/base/posix_io.h"
#include "codec/bytes.h"

namespace dqlite::raft::tls {
namespace {

constexpr off_t kLongestFile = 1 << 20;

struct FileText {
  ~FileText() { OPENSSL_cleanse(bytes.data(), bytes.size()); }
  Bytes bytes;
  mode_t mode = 0;
};

struct PemBlock {
  ~PemBlock() {
    OPENSSL_free(name);
    OPENSSL_free(header);
    OPENSSL_clear_free(data, static_cast<size_t>(size));
  }
  char* name = nullptr;
  char* header = nullptr;
  uint8_t* data = nullptr;
  long size = 0;
};

struct FileCloser {
  ~FileCloser() { base::close_file(descriptor); }
  int descriptor;
};

Status cannot_read(const std::string& path, int error, const std::string& advice) {
  const std::string sentence = "cannot read " + path + ", tls= in the URI: " + std::strerror(error);
  if (error == ENOENT) return {Code::kNotFound, sentence + ". " + advice};
  if (error != EACCES) return {Code::kRefused, sentence};
  return {Code::kRefused, sentence + ". Give it to the user of this process, " + std::to_string(::geteuid())};
}

// O_NONBLOCK: the open of a named pipe would wait for a writer.
Status read_text(const std::string& path, const std::string& advice, FileText& text) {
  const int descriptor = base::open_file(path, O_RDONLY | O_NONBLOCK | O_NOCTTY);
  if (descriptor < 0) return cannot_read(path, errno, advice);
  const FileCloser closer{descriptor};
  struct stat found {};
  if (::fstat(descriptor, &found) != 0) return cannot_read(path, errno, advice);
  if (!S_ISREG(found.st_mode) || found.st_size > kLongestFile)
    return {Code::kInvalid, path + " is no file with keys or certificates: look at tls= in the URI"};
  text.mode = found.st_mode;
  text.bytes.resize(static_cast<size_t>(found.st_size));
  const base::Transferred read = base::read_at(descriptor, 0, text.bytes);
  if (read.error != 0) return cannot_read(path, read.error, advice);
  text.bytes.resize(read.bytes);
  return Status::ok();
}

Status damaged(const std::string& path) {
  return {Code::kInvalid, path + " is cut off or damaged: copy it again"};
}

// Decodes the block itself, since OpenSSL's readers ask for a pass phrase on the host's terminal.
Status add_block(const std::string& path, const PemBlock& block, PemFile& file) {
  const std::string_view name = block.name;
  const uint8_t* data = block.data;
  if (name == PEM_STRING_X509) {
    file.certificates.emplace_back(d2i_X509(nullptr, &data, block.size));
    return file.certificates.back() ? Status::ok() : damaged(path);
  }
  if (!name.ends_with(PEM_STRING_PKCS8INF) || name.starts_with("OPENSSH")) return Status::ok();
  if (name == PEM_STRING_PKCS8 || std::strstr(block.header, "ENCRYPTED") != nullptr) {
    return {Code::kInvalid, "the key in " + path + " needs a pass phrase: write it without, by openssl pkey"};
  }
  file.keys.emplace_back(d2i_AutoPrivateKey(nullptr, &data, block.size));
  return file.keys.back() ? Status::ok() : damaged(path);
}

Result<PemFile> parse_pem(const std::string& path, ByteView text) {
  PemFile file;
  if (text.empty()) return file;
  const OpenSslScope scope;
  const Owned<BIO> source(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
  if (!source) return openssl_failure("read " + path);
  while (true) {
    const ByteView rest = text.last(BIO_ctrl_pending(source.get()));
    PemBlock block;
    if (PEM_read_bio(source.get(), &block.name, &block.header, &block.data, &block.size) != 1) {
      const bool is_cut_in_first_line = !rest.empty() && rest.front() == '-';
      if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE || is_cut_in_first_line)
        return damaged(path);
      return file;
    }
    if (Status added = add_block(path, block, file); !added) return added;
  }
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
  return {code, "cannot write " + path + ": " + std::strerror(error)};
}

}  // namespace

Result<PemFile> read_pem_file(const std::string& path, const std::string& advice) {
  FileText text;
  if (Status read = read_text(path, advice, text); !read) return read;
  Result<PemFile> file = parse_pem(path, text.bytes);
  if (file && !file->keys.empty() && (text.mode & S_IRWXO) != 0)
    return Status(Code::kRefused, "every user of this machine may read " + path + ": chmod 640 " + path);
  return file;
}

// The file is not made by base::create_file, which would give root's key to the owner of the directory.
Status write_pem_file(const std::string& path, const PemFile& content) {
  FileText text;
  if (Status encoded = encode_pem(content, text); !encoded) return encoded;
  const int descriptor = ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
  if (descriptor < 0) return cannot_write(path, errno);
  const FileCloser closer{descriptor};
  const int error = fill_durably(descriptor, path, text.bytes);
  if (error == 0) return Status::ok();
  ::unlink(path.c_str());
  return cannot_write(path, error);
}

}  // namespace dqlite::raft::tls
