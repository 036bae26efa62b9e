// The layout of a command, version 1. Integers are little-endian.
//
//   u8   version            1. It also stands for what is used inside: XXH3 for hashes, LZ4 for pages [B16]
//   u8   kind               1 CREATE DATABASE, 2 TRANSACTION, 3 CHECKPOINT, 4 PART, 5 CLOSE, 6 ABORT,
//                           7 DROP DATABASE (feature level 2)
//
//   CREATE DATABASE          u32 page size, u32 length of the name, the name
//   DROP DATABASE            u64 its id, from 1
//   CHECKPOINT               nothing more
//   TRANSACTION              u16 number of databases (1 or more), then for each, ascending by id:
//
//     u64  database            its id, from 1
//     u32  page count          1 or more
//     u64  checksum before, u64 checksum after
//     u32  number of pages, then for each, ascending by number:
//
//       u32  page number       1 to page count
//       u8   form              1 whole, 2 compressed, 3 difference (page_diff.cc), 4 ranges (page_diff.h)
//       u64  previous hash     only with forms 3 and 4
//       u32  length, bytes     whole: a page size, the same for all of this database; compressed and
//                              ranges: 1 to 65535; difference: 0 to 65535
//
// A transaction that is too large for one entry is sent in fragments:
//
//   PART                     u64 set, u32 number of the fragment (1 or more), then one database as in
//                            TRANSACTION, with one page or more
//   CLOSE                    u64 set, u32 number of fragments (1 or more), then as TRANSACTION, but
//                            without the number of pages and the pages: the transaction takes effect
//   ABORT                    u64 set: the transaction never takes effect
//
// Other commands are stored as an ABORT whose number is no set. Its highest bits tell them apart:
//
//   1         Preface        all 64 bits are the name
//   010       NameFence      61 bits of the name follow
//   001       AbortRecord    61 bits of the name follow
//   0001      TimeMark       the time follows
//   000010    DropMark       inferred; the id of the database follows
//   000001    DropMark       ordered; the id of the database follows
//   0000001   ChoiceMark     only zeros follow
//
// There is exactly one encoding of a command: what `decode` accepts, `encode` gives back byte for byte.
//
// Example: a transaction changed page 2 of database 5, which has three pages.
//
//   01 02                     version, TRANSACTION
//   01 00                     one database
//   05 00 00 00 00 00 00 00   its id
//   03 00 00 00               page count
//   11 11 11 11 11 11 11 11   checksum before
//   22 22 22 22 22 22 22 22   checksum after
//   01 00 00 00               one page
//   02 00 00 00               page number
//   03                        difference
//   33 33 33 33 33 33 33 33   previous hash
//   02 00 00 00 aa bb         two bytes
#include "codec/command.h"

#include <string_view>

#include "codec/base/io/node_names.h"
#include "codec/page.h"

namespace dqlite::codec {

namespace {

constexpr uint8_t kVersion = 1;

enum class Kind : uint8_t {
  kCreateDatabase = 1,
  kTransaction = 2,
  kCheckpoint = 3,
  kPart = 4,
  kClose = 5,
  kAbort = 6,
  kDropDatabase = 7
};

constexpr size_t kHeadSize = 1 + 1;
constexpr size_t kChangeHeadSize = 8 + 4 + 8 + 8;
constexpr size_t kDatabaseChangeSize = kChangeHeadSize + 4;  // without its pages
constexpr size_t kPageChangeSize = 4 + 1 + 4;                // at least: the forms 3 and 4 have 8 more
constexpr size_t kMaxNameSize = 255;                         // what Linux file systems allow

constexpr uint64_t kNameFenceBit = uint64_t{1} << 62;
constexpr uint64_t kAbortRecordBit = uint64_t{1} << 61;
constexpr uint64_t kTimeMarkBit = uint64_t{1} << 60;
constexpr uint64_t kInferredDropBit = uint64_t{1} << 59;
constexpr uint64_t kOrderedDropBit = uint64_t{1} << 58;
constexpr uint64_t kChoiceMarkNumber = uint64_t{1} << 57;

size_t encoded_size(const DatabaseChange& change) {
  size_t size = kDatabaseChangeSize;
  for (const PageChange& page : change.pages) size += kPageChangeSize + 8 + page.bytes.size();
  return size;
}

size_t encoded_size(const Transaction& transaction) {
  size_t size = kHeadSize + 8 + 4 + 2;
  for (const DatabaseChange& change : transaction.changes) size += encoded_size(change);
  return size;
}

bool has_kind(ByteView payload, Kind kind) {
  return payload.size() >= kHeadSize && payload[0] == kVersion && payload[1] == static_cast<uint8_t>(kind);
}

void put_head(Writer& writer, Kind kind) {
  writer.u8(kVersion);
  writer.u8(static_cast<uint8_t>(kind));
}

void put_page(Writer& writer, const PageChange& page) {
  writer.u32(page.page_number);
  writer.u8(static_cast<uint8_t>(page.form));
  if (needs_previous(page.form)) writer.u64(page.previous_hash);
  writer.blob(page.bytes);
}

void put_change_head(Writer& writer, const DatabaseChange& change) {
  writer.u64(change.database);
  writer.u32(change.page_count);
  writer.u64(change.checksum_before);
  writer.u64(change.checksum_after);
}

void put_change(Writer& writer, const DatabaseChange& change) {
  put_change_head(writer, change);
  writer.u32(static_cast<uint32_t>(change.pages.size()));
  for (const PageChange& page : change.pages) put_page(writer, page);
}

void put(Bytes& out, const CreateDatabase& create) {
  Writer writer(out);
  put_head(writer, Kind::kCreateDatabase);
  writer.u32(create.page_size);
  writer.text(create.name);
}

void put(Bytes& out, const Transaction& transaction) {
  out.reserve(encoded_size(transaction));
  Writer writer(out);
  const bool has_parts = transaction.set != 0;
  put_head(writer, has_parts ? Kind::kClose : Kind::kTransaction);
  if (has_parts) {
    writer.u64(transaction.set);
    writer.u32(transaction.fragment_count);
  }
  writer.u16(static_cast<uint16_t>(transaction.changes.size()));
  for (const DatabaseChange& change : transaction.changes) {
    has_parts ? put_change_head(writer, change) : put_change(writer, change);
  }
}

void put(Bytes& out, const TransactionFragment& part) {
  out.reserve(kHeadSize + 8 + 4 + encoded_size(part.change));
  Writer writer(out);
  put_head(writer, Kind::kPart);
  writer.u64(part.set);
  writer.u32(part.number);
  put_change(writer, part.change);
}

// The number under which a command is stored as an ABORT.
struct AbortNumber {
  static uint64_t of(const TransactionAbort& abort) { return abort.set; }
  static uint64_t of(const Preface& preface) { return preface.name; }
  static uint64_t of(const NameFence& fence) { return kNameFenceBit | (fence.name & ~kNameBit); }
  static uint64_t of(const AbortRecord& record) { return kAbortRecordBit | (record.name & ~kNameBit); }
  static uint64_t of(const TimeMark& mark) { return kTimeMarkBit | mark.time_ms % kTimeMarkBit; }
  static uint64_t of(const DropMark& mark) {
    return mark.database | (mark.is_inferred ? kInferredDropBit : kOrderedDropBit);
  }
  static uint64_t of(const ChoiceMark&) { return kChoiceMarkNumber; }
};

// The inverse of AbortNumber.
Command command_of(uint64_t number) {
  if (number >= kNameBit) return Preface{number};

  const uint64_t name = transaction_name_of(number);
  if (number == AbortNumber::of(NameFence{name})) return NameFence{name};
  if (number == AbortNumber::of(AbortRecord{name})) return AbortRecord{name};
  if (number / kTimeMarkBit == 1) return TimeMark{number - kTimeMarkBit};

  const DropMark drop{number % kOrderedDropBit, (number & kInferredDropBit) != 0};
  if (number == AbortNumber::of(drop)) return drop;
  if (number == kChoiceMarkNumber) return ChoiceMark{};
  return TransactionAbort{number};
}

template <typename Short>
void put(Bytes& out, const Short& command) {
  Writer writer(out);
  put_head(writer, Kind::kAbort);
  writer.u64(AbortNumber::of(command));
}

void put(Bytes& out, const DropDatabase& drop) {
  Writer writer(out);
  put_head(writer, Kind::kDropDatabase);
  writer.u64(drop.database);
}

void put(Bytes& out, const Checkpoint&) {
  Writer writer(out);
  put_head(writer, Kind::kCheckpoint);
}

// Reads one command from front to back. Every value is checked before it is used.
class Decoder {
 public:
  explicit Decoder(ByteView payload) : payload_(payload), reader_(payload) {}

  Result<Command> command() {
    const uint8_t version = reader_.u8();
    const uint8_t kind = reader_.u8();
    if (reader_.failed()) return truncated("the header");
    if (version != kVersion) return unsupported("version", version, "version 1");
    switch (static_cast<Kind>(kind)) {
      case Kind::kCreateDatabase:
        return whole<CreateDatabase>(&Decoder::create_database);
      case Kind::kTransaction:
        return whole<Transaction>(&Decoder::transaction);
      case Kind::kCheckpoint:
        return whole<Checkpoint>(&Decoder::checkpoint);
      case Kind::kPart:
        return whole<TransactionFragment>(&Decoder::part);
      case Kind::kClose:
        return whole<Transaction>(&Decoder::close);
      case Kind::kAbort:
        return whole<Command>(&Decoder::abort);
      case Kind::kDropDatabase:
        return whole<DropDatabase>(&Decoder::drop_database);
    }
    return unsupported("kind", kind, "kinds 1 to 7");
  }

 private:
  // Reads a value of one kind, after which nothing may be left over.
  template <typename Value>
  Result<Command> whole(Status (Decoder::*read)(Value&)) {
    Value value;
    DQLITE_TRY((this->*read)(value));
    if (!reader_.finished()) return corrupt(std::to_string(reader_.remaining()) + " trailing bytes");
    return Command(std::move(value));
  }

  Status create_database(CreateDatabase& create) {
    create.page_size = reader_.u32();
    create.name = reader_.text();
    if (reader_.failed()) return truncated("CREATE DATABASE");
    if (!is_page_size(create.page_size)) {
      return corrupt("page size " + std::to_string(create.page_size) +
                     ", expected a power of two from 512 to 65536");
    }
    if (!is_database_name(create.name)) {
      return corrupt("invalid database name of " + std::to_string(create.name.size()) + " bytes, " +
                     kDatabaseNameRule);
    }
    return Status::ok();
  }

  Status drop_database(DropDatabase& drop) {
    drop.database = reader_.u64();
    if (reader_.failed()) return truncated("DROP DATABASE");
    return drop.database == 0 ? corrupt("database 0, expected an id of at least 1") : Status::ok();
  }

  Status transaction(Transaction& transaction) {
    return changes(transaction, kDatabaseChangeSize, &Decoder::database_change);
  }

  Status close(Transaction& transaction) {
    DQLITE_TRY(set_and_number(transaction.set, transaction.fragment_count));
    return changes(transaction, kChangeHeadSize, &Decoder::change_head);
  }

  Status part(TransactionFragment& part) {
    DQLITE_TRY(set_and_number(part.set, part.number));
    DQLITE_TRY(database_change(part.change, 0));
    return part.change.pages.empty() ? corrupt("a transaction part has no pages") : Status::ok();
  }

  Status abort(Command& command) {
    const uint64_t number = reader_.u64();
    if (reader_.failed()) return truncated("ABORT");
    command = command_of(number);
    return number == 0 ? corrupt("set 0, expected at least 1") : Status::ok();
  }

  Status set_and_number(uint64_t& set, uint32_t& number) {
    set = reader_.u64();
    number = reader_.u32();
    if (reader_.failed()) return truncated("the identifier of a transaction part");
    if (set == 0 || number == 0) {
      return corrupt(formatted("part {} of set {}, expected both to be at least 1", number, set));
    }
    return Status::ok();
  }

  Status changes(Transaction& transaction, size_t size,
                 Status (Decoder::*read)(DatabaseChange&, DatabaseId)) {
    const uint16_t count = reader_.u16();
    if (reader_.failed()) return truncated("TRANSACTION");
    if (count == 0) return corrupt("a transaction changes no database, expected at least one");
    if (count > reader_.remaining() / size) return too_many("databases", count);
    transaction.changes.reserve(count);
    for (uint16_t i = 0; i < count; i++) {
      const DatabaseId last = transaction.changes.empty() ? 0 : transaction.changes.back().database;
      DQLITE_TRY((this->*read)(transaction.changes.emplace_back(), last));
    }
    return Status::ok();
  }

  Status change_head(DatabaseChange& change, DatabaseId last) {
    change.database = reader_.u64();
    change.page_count = reader_.u32();
    change.checksum_before = reader_.u64();
    change.checksum_after = reader_.u64();
    if (reader_.failed()) return truncated("a database change");
    if (change.database <= last) {
      return corrupt("database " + std::to_string(change.database) + ", expected an id greater than " +
                     std::to_string(last));
    }
    return change.page_count == 0 ? corrupt("page count 0, expected at least one page") : Status::ok();
  }

  Status database_change(DatabaseChange& change, DatabaseId last) {
    DQLITE_TRY(change_head(change, last));
    const uint32_t count = reader_.u32();
    if (reader_.failed()) return truncated("a database change");
    if (count > reader_.remaining() / kPageChangeSize) return too_many("pages", count);
    change.pages.reserve(count);
    uint32_t last_page = 0;
    for (uint32_t i = 0; i < count; i++) {
      PageChange& page = change.pages.emplace_back();
      DQLITE_TRY(page_change(page, last_page, change.page_count));
      last_page = page.page_number;
    }
    return check_whole_pages(change);
  }

  Status page_change(PageChange& page, uint32_t last_page, uint32_t page_count) {
    page.page_number = reader_.u32();
    const uint8_t form = reader_.u8();
    if (reader_.failed()) return truncated("a page");
    if (page.page_number <= last_page || page.page_number > page_count) {
      return corrupt(formatted("page number {}, expected {} to {}", page.page_number, uint64_t{last_page} + 1,
                               page_count));
    }
    if (form < static_cast<uint8_t>(PageForm::kWhole) || form > static_cast<uint8_t>(PageForm::kRanges)) {
      return unsupported("page form", form, "forms 1 to 4");
    }
    page.form = static_cast<PageForm>(form);
    if (needs_previous(page.form)) page.previous_hash = reader_.u64();
    page.bytes = reader_.blob();
    if (reader_.failed()) return truncated("page " + std::to_string(page.page_number));
    if (!is_length_of(page.form, page.bytes.size())) {
      return corrupt(formatted("page {} of form {} has {} bytes, which is invalid for every page size",
                               page.page_number, form, page.bytes.size()));
    }
    return Status::ok();
  }

  static bool is_length_of(PageForm form, size_t size) {
    if (form == PageForm::kWhole) return is_page_size(size);
    return size < kMaxPageSize && (size > 0 || form == PageForm::kDifference);
  }

  // Checks that all whole pages have one size, since a database has one page size.
  Status check_whole_pages(const DatabaseChange& change) const {
    size_t page_size = 0;
    for (const PageChange& page : change.pages) {
      if (page.form != PageForm::kWhole) continue;
      if (page_size == 0) page_size = page.bytes.size();
      if (page.bytes.size() != page_size) {
        return corrupt(formatted("page {} has {} bytes, expected {} like the preceding whole pages",
                                 page.page_number, page.bytes.size(), page_size));
      }
    }
    return Status::ok();
  }

  Status checkpoint(Checkpoint&) { return Status::ok(); }

  Status corrupt(const std::string& found) const {
    return {Code::kCorrupt, formatted("corrupt command of {} bytes, before offset {}: {}", payload_.size(),
                                      reader_.position(), found)};
  }

  Status truncated(const std::string& part) const { return corrupt("truncated in " + part); }

  Status too_many(const char* things, uint64_t count) const {
    return corrupt(formatted("{} {} declared, more than the remaining {} bytes can hold", count, things,
                             reader_.remaining()));
  }

  Status unsupported(const char* thing, unsigned found, const char* known) const {
    return {Code::kUnsupported,
            formatted("unsupported command of {} bytes, before offset {}: {} {}, but this build supports {}; "
                      "upgrade this node to the version of the other members",
                      payload_.size(), reader_.position(), thing, found, known)};
  }

  ByteView payload_;
  Reader reader_;
};

}  // namespace

bool changes_databases(ByteView payload) {
  return has_kind(payload, Kind::kTransaction) || has_kind(payload, Kind::kClose) ||
         has_kind(payload, Kind::kCreateDatabase) || has_kind(payload, Kind::kDropDatabase);
}

uint64_t transaction_name_of(uint64_t bits) {
  return kNameBit | bits % kAbortRecordBit;
}

bool is_database_name(std::string_view name) {
  constexpr int kMostSubdirectories = 8;
  if (name.size() > kMaxNameSize || name.contains('\0')) return false;
  for (int depth = 0; depth <= kMostSubdirectories; depth++) {
    const std::string_view part = name.substr(0, name.find('/'));
    if (part.empty() || part == "." || part == ".." || part == base::kNodeDirectoryName) return false;
    if (part.size() == name.size()) return true;
    name.remove_prefix(part.size() + 1);
  }
  return false;
}

Bytes encode(const Command& command) {
  Bytes out;
  std::visit([&out](const auto& value) { put(out, value); }, command);
  return out;
}

Result<Command> decode(ByteView payload) {
  return Decoder(payload).command();
}

}  // namespace dqlite::codec
