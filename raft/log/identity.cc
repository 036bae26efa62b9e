#include "raft/log/identity.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>

#include "codec/base/log_queue.h"
#include "codec/base/random.h"
#include "raft/log/checked_file.h"
#include "raft/log/segment.h"
#include "raft/log/state_file.h"

namespace dqlite::raft {

void fields(Is<Identity> auto& m, auto& each) {
  each(m.instance, m.node_id, m.cluster_id, m.boot_counter, m.listen, m.join_target, m.timeout_ms, m.voters,
       m.standbys, m.grace_ms, m.failure_domain, m.weight, m.removed, m.former_clusters, m.forces_new_cluster,
       m.machine_id, m.device, m.inode);
}

namespace {

constexpr uint32_t kIdentityMagic = 0x49514C44;  // "DLQI"
constexpr uint32_t kPeersMagic = 0x50514C44;     // "DLQP"
constexpr const char* kIdentityName = "identity";
constexpr const char* kPeersName = "peers";
constexpr uint32_t kUpgradedFlag = 1;
// The term of a founder's first entry. Only a member stores a higher term.
constexpr Term kFoundingTerm = 1;

Status lost_identity(const Status& cause) {
  return {cause.code(),
          "the node's identity is unknown: " + cause.message() +
              "; restore that file from a recent copy of this node's directory, or " + kJoinAnew +
              ". If there is no other member, move only dqlite-node away; the database files, as of "
              "their last checkpoint, then become a new cluster"};
}

Result<Identity> decode_identity(ByteView bytes, const std::string& path) {
  Identity identity;
  if (!read_fields(bytes, identity)) {
    return Status(Code::kCorrupt, path + ": corrupt identity: the checksum is valid, but the length of " +
                                      std::to_string(bytes.size()) + " bytes is not");
  }
  return identity;
}

// Returns an empty string if the machine has no id.
std::string read_machine_id() {
  int descriptor = ::open("/etc/machine-id", O_RDONLY | O_CLOEXEC);
  if (descriptor < 0) return "";
  char text[64];
  ssize_t got = ::read(descriptor, text, sizeof(text));
  ::close(descriptor);
  std::string id(text, got > 0 ? static_cast<size_t>(got) : 0);
  return id.substr(0, id.find('\n'));
}

}  // namespace

std::string ClusterId::text() const {
  char digits[33];
  std::snprintf(digits, sizeof(digits), "%016llx%016llx", static_cast<unsigned long long>(high),
                static_cast<unsigned long long>(low));
  return digits;
}

int remembered_timeout_ms(Disk& disk, const std::string& directory) {
  const std::string path = directory + "/" + kIdentityName;
  const Result<CheckedContent> content = read_checked(disk, kIdentityMagic, path, kSupportedFeatureLevel);
  const Result<Identity> identity = content ? decode_identity(content->body, path) : content.status();
  return identity ? identity->timeout_ms : Identity().timeout_ms;
}

bool was_run_by_older_version(Disk& disk, const std::string& directory) {
  const Result<CheckedContent> content =
      read_checked(disk, kIdentityMagic, directory + "/" + kIdentityName, kSupportedFeatureLevel);
  return content && (content->flags & kUpgradedFlag) == 0;
}

Result<std::unique_ptr<IdentityFile>> IdentityFile::open(Disk& disk, const std::string& directory) {
  DQLITE_TRY(ensure_directory(disk, directory));
  std::unique_ptr<IdentityFile> file(new IdentityFile(disk, directory));
  DQLITE_TRY(file->lock_.take(directory));
  DQLITE_TRY(file->find_location());
  DQLITE_TRY_VALUE(bool exists, disk.exists(directory + "/" + kIdentityName));
  DQLITE_TRY(exists ? file->load() : file->create());
  DQLITE_TRY(file->load_peers());
  // The previous start may have been killed before this.
  DQLITE_TRY(disk.sync_directory(directory));
  DQLITE_TRY_VALUE(uint64_t nonce, base::random_number());
  Identity identity = file->identity_;
  identity.boot_nonce = nonce;
  identity.boot_counter++;
  DQLITE_TRY(file->save(identity));
  return file;
}

IdentityFile::~IdentityFile() = default;

Status IdentityFile::find_location() {
  struct stat found {};
  if (stat(directory_.c_str(), &found) != 0) {
    return {Code::kIo, "stat of " + directory_ + " failed: " + std::strerror(errno)};
  }
  machine_id_ = read_machine_id();
  device_ = found.st_dev;
  inode_ = found.st_ino;
  return Status::ok();
}

Status IdentityFile::load() {
  std::string path = directory_ + "/" + kIdentityName;
  const Result<Bytes> bytes = base::read_whole_file(disk_, path);
  const Result<CheckedContent> content =
      bytes ? decode_checked(kIdentityMagic, *bytes, path, kSupportedFeatureLevel) : bytes.status();
  if (is_file_damage(content.status())) return lost_identity(content.status());
  DQLITE_TRY(content);
  DQLITE_TRY_VALUE(Identity identity, decode_identity(content->body, path));
  // A node without an id would discard the Raft log, and found or join a cluster.
  if (identity.node_id == 0 && stored_term(disk_, directory_) > kFoundingTerm)
    return lost_identity({Code::kCorrupt, path + " dates from before the node became a member"});
  MutexLock writing_lock(writing_);
  identity_ = std::move(identity);
  feature_level_ = content->version;
  sequence_ = content->sequence;
  in_place_size_ = content->valid_copies == 2 ? bytes->size() : 0;
  flags_ = content->flags & kUpgradedFlag;
  was_copied_ = is_elsewhere(identity_);
  if (!was_copied_) identity_ = at_current_location();
  return Status::ok();
}

bool IdentityFile::is_elsewhere(const Identity& identity) const {
  return identity.inode != inode_ || (identity.belongs_to_nothing() && identity.machine_id != machine_id_);
}

// Creates an identity only in a directory without a past: a log or a vote whose identity was lost must not
// get a new one.
Status IdentityFile::create() {
  DQLITE_TRY_VALUE(std::vector<std::string> names, disk_.list(directory_));
  for (const std::string& name : names) {
    if (parse_segment_name(name) || name == "state-0" || name == "state-1") {
      return lost_identity({Code::kCorrupt, directory_ + " contains " + name + ", but the file '" +
                                                kIdentityName + "' is missing"});
    }
  }
  DQLITE_TRY_VALUE(uint64_t instance, base::random_number());
  MutexLock writing_lock(writing_);
  flags_ = kUpgradedFlag;
  identity_.instance = instance;
  identity_.machine_id = machine_id_;
  identity_.device = device_;
  identity_.inode = inode_;
  return Status::ok();
}

Status IdentityFile::save(const Identity& identity) {
  MutexLock writing_lock(writing_);
  DQLITE_TRY(store(identity, feature_level()));
  identity_ = identity;
  was_copied_ = was_copied_ && is_elsewhere(identity);
  return Status::ok();
}

Status IdentityFile::raise_feature_level(uint32_t level) {
  if (level <= feature_level()) return Status::ok();
  MutexLock writing_lock(writing_);
  return store(identity_, std::max(level, feature_level()));
}

Status IdentityFile::mark_upgraded() {
  MutexLock writing_lock(writing_);
  if (flags_ == kUpgradedFlag) return Status::ok();
  flags_ = kUpgradedFlag;
  return store(identity_, feature_level());
}

Status IdentityFile::store(const Identity& identity, uint32_t level) {
  Bytes bytes = encode_checked(kIdentityMagic, sequence_ + 1, write_fields(identity), level, flags_);
  Status status = bytes.size() == in_place_size_
                      ? rewrite_copies(disk_, directory_ + "/" + kIdentityName, bytes)
                      : base::replace_file(disk_, directory_, kIdentityName, bytes);
  if (!status) {
    in_place_size_ = 0;  // a copy may be torn: the next write must not touch the other one
    return status.in("saving the node's identity");
  }
  in_place_size_ = bytes.size();
  sequence_++;
  feature_level_ = level;
  return Status::ok();
}

Identity IdentityFile::at_current_location() const {
  Identity identity = identity_;
  identity.machine_id = machine_id_;
  identity.device = device_;
  identity.inode = inode_;
  return identity;
}

// --- peers ---

// A damaged file counts as empty, because the other members report the boot counters that they know.
Status IdentityFile::load_peers() {
  std::string path = directory_ + "/" + kPeersName;
  DQLITE_TRY_VALUE(bool exists, disk_.exists(path));
  if (!exists) return Status::ok();
  const Result<CheckedContent> content = read_checked(disk_, kPeersMagic, path);
  MutexLock writing_lock(writing_);
  if (content) {
    MutexLock lock(mutex_);
    codec::Reader reader(content->body);
    uint32_t count = reader.u32();
    for (uint32_t i = 0; i < count && !reader.failed(); i++) {
      uint64_t instance = reader.u64();
      peers_[instance] = reader.u64();
    }
    peers_sequence_ = content->sequence;
    if (reader.finished()) return Status::ok();
    peers_.clear();
  } else if (!is_file_damage(content.status())) {
    return content.status();
  }
  base::queue_log(path + " is corrupt or unreadable; its content is fetched from the other members");
  (void)store_peers({});  // after a failure, the next hello replaces the file
  return Status::ok();
}

Status IdentityFile::remember_peer(uint64_t instance, uint64_t boot_counter) {
  MutexLock writing_lock(writing_);
  std::map<uint64_t, uint64_t> peers;
  {
    MutexLock lock(mutex_);
    peers = peers_;
  }
  uint64_t& known = peers[instance];
  if (boot_counter <= known) return Status::ok();
  known = boot_counter;
  return store_peers(std::move(peers));
}

Status IdentityFile::forget_peers() {
  MutexLock writing_lock(writing_);
  return knows_peers() ? store_peers({}) : Status::ok();
}

Status IdentityFile::store_peers(std::map<uint64_t, uint64_t> peers) {
  Bytes body;
  codec::Writer writer(body);
  writer.u32(static_cast<uint32_t>(peers.size()));
  for (const auto& [peer, counter] : peers) {
    writer.u64(peer);
    writer.u64(counter);
  }
  Status status = base::replace_file(disk_, directory_, kPeersName,
                                     encode_checked(kPeersMagic, peers_sequence_ + 1, body));
  if (!status) return status.in("saving the boot counters of peers");
  peers_sequence_++;
  MutexLock lock(mutex_);
  peers_ = std::move(peers);
  return Status::ok();
}

uint64_t IdentityFile::peer_boot_counter(uint64_t instance) const {
  MutexLock lock(mutex_);
  auto found = peers_.find(instance);
  return found == peers_.end() ? 0 : found->second;
}

bool IdentityFile::knows_peers() const {
  MutexLock lock(mutex_);
  return !peers_.empty();
}

void IdentityFile::close_after_fork() {
  lock_.close_after_fork();
}

}  // namespace dqlite::raft
