#include "extension/programs/files/tree/output_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/fields.h"
#include "extension/programs/common/descriptor.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {
namespace {

constexpr const char* kOutputsDirectory = "outputs";
// A list has at most two paths.
constexpr size_t kMaxOutputListBytes = 16384;

std::vector<std::string> own_output_files() {
  std::vector<std::string> paths;
  for (const int stream : {STDOUT_FILENO, STDERR_FILENO}) {
    struct stat info {};
    if (::fstat(stream, &info) != 0 || !S_ISREG(info.st_mode) || info.st_nlink == 0) continue;

    std::error_code error;
    const std::string path = std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(stream), error);
    if (!error) paths.push_back(path);
  }
  return paths;
}

std::vector<std::string> read_output_list(const std::string& path) {
  const base::FileContent list = base::read_small_file(
      path, {.most_bytes = kMaxOutputListBytes, .must_be_regular = true, .follows_link = false});
  std::vector<std::string> paths;
  if (list.error != 0 || !read_fields(list.bytes, paths)) return {};
  return paths;
}

}  // namespace

void record_output_files(const std::string& node_directory, const std::string& launcher) {
  const std::string directory = base::node_file_in(node_directory, kOutputsDirectory);
  const std::string path = directory + "/" + launcher;
  const std::vector<std::string> paths = own_output_files();

  // Between the deletion of a list and its creation, a running launcher could replace the files.
  if (paths == read_output_list(path)) return;

  // The node's user must not lead root's writes elsewhere with a link.
  const Result<Directory> node = Directory::open(base::node_directory_in(node_directory));
  FileInfo info{};
  if (!node.is_ok() || ::fstat(node->descriptor(), &info) != 0) return;

  base::make_directory(directory, info.st_mode & 07777, /*is_exact=*/true);
  const Result<Descriptor> lists = open_subdirectory(node->descriptor(), kOutputsDirectory, directory);
  if (!lists.is_ok()) return;

  ::unlinkat(lists->get(), launcher.c_str(), 0);
  if (paths.empty()) return;

  if (const Descriptor list(base::create_node_file_at(lists->get(), launcher, O_WRONLY)); list.is_open())
    (void)base::write_at(list.get(), 0, write_fields(paths));
}

std::vector<std::string> output_files(const std::string& node_directory) {
  const std::string prefix = base::node_file_in(node_directory, kOutputsDirectory) + "/";
  std::vector<std::string> paths;
  for (const std::string& name : base::names_in(prefix)) {
    for (std::string& path : read_output_list(prefix + name)) paths.push_back(std::move(path));
  }
  return paths;
}

}  // namespace dqlite::launcher::files
