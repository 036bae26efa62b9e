#include "extension/node/remembered_parameters.h"

#include <string_view>

#include "raft/log/checked_file.h"

namespace dqlite::extension {
namespace {

constexpr const char* kParametersFile = "parameters";

// Returns false at a line that is not `name=value`.
bool read_lines(std::string_view text, std::map<std::string, std::string>& values) {
  while (!text.empty()) {
    const size_t equals = text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_");
    const size_t end = text.find('\n');
    if (end == text.npos || equals == 0 || text[equals] != '=') return false;
    values.emplace(text.substr(0, equals), text.substr(equals + 1, end - equals - 1));
    text.remove_prefix(end + 1);
  }
  return true;
}

}  // namespace

// A file that was emptied or cut off counts as malformed, because the node would otherwise start without its encryption.
Result<RememberedParameters> RememberedParameters::read(const std::string& node_directory) {
  RememberedParameters parameters;
  parameters.node_directory_ = node_directory;
  const std::string path = node_directory + "/" + kParametersFile;
  const Result<Bytes> file = raft::read_whole_file(raft::posix_disk(), path);
  if (file.status().code() == Code::kNotFound) {
    parameters.values_.emplace(kTls, kNoTls);
    return parameters;
  }
  DQLITE_TRY(file);
  const std::string_view text(reinterpret_cast<const char*>(file->data()), file->size());
  if (read_lines(text, parameters.values_) && !parameters.value(kTls).empty()) return parameters;
  return Status(Code::kCorrupt,
                path + " is corrupt; delete it, then open the database with its full URI, including tls=");
}

std::string RememberedParameters::value(const std::string& name) const {
  const auto found = values_.find(name);
  return found == values_.end() ? "" : found->second;
}

void RememberedParameters::set(const std::string& name, const std::string& value) {
  if (this->value(name) == value) return;
  is_changed_ = true;
  values_.erase(name);
  if (!value.empty()) values_.emplace(name, value);
}

Status RememberedParameters::save() const {
  if (!is_changed_) return Status::ok();
  std::string text;
  for (const auto& [name, value] : values_) text.append(name).append("=").append(value).append("\n");
  return raft::replace_file(raft::posix_disk(), node_directory_, kParametersFile,
                            Bytes(text.begin(), text.end()));
}

}  // namespace dqlite::extension
