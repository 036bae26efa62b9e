#include "extension/archive/replay.h"

#include <algorithm>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/io/node_names.h"
#include "codec/base/random.h"
#include "codec/command.h"
#include "extension/archive/database_image.h"
#include "extension/archive/entry_reader.h"
#include "extension/archive/fetcher.h"
#include "vfs/os/files.h"
#include "vfs/replica/snapshot_header.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kImageCacheBytes = 16 << 20;
constexpr raft::Index kEntriesBetweenChecks = 256;
constexpr uint32_t kPagesBetweenChecks = 4096;
constexpr uint64_t kMostBaseBytes = uint64_t{1} << 43;  // bounds the list of parts

// Reads the pages of the wanted databases from the parts of a base.
class BaseReader {
 public:
  // `images` has an element for each database of `header`; null if it is not wanted. The arguments must outlive the
  // reader.
  BaseReader(ObjectStore& store, const raft::ClusterId& cluster, const Object& head,
             const vfs::SnapshotHeader& header, const std::vector<DatabaseImage*>& images);

  // Fills the images, which must be empty. kCorrupt: the pages do not add up to the checksums in the header.
  Status read(const Cancel& is_cancelled);
  [[nodiscard]] const Fetcher& fetcher() const { return fetcher_; }

 private:
  Status read_pages(DatabaseImage& image, uint64_t begin, uint64_t end, const Cancel& is_cancelled);

  const std::string name_;
  const vfs::SnapshotHeader& header_;
  const std::vector<DatabaseImage*>& images_;
  Fetcher fetcher_;
  std::optional<uint64_t> part_number_;
  Bytes part_;
};

// Returns the parts that have pages of the wanted databases.
std::vector<ListedObject> parts_for(const raft::ClusterId& cluster, Object part,
                                    const vfs::SnapshotHeader& header,
                                    const std::vector<DatabaseImage*>& images) {
  std::vector<ListedObject> parts;
  part.kind = ObjectKind::kPart;
  part.size_bytes = kPartBytes;
  uint64_t end = 0;
  for (size_t i = 0; i < images.size(); i++) {
    const uint64_t begin = std::exchange(end, end + vfs::pages_bytes(header.databases[i]));
    if (images[i] == nullptr || begin == end) continue;
    for (part.part = begin / kPartBytes; part.part * kPartBytes < end; part.part++) {
      if (parts.empty() || parts.back().object.part != part.part) parts.push_back({cluster, part});
    }
  }
  if (!parts.empty())
    parts.back().object.size_bytes =
        std::min<uint64_t>(kPartBytes, end - parts.back().object.part * kPartBytes);
  return parts;
}

// kCorrupt: the head is damaged, or contradicts its name.
Result<vfs::SnapshotHeader> read_head(ObjectStore& store, const raft::ClusterId& cluster, const Object& head,
                                      const Cancel& is_cancelled) {
  const std::string name = name_of(cluster, head);
  DQLITE_TRY_VALUE(const Bytes content, store.read(name, is_cancelled));
  Result<vfs::SnapshotHeader> header = vfs::decode_snapshot_header(content);
  if (!header) return header.status().in(name);
  uint64_t bytes = 0;
  for (const vfs::CheckpointRecord& record : header->databases)
    bytes = std::min(bytes + vfs::pages_bytes(record), kMostBaseBytes);
  if (bytes < kMostBaseBytes && last_entry_of(*header) == head.last &&
      header->last.index == head.previous.index)
    return header;
  return Status(Code::kCorrupt, name + " is corrupt: it does not describe the base in its name");
}

BaseReader::BaseReader(ObjectStore& store, const raft::ClusterId& cluster, const Object& head,
                       const vfs::SnapshotHeader& header, const std::vector<DatabaseImage*>& images)
    : name_(name_of(cluster, head)),
      header_(header),
      images_(images),
      fetcher_(store, parts_for(cluster, head, header, images)) {}

Status BaseReader::read(const Cancel& is_cancelled) {
  uint64_t end = 0;
  for (size_t i = 0; i < images_.size(); i++) {
    const vfs::CheckpointRecord& record = header_.databases[i];
    const uint64_t begin = std::exchange(end, end + vfs::pages_bytes(record));
    if (images_[i] == nullptr) continue;
    DQLITE_TRY(read_pages(*images_[i], begin, end, is_cancelled));
    if (images_[i]->checksum() != record.checksum)
      return {Code::kCorrupt,
              name_ + " is corrupt: the pages of " + record.name + " do not add up to its checksum"};
  }
  return Status::ok();
}

// A page spans two parts if a database with smaller pages comes before it.
Status BaseReader::read_pages(DatabaseImage& image, uint64_t begin, uint64_t end,
                              const Cancel& is_cancelled) {
  Bytes split;
  while (begin < end) {
    if (part_number_ != begin / kPartBytes) {
      part_ = Bytes();
      DQLITE_TRY_VALUE(part_, fetcher_.next(is_cancelled));
      part_number_ = begin / kPartBytes;
    }
    const size_t offset = begin % kPartBytes;
    const size_t size = std::min<uint64_t>(end - begin, kPartBytes - offset);
    if (offset + size > part_.size())
      return {Code::kCorrupt, name_ + " is corrupt: one of its parts is too short"};
    const ByteView bytes = ByteView(part_).subspan(offset, size);
    const bool is_whole = split.empty() && size >= image.page_size();
    ByteView taken = bytes.first(is_whole ? size - size % image.page_size()
                                          : std::min(size, image.page_size() - split.size()));
    begin += taken.size();
    if (!is_whole) {
      codec::Writer(split).raw(taken);
      if (split.size() < image.page_size()) continue;
      taken = split;
    }
    DQLITE_TRY(image.append(taken));
    split.clear();
  }
  return Status::ok();
}

}  // namespace

// A node removes files with this prefix from its directory when it starts (vfs/pages/spill_file.h).
Result<std::shared_ptr<vfs::DataFile>> create_scratch_file(const std::string& directory) {
  DQLITE_TRY_VALUE(const uint64_t random, base::random_number());
  const std::string path = directory + "/" + base::kSpillPrefix + std::to_string(random);
  Result<std::shared_ptr<vfs::DataFile>> file = vfs::posix_files().create_private(path);
  const Status removed = file ? vfs::posix_files().remove(path) : file.status();
  return removed ? std::move(file) : removed;
}

// Keeps the fragments of large transactions on the disk until their closing entry, as vfs/commit/transaction_stage.h
// does on a node. One thread.
class FragmentSpool {
 public:
  explicit FragmentSpool(std::string directory) : directory_(std::move(directory)) {}

  // Counts a fragment, and keeps its `command` unless that is empty.
  Status add(const codec::TransactionFragment& fragment, ByteView command);
  // Visits, in their order, the kept fragments that `transaction` has in `database`. kCorrupt: some are missing.
  Status replay(const codec::Transaction& transaction, codec::DatabaseId database,
                const std::function<Status(const codec::DatabaseChange&)>& visit);
  void end(uint64_t set) { sets_.erase(set); }
  void end_all() { sets_.clear(); }
  [[nodiscard]] bool is_empty() const { return sets_.empty(); }

 private:
  struct Kept {
    codec::DatabaseId database = 0;
    uint64_t offset = 0;
    size_t size_bytes = 0;
  };
  struct Set {
    uint32_t count = 0;
    std::vector<Kept> kept;
  };

  const std::string directory_;
  std::shared_ptr<vfs::DataFile> file_;  // created when it is needed
  uint64_t size_bytes_ = 0;
  std::map<uint64_t, Set> sets_;  // the open ones
};

Status FragmentSpool::add(const codec::TransactionFragment& fragment, ByteView command) {
  if (sets_.empty()) size_bytes_ = 0;
  Set& set = sets_[fragment.set];
  if (fragment.number != ++set.count) {
    end(fragment.set);
    return Status::ok();
  }
  if (command.empty()) return Status::ok();
  if (file_ == nullptr) {
    DQLITE_TRY_VALUE(file_, create_scratch_file(directory_));
  }
  set.kept.push_back({fragment.change.database, size_bytes_, command.size()});
  return file_->write(std::exchange(size_bytes_, size_bytes_ + command.size()), command);
}

Status FragmentSpool::replay(const codec::Transaction& transaction, codec::DatabaseId database,
                             const std::function<Status(const codec::DatabaseChange&)>& visit) {
  const auto set = sets_.find(transaction.set);
  if (set == sets_.end() || set->second.count != transaction.fragment_count)
    return {Code::kCorrupt, "fragments of its transaction are missing"};
  for (const Kept& kept : set->second.kept) {
    if (kept.database != database) continue;
    Bytes bytes(kept.size_bytes);
    DQLITE_TRY(file_->read(kept.offset, bytes).status());
    const Result<codec::Command> command = codec::decode(bytes);
    const auto* fragment = command ? std::get_if<codec::TransactionFragment>(&*command) : nullptr;
    if (fragment == nullptr)
      return {Code::kIo, "a temporary file in " + directory_ + " has changed; check the disk"};
    DQLITE_TRY(visit(fragment->change));
  }
  return Status::ok();
}

// Applies commands by the rules of vfs::LogApplier::apply.
struct Replay::State {
  struct Database {
    std::string name;
    std::unique_ptr<DatabaseImage> image;  // null if it is not wanted, or missing
    bool is_missing = false;
  };

  State(ObjectStore& objects_in, RestorePlan plan_in, ReplayOptions options_in)
      : objects(objects_in), plan(std::move(plan_in)), options(std::move(options_in)) {}

  // Returns false, and loads nothing, if the base must be `whole` and lacks a wanted database.
  Result<bool> load_base(const Line::Item& base, bool whole);
  [[nodiscard]] bool is_wanted(const std::string& name) const {
    return !options.database || options.database == name;
  }
  Result<DatabaseImage*> create(codec::DatabaseId id, const std::string& name, uint32_t page_size,
                                raft::Index index);
  Status remove(codec::DatabaseId id);
  Status enter_cluster(raft::EntryId start);
  [[nodiscard]] DatabaseImage* image_of(codec::DatabaseId id) const;
  [[nodiscard]] bool report_and_check(const Fetcher* parts = nullptr) const;

  Status apply(const TimedEntry& entry);
  Status apply(const TimedEntry& entry, const codec::CreateDatabase& command);
  Status apply(const TimedEntry& entry, const codec::DropDatabase& command);
  Status apply(const TimedEntry& entry, const codec::Transaction& command);
  Status apply(const TimedEntry& entry, const codec::TransactionFragment& command) {
    const bool is_needed = options.open_image && image_of(command.change.database) != nullptr;
    return spool.add(command, is_needed ? entry.command : ByteView());
  }
  Status apply(const TimedEntry&, const codec::TransactionAbort& command) {
    spool.end(command.set);
    return Status::ok();
  }
  static Status apply(const TimedEntry&, const codec::Checkpoint&) { return Status::ok(); }
  static Status apply(const TimedEntry&, const codec::Preface&) { return Status::ok(); }
  static Status apply(const TimedEntry&, const codec::NameFence&) { return Status::ok(); }
  static Status apply(const TimedEntry&, const codec::AbortRecord&) { return Status::ok(); }
  static Status apply(const TimedEntry&, const codec::TimeMark&) { return Status::ok(); }
  static Status apply(const TimedEntry&, const codec::DropMark&) { return Status::ok(); }
  static Status apply(const TimedEntry&, const codec::ChoiceMark&) { return Status::ok(); }

  ObjectStore& objects;
  const RestorePlan plan;
  const ReplayOptions options;
  const Cancel is_cancelled = [this] { return report_and_check(); };
  ImageCache cache{options.open_image, kImageCacheBytes};
  FragmentSpool spool{options.scratch_directory};
  std::map<codec::DatabaseId, Database> databases;
  std::map<std::string, codec::DatabaseId> ids;
  std::set<codec::DatabaseId> void_ids;  // of CREATE entries whose name was taken
  raft::Index last_drop = 0;  // in the base, which lacks the databases that were dropped up to there
  std::unique_ptr<EntryReader> reader;
  raft::Term term = 0;
  std::optional<UtcTime> time;
  bool has_used_older_base = false;
  uint64_t base_bytes = 0;
  uint64_t total_bytes = 0;
  ReplayObserver* observer = nullptr;
  PageObserver page_observer;
};

// Returns true if the replay is cancelled.
bool Replay::State::report_and_check(const Fetcher* parts) const {
  if (options.progress)
    options.progress(parts != nullptr ? parts->done_bytes() : base_bytes + reader->fetcher().done_bytes(),
                     total_bytes);
  return options.is_cancelled();
}

Result<bool> Replay::State::load_base(const Line::Item& base, bool whole) {
  while (!databases.empty()) DQLITE_TRY(remove(databases.begin()->first));
  const ListedObject head = plan.line.listed(base);
  DQLITE_TRY_VALUE(const vfs::SnapshotHeader header,
                   read_head(objects, head.cluster, head.object, options.is_cancelled));
  for (const vfs::CheckpointRecord& record : header.missing) {
    if (whole && is_wanted(record.name)) return false;
    if (ids.emplace(record.name, record.database).second)
      databases[record.database] = {record.name, nullptr, true};
  }
  std::vector<DatabaseImage*> images;
  for (const vfs::CheckpointRecord& record : header.databases) {
    DQLITE_TRY_VALUE(DatabaseImage* const image,
                     create(record.database, record.name, record.page_size, record.index));
    images.push_back(image);
  }
  last_drop = header.last_drop.index;
  reader = std::make_unique<EntryReader>(objects, plan.line, base.previous());
  BaseReader pages(objects, head.cluster, head.object, header, images);
  base_bytes = pages.fetcher().total_bytes();
  total_bytes = base_bytes + reader->fetcher().total_bytes();
  DQLITE_TRY(pages.read([&] { return report_and_check(&pages.fetcher()); }));
  return true;
}

Result<DatabaseImage*> Replay::State::create(codec::DatabaseId id, const std::string& name,
                                             uint32_t page_size, raft::Index index) {
  if (!codec::is_database_name(name) || databases.contains(id) || !ids.emplace(name, id).second)
    return Status(Code::kCorrupt, "database " + std::to_string(id) + " has an invalid name, or occurs twice");
  Database& database = databases[id] = {name, nullptr};
  if (!is_wanted(name)) return nullptr;
  database.image = std::make_unique<DatabaseImage>(cache, name, page_size, index);
  const Status cleared = database.image->clear();
  return cleared ? Result<DatabaseImage*>(database.image.get()) : cleared;
}

Status Replay::State::remove(codec::DatabaseId id) {
  const auto removed = databases.extract(id);
  if (!removed) return Status::ok();
  ids.erase(removed.mapped().name);
  return removed.mapped().image ? removed.mapped().image->clear() : Status::ok();
}

Status Replay::State::enter_cluster(raft::EntryId start) {
  if (start != start_entry(ids.size()))
    return {Code::kCorrupt, "its cluster has started with other databases than those of its parent"};
  std::map<codec::DatabaseId, Database> renumbered;
  for (auto& [name, id] : ids) {
    Database database = std::move(databases[id]);
    if (database.image) database.image->set_index(start.index);
    id = renumbered.size() + 1;
    renumbered[id] = std::move(database);
  }
  databases = std::move(renumbered);
  void_ids.clear();
  last_drop = 0;
  spool.end_all();
  return Status::ok();
}

DatabaseImage* Replay::State::image_of(codec::DatabaseId id) const {
  const auto found = databases.find(id);
  return found == databases.end() ? nullptr : found->second.image.get();
}

Status Replay::State::apply(const TimedEntry& entry) {
  if (std::exchange(term, entry.id.term) != entry.id.term) spool.end_all();
  if (entry.command.empty()) return Status::ok();
  DQLITE_TRY_VALUE(const codec::Command command, codec::decode(entry.command));
  if (codec::changes_databases(entry.command)) time = entry.time;
  return std::visit([&](const auto& each) { return this->apply(entry, each); }, command);
}

// A name that is taken was created twice, or the base has this database or a later one already.
Status Replay::State::apply(const TimedEntry& entry, const codec::CreateDatabase& command) {
  if (ids.contains(command.name)) void_ids.insert(entry.id.index);
  if (entry.id.index < last_drop || ids.contains(command.name)) return Status::ok();
  return create(entry.id.index, command.name, command.page_size, entry.id.index).status();
}

Status Replay::State::apply(const TimedEntry& entry, const codec::DropDatabase& command) {
  DatabaseImage* image = image_of(command.database);
  if (image != nullptr && observer != nullptr) DQLITE_TRY(observer->dropping(*image, entry.time));
  return remove(command.database);
}

Status Replay::State::apply(const TimedEntry& entry, const codec::Transaction& command) {
  const raft::Index index = entry.id.index;
  for (const codec::DatabaseChange& change : command.changes) {
    if (!databases.contains(change.database) && index > last_drop && !void_ids.contains(change.database))
      return {Code::kCorrupt,
              "it changes database " + std::to_string(change.database) + ", which does not exist"};
    DatabaseImage* image = image_of(change.database);
    if (image == nullptr || index <= image->index()) continue;
    const auto apply_pages = [&](const codec::DatabaseChange& pages) {
      return options.is_cancelled() ? interrupted() : image->apply_pages(pages, page_observer);
    };
    if (command.set != 0) DQLITE_TRY(spool.replay(command, change.database, apply_pages));
    if (!options.open_image) {
      DQLITE_TRY(image->follow(change, index));
      continue;
    }
    if (command.set == 0) DQLITE_TRY(image->apply_pages(change, page_observer));
    const auto cutting = [this](uint32_t number, ByteView page) {
      if (number % kPagesBetweenChecks == 0 && options.is_cancelled()) return interrupted();
      return page_observer ? page_observer(number, page) : Status::ok();
    };
    DQLITE_TRY(image->commit(change, index, cutting));
    if (observer != nullptr) DQLITE_TRY(observer->committed(*image, entry.time));
  }
  spool.end(command.set);
  return Status::ok();
}

Replay::Replay(std::unique_ptr<State> state) : state_(std::move(state)) {}
Replay::~Replay() = default;

Result<std::unique_ptr<Replay>> Replay::begin(ObjectStore& objects, RestorePlan plan, ReplayOptions options) {
  auto state = std::make_unique<State>(objects, std::move(plan), std::move(options));
  Status first_failure;
  std::deque<const Line::Item*> bases;  // in the order of the attempts
  for (const Line::Item& head : state->plan.line.heads()) {
    if (head.last <= state->plan.from) bases.push_front(&head);
  }
  // A base that lacks a wanted database is tried again after all older ones.
  const size_t whole_attempts = state->options.may_use_older_base ? bases.size() : 0;
  for (size_t i = 0; i < bases.size(); i++) {
    const Result<bool> loaded = state->load_base(*bases[i], i < whole_attempts);
    state->has_used_older_base = i > 0;
    if (loaded && *loaded) return std::unique_ptr<Replay>(new Replay(std::move(state)));
    if (loaded) {
      bases.push_back(bases[i]);
      continue;
    }
    if (!is_damage(loaded.status()) || !state->options.may_use_older_base) return loaded.status();
    if (first_failure.is_ok()) first_failure = loaded.status();
  }
  return first_failure.is_ok() ? Status(Code::kNotFound, "the archive has no base that leads to this state")
                               : first_failure;
}

Place Replay::place() const {
  return state_->reader->place();
}

const Line& Replay::line() const {
  return state_->plan.line;
}

bool Replay::is_at_end() const {
  return state_->reader->is_at_end();
}

Status Replay::advance_to(Place place) {
  EntryReader& reader = *state_->reader;
  while (reader.place() < place && !reader.is_at_end()) {
    const Place before = reader.place();
    if (before.index % kEntriesBetweenChecks == 0 && state_->is_cancelled()) return interrupted();
    DQLITE_TRY_VALUE(const TimedEntry entry, reader.next(state_->is_cancelled));
    Status applied =
        reader.place().branch == before.branch ? state_->apply(entry) : state_->enter_cluster(entry.id);
    if (applied) continue;
    if (applied.code() != Code::kCorrupt) return applied;
    return {
        Code::kCorrupt,
        formatted("cannot replay entry {} of the archive: {}; the last position that can be restored is {}",
                  raft::text(entry.id), applied.message(), line().text_at(before))};
  }
  const auto wanted = state_->ids.find(state_->options.database.value_or(""));
  if (wanted != state_->ids.end() && state_->databases[wanted->second].is_missing) {
    return {Code::kNotFound,
            wanted->first + " is missing from the archive at " + line().text_at(reader.place()) +
                ": it was unavailable on the node that wrote the base; choose another moment"};
  }
  return reader.is_at_end() ? reader.check_rest(state_->is_cancelled) : Status::ok();
}

void Replay::observe(ReplayObserver& observer) {
  state_->observer = &observer;
  state_->page_observer = std::bind_front(&ReplayObserver::page_changing, &observer);
}

Status Replay::finish() {
  DQLITE_TRY(advance_to(line().end()));
  for (DatabaseImage* image : images()) DQLITE_TRY(image->finish(state_->is_cancelled));
  return Status::ok();
}

std::vector<DatabaseImage*> Replay::images() const {
  std::vector<DatabaseImage*> images;
  for (const auto& [id, database] : state_->databases) {
    if (database.image) images.push_back(database.image.get());
  }
  return images;
}

std::vector<std::string> Replay::names() const {
  std::vector<std::string> names;
  names.reserve(state_->ids.size());
  for (const auto& [name, id] : state_->ids) names.push_back(name);
  return names;
}

std::vector<std::string> Replay::missing() const {
  std::vector<std::string> names;
  for (const auto& [id, database] : state_->databases) {
    if (database.is_missing) names.push_back(database.name);
  }
  return names;
}

std::optional<UtcTime> Replay::time() const {
  return state_->time;
}

bool Replay::has_used_older_base() const {
  return state_->has_used_older_base;
}

std::optional<vfs::SnapshotHeader> Replay::base_header() const {
  if (!state_->spool.is_empty()) return std::nullopt;
  const raft::EntryId last = line().position_at(place()).entry;
  vfs::SnapshotHeader header{{last.index, last.term}, {}};
  for (const auto& [id, database] : state_->databases) {
    const DatabaseImage* image = database.image.get();
    if (image == nullptr) return std::nullopt;
    // Only the newest term is known. A reader of a base uses no other.
    header.databases.push_back({id, database.name, image->page_size(), image->page_count(), image->index(),
                                last.term, image->checksum()});
  }
  return header;
}

}  // namespace dqlite::extension::archive
