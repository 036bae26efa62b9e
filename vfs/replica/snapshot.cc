#include "vfs/replica/snapshot.h"

#include <algorithm>
#include <cstring>
#include <map>
#include <optional>
#include <set>

#include "codec/base/random.h"
#include "vfs/replica/copy_installer.h"
#include "vfs/replica/incoming_stream.h"
#include "vfs/replica/repairer.h"
#include "vfs/replica/responder.h"
#include "vfs/replica/snapshot_fetcher.h"

namespace dqlite::vfs {
namespace {

const std::string& directory_of(const DatabaseDirectory& databases) {
  return databases.paths().node_directory;
}

// True if this node needs the database, and has no page of it that would have to be protected.
bool is_empty_here(DatabaseDirectory& databases, const CheckpointRecord& record) {
  const SharedDatabase database = databases.find_id(record.database);
  if (database == nullptr) return databases.lacks(record);
  return database->committed().file_page_count == 0 && !is_unusable(database->versions().file().state());
}

// Finds the database whose pages come first in the arrived file, if the file can become its own.
std::optional<size_t> find_reusable(DatabaseDirectory& databases, const SnapshotHeader& header) {
  for (size_t i = 0; i < header.databases.size(); i++) {
    if (header.databases[i].page_count == 0) continue;
    return is_empty_here(databases, header.databases[i]) ? std::optional(i) : std::nullopt;
  }
  return std::nullopt;
}

// Decides about the databases of this node that the stream does not name. Their names may be those of others in the stream.
Status handle_omitted(DatabaseSet& set, Outcomes& outcomes, const SnapshotHeader& header, size_t& moved) {
  DatabaseDirectory& databases = set.directory();
  const std::set<uint64_t> dropped(header.dropped.begin(), header.dropped.end());
  std::map<std::string, uint64_t> ids;
  for (const CheckpointRecord& record : header.databases) ids[record.name] = record.database;
  for (const CheckpointRecord& record : header.missing) ids[record.name] = record.database;
  MutexLock applying(databases.applying());
  for (const SharedDatabase& database : databases.all()) {
    const uint64_t id = database->id();
    if (id == 0 || ids[database->name()] == id) continue;
    if (database->committed().mark.index >= header.last_drop.index) {
      // It has outlived all drops. So it is newer than the stream, or a sender of an older version has lost it.
      DQLITE_TRY(set.require_entries(*database, header.last.index));
      continue;
    }
    moved++;
    // A COMMIT that waits for this drop must not conclude that it is missing from the log.
    outcomes.skipped_to(std::max(header.last.index, header.last_drop.index));
    const Removal if_dropped = set.dropped_copies().is_marked(id) ? Removal::kKeepStaleCopy : Removal::kErase;
    DQLITE_TRY(set.remove(*database, dropped.contains(id) ? if_dropped : Removal::kMoveAside));
  }
  return Status::ok();
}

// Stores what the sender knows about databases without pages in the stream.
Status install_catalog(DatabaseSet& set, const SnapshotHeader& header) {
  DatabaseDirectory& databases = set.directory();
  Catalog& catalog = databases.catalog();
  MutexLock applying(databases.applying());
  for (const CheckpointRecord& record : header.missing) {
    if (const SharedDatabase database = catalog.find_id(record.database)) {
      DQLITE_TRY(set.require_entries(*database, std::min(record.index, header.last.index)));
    } else if (databases.lacks(record)) {
      DQLITE_TRY(set.add_missing(record, "the member that sent the snapshot did not have it either"));
    }
  }
  if (header.last_drop.index > catalog.last_drop().index) {
    set.strays().give_up_all();
    DQLITE_TRY(catalog.store_last_drop(header.last_drop));
  }
  for (const uint64_t id : header.dropped) {
    if (catalog.find_id(id) == nullptr) catalog.note_drop(id);
  }
  (void)catalog.save();
  return Status::ok();
}

CheckpointRecord missing_record(Catalog& catalog, Database& database) {
  const DatabaseView view = database.committed();
  CheckpointRecord record = stub_record(view.database, database.name(), view.page_size);
  const bool knows_newest =
      !catalog.is_outdated(view.database) && database.versions().file().state() != FileState::kRecordLost;
  record.index = knows_newest ? std::max(view.mark.index, database.skipped_entry()) : UINT64_MAX;
  return record;
}

// Moves the databases to their pages in a plain stream, whose installation an older version has begun.
Status install_from_stream(DatabaseSet& set, Repairer& repairer, const SnapshotHeader& header,
                           std::unique_ptr<IncomingStream> stream, size_t& moved) {
  DatabaseDirectory& databases = set.directory();
  const auto copy = [&](size_t i) {
    Result<bool> installed = CopyInstaller(set, repairer).install(header.databases[i], stream->pages_of(i));
    if (installed && *installed) moved++;
    return installed.status();
  };
  const std::optional<size_t> reusable = find_reusable(databases, header);
  for (size_t i = 0; i < header.databases.size(); i++) {
    if (i == reusable) continue;  // last, since the pages of the others go with the file
    DQLITE_TRY(copy(i));
  }
  if (reusable) {
    const std::string& directory = directory_of(databases);
    DQLITE_TRY_VALUE(std::vector<uint64_t> hashes, stream->hashes_of(*reusable));
    // The descriptor of a database file may never be closed [V-C6]. Here it still can be, before the file
    // becomes one.
    stream.reset();
    Status taken = CopyInstaller(set, repairer)
                       .install_file(header.databases[*reusable], IncomingStream::pages_path(directory),
                                     std::move(hashes));
    if (taken) moved++;
    if (taken.code() == Code::kUnsupported) {
      DQLITE_TRY_VALUE(std::unique_ptr<IncomingStream> again,
                       IncomingStream::open_complete(databases.files(), directory));
      stream = std::move(again);
      taken = copy(*reusable);
    }
    if (!taken) return taken;
  }
  return Status::ok();
}

// Moves the databases to their fetched pages. A copy that is not in `copies`, as after a crash, is read from the
// staging area.
Status install_fetched(DatabaseSet& set, Repairer& repairer, const SnapshotHeader& header,
                       StagedCopies& copies, size_t& moved) {
  for (const CheckpointRecord& record : header.databases) {
    std::optional<StagedCopy> copy;
    if (auto fetched = copies.extract(record.database)) {
      copy = std::move(fetched.mapped());
    } else {
      DQLITE_TRY_VALUE(copy, open_staged_copy(set.directory(), set.strays(), record, {}));
    }

    DQLITE_TRY_VALUE(const bool has_moved,
                     CopyInstaller(set, repairer).install(record, copy ? &*copy : nullptr));
    if (has_moved) moved++;
  }
  return Status::ok();
}

// Moves every database to a stream that is complete and durable, and removes the stream. `moved`: how many
// have moved.
Status install_complete(NodeStorage& storage, std::unique_ptr<IncomingStream> stream, StagedCopies copies,
                        size_t& moved) {
  DatabaseDirectory& databases = storage.databases();
  DatabaseSet& set = storage.database_set();
  Repairer& repairer = storage.repairer();
  DQLITE_TRY_VALUE(const SnapshotHeader header, stream->header());
  // First, so that a comparison which is under way does not add what the stream removes.
  repairer.check_catalog(std::max(header.last.index, header.last_drop.index));
  storage.applier().installing(header.last);
  DQLITE_TRY(handle_omitted(set, storage.applier().outcomes(), header, moved));
  if (header.first_export == 0) {
    DQLITE_TRY(install_from_stream(set, repairer, header, std::move(stream), moved));
  } else {
    DQLITE_TRY(install_fetched(set, repairer, header, copies, moved));
    remove_staged_pages(databases);
  }

  DQLITE_TRY(install_catalog(set, header));
  storage.applier().installed(header.last);
  repairer.check_catalog(header.last.index);
  return IncomingStream::remove_complete(databases.files(), directory_of(databases));
}

}  // namespace

Result<std::unique_ptr<SnapshotReader>> SnapshotReader::open(NodeStorage& storage, LogPoint log_start,
                                                             Pages pages) {
  DatabaseDirectory& databases = storage.databases();
  std::unique_ptr<SnapshotReader> reader(new SnapshotReader(storage.responder().exports()));
  if (pages == Pages::kExported) {
    DQLITE_TRY_VALUE(const uint64_t random, base::random_number());
    reader->header_.first_export = random / 2 + 1;  // neither 0 nor about to overflow
  }
  // Read first: entries that are applied afterwards only make the files newer than this says.
  LogPoint last = storage.applier().transaction_boundary();
  DQLITE_TRY(databases.catalog().check_complete());
  Catalog::Listing listing = databases.catalog().list_with_drops();
  reader->header_.last_drop = listing.last_drop;
  reader->header_.dropped = std::move(listing.dropped);
  for (const SharedDatabase& database : listing.databases) {
    if (database->is_quarantined()) {
      if (!storage.repairer().cannot_fetch(*database))
        return Status(Code::kCorrupt, database->name() + " is being fetched from another member");
      reader->header_.missing.push_back(missing_record(databases.catalog(), *database));
      continue;
    }
    // One that is dropped from here on can still be read, and the receiver finds its DROP in the log.
    if (database->id() != 0) reader->add(database, last);
  }
  // A database's checkpoint is before the log's start if the database did not change between the two.
  reader->header_.last = last.index < log_start.index ? log_start : last;
  reader->encoded_header_ = encode(reader->header_);
  reader->size_bytes_ = reader->encoded_header_.size();
  for (auto& part : reader->parts_) {
    part->begin = reader->size_bytes_;
    reader->size_bytes_ += pages_bytes(part->file->record());
  }
  return reader;
}

// The database is listed first, so that the destructor releases its state after an exception.
void SnapshotReader::add(const SharedDatabase& database, LogPoint& last) {
  CheckpointRecord& record = header_.databases.emplace_back();
  if (header_.first_export != 0) {
    record = exports_.begin_snapshot(header_.first_export + header_.databases.size() - 1, *database);
    return;
  }

  Part& part = *parts_.emplace_back(std::make_unique<Part>());
  part.database = database;
  part.file = database->begin_file_read(part.reader, last.index, last.term);
  record = part.file->record();
}

SnapshotReader::~SnapshotReader() {
  for (size_t i = 0; header_.first_export != 0 && i < header_.databases.size(); i++)
    exports_.end(header_.first_export + i);
  for (auto& part : parts_) part->database->remove_reader(part->reader);
}

Status SnapshotReader::read_pages(const Part& part, uint64_t offset, std::span<uint8_t> out) {
  const uint32_t page_size = part.file->record().page_size;
  while (!out.empty()) {
    auto number = static_cast<uint32_t>(offset / page_size + 1);
    const size_t within = offset % page_size;
    size_t size = within == 0 ? out.size() / page_size * page_size : 0;  // whole pages
    if (size > 0) {
      DQLITE_TRY(part.database->versions().read_run(*part.file, number, out.first(size)));
    } else {
      size = std::min<size_t>(out.size(), page_size - within);
      DQLITE_TRY(read_split(part, number));
      std::memcpy(out.data(), split_.bytes.data() + within, size);
    }
    out = out.subspan(size);
    offset += size;
  }
  return Status::ok();
}

Status SnapshotReader::read_split(const Part& part, uint32_t page_number) {
  if (split_.part == &part && split_.number == page_number) return Status::ok();
  split_ = {nullptr, page_number, Bytes(part.file->record().page_size)};
  Status status = part.database->versions().read(*part.file, page_number, split_.bytes);
  if (status) split_.part = &part;
  return status;
}

Result<Bytes> SnapshotReader::read(uint64_t offset, size_t size) {
  if (offset >= size_bytes_) return Bytes{};
  Bytes bytes(std::min<uint64_t>(size, size_bytes_ - offset));
  std::span<uint8_t> rest(bytes);
  if (offset < encoded_header_.size()) {
    size_t part = std::min<size_t>(rest.size(), encoded_header_.size() - offset);
    std::memcpy(rest.data(), encoded_header_.data() + offset, part);
    rest = rest.subspan(part);
    offset += part;
  }
  const auto end_of = [](const std::unique_ptr<Part>& part) {
    return part->begin + pages_bytes(part->file->record());
  };
  for (auto next = std::ranges::upper_bound(parts_, offset, {}, end_of);
       next != parts_.end() && !rest.empty(); ++next) {
    const std::unique_ptr<Part>& part = *next;
    const uint64_t end = end_of(part);
    if (offset >= end) continue;  // it has no pages
    size_t here = std::min<uint64_t>(rest.size(), end - offset);
    DQLITE_TRY(read_pages(*part, offset - part->begin, rest.first(here)));
    rest = rest.subspan(here);
    offset += here;
  }
  return bytes;
}

SnapshotWriter::SnapshotWriter(NodeStorage& storage, std::unique_ptr<IncomingStream> stream)
    : storage_(storage), stream_(std::move(stream)) {}

Result<std::unique_ptr<SnapshotWriter>> SnapshotWriter::open(NodeStorage& storage) {
  DatabaseDirectory& databases = storage.databases();
  DQLITE_TRY_VALUE(std::unique_ptr<IncomingStream> stream,
                   IncomingStream::open(databases.files(), directory_of(databases)));
  return std::unique_ptr<SnapshotWriter>(new SnapshotWriter(storage, std::move(stream)));
}

bool is_temporary(const Status& status) {
  return failure_class(status.code()) == FailureClass::kTemporary;
}

SnapshotWriter::~SnapshotWriter() = default;

Status SnapshotWriter::write(uint64_t offset, ByteView bytes) {
  return stream_->write(offset, bytes);
}

Status SnapshotWriter::begin_fetch(uint64_t member) {
  DQLITE_TRY_VALUE(SnapshotHeader header, stream_->header());
  if (header.first_export == 0) return unusable_snapshot("it names no export to fetch from");

  DQLITE_TRY_VALUE(fetch_, storage_.snapshot_fetcher().begin(std::move(header), member));
  return Status::ok();
}

Status SnapshotWriter::install() {
  if (!DQLITE_CHECK(databases_.checks(), fetch_ != nullptr && fetch_->has_ended && fetch_->outcome.is_ok()))
    return databases_.checks().failure();

  const SnapshotHeader& header = fetch_->header;
  if (header.last_drop.index > databases_.catalog().last_drop().index && databases_.has_data())
    storage_.database_set().dropped_copies().fetch_marks(storage_.replication().replicator(), header.dropped);
  DQLITE_TRY(stream_->complete());

  size_t moved = 0;
  Status status = install_complete(storage_, std::move(stream_), std::move(fetch_->copies), moved);
  if (!is_temporary(status)) return status;
  // After a temporary failure the node continues from its log as if nothing had happened. So if no database has
  // moved, the stream goes, and the next start does not find it. If one has, only a new start can complete
  // the rest.
  if (moved == 0) {
    Status removed = IncomingStream::remove_complete(databases_.files(), directory_of(databases_));
    if (removed) return status;
  }
  return {Code::kPoisoned,
          status.message() + "; the snapshot installation resumes when the process restarts"};
}

Status discard_kept_stream(NodeStorage& storage) {
  DatabaseDirectory& databases = storage.databases();
  if (!databases.staging().list().empty()) storage.snapshot_fetcher().discard_pages();
  return IncomingStream::discard(databases.files(), directory_of(databases));
}

Status finish_installation(NodeStorage& storage) {
  DatabaseDirectory& databases = storage.databases();
  Files& files = databases.files();
  DQLITE_TRY_VALUE(std::unique_ptr<IncomingStream> stream,
                   IncomingStream::open_complete(files, directory_of(databases)));
  if (stream == nullptr) return IncomingStream::discard(files, directory_of(databases));
  size_t moved = 0;
  return install_complete(storage, std::move(stream), {}, moved);
}

}  // namespace dqlite::vfs
