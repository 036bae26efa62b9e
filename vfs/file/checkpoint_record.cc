#include "vfs/file/checkpoint_record.h"

#include <algorithm>
#include <initializer_list>
#include <string_view>

#include "codec/base/io/node_names.h"
#include "codec/base/text/conversions.h"
#include "codec/checksum.h"
#include "codec/fields.h"
#include "codec/page.h"
#include "vfs/file/move_aside.h"

namespace dqlite::vfs {
namespace {

constexpr Magic kRecordMagic{"dqliteR1"};
constexpr Magic kSharedEntryMagic{"dqliteS1"};
constexpr Magic kEndMagic{"dqliteE1"};
constexpr Magic kMarkMagic{"dqliteM1"};
constexpr uint32_t kRecordVersion = 1;
constexpr size_t kBlockSize = 4096;
constexpr size_t kEndSize = kEndMagic.text.size() + 4 * 8 + 8;

Bytes with_checksum(Bytes block, uint64_t seed) {
  FieldWriter{block}(codec::checksum(block, seed));
  return block;
}

bool begins_with(ByteView bytes, ByteView block) {
  return bytes.size() >= block.size() && std::ranges::equal(bytes.first(block.size()), block);
}

Bytes encode_shared_entry(const CheckpointRecord& record, uint64_t entry) {
  return with_checksum(write_fields(kSharedEntryMagic, entry), record.index);
}

uint64_t decode_shared_entry(const CheckpointRecord& record, ByteView bytes) {
  uint64_t entry = 0;
  FieldReader{bytes}(kSharedEntryMagic, entry);
  return begins_with(bytes, encode_shared_entry(record, entry)) ? entry : UINT64_MAX;
}

Status damaged(const std::string& what) {
  return {Code::kCorrupt, what};
}

// Parses the name of a file of a database: "db-7.a" with the suffix ".a" gives 7.
std::optional<uint64_t> database_of(std::string_view name, std::string_view suffix) {
  constexpr std::string_view kPrefix = base::kDatabasePrefix;
  if (!name.starts_with(kPrefix) || !name.ends_with(suffix)) return std::nullopt;
  return base::whole_number(name.substr(kPrefix.size(), name.size() - kPrefix.size() - suffix.size()));
}

// Returns the databases that have a file with one of these suffixes, ascending.
Result<std::vector<uint64_t>> databases_with(Files& files, const std::string& node_directory,
                                             std::initializer_list<std::string_view> suffixes) {
  DQLITE_TRY_VALUE(auto names, files.list(node_directory));
  std::vector<uint64_t> ids;
  for (const std::string& name : names) {
    for (const std::string_view suffix : suffixes) {
      if (auto id = database_of(name, suffix)) ids.push_back(*id);
    }
  }
  std::sort(ids.begin(), ids.end());
  ids.erase(std::unique(ids.begin(), ids.end()), ids.end());
  return ids;
}

}  // namespace

Bytes encode_record(const CheckpointRecord& record) {
  Bytes block = with_checksum(write_fields(kRecordMagic, write_fields(kRecordVersion, record)), 0);
  if (record.shared_entry == UINT64_MAX) return block;

  const Bytes shared = encode_shared_entry(record, record.shared_entry);
  if (block.size() + shared.size() <= kBlockSize) block.insert(block.end(), shared.begin(), shared.end());
  return block;
}

Result<CheckpointRecord> decode_record(ByteView bytes) {
  FieldReader frame(bytes);
  frame(kRecordMagic);
  if (!frame.is_valid()) return damaged("it does not begin with \"dqliteR1\"");
  ByteView body = frame.blob();
  size_t summed = frame.position();
  uint64_t expected = frame.u64();
  if (frame.failed()) {
    return damaged("it is truncated after " + std::to_string(bytes.size()) + " bytes");
  }
  uint64_t found = codec::checksum(bytes.first(summed));
  if (found != expected) {
    return damaged("its checksum is " + std::to_string(found) + ", expected " + std::to_string(expected));
  }
  FieldReader reader(body);
  uint32_t version = reader.u32();
  if (version != kRecordVersion) {
    return Status(Code::kUnsupported,
                  formatted("unsupported format version {} (this build supports version {}); upgrade dqlite",
                            version, kRecordVersion));
  }
  CheckpointRecord record;
  reader(record);
  if (!reader.finished() || record.name.empty() || !codec::is_page_size(record.page_size)) {
    return damaged("its checksum is correct, but its fields are invalid");
  }
  record.shared_entry = decode_shared_entry(record, bytes.subspan(frame.position()));
  return record;
}

Bytes encode_end(const CheckpointRecord& record, const FileInfo& info) {
  return with_checksum(write_fields(kEndMagic, info.device, info.inode, info.size_bytes, info.changed_ns),
                       record.checksum);
}

std::optional<FileInfo> decode_end(const CheckpointRecord& record, ByteView bytes) {
  FileInfo info;
  FieldReader{bytes}(kEndMagic, info.device, info.inode, info.size_bytes, info.changed_ns);
  return begins_with(bytes, encode_end(record, info)) ? std::optional(info) : std::nullopt;
}

Bytes encode_repair_mark(const CheckpointRecord& record) {
  return with_checksum(write_fields(kMarkMagic), record.checksum);
}

bool is_repair_mark(const CheckpointRecord& record, ByteView bytes) {
  return begins_with(bytes, encode_repair_mark(record));
}

RecordStore::RecordStore(Files& files, std::string node_directory, uint64_t database)
    : files_(files),
      node_directory_(std::move(node_directory)),
      database_(database),
      stem_(node_directory_ + "/" + base::kDatabasePrefix + std::to_string(database)) {}

Result<std::vector<uint64_t>> RecordStore::list(Files& files, const std::string& node_directory) {
  return databases_with(files, node_directory, {suffix_of(RecordSlot::kA), suffix_of(RecordSlot::kB)});
}

Result<std::vector<uint64_t>> RecordStore::list_traces(Files& files, const std::string& node_directory) {
  return databases_with(files, node_directory,
                        {suffix_of(RecordSlot::kA), suffix_of(RecordSlot::kB), kSumsSuffix});
}

Result<std::vector<uint64_t>> RecordStore::list_dropped(Files& files, const std::string& node_directory) {
  return databases_with(files, node_directory, {kDroppedSuffix});
}

Result<FoundRecords> RecordStore::load() {
  FoundRecords found;
  for (RecordSlot slot : {RecordSlot::kA, RecordSlot::kB}) DQLITE_TRY(load_slot(slot, found));
  if (found.whole.size() == 2 && found.whole[0].record.index > found.whole[1].record.index) {
    std::swap(found.whole[0], found.whole[1]);
  }
  return found;
}

Status RecordStore::load_slot(RecordSlot slot, FoundRecords& found) {
  auto file = files_.open(path(slot), false);
  if (file.status().code() == Code::kNotFound) return Status::ok();
  Bytes bytes(kBlockSize + kEndSize);
  const Result<size_t> size = file ? (*file)->read(0, bytes) : file.status();
  if (size.status().code() == Code::kFull) return size.status();
  if (!size) {
    found.damage = size.status().in("a checkpoint record is unreadable").message();
    return Status::ok();
  }
  bytes.resize(*size);
  auto record = decode_record(ByteView(bytes).first(std::min(bytes.size(), kBlockSize)));
  if (!record) {
    if (record.status().code() == Code::kUnsupported)
      return record.status().in("cannot read the checkpoint record " + path(slot));
    // A record gets its name when it is complete and synced, so this is damage and no torn write.
    found.damage = record.status().in("the checkpoint record " + path(slot) + " is corrupt").message();
    return Status::ok();
  }
  if (record->database != database_) {
    found.damage = "the checkpoint record " + path(slot) + " belongs to another database, with ID " +
                   std::to_string(record->database);
    return Status::ok();
  }
  StoredRecord stored;
  stored.record = std::move(*record);
  stored.slot = slot;
  if (bytes.size() > kBlockSize) {
    const ByteView second = ByteView(bytes).subspan(kBlockSize);
    stored.end = decode_end(stored.record, second);
    stored.is_in_repair = is_repair_mark(stored.record, second);
  }
  found.whole.push_back(std::move(stored));
  return Status::ok();
}

Status RecordStore::write(RecordSlot slot, const CheckpointRecord& record) {
  Bytes bytes = encode_record(record);
  if (bytes.size() > kBlockSize) {
    return {
        Code::kInvalid,
        formatted(
            "the name of database {} is too long: it has {} bytes, and a checkpoint record has room for {}",
            database_, record.name.size(), kBlockSize - (bytes.size() - record.name.size()))};
  }
  const std::string name = base::kDatabasePrefix + std::to_string(database_);
  return base::replace_file(files_, node_directory_, name + suffix_of(slot), bytes, name + ".new");
}

Status RecordStore::write_end(RecordSlot slot, const CheckpointRecord& record, const FileInfo& info) {
  DQLITE_TRY_VALUE(auto file, files_.open(path(slot), false));
  return file->write(kBlockSize, encode_end(record, info));
}

Status RecordStore::mark_repair(RecordSlot slot, const CheckpointRecord& record) {
  DQLITE_TRY_VALUE(auto file, files_.open(path(slot), false));
  Status status = file->write(kBlockSize, encode_repair_mark(record));
  return status ? file->sync() : status;
}

Status RecordStore::remove(RecordSlot slot) {
  return free_name(files_, path(slot));
}

Status RecordStore::remove_all() {
  for (const std::string& each : {path(RecordSlot::kA), path(RecordSlot::kB), stem_ + ".new", sums_path(),
                                  copy_path(), copy_path() + ".new"}) {
    DQLITE_TRY(free_name(files_, each));
  }
  DQLITE_TRY(files_.sync_directory(node_directory_));
  return files_.remove(dropped_path());
}

}  // namespace dqlite::vfs
