#include "raft/bootstrap/promise_marker.h"

#include "raft/log/checked_file.h"

namespace dqlite::raft {

namespace {

constexpr uint32_t kPromiseMagic = 0x6D505144;  // "DQPm"
constexpr char kPromiseName[] = "promised";

}  // namespace

Status write_promise_marker(Disk& disk, const std::string& directory, const FoundingPromise& promise) {
  const Bytes body = write_fields(promise.instance, promise.address);
  return replace_file(disk, directory, kPromiseName, encode_checked(kPromiseMagic, 1, body));
}

Result<FoundingPromise> read_promise_marker(Disk& disk, const std::string& directory) {
  const std::string path = directory + "/" + kPromiseName;
  DQLITE_TRY_VALUE(const std::optional<CheckedContent> content,
                   read_checked_if_exists(disk, kPromiseMagic, path));
  if (!content) return FoundingPromise{};
  FoundingPromise promise;
  if (!read_fields(content->body, promise.instance, promise.address) || promise.instance == 0) {
    return Status(Code::kCorrupt,
                  path +
                      ": malformed bootstrap promise file; this node has no data yet, so empty its "
                      "directory and restart it");
  }
  return promise;
}

}  // namespace dqlite::raft
