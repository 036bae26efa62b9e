#include "raft/log/identity.h"

#include <sys/stat.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/file_error.h"
#include "codec/base/io/small_file.h"
#include "codec/base/random.h"
#include "raft/log/node_files.h"
#include "raft/log/segment.h"
#include "raft/log/state_file.h"

namespace dqlite::raft {

void fields(Is<Identity> auto& m, auto& each) {
  each(m.instance, m.node_id, m.cluster_id, m.boot_counter, m.listen, m.join_target, m.timeout_ms, m.voters,
       m.standbys, m.grace_ms, m.failure_domain, m.weight, m.removed, m.former_clusters, m.forces_new_cluster,
       m.machine_id, m.device, m.inode);
}

namespace {

constexpr uint32_t kUpgradedFlag = 1;
// The term of a founder's first entry. Only a member stores a higher term.
constexpr Term kFoundingTerm = 1;

struct PeerBoot {
  uint64_t instance = 0;
  uint64_t boot_counter = 0;
  static void fields(auto& m, auto& each) { each(m.instance, m.boot_counter); }
};

// Returns an empty string if the machine has no id.
std::string read_machine_id() {
  const std::string id = base::read_text_file("/etc/machine-id", {.most_bytes = 64}).value_or("");
  return id.substr(0, id.find('\n'));
}

}  // namespace

std::string ClusterId::text() const {
  return formatted("{:016x}{:016x}", high, low);
}

int remembered_timeout_ms(Disk& disk, const std::string& directory) {
  const Result<std::optional<Identity>> identity =
      read_node_file<Identity>(disk, directory, node_files::kIdentity);
  if (!identity) return Identity().timeout_ms;
  return identity->value_or(Identity()).default_timeout_ms();
}

bool was_run_by_older_version(Disk& disk, const std::string& directory) {
  const Result<CheckedContent> content = read_node_file_copy(disk, directory, node_files::kIdentity, 0);
  return content && (content->flags & kUpgradedFlag) == 0;
}

Result<std::unique_ptr<IdentityFile>> IdentityFile::open(Disk& disk, const std::string& directory) {
  DQLITE_TRY(ensure_directory(disk, directory));
  std::unique_ptr<IdentityFile> file(new IdentityFile(disk, directory));
  DQLITE_TRY(file->lock_.take(directory));
  DQLITE_TRY(file->find_location());
  DQLITE_TRY(file->load());
  DQLITE_TRY(file->load_peers(/*may_repair=*/true));
  // The previous start may have been killed before this.
  DQLITE_TRY(disk.sync_directory(directory));
  DQLITE_TRY_VALUE(uint64_t nonce, base::random_number());
  Identity identity = file->identity_;
  identity.boot_nonce = nonce;
  identity.boot_counter++;
  DQLITE_TRY(file->save(identity));
  return file;
}

Result<std::unique_ptr<const IdentityFile>> IdentityFile::inspect(Disk& disk, const std::string& directory) {
  std::unique_ptr<IdentityFile> file(new IdentityFile(disk, directory));
  DQLITE_TRY(file->find_location());
  DQLITE_TRY(file->load());
  (void)file->load_peers(/*may_repair=*/false);  // the start reports a failure
  return std::unique_ptr<const IdentityFile>(std::move(file));
}

IdentityFile::~IdentityFile() = default;

Status IdentityFile::find_location() {
  struct stat found {};
  if (stat(directory_.c_str(), &found) != 0) {
    return {Code::kIo, base::failed_call_text("stat", directory_, errno)};
  }
  machine_id_ = read_machine_id();
  device_ = found.st_dev;
  inode_ = found.st_ino;
  return Status::ok();
}

Status IdentityFile::load() {
  const NodeFile& file = node_files::kIdentity;
  DQLITE_TRY_VALUE(const std::vector<CheckedContent> copies,
                   read_node_file_copies(disk_, directory_, file, has_fields_of<Identity>(file)));
  if (copies.empty()) return create();

  const CheckedContent& content = copies.front();
  Identity identity;
  read_fields(content.body, identity);
  // A node without an id would discard the Raft log, and found or join a cluster.
  if (identity.node_id == 0 && stored_term(disk_, directory_) > kFoundingTerm)
    return file.damage(
        {Code::kCorrupt, directory_ + "/" + file.name + " dates from before the node became a member"});

  MutexLock writing_lock(writing_);
  identity_ = std::move(identity);
  feature_level_ = content.version;
  sequence_ = content.sequence;
  in_place_size_ = content.valid_copies == 2 ? content.file_bytes : 0;
  flags_ = content.flags & kUpgradedFlag;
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
    if (parse_segment_name(name) || name == node_files::kState.name_of_copy(0) ||
        name == node_files::kState.name_of_copy(1)) {
      return node_files::kIdentity.damage(
          {Code::kCorrupt, directory_ + " contains " + name + ", but the file 'identity' is missing"});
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
  const NodeFile& file = node_files::kIdentity;
  Bytes bytes = encode_checked(file.magic, sequence_ + 1, write_fields(identity), level, flags_);
  Status status = bytes.size() == in_place_size_ ? rewrite_copies(disk_, directory_ + "/" + file.name, bytes)
                                                 : base::replace_file(disk_, directory_, file.name, bytes);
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

Status IdentityFile::load_peers(bool may_repair) {
  const NodeFile& file = node_files::kPeers;
  DQLITE_TRY_VALUE(const bool exists, disk_.exists(directory_ + "/" + file.name));
  if (!exists) return Status::ok();
  DQLITE_TRY_VALUE(
      const std::vector<CheckedContent> copies,
      read_node_file_copies(disk_, directory_, file, has_fields_of<std::vector<PeerBoot>>(file)));

  MutexLock writing_lock(writing_);
  if (copies.empty()) {
    if (may_repair) (void)store_peers({});  // after a failure, the next hello replaces the damaged file
    return Status::ok();
  }

  std::vector<PeerBoot> boots;
  read_fields(copies.front().body, boots);
  peers_sequence_ = copies.front().sequence;
  MutexLock lock(mutex_);
  for (const PeerBoot& boot : boots) peers_[boot.instance] = boot.boot_counter;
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
  std::vector<PeerBoot> boots;
  boots.reserve(peers.size());
  for (const auto& [instance, boot_counter] : peers) boots.push_back({instance, boot_counter});

  const Status status =
      write_node_file(disk_, directory_, node_files::kPeers, write_fields(boots), peers_sequence_ + 1);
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
