#include "extension/archive/replay.h"

#include <algorithm>
#include <deque>
#include <map>
#include <set>
#include <utility>

#include "extension/archive/base_reader.h"
#include "extension/archive/entry_reader.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kImageCacheBytes = 16 << 20;
constexpr raft::Index kEntriesBetweenChecks = 256;
constexpr uint32_t kPagesBetweenChecks = 4096;

}  // namespace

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
  Result<bool> load_base(const Object& head, bool whole);
  [[nodiscard]] bool is_wanted(const std::string& name) const {
    return !options.database || options.database == name;
  }
  Result<DatabaseImage*> create(codec::DatabaseId id, const std::string& name, uint32_t page_size,
                                raft::Index index);
  Status remove(codec::DatabaseId id);
  [[nodiscard]] DatabaseImage* image_of(codec::DatabaseId id) const;
  [[nodiscard]] bool report_and_check(const Fetcher* parts = nullptr) const;

  Status apply(const TimedEntry& entry);
  Status apply(const TimedEntry& entry, const codec::CreateDatabase& command);
  Status apply(const TimedEntry& entry, const codec::DropDatabase& command);
  Status apply(const TimedEntry& entry, const codec::Transaction& command);
  Status apply(const TimedEntry& entry, const codec::TransactionFragment& command) {
    return spool.add(command, image_of(command.change.database) != nullptr ? entry.command : ByteView());
  }
  Status apply(const TimedEntry&, const codec::TransactionAbort& command) {
    spool.end(command.set);
    return Status::ok();
  }
  static Status apply(const TimedEntry&, const codec::Checkpoint&) { return Status::ok(); }

  ObjectStore& objects;
  const RestorePlan plan;
  const ReplayOptions options;
  const IsCancelled is_cancelled = [this] { return report_and_check(); };
  ImageCache cache{options.open_image, kImageCacheBytes};
  FragmentSpool spool{options.scratch_directory};
  std::map<codec::DatabaseId, Database> databases;
  std::map<std::string, codec::DatabaseId> ids;
  std::set<codec::DatabaseId> void_ids;  // of CREATE entries whose name was taken
  raft::Index last_drop = 0;  // in the base, which lacks the databases that were dropped up to there
  std::unique_ptr<EntryReader> reader;
  raft::Term term = 0;
  std::optional<UtcTime> time;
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

Result<bool> Replay::State::load_base(const Object& head, bool whole) {
  while (!databases.empty()) DQLITE_TRY(remove(databases.begin()->first));
  DQLITE_TRY_VALUE(const vfs::SnapshotHeader header,
                   read_head(objects, plan.branch.cluster(), head, options.is_cancelled));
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
  reader = std::make_unique<EntryReader>(objects, plan.branch, head.previous.index, plan.end);
  BaseReader base(objects, plan.branch.cluster(), head, header, images);
  base_bytes = base.fetcher().total_bytes();
  total_bytes = base_bytes + reader->fetcher().total_bytes();
  DQLITE_TRY(base.read([&] { return report_and_check(&base.fetcher()); }));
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
  if (image != nullptr && observer != nullptr)
    DQLITE_TRY(observer->dropping(*image, entry.id.index, entry.time));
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
      return options.is_cancelled() ? cancelled() : image->apply_pages(pages, page_observer);
    };
    DQLITE_TRY(command.set == 0 ? image->apply_pages(change, page_observer)
                                : spool.replay(command, change.database, apply_pages));
    const auto cutting = [this](uint32_t number, ByteView page) {
      if (number % kPagesBetweenChecks == 0 && options.is_cancelled()) return cancelled();
      return page_observer ? page_observer(number, page) : Status::ok();
    };
    DQLITE_TRY(image->commit(change, index, cutting));
    if (observer != nullptr) DQLITE_TRY(observer->committed(*image, index, entry.time));
  }
  spool.end(command.set);
  return Status::ok();
}

Replay::Replay(std::unique_ptr<State> state) : state_(std::move(state)) {}
Replay::~Replay() = default;

Result<std::unique_ptr<Replay>> Replay::begin(ObjectStore& objects, RestorePlan plan, ReplayOptions options) {
  auto state = std::make_unique<State>(objects, std::move(plan), std::move(options));
  const std::vector<Object>& heads = state->plan.branch.heads();
  Status first_failure;
  std::deque<const Object*> bases;  // in the order of the attempts
  for (const Object& head : heads) {
    if (head.last.index <= state->plan.from) bases.push_front(&head);
  }
  // A base that lacks a wanted database is tried again after all older ones.
  const size_t whole_attempts = state->options.may_use_older_base ? bases.size() : 0;
  for (size_t i = 0; i < bases.size(); i++) {
    const Result<bool> loaded = state->load_base(*bases[i], i < whole_attempts);
    if (loaded && *loaded) return std::unique_ptr<Replay>(new Replay(std::move(state)));
    if (loaded) {
      bases.push_back(bases[i]);
      continue;
    }
    if (!is_damage(loaded.status()) || !state->options.may_use_older_base) return loaded.status();
    if (first_failure) first_failure = loaded.status();
  }
  return first_failure ? Status(Code::kNotFound, "the archive has no base that leads to this state")
                       : first_failure;
}

raft::Index Replay::index() const {
  return state_->reader->index();
}

bool Replay::is_at_end() const {
  return state_->reader->is_at_end();
}

Status Replay::advance_to(raft::Index index) {
  EntryReader& reader = *state_->reader;
  while (reader.index() < index && !reader.is_at_end()) {
    if (reader.index() % kEntriesBetweenChecks == 0 && state_->is_cancelled()) return cancelled();
    DQLITE_TRY_VALUE(const TimedEntry entry, reader.next(state_->is_cancelled));
    Status applied = state_->apply(entry);
    if (applied) continue;
    if (applied.code() != Code::kCorrupt) return applied;
    return {Code::kCorrupt, "cannot replay entry " + raft::text(entry.id) + " of the archive: " +
                                applied.message() + "; the last position that can be restored is " +
                                position_text(state_->plan.branch.cluster(), entry.id.index - 1)};
  }
  const auto wanted = state_->ids.find(state_->options.database.value_or(""));
  if (wanted != state_->ids.end() && state_->databases[wanted->second].is_missing) {
    return {Code::kNotFound,
            wanted->first + " is missing from the archive at " +
                position_text(state_->plan.branch.cluster(), reader.index()) +
                ": it was unavailable on the node that wrote the base; choose another moment"};
  }
  return reader.is_at_end() ? reader.check_rest(state_->is_cancelled) : Status::ok();
}

void Replay::observe(ReplayObserver& observer) {
  state_->observer = &observer;
  state_->page_observer = std::bind_front(&ReplayObserver::page_changing, &observer);
}

Status Replay::finish() {
  DQLITE_TRY(advance_to(state_->plan.end));
  for (DatabaseImage* image : images())
    DQLITE_TRY(image->finish([this] { return state_->is_cancelled() ? cancelled() : Status::ok(); }));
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

}  // namespace dqlite::extension::archive
