#include "codec/base/io/small_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>

#include "codec/base/io/node_files.h"
#include "codec/base/io/posix_io.h"

namespace dqlite::base {
namespace {

constexpr size_t kReadStepBytes = 4096;
constexpr size_t kLongestNoteBytes = 4096;

int open_by_rules(const std::string& path, const ReadRules& rules) {
  int flags = O_RDONLY | O_NOCTTY | O_CLOEXEC;
  if (!rules.follows_link) flags |= O_NOFOLLOW;
  if (!rules.may_wait || rules.must_be_regular) flags |= O_NONBLOCK;

  if (rules.uses_reserve) return open_file(path, flags);
  return open_descriptor([&] { return ::open(path.c_str(), flags); });
}

FileContent read_in_steps(int descriptor, size_t most_bytes, size_t step_bytes) {
  FileContent content;
  while (content.bytes.size() < most_bytes) {
    const size_t offset = content.bytes.size();
    const size_t wanted = std::min(step_bytes, most_bytes - offset);
    content.bytes.resize(offset + wanted);

    const Transferred read = read_at(descriptor, offset, std::span(content.bytes).subspan(offset));
    content.bytes.resize(offset + read.bytes);
    content.error = read.error;
    if (read.bytes < wanted) break;
  }
  return content;
}

FileContent read_by_rules(int descriptor, const ReadRules& rules) {
  if (!rules.must_be_regular) return read_in_steps(descriptor, rules.most_bytes, kReadStepBytes);

  struct stat found {};
  if (::fstat(descriptor, &found) != 0) return {.error = errno};
  const auto size = static_cast<uint64_t>(found.st_size);
  if (!S_ISREG(found.st_mode) || size > rules.most_bytes) return {.error = EFBIG};

  FileContent content = read_in_steps(descriptor, size, size);
  content.mode = found.st_mode;
  return content;
}

}  // namespace

FileContent read_small_file(const std::string& path, const ReadRules& rules) {
  const int descriptor = open_by_rules(path, rules);
  if (descriptor < 0) return {.error = errno};

  FileContent content = close_unless_owned(descriptor, [&] { return read_by_rules(descriptor, rules); });
  close_file(descriptor);
  return content;
}

std::optional<std::string> read_text_file(const std::string& path, const ReadRules& rules) {
  const FileContent content = read_small_file(path, rules);
  if (content.error == 0) return std::string(content.bytes.begin(), content.bytes.end());

  errno = content.error;
  return std::nullopt;
}

std::string read_note(const std::string& path) {
  constexpr ReadRules kRules{
      .most_bytes = kLongestNoteBytes, .follows_link = false, .may_wait = false, .uses_reserve = true};
  return read_text_file(path, kRules).value_or("");
}

int write_durably(int descriptor, std::span<const uint8_t> bytes) {
  if (const int error = write_at(descriptor, 0, bytes).error; error != 0) return error;
  return ::fsync(descriptor) == 0 ? 0 : errno;
}

int rename_or_discard(int write_error, int directory, const std::string& temporary, const std::string& name) {
  if (write_error == 0 && ::renameat(directory, temporary.c_str(), directory, name.c_str()) == 0) return 0;

  const int error = write_error != 0 ? write_error : errno;
  ::unlinkat(directory, temporary.c_str(), 0);
  return error;
}

}  // namespace dqlite::base
