#include "extension/node/data_survey.h"

#include <algorithm>

#include "codec/base/log_queue.h"
#include "codec/base/random.h"
#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/file/file_header.h"
#include "vfs/sqlite/stock_recovery.h"

namespace dqlite::extension {

void DataSurvey::select(const std::string& name) {
  const MutexLock lock(mutex_);
  if (opened_.insert(name).second) summary_ = nullptr;
}

void DataSurvey::request_checksums(const std::set<std::string>& names) {
  const MutexLock lock(mutex_);
  if (requested_ != names) requested_ = names;
}

raft::SharedSummary DataSurvey::summary() {
  const MutexLock lock(mutex_);
  return summary_;
}

void DataSurvey::refresh() {
  using Scope = vfs::Selection::Scope;
  vfs::Selection selection = vfs::selection_of(directory_);
  size_t opened_count = 0;
  {
    const MutexLock lock(mutex_);
    selection.names.insert(opened_.begin(), opened_.end());
    opened_count = opened_.size();
  }

  const bool selects_all = selection.scope != Scope::kNames;
  if (!selects_all) selection.scope = Scope::kDirectory;
  std::vector<Status> failures;
  files_ = vfs::find_unreplicated_files(selection, is_recorded_, Deadline::max(), &failures,
                                        [this] { return is_cancelled_.load(); });
  if (is_cancelled_) return;
  // A lack of descriptors or memory passes, and must not look like a lack of data.
  if (std::ranges::count(failures, Code::kFull, &Status::code) != 0) return;

  std::vector<raft::SummarizedFile> summarized;
  summarized.reserve(files_.size());
  for (const vfs::UnreplicatedFile& file : files_) {
    const bool is_selected = selects_all || selection.names.contains(file.name);
    summarized.push_back({file.name, is_selected, known_checksum(file), file.size_bytes});
  }
  raft::SharedSummary summary = raft::DataSummary::of(std::move(summarized));

  const MutexLock lock(mutex_);
  const bool is_same = summary_ != nullptr && summary_->digest() == summary->digest();
  if (opened_count == opened_.size() && !is_same) summary_ = std::move(summary);
}

DataSurvey::FileVersion DataSurvey::version_of(const std::string& path) {
  FileVersion version;
  if (const auto file = vfs::posix_files().path_info(path); file.is_ok()) version.file = *file;
  if (const auto wal = vfs::posix_files().path_info(path + "-wal"); wal.is_ok()) version.wal = *wal;
  return version;
}

uint64_t DataSurvey::known_checksum(const vfs::UnreplicatedFile& file) const {
  const auto known = checksums_.find(file.name);
  if (known == checksums_.end() || known->second.version != version_of(file.path)) return 0;
  return known->second.value;
}

bool DataSurvey::compute_checksums(bool may_call_sqlite) {
  std::set<std::string> requested;
  {
    const MutexLock lock(mutex_);
    requested = requested_;
  }

  bool has_computed = false;
  for (const vfs::UnreplicatedFile& file : files_) {
    if (is_cancelled_ || !requested.contains(file.name) || known_checksum(file) != 0) continue;
    if (may_call_sqlite) (void)vfs::recover_with_sqlite(file.path);  // `read_checksum` notices a failure

    const FileVersion version = version_of(file.path);
    Result<uint64_t> checksum = read_checksum(file.path);
    if (!checksum.is_ok() && !is_cancelled_) {
      // The file counts as different from all others, so that a user decides.
      base::queue_log(checksum.status().in("cannot compare " + file.path + " with other machines").message());
      checksum = base::random_number();
    }
    if (!checksum.is_ok()) continue;

    checksums_[file.name] = {version, std::max<uint64_t>(*checksum, 1)};
    has_computed = true;
  }
  return has_computed;
}

// Returns the checksum that the database would have in a cluster. Takes no lock, because a change during the read gives the file another version.
Result<uint64_t> DataSurvey::read_checksum(const std::string& path) const {
  DQLITE_TRY_VALUE(const bool is_incomplete, vfs::needs_recovery(path));
  if (is_incomplete)
    return Status(Code::kBusy, "it has a -wal or -journal; close other programs that use it");

  DQLITE_TRY_VALUE(const std::shared_ptr<vfs::DataFile> file, vfs::posix_files().open_database(path, false));
  DQLITE_TRY_VALUE(const vfs::FileHeader header, vfs::read_file_header(*file));
  if (!header.is_sqlite) return Status(Code::kCorrupt, "it is not a SQLite database");
  uint64_t page_count = header.file_size / header.page_size;
  if (header.page_count != 0) page_count = std::min<uint64_t>(page_count, header.page_count);

  uint64_t checksum = 0;
  Bytes page(header.page_size);
  for (uint64_t number = 1; number <= page_count; number++) {
    if (is_cancelled_) return Status::unexplained(Code::kRefused);
    DQLITE_TRY(file->read((number - 1) * page.size(), page));
    if (number == 1) codec::make_canonical_page1(page);
    checksum ^= codec::page_hash(static_cast<uint32_t>(number), page);
  }
  return checksum;
}

}  // namespace dqlite::extension
