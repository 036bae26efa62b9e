#include "raft/bootstrap/promise_marker.h"

#include "raft/log/checked_file.h"

namespace dqlite::raft {

namespace {

constexpr uint32_t kPromiseMagic = 0x6D505144;  // "DQPm"
constexpr char kPromiseName[] = "promised";

}  // namespace

Status write_promise_marker(Disk& disk, const std::string& directory, const FoundingPromise& promise) {
  const Bytes body = write_fields(promise.instance, promise.address);
  return replace_mirrored(disk, directory, kPromiseName, encode_checked(kPromiseMagic, 1, body));
}

Result<FoundingPromise> read_promise_marker(Disk& disk, const std::string& directory) {
  const std::string path = directory + "/" + kPromiseName;
  const Result<std::vector<CheckedContent>> contents = read_mirrored(disk, kPromiseMagic, path);
  if (!is_file_damage(contents.status())) DQLITE_TRY(contents);
  FoundingPromise promise;
  if (contents && contents->empty()) return promise;
  if (!contents || !read_fields(contents->front().body, promise.instance, promise.address) ||
      promise.instance == 0) {
    return Status(Code::kCorrupt,
                  path +
                      ": malformed bootstrap promise file; this node has no data yet, so empty its "
                      "directory and restart it");
  }
  return promise;
}

}  // namespace dqlite::raft
