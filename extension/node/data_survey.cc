#include "extension/node/data_survey.h"

#include <algorithm>
#include <utility>

namespace dqlite::extension {

void DataSurvey::select(const std::string& name) {
  const MutexLock lock(mutex_);
  if (opened_.insert(name).second) summary_ = nullptr;
}

void DataSurvey::set_restores(bool restores) {
  const MutexLock lock(mutex_);
  if (std::exchange(restores_, restores) != restores) summary_ = nullptr;
}

void DataSurvey::request_checksums(const std::set<std::string>& names) {
  const MutexLock lock(mutex_);
  if (requested_.empty() && !names.empty()) summary_ = nullptr;  // it lacks the opened names
  if (requested_ != names) requested_ = names;
}

raft::SharedSummary DataSurvey::summary() {
  const MutexLock lock(mutex_);
  return summary_;
}

// The names matter only if files are compared. Otherwise a version that takes them for files would expect another founder.
std::set<std::string> DataSurvey::opened_to_report() const {
  std::set<std::string> names;
  if (restores_) names.insert(raft::DataSummary::kArchive);
  if (requested_.empty()) return names;

  if (imports_all_) names.insert(raft::DataSummary::kEveryName);
  names.insert(opened_.begin(), opened_.end());
  return names;
}

void DataSurvey::refresh() {
  using Scope = vfs::Selection::Scope;
  vfs::Selection selection = vfs::selection_of(directory_);
  size_t opened_count = 0;
  std::set<std::string> opened;
  {
    const MutexLock lock(mutex_);
    selection.names.insert(opened_.begin(), opened_.end());
    opened_count = opened_.size();
    opened = opened_to_report();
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
    summarized.push_back({file.name, is_selected, checksums_.known(file.path), file.size_bytes});
  }
  raft::SharedSummary summary = raft::DataSummary::of(std::move(summarized), opened);

  const MutexLock lock(mutex_);
  const bool is_same = summary_ != nullptr && summary_->digest() == summary->digest();
  if (opened_count == opened_.size() && opened == opened_to_report() && !is_same)
    summary_ = std::move(summary);
}

bool DataSurvey::compute_checksums(bool may_call_sqlite) {
  std::set<std::string> requested;
  {
    const MutexLock lock(mutex_);
    requested = requested_;
  }

  bool has_computed = false;
  for (const vfs::UnreplicatedFile& file : files_) {
    if (!requested.contains(file.name)) continue;
    has_computed |= checksums_.compute(file.path, may_call_sqlite, [this] { return is_cancelled_.load(); });
  }
  return has_computed;
}

}  // namespace dqlite::extension
