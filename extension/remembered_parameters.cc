#include "extension/remembered_parameters.h"

#include <string_view>

#include "raft/log/checked_file.h"

namespace dqlite::extension {
namespace {

constexpr const char* kParametersFile = "parameters";

}  // namespace

// A file that was emptied or cut off counts as malformed: the node would go on without its encryption.
Result<RememberedParameters> read_remembered(const std::string& node_directory) {
  const std::string path = node_directory + "/" + kParametersFile;
  const Result<Bytes> file = raft::read_whole_file(raft::posix_disk(), path);
  if (file.status().code() == Code::kNotFound) return RememberedParameters();
  if (!file) return file.status();
  RememberedParameters parameters;
  std::string_view text(reinterpret_cast<const char*>(file->data()), file->size());
  do {
    const size_t equals = text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_");
    const size_t end = text.find('\n');
    if (end == text.npos || equals == 0 || text[equals] != '=') {
      return Status(Code::kCorrupt, path +
                                        " is damaged: delete it, and open the node with tls= in the URI if "
                                        "the cluster is encrypted");
    }
    parameters.emplace(text.substr(0, equals), text.substr(equals + 1, end - equals - 1));
    text.remove_prefix(end + 1);
  } while (!text.empty());
  return parameters;
}

Status write_remembered(const std::string& node_directory, const RememberedParameters& parameters) {
  std::string text;
  for (const auto& [name, value] : parameters) text.append(name).append("=").append(value).append("\n");
  return raft::replace_file(raft::posix_disk(), node_directory, kParametersFile,
                            Bytes(text.begin(), text.end()));
}

}  // namespace dqlite::extension
