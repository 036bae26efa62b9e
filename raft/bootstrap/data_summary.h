// The existing files of a new machine, as it tells them to the other machines of its list, and their comparison
// (raft/bootstrap/founding.h). Pure; a summary is immutable, so any thread may use it.
//
// A checksum takes a read of the whole file. So a machine computes one only for a name that another machine has, too.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "codec/bytes.h"

namespace dqlite::raft {

struct SummarizedFile {
  std::string name;
  // False if the file only lies in the node's directory, and may be meant to stay plain.
  bool is_selected = true;
  uint64_t checksum = 0;    // 0: not computed
  uint64_t size_bytes = 0;  // only for messages
  static void fields(auto& m, auto& each) { each(m.name, m.is_selected, m.checksum, m.size_bytes); }
};

// What the programs and the options of a machine ask for.
struct DataRequests {
  std::vector<std::string> opened{};  // the names that programs have opened, with or without a file
  bool imports_all = false;
  bool restores = false;
  bool operator==(const DataRequests&) const = default;
  static void fields(auto& m, auto& each) { each(m.opened, m.imports_all, m.restores); }
};

class DataSummary;
using SharedSummary = std::shared_ptr<const DataSummary>;

class DataSummary {
 public:
  // Room for about 50,000 files. A summary must arrive within the time-out of a probe.
  static constexpr size_t kMaxBytes = 2 << 20;
  // Values in the place of a digest: from a node that is silent or has no list, and from a node that has no summary yet.
  static constexpr uint64_t kAbsent = 0;
  static constexpr uint64_t kUnknown = 1;

  // Leaves out the files that exceed kMaxBytes, the unselected ones first.
  static SharedSummary of(std::vector<SummarizedFile> files, DataRequests requests = {});
  // Returns null if the bytes are malformed.
  static SharedSummary decode(const SharedBytes& bytes);

  [[nodiscard]] const std::vector<SummarizedFile>& files() const { return files_; }
  [[nodiscard]] bool has_selected() const { return !files_.empty() && files_.front().is_selected; }
  [[nodiscard]] const DataRequests& requests() const { return requests_; }
  [[nodiscard]] bool has_data() const { return !files_.empty() || requests_.restores; }
  // True if files were left out.
  [[nodiscard]] bool is_partial() const { return is_partial_; }
  // u8 `is_partial`, the files, and the requests.
  [[nodiscard]] const SharedBytes& bytes() const { return bytes_; }
  // Covers everything but the sizes, so that a growing file does not delay the founding.
  [[nodiscard]] uint64_t digest() const { return digest_; }

 private:
  void compute_digest();

  std::vector<SummarizedFile> files_;  // the selected ones first
  DataRequests requests_;
  bool is_partial_ = false;
  SharedBytes bytes_;
  uint64_t digest_ = kUnknown;
};

struct MachineData {
  uint64_t instance = 0;
  std::string address;
  SharedSummary summary;
  bool is_chosen = false;  // true if a user prefers its files
  bool operator==(const MachineData&) const = default;
};

struct DataComparison {
  std::set<std::string> shared_names;  // on several machines, and selected on at least one
  std::string unfinished;              // the address of a machine that lacks the checksum of such a name
  std::string conflict;                // says which machines have different files; empty if none do
  std::set<uint64_t> parties;          // the instances of those machines
  std::set<std::string> differing;     // the names of those files
  // Each name that several machines have is in one of these two.
  std::map<std::string, uint64_t> decided;  // the instance whose file is chosen, or equal to all others
  std::set<std::string> undecided;
};

DataComparison compare_data(const std::vector<MachineData>& machines);

}  // namespace dqlite::raft
