// Reads the database that stores the files. store.cc has its format. One thread.
//
// The content is untrusted input, because any client that may write can change it.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "extension/programs/files/store/decisions.h"
#include "extension/programs/files/store/sql_database.h"
#include "extension/programs/files/tree/entry.h"

namespace dqlite::launcher::files {

// One published state. A restore may bring a version back, but never with the same nonce and other content.
struct Position {
  uint64_t store_id = 0;  // changes when a machine's files replace the whole content
  int64_t version = 0;
  uint64_t nonce = 0;

  static void fields(auto& m, auto& each) { each(m.store_id, m.version, m.nonce); }
  bool operator==(const Position&) const = default;
};

// A run of the program. Both numbers are 0 in a store that was last written before version 0.25.
struct RunId {
  uint64_t tenure = 0;  // random, and the same for all runs in a row on one machine
  uint64_t epoch = 0;   // of the lock

  static void fields(auto& m, auto& each) { each(m.tenure, m.epoch); }
  bool operator==(const RunId&) const = default;
};

struct Head {
  Position position;
  std::string selection{};  // Selection::text()
  uint64_t count = 0;
  uint64_t bytes = 0;
  RunId run{};  // the newest

  bool operator==(const Head&) const = default;
};

class Store {
 public:
  // The entry is unset if the key was deleted.
  using TakeEntry = std::function<void(const std::string& key, std::optional<Entry>)>;
  using TakePage = std::function<Status(uint32_t number, const ChunkRef&)>;
  enum class Ancestry : uint8_t {
    kRecent,     // `changes_since` works
    kOld,        // its deletions are forgotten
    kUnrelated,  // the store may never have had this state
  };

  explicit Store(SqlDatabase& database) : database_(database) {}

  [[nodiscard]] SqlDatabase& database() const { return database_; }
  Result<bool> exists();
  // Does nothing if the store exists. Must be called outside a transaction.
  Status create();
  // Adds the tables that a holder needs. Must be called within a write transaction.
  Status extend_for_runs();
  // Adds the tables for pages. Must be called within a write transaction, and be followed by `update_format`.
  Status extend_for_pages();
  // Sets the lowest format that the content allows, so that exactly those launchers refuse the store that would misread it. Must be called
  // within a write transaction.
  Status update_format(uint64_t max_ordinary_bytes);
  Result<bool> has_table(const std::string& name);
  // Returns nothing until the first content is published. The functions below need a head.
  Result<std::optional<Head>> head();
  Result<Ancestry> ancestry_of(const Position& position, const Head& head);

  Result<std::optional<Entry>> find(const std::string& key);
  // `prefix` is empty, or ends with a slash. In the order of the keys.
  Status list(const std::string& prefix, const TakeEntry& take);
  Result<bool> has_entries_below(const std::string& prefix);
  // These two read all entries.
  Status list_with_size(uint64_t size, const TakeEntry& take);
  Status list_directories(const TakeEntry& take);
  Status changes_since(int64_t version, const TakeEntry& take);
  // Passes at least the entries that have extended attributes.
  Status list_with_attributes(const TakeEntry& take);
  // Adds the keys whose extended attributes are unknown, of a few rows. Returns the next argument, or 0 at the end. Begins at 0.
  Result<int64_t> list_unknown_attributes(int64_t after_row, std::vector<std::string>& keys);
  // Must be called in the transaction that replaces or deletes the entry.
  Status write_attributes(const std::string& key, const Entry& before, const Entry& after);
  // Returns kCorrupt if the chunk is missing, or has another checksum.
  Result<Bytes> read_chunk(const ChunkRef& chunk);

  // Returns the keys of the databases that are stored page by page.
  Result<std::set<std::string>> paged_keys();
  // Passes the pages from `first` to `last` in their order. Returns kCorrupt if one is missing.
  Status list_pages(int64_t file, uint64_t first, uint64_t last, const TakePage& take);
  // Returns kCorrupt like `read_chunk`.
  Result<Bytes> read_page(const Pages& pages, uint32_t number, const ChunkRef& chunk);
  // Returns the pages that were written after a version, as far as the store remembers them.
  Result<std::set<uint32_t>> pages_changed_since(int64_t file, int64_t version);

  // These four are for the time before the first content. A write creates the store.
  Status offer(uint64_t member, const Offer& offer);
  Result<Offers> offers();
  Status report_last_run(uint64_t member, uint64_t epoch);
  Result<LastRuns> last_runs();

 private:
  Status select(const char* sql, std::initializer_list<SqlValue> values, const TakeEntry& take);
  Status read_attributes(const std::string& key, Entry& entry);
  Result<Bytes> read_data(int64_t chunk);

  SqlDatabase& database_;
};

// These two return the columns `mode` and `content` of an entry.
int64_t mode_column_of(const Entry& entry);
Bytes content_of(const Entry& entry);

}  // namespace dqlite::launcher::files
