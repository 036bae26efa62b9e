#include "raft/bootstrap/data_summary.h"

#include <algorithm>
#include <map>
#include <string_view>

#include "codec/base/text/lists.h"
#include "codec/checksum.h"
#include "codec/fields.h"

namespace dqlite::raft {
namespace {

constexpr size_t kMaxNamedConflicts = 3;

struct FileOnMachine {
  const MachineData* machine;
  const SummarizedFile* file;
};
using FilesOfName = std::vector<FileOnMachine>;

bool have_different_checksums(const FilesOfName& files) {
  std::set<uint64_t> checksums;
  for (const FileOnMachine& each : files) checksums.insert(each.file->checksum);
  checksums.erase(0);
  return checksums.size() > 1;
}

std::string describe_conflict(const FilesOfName& files) {
  std::string text;
  std::map<uint64_t, std::string> first_with;
  for (const auto& [machine, file] : files) {
    const auto [first, is_first] = first_with.try_emplace(file->checksum, machine->address);
    text += text.empty() ? file->name + " on " : " and on ";
    text += machine->address + " (" + std::to_string(file->size_bytes) + " bytes";
    text += is_first || file->checksum == 0 ? ")" : ", the same as on " + first->second + ")";
  }
  return text;
}

// Returns the machine whose file is to become the database, or null if that is still open.
const MachineData* find_decided(const FilesOfName& files) {
  bool are_equal = true;
  for (const auto& [machine, file] : files) {
    if (machine->is_chosen && file->checksum != 0) return machine;
    are_equal &= file->checksum != 0 && file->checksum == files.front().file->checksum;
  }
  return are_equal ? files.front().machine : nullptr;
}

// The files that a summary leaves out may have any name.
void add_partial_summaries(const std::vector<MachineData>& machines, DataComparison& result) {
  for (const MachineData& partial : machines) {
    if (!partial.summary->is_partial()) continue;

    for (const MachineData& other : machines) {
      if (&other == &partial || !other.summary->has_selected()) continue;
      result.parties.insert({partial.instance, other.instance});
      if (result.conflict.empty())
        result.conflict = partial.address + " has too many files to compare with those on " + other.address;
    }
  }
}

}  // namespace

SharedSummary DataSummary::of(std::vector<SummarizedFile> files, DataRequests requests) {
  auto summary = std::make_shared<DataSummary>();
  summary->requests_ = std::move(requests);
  std::stable_partition(files.begin(), files.end(), [](const auto& file) { return file.is_selected; });

  size_t size = write_fields(summary->is_partial_, summary->files_, summary->requests_).size();
  for (SummarizedFile& file : files) {
    size += write_fields(file).size();
    summary->is_partial_ = size > kMaxBytes;
    if (summary->is_partial_) break;
    summary->files_.push_back(std::move(file));
  }

  summary->bytes_ =
      std::make_shared<const Bytes>(write_fields(summary->is_partial_, summary->files_, summary->requests_));
  summary->compute_digest();
  return summary;
}

SharedSummary DataSummary::decode(const SharedBytes& bytes) {
  auto summary = std::make_shared<DataSummary>();
  if (bytes == nullptr || bytes->size() > kMaxBytes) return nullptr;
  if (!read_fields(*bytes, summary->is_partial_, summary->files_, summary->requests_)) return nullptr;

  summary->bytes_ = bytes;
  summary->compute_digest();
  return summary;
}

void DataSummary::compute_digest() {
  Bytes covered;
  FieldWriter writer(covered);
  writer(is_partial_, requests_);
  for (const SummarizedFile& file : files_) writer(file.name, file.is_selected, file.checksum);
  digest_ = std::max(codec::checksum(covered), kUnknown + 1);
}

DataComparison compare_data(const std::vector<MachineData>& machines) {
  DataComparison result;
  if (machines.size() < 2) return result;

  std::map<std::string_view, FilesOfName> by_name;
  for (const MachineData& machine : machines) {
    for (const SummarizedFile& file : machine.summary->files())
      by_name[file.name].push_back({&machine, &file});
  }

  const bool has_partial = std::ranges::any_of(machines, &DataSummary::is_partial, &MachineData::summary);
  const auto is_selected = [](const FileOnMachine& each) { return each.file->is_selected; };
  for (const auto& [name, files] : by_name) {
    if (files.size() < 2) continue;

    const MachineData* decided = find_decided(files);
    if (decided != nullptr && (decided->is_chosen || !has_partial)) {
      result.decided.emplace(name, decided->instance);
    } else {
      result.undecided.emplace(name);
    }

    if (std::ranges::none_of(files, is_selected)) continue;
    result.shared_names.emplace(name);

    const bool differ = have_different_checksums(files);
    for (const auto& [machine, file] : files) {
      if (file->checksum == 0) result.unfinished = machine->address;
      if (differ) result.parties.insert(machine->instance);
    }
    if (!differ) continue;

    if (result.differing.size() < kMaxNamedConflicts)
      base::append_item(result.conflict, describe_conflict(files));
    result.differing.emplace(name);
  }

  const size_t conflicts = result.differing.size();
  if (conflicts > kMaxNamedConflicts)
    result.conflict += ", and " + std::to_string(conflicts - kMaxNamedConflicts) + " more";
  add_partial_summaries(machines, result);
  return result;
}

}  // namespace dqlite::raft
