#include "extension/node/start/restored_files.h"

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "codec/base/io/node_names.h"
#include "codec/base/log/check_evidence.h"
#include "codec/checksum.h"
#include "codec/command.h"
#include "codec/page.h"
#include "extension/node/start/start_inspection.h"
#include "raft/log/checked_file.h"
#include "vfs/replica/copy_installer.h"
#include "vfs/replica/database_set.h"
#include "vfs/replica/log_applier.h"

namespace dqlite::extension {
namespace {

constexpr const char* kRestoredPrefix = "restored-";

Status read_restored_page(vfs::DataFile& file, uint32_t number, std::span<uint8_t> out) {
  DQLITE_TRY_VALUE(const size_t got, file.read(uint64_t{number - 1} * out.size(), out));
  if (got != out.size()) return {Code::kCorrupt, "the file is truncated"};
  if (number == 1) codec::make_canonical_page1(out);
  return Status::ok();
}

}  // namespace

Result<RestoreRequest> read_unfinished_restore(const std::string& node_directory) {
  const Result<Bytes> bytes =
      base::read_whole_file(raft::posix_disk(), node_directory + "/" + base::kRestoringFile);
  if (bytes.status().code() == Code::kNotFound) return RestoreRequest();
  DQLITE_TRY(bytes);
  // An emptied file still shows that a download has begun.
  if (bytes->empty()) return RestoreRequest{"required"};

  const std::string text(bytes->begin(), bytes->end());
  const size_t end = text.find('\n');
  return RestoreRequest{text.substr(0, end), end == std::string::npos ? "" : text.substr(end + 1)};
}

Status remember_restore(const std::string& node_directory, const RestoreRequest& request) {
  const std::string text = request.from.empty() ? request.at : request.at + "\n" + request.from;
  return base::replace_file(raft::posix_disk(), node_directory, base::kRestoringFile, as_bytes(text));
}

bool is_file_of_restore(const std::string& name) {
  return name == base::kRestoringFile || name.starts_with(kRestoredPrefix);
}

std::string restored_path(const std::string& node_directory, uint64_t id) {
  return node_directory + "/" + kRestoredPrefix + std::to_string(id);
}

Result<std::vector<uint64_t>> hash_restored_pages(vfs::DataFile& file, const vfs::CheckpointRecord& record) {
  std::vector<uint64_t> hashes;
  Bytes page(record.page_size);
  while (hashes.size() < record.page_count) {
    const auto number = static_cast<uint32_t>(hashes.size() + 1);
    DQLITE_TRY(read_restored_page(file, number, page));
    hashes.push_back(codec::page_hash(number, page));
  }
  return hashes;
}

RestoredFiles::RestoredFiles(vfs::DatabaseSet& set, vfs::LogApplier& applier, vfs::Repairer& repairer)
    : set_(set),
      databases_(set.directory()),
      node_directory_(databases_.paths().node_directory),
      applier_(applier),
      repairer_(repairer) {}

Status RestoredFiles::recover(const raft::ClusterId& cluster) {
  if (!cluster.is_set()) return discard();

  raft::Disk& disk = raft::posix_disk();
  const Result<Bytes> listed =
      base::read_whole_file(disk, node_directory_ + "/" + kRestoredPrefix + cluster.text());
  if (listed.status().code() != Code::kNotFound) {
    Result<vfs::SnapshotHeader> header = listed ? vfs::decode_snapshot_header(*listed) : listed.status();
    if (!header) return header.status().in("cannot read the list of the restored databases");
    header_ = std::move(*header);
  }
  return install();
}

raft::Index RestoredFiles::reuse(Download download) {
  header_ = std::move(download.header);
  descent_ = download.descent;
  return header_.last.index;
}

std::vector<std::string> RestoredFiles::names() const {
  std::vector<std::string> names;
  for (const auto* records : {&header_.databases, &header_.missing}) {
    for (const vfs::CheckpointRecord& record : *records) names.push_back(record.name);
  }
  return names;
}

Result<raft::Index> RestoredFiles::download(archive::ObjectStore& objects,
                                            const archive::StartRequest& request,
                                            archive::ReplayOptions options) {
  const Status replayed = replay_all(objects, request, std::move(options));
  if (replayed) return header_.last.index;
  (void)discard();  // the next start repeats this
  return replayed;
}

// The databases get their IDs as archive/replay.h says.
Status RestoredFiles::replay_all(archive::ObjectStore& objects, const archive::StartRequest& request,
                                 archive::ReplayOptions options) {
  vfs::Files& files = databases_.files();
  std::map<std::string, std::string> paths;
  const archive::OpenImage open = [&](const std::string& name) -> Result<std::shared_ptr<vfs::DataFile>> {
    const auto [known, is_new] = paths.try_emplace(
        name, node_directory_ + "/" + kRestoredPrefix + "new-" + std::to_string(paths.size()));
    const std::string path = databases_.paths().directory + "/" + name;
    DQLITE_TRY(databases_.check_name(name));
    if (vfs::is_occupied(files, path)) {
      const StartFacts::File file = inspect_plain_file(databases_.paths().directory, name);
      return Status(Code::kRefused, file_prevents_restore(path, file));
    }
    return files.open(known->second, is_new);
  };
  options.open_image = open;
  options.scratch_directory = node_directory_;
  DQLITE_TRY_VALUE(const archive::Start start,
                   archive::start_from_archive(objects, request, std::move(options)));
  descent_ = start.descent;
  const std::vector<std::string> names = start.replay->names();
  const auto id_of = [&](const std::string& name) {
    return static_cast<uint64_t>(std::ranges::lower_bound(names, name) - names.begin() + 1);
  };
  const raft::EntryId first = archive::start_entry(names.size());
  header_ = {{first.index, first.term}, {}};
  for (const archive::DatabaseImage* image : start.replay->images()) {
    const uint64_t id = id_of(image->name());
    const Result<std::shared_ptr<vfs::DataFile>> file = open(image->name());
    DQLITE_TRY(file ? (*file)->sync() : file.status());
    DQLITE_TRY(files.rename_new(paths[image->name()], restored_path(node_directory_, id)));
    header_.databases.push_back({id, image->name(), image->page_size(), image->page_count(), first.index,
                                 first.term, image->checksum()});
  }
  for (const std::string& name : start.replay->missing())
    header_.missing.push_back(vfs::stub_record(id_of(name), name, vfs::kAnyPageSize));
  std::ranges::sort(header_.databases, {}, &vfs::CheckpointRecord::database);
  std::ranges::sort(header_.missing, {}, &vfs::CheckpointRecord::database);
  return files.sync_directory(node_directory_);
}

uint32_t RestoredFiles::feature_level() const {
  const auto has_subdirectory = [](const std::vector<vfs::CheckpointRecord>& records) {
    return std::ranges::any_of(records, codec::is_in_subdirectory, &vfs::CheckpointRecord::name);
  };
  return has_subdirectory(header_.databases) || has_subdirectory(header_.missing)
             ? raft::kFeatureLevelSubdirectories
             : raft::kFirstFeatureLevel;
}

Status RestoredFiles::prepare(const raft::ClusterId& cluster) {
  return base::replace_file(raft::posix_disk(), node_directory_, kRestoredPrefix + cluster.text(),
                            vfs::encode(header_));
}

// The last removal must be durable. Otherwise a start could look for a database that has been dropped since.
Status RestoredFiles::install() {
  for (const vfs::CheckpointRecord& record : header_.databases) {
    if (Status installed = install(record); !installed) {
      return {
          installed.code(),
          formatted(
              "cannot install the restored database {}: {}; the next start of this node continues with it",
              record.name, installed.message())};
    }
  }
  for (const vfs::CheckpointRecord& record : header_.missing) {
    const MutexLock applying(databases_.applying());
    if (databases_.lacks(record)) DQLITE_TRY(set_.add_missing(record, "it is missing from the archive"));
  }
  for (const vfs::CheckpointRecord& record : header_.databases) {
    const MutexLock applying(databases_.applying());
    DQLITE_TRY(DQLITE_CHECK_EVIDENCE(!databases_.lacks(record)));
  }
  if (!header_.databases.empty()) applier_.installed(header_.last);
  header_ = {};
  DQLITE_TRY(discard());
  return raft::remove_file(raft::posix_disk(), node_directory_, base::kRestoringFile);
}

// Renames the file if it can, and copies it if another process has the empty database open.
Status RestoredFiles::install(const vfs::CheckpointRecord& record) {
  const vfs::SharedDatabase known = databases_.find_id(record.database);
  if (known != nullptr && known->committed().mark.index >= record.index) return Status::ok();
  const std::string path = restored_path(node_directory_, record.database);
  if (record.page_count != 0) {
    DQLITE_TRY_VALUE(std::shared_ptr<vfs::DataFile> file, databases_.files().open(path, false));
    DQLITE_TRY_VALUE(std::vector<uint64_t> hashes, hash_restored_pages(*file, record));
    file.reset();
    Status renamed = vfs::CopyInstaller(set_, repairer_).install_file(record, path, std::move(hashes));
    if (renamed.code() != Code::kUnsupported) return renamed;
  }
  DQLITE_TRY_VALUE(const std::shared_ptr<vfs::DataFile> file, databases_.files().open(path, false));
  const Result<bool> copied =
      vfs::CopyInstaller(set_, repairer_).install(record, [&](uint32_t number, std::span<uint8_t> out) {
        return read_restored_page(*file, number, out);
      });
  return copied ? databases_.files().remove(path) : copied.status();
}

Status RestoredFiles::discard() {
  DQLITE_TRY_VALUE(const std::vector<std::string> names, databases_.files().list(node_directory_));
  for (const std::string& name : names) {
    if (!name.starts_with(kRestoredPrefix)) continue;
    DQLITE_TRY(databases_.files().remove(node_directory_ + "/" + name));
  }
  return Status::ok();
}

}  // namespace dqlite::extension
