#include "raft/recovery/install_marker.h"

#include "raft/log/checked_file.h"

namespace dqlite::raft {

namespace {

constexpr uint32_t kMarkerMagic = 0x6e495144;  // "DQIn"
constexpr char kName[] = "installing";

}  // namespace

Status write_install_marker(Disk& disk, const std::string& directory, const LogStart& start) {
  const Bytes body = write_fields(start.last, start.configuration_index, encode(start.configuration));
  return base::replace_file(disk, directory, kName, encode_checked(kMarkerMagic, 1, body));
}

Result<std::optional<LogStart>> read_install_marker(Disk& disk, const std::string& directory) {
  const std::string path = directory + "/" + kName;
  DQLITE_TRY_VALUE(const std::optional<CheckedContent> content,
                   read_checked_if_exists(disk, kMarkerMagic, path));
  if (!content) return std::optional<LogStart>();
  LogStart start;
  Bytes encoded;
  const bool is_whole = read_fields(content->body, start.last, start.configuration_index, encoded);
  Result<Configuration> configuration = decode_configuration(encoded);
  if (!configuration) return configuration.status().in(path);
  if (!is_whole) return Status(Code::kCorrupt, path + ": malformed snapshot installation marker");
  start.configuration = std::move(*configuration);
  return std::optional<LogStart>(std::move(start));
}

Status remove_install_marker(Disk& disk, const std::string& directory) {
  return remove_file(disk, directory, kName);
}

Status finish_install(Disk& disk, const std::string& directory, Log& log, const LogStart& start) {
  Status reset = log.reset(start);
  return reset ? remove_install_marker(disk, directory) : reset;
}

}  // namespace dqlite::raft
