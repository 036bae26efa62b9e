#include "extension/programs/files/store/store.h"

#include "codec/checksum.h"
#include "codec/fields.h"
#include "codec/file_store.h"

namespace dqlite::launcher::files {
namespace {

constexpr int64_t kFirstFormat = 1;
constexpr int64_t kPagedFormat = 2;
// The store has marks, or a database that is larger than an ordinary file may be.
constexpr int64_t kMarkedFormat = 3;

// `entry.content` is the target of a link, or the list of a file's ChunkRefs as in codec/fields.h. A deleted key keeps its row, with
// mode 0, as long as its version is in `batch`. The counts of uses are apart from the chunks, so that an update rewrites no chunk.
constexpr const char* kStoreTables = R"(
    CREATE TABLE head(store_id, version, nonce, selection, count, bytes);
    CREATE TABLE batch(version INTEGER PRIMARY KEY, nonce);
    CREATE TABLE entry(key BLOB PRIMARY KEY, version, mode, owner, owner_group, mtime_ns, size, content);
    CREATE INDEX entry_by_version ON entry(version);
    CREATE INDEX deleted_entry ON entry(version) WHERE mode = 0;
    CREATE TABLE chunk(id INTEGER PRIMARY KEY, data);
    CREATE TABLE chunk_use(id INTEGER PRIMARY KEY, checksum, uses);
    CREATE INDEX chunk_by_checksum ON chunk_use(checksum);
    CREATE INDEX unused_chunk ON chunk_use(id) WHERE uses = 0;
    CREATE TABLE offer(member INTEGER PRIMARY KEY, digest);
    PRAGMA user_version = 1)";
// A store without an application_id lacks this table.
constexpr const char* kLastRunTable =
    "CREATE TABLE IF NOT EXISTS last_run(member INTEGER PRIMARY KEY, epoch)";

// A new store lacks this table and kRunAdditions, and so does one that was last written before version 0.25.
constexpr const char* kOfferDetailTable =
    "CREATE TABLE IF NOT EXISTS offer_detail(member INTEGER PRIMARY KEY, filled_roots, has_brought_data, ran_epoch, round)";

// Nothing reads the rows of `launcher`. Its existence shows that `head` has the columns that are added here.
constexpr const char* kRunAdditions = R"(
    ALTER TABLE head ADD tenure;
    ALTER TABLE head ADD epoch;
    CREATE TABLE launcher(member INTEGER PRIMARY KEY))";

// marks.h describes `mark` and `accepted_loss`, and shared_storage.h describes `probe`.
constexpr const char* kMarkTables = R"(
    CREATE TABLE IF NOT EXISTS mark(key BLOB PRIMARY KEY, path, cause, detail, machine) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS accepted_loss(key BLOB PRIMARY KEY) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS probe(key BLOB PRIMARY KEY) WITHOUT ROWID)";

// The content of a paged entry is an empty list of chunks, followed by its Pages. Each page has a chunk of its own, which is in
// `chunk_use` only while it is unused. `page_change.numbers` lists the pages that a version has written.
constexpr const char* kPageTables = R"(
    CREATE TABLE paged_file(file INTEGER PRIMARY KEY, key);
    CREATE TABLE page(file, number, chunk, checksum, PRIMARY KEY(file, number)) WITHOUT ROWID;
    CREATE TABLE page_change(version, file, numbers, PRIMARY KEY(version, file)) WITHOUT ROWID)";

// `content` is an ExtendedAttributes as in codec/fields.h. The table exists once an entry has had any.
constexpr const char* kAttributeTable =
    "CREATE TABLE IF NOT EXISTS attribute(key BLOB PRIMARY KEY, content) WITHOUT ROWID";
// Flags in `entry.mode`. Version 0.30.0 reads only the lower 32 bits, and clears the flags when it writes the entry. So no row of
// `attribute` counts for another version of its file.
constexpr int64_t kKnownAttributes = int64_t{1} << 32;
constexpr int64_t kAttributeRow = int64_t{1} << 33;

constexpr const char* kHasNoTables = "SELECT count(*) = 0 FROM sqlite_schema";

// Takes a row of `entry`. One with malformed content is not `is_valid`.
std::optional<Entry> entry_in(const SqlRow& row) {
  Entry entry{static_cast<uint32_t>(row.number(2)), row.text(3), row.text(4), row.number(5)};
  if (entry.mode == 0) return std::nullopt;

  if ((row.number(2) & kKnownAttributes) != 0) entry.extended.emplace();
  if (entry.is_link()) entry.target = row.text(7);
  if (!entry.is_file()) return entry;

  entry.size = row.bits(6);
  if (read_fields(row.bytes(7), entry.chunks)) return entry;

  if (Pages pages; read_fields(row.bytes(7), entry.chunks, pages) && entry.chunks.empty())
    entry.pages = pages;
  entry.chunks.clear();
  return entry;
}

// '0' follows '/', with which or with a dot each valid key begins.
std::string end_of_prefix(const std::string& prefix) {
  return prefix.substr(0, prefix.size() - (prefix.empty() ? 0 : 1)) + "0";
}

Status changed_in_store(const std::string& part) {
  return {Code::kCorrupt, part + " is missing or was changed; restore the stored files from a backup"};
}

}  // namespace

Bytes content_of(const Entry& entry) {
  if (entry.pages) return write_fields(entry.chunks, *entry.pages);
  return entry.is_file() ? write_fields(entry.chunks) : Bytes(entry.target.begin(), entry.target.end());
}

int64_t mode_column_of(const Entry& entry) {
  if (!entry.extended) return entry.mode;
  return entry.mode | kKnownAttributes | (entry.extended->empty() ? 0 : kAttributeRow);
}

// `sql` selects rows of `entry`.
Status Store::select(const char* sql, std::initializer_list<SqlValue> values, const TakeEntry& take) {
  Status outcome;
  DQLITE_TRY(database_.run(sql, values, [&](const SqlRow& row) {
    const std::string key = row.text(0);
    std::optional<Entry> entry = entry_in(row);
    if (outcome.is_ok() && entry && (row.number(2) & kAttributeRow) != 0)
      outcome = read_attributes(key, *entry);
    if (outcome.is_ok()) take(key, std::move(entry));
  }));
  return outcome;
}

// If the row is missing or malformed, the entry is not `is_valid`.
Status Store::read_attributes(const std::string& key, Entry& entry) {
  entry.extended = ExtendedAttributes{.user = {UserAttribute()}};
  return database_.run("SELECT content FROM attribute WHERE key = ?", {key}, [&entry](const SqlRow& row) {
    if (ExtendedAttributes stored; read_fields(row.bytes(0), stored)) entry.extended = std::move(stored);
  });
}

Status Store::write_attributes(const std::string& key, const Entry& before, const Entry& after) {
  if (before.extended == after.extended) return Status::ok();

  if ((mode_column_of(after) & kAttributeRow) != 0) {
    const Bytes content = write_fields(*after.extended);
    DQLITE_TRY(database_.run(kAttributeTable));
    return database_.run("REPLACE INTO attribute VALUES(?, ?)", {key, ByteView(content)});
  }

  const bool had_row = (mode_column_of(before) & kAttributeRow) != 0;
  return had_row ? database_.run("DELETE FROM attribute WHERE key = ?", {key}) : Status::ok();
}

Status Store::list_with_attributes(const TakeEntry& take) {
  DQLITE_TRY_VALUE(const bool has_any, has_table("attribute"));
  if (!has_any) return Status::ok();
  return select("SELECT entry.* FROM attribute CROSS JOIN entry USING(key)", {}, take);
}

Result<int64_t> Store::list_unknown_attributes(int64_t after_row, std::vector<std::string>& keys) {
  constexpr int64_t kRowsAtOnce = 256;
  int64_t count = 0;
  int64_t last_row = 0;
  DQLITE_TRY(database_.run("SELECT rowid, key, mode FROM entry WHERE rowid > ? ORDER BY rowid LIMIT ?",
                           {after_row, kRowsAtOnce}, [&](const SqlRow& row) {
                             count++;
                             last_row = row.number(0);
                             if (row.number(2) != 0 && (row.number(2) & kKnownAttributes) == 0)
                               keys.push_back(row.text(1));
                           }));
  return count == kRowsAtOnce ? last_row : 0;
}

Result<bool> Store::exists() {
  DQLITE_TRY_VALUE(const int64_t id, database_.number("PRAGMA application_id"));
  return id == codec::kFileStoreId;
}

Status Store::create() {
  DQLITE_TRY_VALUE(const bool is_complete, exists());
  if (is_complete) return Status::ok();

  // The mode cannot be set in a transaction. Another machine may create the tables meanwhile.
  DQLITE_TRY_VALUE(const int64_t was_empty, database_.number(kHasNoTables));
  if (was_empty != 0) DQLITE_TRY(database_.run_script("PRAGMA auto_vacuum = INCREMENTAL"));
  return database_.write([this] {
    DQLITE_TRY_VALUE(const int64_t is_empty, database_.number(kHasNoTables));
    if (is_empty != 0) DQLITE_TRY(database_.run_script(kStoreTables));

    DQLITE_TRY_VALUE(const int64_t is_store,
                     database_.number("SELECT 1 FROM sqlite_schema WHERE name = 'chunk_use'"));
    if (is_store == 0)
      return Status(
          Code::kRefused,
          "an application's database has the name that --files needs; choose another lock with --single=NAME");

    DQLITE_TRY(database_.run_script(kLastRunTable));
    return database_.run_script(("PRAGMA application_id = " + std::to_string(codec::kFileStoreId)).c_str());
  });
}

Status Store::extend_for_runs() {
  DQLITE_TRY_VALUE(const bool is_extended, has_table("launcher"));
  if (!is_extended) DQLITE_TRY(database_.run_script(kRunAdditions));
  return database_.run_script(kMarkTables);
}

Status Store::extend_for_pages() {
  DQLITE_TRY_VALUE(const bool has_pages, has_table("page"));
  return has_pages ? Status::ok() : database_.run_script(kPageTables);
}

Status Store::update_format(uint64_t max_ordinary_bytes) {
  const char* find_large = "SELECT 1 FROM paged_file JOIN entry USING(key) WHERE size > ? LIMIT 1";
  DQLITE_TRY_VALUE(const bool has_pages, has_table("page"));
  DQLITE_TRY_VALUE(const int64_t has_large,
                   has_pages ? database_.number(find_large, {max_ordinary_bytes}) : 0);
  DQLITE_TRY_VALUE(const int64_t has_marks, database_.number("SELECT 1 FROM mark LIMIT 1"));

  const int64_t wanted = has_marks != 0 || has_large != 0 ? kMarkedFormat
                         : has_pages                      ? kPagedFormat
                                                          : kFirstFormat;
  DQLITE_TRY_VALUE(const int64_t format, database_.number("PRAGMA user_version"));
  if (format == wanted) return Status::ok();
  return database_.run_script(("PRAGMA user_version = " + std::to_string(wanted)).c_str());
}

Result<bool> Store::has_table(const std::string& name) {
  DQLITE_TRY_VALUE(const int64_t exists,
                   database_.number("SELECT 1 FROM sqlite_schema WHERE name = CAST(? AS TEXT)", {name}));
  return exists != 0;
}

Result<std::optional<Head>> Store::head() {
  std::optional<Head> head;
  DQLITE_TRY_VALUE(const int64_t format, database_.number("PRAGMA user_version"));
  if (format == 0) return head;
  if (format < kFirstFormat || format > kMarkedFormat)
    return Status(Code::kUnsupported, "the stored files have format " + std::to_string(format) +
                                          "; upgrade dqlite on this machine");

  DQLITE_TRY(database_.run("SELECT *, 0, 0 FROM head", {}, [&head](const SqlRow& row) {
    head = Head{{row.bits(0), row.number(1), row.bits(2)},
                row.text(3),
                row.bits(4),
                row.bits(5),
                {row.bits(6), row.bits(7)}};
  }));
  return head;
}

Result<Store::Ancestry> Store::ancestry_of(const Position& position, const Head& head) {
  if (position.store_id != head.position.store_id || position.version > head.position.version)
    return Ancestry::kUnrelated;

  Ancestry ancestry = Ancestry::kOld;
  DQLITE_TRY(
      database_.run("SELECT nonce FROM batch WHERE version = ?", {position.version}, [&](const SqlRow& row) {
        ancestry = row.bits(0) == position.nonce ? Ancestry::kRecent : Ancestry::kUnrelated;
      }));
  return ancestry;
}

Result<std::optional<Entry>> Store::find(const std::string& key) {
  std::optional<Entry> entry;
  DQLITE_TRY(select("SELECT * FROM entry WHERE key = ?", {key},
                    [&entry](const std::string&, std::optional<Entry> found) { entry = std::move(found); }));
  return entry;
}

Status Store::list(const std::string& prefix, const TakeEntry& take) {
  const std::string end = end_of_prefix(prefix);
  return select("SELECT * FROM entry WHERE key >= ? AND key < ? AND mode != 0 ORDER BY key", {prefix, end},
                take);
}

Result<bool> Store::has_entries_below(const std::string& prefix) {
  const std::string end = end_of_prefix(prefix);
  DQLITE_TRY_VALUE(const int64_t exists,
                   database_.number("SELECT 1 FROM entry WHERE key >= ? AND key < ? AND mode != 0 LIMIT 1",
                                    {prefix, end}));
  return exists != 0;
}

Status Store::list_with_size(uint64_t size, const TakeEntry& take) {
  return select("SELECT * FROM entry WHERE size = ?", {size}, take);
}

Status Store::list_directories(const TakeEntry& take) {
  return select("SELECT * FROM entry WHERE mode & ? = ?", {int64_t{S_IFMT}, int64_t{S_IFDIR}}, take);
}

Status Store::changes_since(int64_t version, const TakeEntry& take) {
  return select("SELECT * FROM entry WHERE version > ?", {version}, take);
}

Result<Bytes> Store::read_data(int64_t chunk) {
  Bytes data;
  DQLITE_TRY(database_.run("SELECT data FROM chunk WHERE id = ?", {chunk}, [&data](const SqlRow& row) {
    const ByteView stored = row.bytes(0);
    data.assign(stored.begin(), stored.end());
  }));
  return data;
}

Result<Bytes> Store::read_chunk(const ChunkRef& chunk) {
  DQLITE_TRY_VALUE(Bytes data, read_data(chunk.id));
  if (!data.empty() && codec::checksum(data) == chunk.checksum) return data;
  return changed_in_store("chunk " + std::to_string(chunk.id));
}

Result<std::set<std::string>> Store::paged_keys() {
  std::set<std::string> keys;
  DQLITE_TRY_VALUE(const bool has_pages, has_table("page"));
  if (!has_pages) return keys;

  DQLITE_TRY(database_.run("SELECT key FROM paged_file", {},
                           [&keys](const SqlRow& row) { keys.insert(row.text(0)); }));
  return keys;
}

Status Store::list_pages(int64_t file, uint64_t first, uint64_t last, const TakePage& take) {
  constexpr uint64_t kPagesAtOnce = 1024;
  for (std::vector<ChunkRef> chunks; first <= last; chunks.clear()) {
    const uint64_t end = std::min(last + 1, first + kPagesAtOnce);
    DQLITE_TRY(database_.run(
        "SELECT chunk, checksum FROM page WHERE file = ? AND number >= ? AND number < ? ORDER BY number",
        {file, first, end}, [&chunks](const SqlRow& row) {
          chunks.push_back({row.number(0), row.bits(1)});
        }));
    if (chunks.size() != end - first) return changed_in_store("a page");

    for (const ChunkRef& chunk : chunks) DQLITE_TRY(take(static_cast<uint32_t>(first++), chunk));
  }
  return Status::ok();
}

Result<Bytes> Store::read_page(const Pages& pages, uint32_t number, const ChunkRef& chunk) {
  DQLITE_TRY_VALUE(Bytes data, read_data(chunk.id));
  if (data.size() == pages.page_size && page_checksum(number, data) == chunk.checksum) return data;
  return changed_in_store("page " + std::to_string(number));
}

Result<std::set<uint32_t>> Store::pages_changed_since(int64_t file, int64_t version) {
  std::set<uint32_t> pages;
  DQLITE_TRY(database_.run("SELECT numbers FROM page_change WHERE version > ? AND file = ?", {version, file},
                           [&pages](const SqlRow& row) {
                             if (std::vector<uint32_t> numbers; read_fields(row.bytes(0), numbers))
                               pages.insert(numbers.begin(), numbers.end());
                           }));
  return pages;
}

Status Store::offer(uint64_t member, const Offer& offer) {
  DQLITE_TRY(create());
  return database_.write([&] {
    DQLITE_TRY(database_.run_script(kOfferDetailTable));
    DQLITE_TRY(database_.run(
        "REPLACE INTO offer_detail VALUES(?, ?, ?, ?, ?)",
        {member, offer.filled_roots, int64_t{offer.has_brought_data ? 1 : 0}, offer.ran_epoch, offer.round}));
    if (!offer.digest) return database_.run("DELETE FROM offer WHERE member = ?", {member});
    return database_.run("REPLACE INTO offer VALUES(?, ?)", {member, *offer.digest});
  });
}

Result<Offers> Store::offers() {
  Offers offers;
  DQLITE_TRY_VALUE(const bool has_offers, has_table("offer_detail"));
  if (!has_offers) return offers;

  DQLITE_TRY(database_.run("SELECT * FROM offer_detail", {}, [&offers](const SqlRow& row) {
    offers[row.bits(0)] = {row.bits(1), row.number(2) != 0, row.bits(3), row.bits(4)};
  }));
  DQLITE_TRY(database_.run("SELECT member, digest FROM offer JOIN offer_detail USING(member)", {},
                           [&offers](const SqlRow& row) { offers[row.bits(0)].digest = row.bits(1); }));
  return offers;
}

Status Store::report_last_run(uint64_t member, uint64_t epoch) {
  DQLITE_TRY(create());
  return database_.run("REPLACE INTO last_run VALUES(?, ?)", {member, epoch});
}

Result<LastRuns> Store::last_runs() {
  LastRuns runs;
  DQLITE_TRY(database_.run("SELECT * FROM last_run", {},
                           [&runs](const SqlRow& row) { runs[row.bits(0)] = row.bits(1); }));
  return runs;
}

}  // namespace dqlite::launcher::files
