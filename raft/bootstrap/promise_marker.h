// Promise of a node without a cluster to follow another node and to found nothing (raft/bootstrap/founding.h): the
// file `<node directory>/promised`. It means nothing once this node is a member.
//
// Body of the mirrored file (raft/log/checked_file.h), with a promise to instance 7 at db1:9001 as an example:
//   u64   instance of the other node   07 00 00 00 00 00 00 00
//   text  its address                  08 00 00 00 "db1:9001"
// Blocking: the reader thread, or the thread that opens the node.
#pragma once

#include <string>

#include "raft/bootstrap/founding.h"
#include "raft/log/disk.h"

namespace dqlite::raft {

Status write_promise_marker(Disk& disk, const std::string& directory, const FoundingPromise& promise);
// Returns instance 0 if there is no promise, and kCorrupt if the file cannot be read.
Result<FoundingPromise> read_promise_marker(Disk& disk, const std::string& directory);

}  // namespace dqlite::raft
