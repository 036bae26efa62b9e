#include "extension/node/remembered_parameters.h"

#include <algorithm>
#include <string_view>
#include <vector>

#include "codec/base/log_queue.h"
#include "raft/log/checked_file.h"

namespace dqlite::extension {
namespace {

constexpr const char* kParametersFile = "parameters";
constexpr const char* kCheckedParametersFile = "settings";
constexpr uint32_t kCheckedParametersMagic = 0x74535144;  // "DQSt"

// Returns false at a line that is not `name=value`. A text that was emptied or cut off is malformed too, because the node
// would otherwise start without its encryption.
bool read_lines(const Bytes& bytes, std::map<std::string, std::string>& values) {
  std::string_view text(reinterpret_cast<const char*>(bytes.data()), bytes.size());
  values.clear();
  while (!text.empty()) {
    const size_t equals = text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_");
    const size_t end = text.find('\n');
    if (end == text.npos || equals == 0 || text[equals] != '=') return false;
    values.emplace(text.substr(0, equals), text.substr(equals + 1, end - equals - 1));
    text.remove_prefix(end + 1);
  }
  return !values[RememberedParameters::kTls].empty();
}

// Returns the valid copies, the newest first.
Result<std::vector<raft::CheckedContent>> read_checked_parameters(const std::string& node_directory) {
  auto copies = raft::read_mirrored(raft::posix_disk(), kCheckedParametersMagic,
                                    node_directory + "/" + kCheckedParametersFile);
  if (copies && copies->size() == 2 && copies->front().sequence < copies->back().sequence)
    std::ranges::reverse(*copies);
  return copies;
}

}  // namespace

Result<RememberedParameters> RememberedParameters::read(const std::string& node_directory) {
  RememberedParameters parameters;
  parameters.node_directory_ = node_directory;
  const std::string path = node_directory + "/" + kParametersFile;
  const Result<Bytes> text = base::read_whole_file(raft::posix_disk(), path);
  if (text.status().code() == Code::kFull) return text.status();
  const auto copies = read_checked_parameters(node_directory);
  if (!raft::is_file_damage(copies.status())) DQLITE_TRY(copies);
  if (text.status().code() == Code::kNotFound && copies && copies->empty()) {
    parameters.values_.emplace(kTls, kNoTls);
    return parameters;
  }
  const bool has_copy = copies && !copies->empty();
  const auto equals_text = [&](const raft::CheckedContent& copy) { return text && copy.body == *text; };
  parameters.needs_repair_ = !has_copy || std::ranges::count_if(*copies, equals_text) < 2;
  const bool text_counts = !has_copy || equals_text(copies->front()) ||
                           raft::was_run_by_older_version(raft::posix_disk(), node_directory);
  if (text_counts && text && read_lines(*text, parameters.values_)) return parameters;
  parameters.is_text_damaged_ = true;
  if (has_copy && read_lines(copies->front().body, parameters.values_)) return parameters;
  return Status(Code::kCorrupt,
                path +
                    " is corrupt or unreadable, and has no valid copy; delete it and the files settings* "
                    "next to it, then open the database with its full URI, including tls= and archive=");
}

void RememberedParameters::repair(raft::IdentityFile& identity) const {
  if (is_text_damaged_)
    base::queue_log(node_directory_ + "/" + kParametersFile +
                    " is missing, corrupt or stale; the node uses its checksummed copy");
  Status repaired = needs_repair_ ? store() : Status::ok();
  if (repaired) repaired = identity.mark_upgraded();
  if (!repaired) base::queue_log(repaired.in("cannot rewrite the remembered parameters").message());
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
  return is_changed_ ? store() : Status::ok();
}

Status RememberedParameters::store() const {
  std::string text;
  for (const auto& [name, value] : values_) text.append(name).append("=").append(value).append("\n");
  const Bytes body(text.begin(), text.end());
  const auto copies = read_checked_parameters(node_directory_);
  const uint64_t sequence = copies && !copies->empty() ? copies->front().sequence + 1 : 1;
  DQLITE_TRY(raft::replace_mirrored(raft::posix_disk(), node_directory_, kCheckedParametersFile,
                                    raft::encode_checked(kCheckedParametersMagic, sequence, body)));
  return base::replace_file(raft::posix_disk(), node_directory_, kParametersFile, body);
}

}  // namespace dqlite::extension
