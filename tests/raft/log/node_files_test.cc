#include "raft/log/node_files.h"

#include "codec/base/log/log_queue.h"
#include "tests/raft/log/check.h"

using namespace dqlite;
using namespace dqlite::raft;

namespace {

enum class FileDamage : uint8_t {
  kEmptied,
  kTruncated,
  kZeroed,
  kFlipped,
  kOtherKind,
  kMalformed,
  kUnreadable
};
constexpr std::array kFileDamages{FileDamage::kEmptied,   FileDamage::kTruncated, FileDamage::kZeroed,
                                  FileDamage::kFlipped,   FileDamage::kOtherKind, FileDamage::kMalformed,
                                  FileDamage::kUnreadable};

class DiskWithForbiddenFile : public FaultDisk {
 public:
  Result<std::unique_ptr<File>> open(const std::string& path, bool is_new) override {
    if (path == forbidden) return Status(Code::kFull, "cannot open " + path + ": Permission denied");
    return FaultDisk::open(path, is_new);
  }
  std::string forbidden;
};

// A disk with one file of the table, whose body is kValue.
struct StoredNodeFile {
  static constexpr uint64_t kValue = 42;

  explicit StoredNodeFile(const NodeFile* kind) : file(*kind) {
    OK(disk.make_directory("d"));
    OK(write_node_file(disk, "d", file, write_fields(kValue)));
    base::take_log();
  }

  [[nodiscard]] std::string path(int copy) const { return "d/" + file.name_of_copy(copy); }
  Result<std::optional<uint64_t>> read() { return read_node_file<uint64_t>(disk, "d", file); }

  void damage(int copy, FileDamage kind) {
    switch (kind) {
      case FileDamage::kEmptied:
        return disk.resize(path(copy), 0);
      case FileDamage::kTruncated:
        return disk.resize(path(copy), 36);
      case FileDamage::kZeroed:
        return disk.put(path(copy), Bytes(2 * kCopyAlignment));
      case FileDamage::kFlipped:
        disk.flip_bit(path(copy), 33);
        return disk.flip_bit(path(copy), kCopyAlignment + 33);
      case FileDamage::kOtherKind:
        return disk.put(path(copy), encode_checked(file.magic + 1, 1, write_fields(kValue)));
      case FileDamage::kMalformed:
        return disk.put(path(copy), encode_checked(file.magic, 1, Bytes{1}));
      case FileDamage::kUnreadable:
        return disk.fail_reads(path(copy), 0, 1);
    }
  }

  // Checks that the file counts as missing, and returns the warning.
  std::string warning() {
    const auto value = read();
    OK(value.status());
    CHECK_FALSE(value->has_value());
    const std::vector<std::string> lines = base::take_log();
    LONGS_EQUAL(1, lines.size());
    return lines.front();
  }

  void check_error_is_not_damage(Code code, const char* words) {
    if (file.on_damage == NodeFile::OnDamage::kWarnAlways) {
      STRCMP_CONTAINS(words, warning().c_str());
      return;
    }
    FAILS(code, words, read().status());
  }

  const NodeFile& file;
  DiskWithForbiddenFile disk;
};

}  // namespace

TEST_GROUP(NodeFileTable){};

TEST(NodeFileTable, names_and_magics_never_change) {
  std::string found;
  for (const NodeFile* file : node_files::kAll) {
    const StoredNodeFile stored(file);
    for (const std::string& path : stored.disk.files()) found += path.substr(2) + " ";
    const Bytes bytes = stored.disk.content(stored.path(0));
    found += std::string(bytes.begin(), bytes.begin() + 4) + ", ";
  }
  STRCMP_EQUAL(
      "identity DLQI, state-0 state-1 DLQS, repairing repairing.copy DQRp, promised promised.copy DQPm, "
      "settings settings.copy DQSt, peers DLQP, installing DQIn, heard DLQH, departed departed.copy DQDp, "
      "levels DLQF, replicas DQRl, provisional DQPv, descent DQDs, first-files DQFf, "
      "reserved reserved.copy DQRv, former-end DQFe, ",
      found.c_str());
}

TEST(NodeFileTable, removed_file_is_missing_without_a_warning) {
  for (const NodeFile* file : node_files::kAll) {
    StoredNodeFile stored(file);
    CHECK(*stored.read() == StoredNodeFile::kValue);

    OK(remove_node_file(stored.disk, "d", *file));
    CHECK(stored.disk.files().empty());
    CHECK_FALSE(stored.read()->has_value());
    CHECK(base::take_log().empty());
  }
}

TEST(NodeFileTable, damage_is_reported_with_path_and_remedy) {
  const std::set<std::string> required{"identity", "state", "repairing", "promised", "settings", "reserved"};
  for (const NodeFile* file : node_files::kAll) {
    for (const FileDamage kind : kFileDamages) {
      StoredNodeFile stored(file);
      for (int copy = 0; copy < file->copy_count(); copy++) stored.damage(copy, kind);
      const uint64_t changes = stored.disk.calls();

      const std::string message =
          required.contains(file->name) ? stored.read().status().message() : stored.warning();
      STRCMP_CONTAINS(stored.path(0).c_str(), message.c_str());
      CHECK_TEXT(message.starts_with(file->loss) && message.ends_with(file->remedy), message.c_str());
      LONGS_EQUAL(changes, stored.disk.calls());
    }
  }
}

TEST(NodeFileTable, either_of_two_copies_is_enough) {
  for (const NodeFile* file : node_files::kAll) {
    if (file->copy_count() == 1) continue;
    for (const FileDamage kind : kFileDamages) {
      for (const int copy : {0, 1}) {
        StoredNodeFile stored(file);
        stored.damage(copy, kind);
        CHECK(*stored.read() == StoredNodeFile::kValue);
      }
    }
  }
}

TEST(NodeFileTable, denied_permission_is_not_damage) {
  for (const NodeFile* file : node_files::kAll) {
    for (int copy = 0; copy < file->copy_count(); copy++) {
      StoredNodeFile stored(file);
      if (file->copy_count() == 2) stored.damage(1 - copy, FileDamage::kEmptied);
      stored.disk.forbidden = stored.path(copy);
      stored.check_error_is_not_damage(Code::kFull, "Permission denied");
    }
  }
}

TEST(NodeFileTable, newer_format_is_not_damage) {
  for (const NodeFile* file : node_files::kAll) {
    for (int copy = 0; copy < file->copy_count(); copy++) {
      StoredNodeFile stored(file);
      stored.disk.put(stored.path(copy), encode_checked(file->magic, 1, {}, file->newest_version + 1));
      stored.check_error_is_not_damage(Code::kUnsupported, "newer build");
    }
  }
}
