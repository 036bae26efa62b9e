// A record is the unit of the log: a header of 64 bytes, a payload, and zeros up to the next multiple of 8.
//
// Written by Log::append, read by recovery and Log::read. Pure functions; any thread may call them. Integers
// are little-endian.
//
//   offset  bytes  field
//        0      4  magic "DQLR"
//        4      4  header checksum: of bytes 8..63, seeded with the segment's salt
//        8      8  payload checksum, seeded with the salt (see payload_checksum)
//       16      4  payload length
//       20      4  header checksum of the record before this one, across segments: the chain
//       24      8  batch number
//       32      8  index: an entry's own; truncate: the first one removed; begin, footer: the next one;
//                  commit: 0
//       40      8  term: an entry's own; else 0
//       48      8  commit index: known to be committed AND durable here before this batch was written [A2]
//       56      1  type (RecordType)
//       57      1  kind (EntryKind) of an entry, else 0
//       58      1  1 in the last record of a batch, else 0
//       59      5  zeros
//
// Example: entry 7 of term 2, kind command, payload "hello", alone in batch 9, commit index 6, in a segment
// with salt 0x1122334455667788, after a record whose header checksum is 0xAABBCCDD (checked by
// record_test.cc):
//
//   44 51 4C 52  0E 1A D8 48  55 47 4D E1 1A 81 88 2E   magic, header checksum, payload checksum
//   05 00 00 00  DD CC BB AA  09 00 00 00 00 00 00 00   length, chain, batch
//   07 00 00 00 00 00 00 00   02 00 00 00 00 00 00 00   index, term
//   06 00 00 00 00 00 00 00   02 03 01 00 00 00 00 00   commit, type, kind, end of batch
//   68 65 6C 6C 6F 00 00 00                             payload, padding
//
// Header and payload have separate checksums, so that a record with a corrupt payload can still be named, and
// a length is trusted only after the header's checksum was right.
#pragma once

#include <cstdint>
#include <optional>
#include <span>

#include "codec/bytes.h"
#include "raft/core/types.h"

namespace dqlite::raft {

enum class RecordType : uint8_t {
  kBegin = 1,     // first record of a segment; payload: the segment's sequence number (8 bytes)
  kEntry = 2,     // a log entry
  kTruncate = 3,  // removes the entries from `index` on
  kCommit = 4,    // carries only its commit index
  kFooter = 5,    // last record of a full segment; the log continues in the next one, which exists
};

struct RecordHeader {
  RecordType type = RecordType::kEntry;
  uint8_t kind = 0;
  bool ends_batch = false;
  uint32_t payload_length = 0;
  uint64_t payload_checksum = 0;
  uint32_t previous = 0;
  uint64_t batch = 0;
  Index index = 0;
  Term term = 0;
  Index commit = 0;
};

constexpr size_t kRecordHeaderBytes = 64;
constexpr size_t kRecordAlignment = 8;
constexpr uint32_t kMaxPayloadBytes = 1U << 30;
// The size of the pieces over which a payload's checksum is chained, so that a reader needs memory for one
// piece only.
constexpr size_t kPayloadPieceBytes = 256 << 10;
constexpr size_t kBeginPayloadBytes = 8;

// The size in a segment of a record with this payload.
constexpr uint64_t record_bytes(uint64_t payload_length) {
  return kRecordHeaderBytes + (payload_length + kRecordAlignment - 1) / kRecordAlignment * kRecordAlignment;
}
constexpr uint64_t kBeginBytes = record_bytes(kBeginPayloadBytes);
constexpr uint64_t kFooterBytes = record_bytes(0);

// Returns the checksum of a payload up to and including `piece`. `running` is the result for the piece
// before, or the salt for the first one. Every piece but the last has kPayloadPieceBytes.
uint64_t payload_piece_checksum(ByteView piece, uint64_t running);
uint64_t payload_checksum(ByteView payload, uint64_t salt);

// Writes 64 bytes and returns the header checksum, which the next record carries as `previous`.
uint32_t encode_record_header(const RecordHeader& header, uint64_t salt, std::span<uint8_t> out);

struct DecodedHeader {
  RecordHeader header;
  uint32_t checksum = 0;
};

// Returns nothing unless magic and checksum are right: so not for zeros, torn bytes, or records of a segment
// with another salt.
std::optional<DecodedHeader> decode_record_header(ByteView bytes, uint64_t salt);

// A quick check, for a search that checks every aligned offset.
bool has_record_magic(ByteView bytes);

}  // namespace dqlite::raft
