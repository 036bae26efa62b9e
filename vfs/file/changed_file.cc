#include "vfs/file/changed_file.h"

#include "codec/page.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/file/file_header.h"

namespace dqlite::vfs {

Result<std::vector<KnownFile>> known_files(Files& files, const std::string& directory,
                                           const std::string& node_directory) {
  DQLITE_TRY_VALUE(const std::vector<uint64_t> ids, RecordStore::list(files, node_directory));
  std::vector<KnownFile> known;
  for (const uint64_t id : ids) {
    DQLITE_TRY_VALUE(const FoundRecords records, RecordStore(files, node_directory, id).load());
    if (records.whole.empty()) return Status(Code::kCorrupt, records.damage);
    const CheckpointRecord& record = records.whole.front().record;
    known.push_back({record, directory + "/" + record.name});
  }
  return known;
}

Result<bool> was_changed_by_sqlite(Files& files, const KnownFile& known) {
  DQLITE_TRY_VALUE(const std::shared_ptr<DataFile> file, files.open_database(known.path, false));
  DQLITE_TRY_VALUE(const FileHeader header, read_file_header(*file));
  const uint32_t stamp = codec::stamp_of(known.record.index);
  return header.is_sqlite && header.stamp != stamp && header.stamp_twin != stamp;
}

Status take_changed_file(Files& files, const std::string& directory, const std::string& node_directory,
                         const KnownFile& known, uint64_t index, uint64_t term) {
  DQLITE_TRY_VALUE(const std::unique_ptr<DatabaseFile> file,
                   DatabaseFile::open_unrecorded(files, directory, node_directory, known.record.name, false));
  DQLITE_TRY_VALUE(const uint64_t checksum, file->compute_checksum());
  CheckpointRecord record = known.record;
  record.page_size = file->found().page_size;
  record.page_count = file->found().page_count;
  record.index = index;
  record.term = term;
  record.checksum = checksum;
  return file->establish(record);
}

}  // namespace dqlite::vfs
