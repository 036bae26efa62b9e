#include "codec/base/system/proc_files.h"

#include <fcntl.h>

#include <algorithm>
#include <charconv>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"

namespace dqlite::base {
namespace {

// A node decides by these files, and must not decide differently while the process has no descriptor left.
constexpr ReadRules kProcRules{.uses_reserve = true};

// The kernel writes a blank or a backslash in the mount table as an octal escape, such as \040.
std::string unescape_mount_field(std::string_view field) {
  constexpr size_t kOctalDigits = 3;
  std::string text;
  for (size_t at = 0; at < field.size(); at++) {
    unsigned code = static_cast<unsigned char>(field[at]);
    if (field[at] == '\\' && at + kOctalDigits < field.size()) {
      std::from_chars(&field[at + 1], &field[at + 1] + kOctalDigits, code, 8);
      at += kOctalDigits;
    }
    text += static_cast<char>(code);
  }
  return text;
}

std::optional<uint64_t> mount_id_at(const std::string& path) {
  const int file = open_file(path, O_PATH | O_NOFOLLOW);
  if (file < 0) return std::nullopt;

  const std::optional<uint64_t> id = close_unless_owned(file, [file] { return mount_id_of(file); });
  close_file(file);
  return id;
}

}  // namespace

std::string_view value_after(std::string_view text, std::string_view label) {
  while (!text.starts_with(label)) {
    const size_t line_end = text.find('\n');
    if (line_end == std::string_view::npos) return "";
    text.remove_prefix(line_end + 1);
  }

  text.remove_prefix(std::min(text.find_first_not_of(" \t", label.size()), text.size()));
  return text.substr(0, text.find('\n'));
}

std::optional<uint64_t> number_after(std::string_view text, std::string_view label, int radix) {
  const std::string_view value = value_after(text, label);
  uint64_t number = 0;
  if (std::from_chars(value.data(), value.data() + value.size(), number, radix).ec != std::errc())
    return std::nullopt;
  return number;
}

std::vector<std::string> process_stat_fields(const std::string& pid) {
  const std::string text = read_text_file("/proc/" + pid + "/stat", kProcRules).value_or("");

  // The name is in parentheses, and may itself contain blanks and parentheses.
  return parts_of(text.substr(text.rfind(')') + 1), " \n");
}

// A line is such as "36 35 98:0 /source /target rw,noatime master:1 - ext4 /dev/root rw". The number of fields before the dash varies.
std::vector<MountEntry> read_mounts() {
  const std::string table = read_text_file("/proc/self/mountinfo", kProcRules).value_or("");
  std::vector<MountEntry> mounts;
  for (const std::string& line : parts_of(table, "\n")) {
    const std::vector<std::string> fields = parts_of(line, " ");
    const auto dash = std::ranges::find(fields, "-");
    if (dash - fields.begin() < 6 || fields.end() - dash < 2) continue;

    mounts.push_back({.path = unescape_mount_field(fields[4]),
                      .type = unescape_mount_field(dash[1]),
                      .id_and_device = fields[0] + " " + fields[2],
                      .is_read_only = fields[5].starts_with("ro")});
  }
  return mounts;
}

std::optional<uint64_t> mount_id_of(int descriptor) {
  const std::string path = "/proc/self/fdinfo/" + std::to_string(descriptor);
  return number_after(read_text_file(path, kProcRules).value_or(""), "mnt_id:");
}

bool is_mount_point(const std::string& path) {
  const std::optional<uint64_t> of_file = mount_id_at(path);
  if (!of_file) return false;

  const std::optional<uint64_t> of_directory = mount_id_at(split_path(path).directory + "/.");
  return of_directory && of_directory != of_file;
}

}  // namespace dqlite::base
