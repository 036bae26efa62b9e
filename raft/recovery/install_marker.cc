#include "raft/recovery/install_marker.h"

#include "raft/log/checked_file.h"

namespace dqlite::raft {

namespace {

constexpr uint32_t kMarkerMagic = 0x6e495144;  // "DQIn"
constexpr char kName[] = "installing";

}  // namespace

Status write_install_marker(Disk& disk, const std::string& directory, const LogStart& start) {
  Bytes body;
  codec::Writer writer(body);
  writer.u64(start.last.index);
  writer.u64(start.last.term);
  writer.u64(start.configuration_index);
  writer.blob(encode(start.configuration));
  return replace_file(disk, directory, kName, encode_checked(kMarkerMagic, 1, body));
}

Result<std::optional<LogStart>> read_install_marker(Disk& disk, const std::string& directory) {
  const std::string path = directory + "/" + kName;
  const Result<std::optional<CheckedContent>> content = read_checked_if_exists(disk, kMarkerMagic, path);
  if (!content) return content.status();
  if (!*content) return std::optional<LogStart>();
  codec::Reader reader((*content)->body);
  LogStart start;
  start.last.index = reader.u64();
  start.last.term = reader.u64();
  start.configuration_index = reader.u64();
  Result<Configuration> configuration = decode_configuration(reader.blob());
  if (!configuration) return configuration.status().in(path);
  if (!reader.finished())
    return Status(Code::kCorrupt, path + ": the note of a snapshot's install is malformed");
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
