#include "extension/node/import/data_survey.h"

#include <algorithm>
#include <utility>

#include "codec/file_store.h"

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
  if (requested_ != names) requested_ = names;
}

raft::SharedSummary DataSurvey::summary() {
  const MutexLock lock(mutex_);
  return summary_;
}

std::string DataSurvey::unreadable_directory() {
  const MutexLock lock(mutex_);
  return unreadable_directory_;
}

raft::DataRequests DataSurvey::present_requests() const {
  return {.opened = {opened_.begin(), opened_.end()}, .imports_all = imports_all_, .restores = restores_};
}

bool DataSurvey::has_selected_files() {
  // A longer search of a large directory could make the founding or the join time out.
  constexpr std::chrono::seconds kSearchTime{1};

  vfs::Selection selection = vfs::selection_of(directory_);
  {
    const MutexLock lock(mutex_);
    selection.names.insert(opened_.begin(), opened_.end());
  }
  return !vfs::find_unreplicated_files(selection, codec::is_file_store, Clock::now() + kSearchTime).empty();
}

void DataSurvey::refresh() {
  using Scope = vfs::Selection::Scope;
  vfs::Selection selection = vfs::selection_of(directory_);
  raft::DataRequests requests;
  {
    const MutexLock lock(mutex_);
    requests = present_requests();
  }
  selection.names.insert(requests.opened.begin(), requests.opened.end());

  const bool selects_all = selection.scope != Scope::kNames;
  if (!selects_all) selection.scope = Scope::kDirectory;
  std::vector<Status> failures;
  files_ = vfs::find_unreplicated_files(selection, is_recorded_, Deadline::max(), &failures,
                                        [this] { return is_cancelled_.load(); });
  if (is_cancelled_) return;
  // A lack of descriptors or memory passes, and must not look like a lack of data.
  if (std::ranges::contains(failures, Code::kFull, &Status::code)) return;

  std::vector<raft::SummarizedFile> summarized;
  summarized.reserve(files_.size());
  for (const vfs::UnreplicatedFile& file : files_) {
    const bool is_selected = selects_all || selection.names.contains(file.name);
    summarized.push_back({file.name, is_selected, checksums_.known(file.path), file.size_bytes});
  }
  raft::SharedSummary summary = raft::DataSummary::of(std::move(summarized), requests);
  const auto unreadable = std::ranges::find(failures, Reason::kUnreadableDirectory, &Status::reason);

  const MutexLock lock(mutex_);
  unreadable_directory_ = unreadable == failures.end() ? "" : unreadable->message();
  const bool is_same = summary_ != nullptr && summary_->digest() == summary->digest();
  if (requests == present_requests() && !is_same) summary_ = std::move(summary);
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
