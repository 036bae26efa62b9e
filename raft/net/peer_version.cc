#include "raft/net/peer_version.h"

#include <cstring>

namespace dqlite::raft::net {
namespace {

bool is_too_old(const std::string& release, uint32_t feature_level) {
  if (release.empty()) return feature_level < kOldestPeerFeatureLevel;
  return is_before_previous_release(release);
}

}  // namespace

bool is_before_previous_release(const std::string& release) {
  return ::strverscmp(release.c_str(), kOldestPeerRelease) < 0;
}

bool waits_for_older_leases(const std::string& release) {
  return ::strverscmp(release.c_str(), "0.40.0") >= 0;
}

Status check_peer_version(const std::string& name, const std::string& release, uint32_t feature_level) {
  if (!is_too_old(release, feature_level)) return Status::ok();

  const std::string oldest = kOldestPeerRelease;
  const std::string version = release.empty() ? "a version before " + oldest : "version " + release;
  return {Code::kRefused,
          formatted(
              "dqlite version too old: {} runs {}{}{} first, or stop all machines and upgrade them together",
              name, version, ", which cannot share a cluster with version " DQLITE_VERSION "; upgrade it to ",
              oldest)};
}

}  // namespace dqlite::raft::net
