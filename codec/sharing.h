// Messages with which one process uses the node of another: a guest that of its host, and a follower the
// write lock of the leader.
//
// The connecting side sends `kPreamble` and a Hello. Then it sends requests, and gets in their order the
// answer that is named at each, or a Failure. Every message is a frame:
//
//   u32 length of the body | u32 checksum32 of the body, seeded with the kind | u8 kind | body
//
// Waiting{"a"} is  05 00 00 00 | checksum | 05 | 01 00 00 00 61.
//
// A body has the fields in the order of `fields` (codec/fields.h). A later version may append fields to a
// message: a decoder ignores those that it does not know, and leaves missing ones zero. Times are durations,
// since clocks differ even between containers [G41]. Pure functions; any thread may call them.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "codec/fence.h"
#include "codec/fields.h"

namespace dqlite::codec::sharing {

constexpr std::array<uint8_t, 8> kPreamble = {'d', 'q', 's', 'h', 'a', 'r', 'e', 0};
// Covers the messages and the layout of the shared memory (vfs/sharing/shared_layout.h).
constexpr uint32_t kProtocolVersion = 1;
constexpr size_t kFrameHeadBytes = 9;
constexpr size_t kMostBodyBytes = 64 << 20;
constexpr size_t kMostPagesBytes = 256 << 10;  // of the pages in one Pages, when they are decoded

// A name can mean another database after a drop, so requests also carry the ID of the database that they mean. This is
// the ID of one that the sender knows only by name.
constexpr uint64_t kAnyDatabase = UINT64_MAX;

enum class Kind : uint8_t {
  kHello = 1,
  kFailure,
  kDone,
  kAcquire,
  kWaiting,
  kGrant,
  kHeartbeat,
  kRelease,
  kPages,
  kCommit,
  kOutcome,
  kMap,
  kRead,
  kWait,
  kCall,
  kProposal,
  kMapReadLease,
};

// No answer; a refusal is the answer to the first request.
struct Hello {
  static constexpr Kind kKind = Kind::kHello;
  uint32_t oldest_version = kProtocolVersion;
  uint32_t newest_version = kProtocolVersion;
  std::string who{};  // for messages: "process 4711", "member 10.0.0.2:9001"
  // A follower's cluster and its id there.
  std::string cluster{};
  uint64_t member = 0;
  uint32_t sends_fence = 0;  // always 1 from a guest, because a host of version 0.37.0 refuses it otherwise
  // The version of a guest's library, by which a host refuses one that is too old; empty before 0.31.0.
  std::string release{};
  static void fields(auto& m, auto& each) {
    each(m.oldest_version, m.newest_version, m.who, m.cluster, m.member, m.sends_fence, m.release);
  }
};

struct Failure {
  static constexpr Kind kKind = Kind::kFailure;
  uint32_t code = 0;  // a Code
  std::string message{};
  static void fields(auto& m, auto& each) { each(m.code, m.message); }
};

// The answer to Map, MapReadLease, Read, Wait and Call.
struct Done {
  static constexpr Kind kKind = Kind::kDone;
  uint64_t number = 0;
  Bytes bytes{};
  // The host's `boot_time` at the start of a Map, a MapReadLease or a read barrier; 0 from a host without read leases, which a guest refuses.
  uint64_t boot_time_ns = 0;
  static void fields(auto& m, auto& each) { each(m.number, m.bytes, m.boot_time_ns); }
};

// --- the write lock ---

// Queues for the write lock. Answers: any number of Waiting, then Grant. kBusy: ask again.
struct Acquire {
  static constexpr Kind kKind = Kind::kAcquire;
  std::string database{};
  uint32_t timeout_ms = 0;  // of the wait for a leader
  uint32_t is_again = 0;    // 1: for a finished transaction whose lease has ended
  uint32_t unused = 0;      // keeps the positions of the next fields
  uint32_t takes_tip = 0;   // 1: a follower that can put the leader's proposals on its own tip
  uint64_t database_id = 0;
  // A follower's newest applied entry and newest drop, as log indexes. A name alone is accepted only if both nodes
  // have applied the same drops.
  uint64_t applied = 0;
  uint64_t last_drop = 0;
  static void fields(auto& m, auto& each) {
    each(m.database, m.timeout_ms, m.is_again, m.unused, m.takes_tip, m.database_id, m.applied, m.last_drop);
  }
};

struct Waiting {
  static constexpr Kind kKind = Kind::kWaiting;
  std::string reason{};  // names a long holder, or empty
  static void fields(auto& m, auto& each) { each(m.reason); }
};

// The lease lasts until Release or Commit, or until the link ends.
struct Grant {
  static constexpr Kind kKind = Kind::kGrant;
  uint64_t lease = 0;
  uint64_t term = 0;
  uint64_t applied = 0;  // whatever is committed under this lease has a higher log index
  uint64_t newest = 0;   // log index of the database's newest commit
  // `takes_proposals` and `proposals` are set only in the answer to `takes_tip`. Without it, a follower's lease begins on a
  // committed tip. The two fields of the tip are also set with `held_us`.
  struct Listed {
    uint64_t name = 0;  // 0: it has none
    Bytes entry{};      // as in Proposal
    static void fields(auto& m, auto& each) { each(m.name, m.entry); }
  };
  uint32_t takes_proposals = 0;  // 1: Proposal may be sent under this lease
  uint64_t tip_checksum = 0;
  uint32_t tip_page_count = 0;
  std::vector<Listed> proposals{};  // that lead from `newest` to the tip
  uint32_t takes_encoded = 0;       // 1: Pages may have `encoded`
  // For this long after the client sent Acquire, the lock passes to nobody else without Release or Commit, even if the link ends.
  uint64_t held_us = 0;
  static void fields(auto& m, auto& each) {
    each(m.lease, m.term, m.applied, m.newest, m.takes_proposals, m.tip_checksum, m.tip_page_count,
         m.proposals, m.takes_encoded, m.held_us);
  }
};

// A transaction on the tip, which the leader proposes as it is. The lease continues. No answer: the outcome arrives by
// the log. The leader closes the link if it refuses a proposal, and also if the cluster does so later.
struct Proposal {
  static constexpr Kind kKind = Kind::kProposal;
  uint64_t name = 0;         // as in Commit
  uint64_t named_after = 0;  // as in Commit
  Bytes entry{};             // an encoded codec::Transaction with the pages of one database
  Fences fences{};
  static void fields(auto& m, auto& each) {
    each(m.name, m.named_after, m.entry, m.fences.first, m.fences.further);
  }
};

// The client's heartbeat, from Acquire until the lease ends. No answer.
struct Heartbeat {
  static constexpr Kind kKind = Kind::kHeartbeat;
  uint32_t was_called = 0;    // 1: the transaction was active since the last one
  uint32_t is_for_guest = 0;  // 1: the transaction is a guest's, which comes back if the sender is killed
  uint32_t idle_ms = 0;       // the idle timeout of the transaction's connection; 0: that of the host
  static void fields(auto& m, auto& each) { each(m.was_called, m.is_for_guest, m.idle_ms); }
};

// Ends the lease, or a mapping. No answer.
struct Release {
  static constexpr Kind kKind = Kind::kRelease;
  uint64_t mapping = 0;  // 0: the lease
  static void fields(auto& m, auto& each) { each(m.mapping); }
};

// Frames for the next Commit: whole and in SQLite's order, or encoded and only the last of each page. No answer. If a
// page does not decode to its hash on the server's tip, the answer to the Commit is kBusy.
struct Pages {
  static constexpr Kind kKind = Kind::kPages;
  uint64_t lease = 0;
  std::vector<uint32_t> numbers{};
  Bytes content{};
  // Instead of `numbers` and `content`, under a Grant with `takes_encoded`.
  struct Encoded {
    uint32_t number = 0;
    uint32_t form = 0;  // a PageForm
    uint64_t hash = 0;  // page_hash of the decoded page
    Bytes bytes{};
    static void fields(auto& m, auto& each) { each(m.number, m.form, m.hash, m.bytes); }
  };
  std::string database{};
  uint32_t page_size = 0;
  std::vector<Encoded> encoded{};
  static void fields(auto& m, auto& each) {
    each(m.lease, m.numbers, m.content, m.database, m.page_size, m.encoded);
  }
};

// Commits the pages of all these leases as one transaction, and ends the leases. Answer: Outcome. kBusy:
// this request had no effect, and may be retried under new leases.
struct Commit {
  static constexpr Kind kKind = Kind::kCommit;
  struct Part {
    uint64_t lease = 0;
    uint64_t base_checksum = 0;
    uint32_t base_page_count = 0;
    uint32_t page_count = 0;
    static void fields(auto& m, auto& each) {
      each(m.lease, m.base_checksum, m.base_page_count, m.page_count);
    }
  };
  std::vector<Part> parts{};
  uint32_t timeout_ms = 0;
  uint64_t name = 0;
  // Not 0: the transaction was sent before, without an answer, under a Grant with this term and index.
  uint64_t sent_term = 0;
  uint64_t sent_after = 0;
  // Not 0: the application asked for `name` when the log was committed up to this index.
  uint64_t named_after = 0;
  Fences fences{};
  static void fields(auto& m, auto& each) {
    each(m.parts, m.timeout_ms, m.name, m.sent_term, m.sent_after, m.named_after, m.fences.first,
         m.fences.further);
  }
};

struct Outcome {
  static constexpr Kind kKind = Kind::kOutcome;
  struct Mark {  // vfs::CommitMark
    uint64_t sequence = 0;
    uint64_t index = 0;
    uint64_t term = 0;
    uint32_t page_count = 0;
    uint64_t checksum = 0;
    uint64_t proposal = 0;
    static void fields(auto& m, auto& each) {
      each(m.sequence, m.index, m.term, m.page_count, m.checksum, m.proposal);
    }
  };
  std::vector<Mark> marks{};  // one for each part
  static void fields(auto& m, auto& each) { each(m.marks); }
};

// --- guests only ---

// Asks for the shared memory of a database. Answer: Done, with the number of the mapping and two descriptors;
// with one byte if the node has caught up since its start.
struct Map {
  static constexpr Kind kKind = Kind::kMap;
  std::string database{};
  uint64_t database_id = 0;
  static void fields(auto& m, auto& each) { each(m.database, m.database_id); }
};

// Asks for the memory of the node's read lease (codec/read_lease.h). Answer: Done, with one descriptor.
struct MapReadLease {
  static constexpr Kind kKind = Kind::kMapReadLease;
  static void fields(auto& /*m*/, auto& /*each*/) {}
};

// Asks for what is not in the shared memory. Answer: Done; for a frame with its page number, or 0.
struct Read {
  static constexpr Kind kKind = Kind::kRead;
  enum What : uint32_t {
    kPageNumbers,  // of the frames in (from, to], as u32
    kFrame,        // `to`, and at most `page` further frames, each after its number as u32
    kNewestFrame,  // of `page` in (from, to]
    kFilePage,     // `page` in version `to` of the file
  };
  uint64_t mapping = 0;
  uint32_t what = 0;
  uint32_t page = 0;
  uint64_t from = 0;
  uint64_t to = 0;
  static void fields(auto& m, auto& each) { each(m.mapping, m.what, m.page, m.from, m.to); }
};

// Answer: Done, when it is so.
struct Wait {
  static constexpr Kind kKind = Kind::kWait;
  enum What : uint32_t {
    kCaughtUp,
    kHasState,
    kAvailable,
    kReadBarrier,
    kCheckpoint,
    kFirstContent,
    kLastClose,
    kReaders,  // no read lease lacks the entry `index`
  };
  uint32_t what = 0;
  uint32_t timeout_ms = 0;
  std::string database{};
  uint64_t database_id = 0;
  // Not 0: asks what became of this Commit, whose database was dropped. Done has its log index.
  uint64_t name = 0;
  uint64_t sent_after = 0;
  uint64_t index = 0;
  static void fields(auto& m, auto& each) {
    each(m.what, m.timeout_ms, m.database, m.database_id, m.name, m.sent_after, m.index);
  }
};

// A request of the extension, such as an open or an SQL function. Answer: Done.
struct Call {
  static constexpr Kind kKind = Kind::kCall;
  Bytes request{};
  static void fields(auto& m, auto& each) { each(m.request); }
};

// A frame that has arrived. `body` points into the bytes that were parsed.
struct Frame {
  Kind kind{};
  ByteView body;
};

// Fills in the head of the frame that begins at `begin`, and ends with `out`.
void seal_frame(Bytes& out, size_t begin, Kind kind);
// Returns the size of the frame that `input` begins with, or of a head while that is incomplete.
Result<size_t> frame_size(ByteView input);
// `input` has exactly that size. kCorrupt: the checksum is wrong.
Result<Frame> open_frame(ByteView input);
// Returns the failure that another process has sent; kUnsupported if this version does not know its code.
Status status_of(uint32_t code, std::string message);
// Returns the failure that `frame` carries, or that it is not the expected message.
Status unexpected(const Frame& frame);

template <typename Message>
Result<Message> decode_fields(ByteView body) {
  Message message;
  FieldReader reader(body);
  reader.read_available(message);
  if (reader.failed())
    return Status(Code::kCorrupt, "malformed message from another process: a field is truncated");
  return message;
}

template <typename Message>
void append_frame(Bytes& out, const Message& message) {
  const size_t begin = out.size();
  out.resize(begin + kFrameHeadBytes);
  FieldWriter{out}(message);
  seal_frame(out, begin, Message::kKind);
}

template <typename Message>
Result<Message> decode(const Frame& frame) {
  if (frame.kind != Message::kKind) return unexpected(frame);
  return decode_fields<Message>(frame.body);
}

}  // namespace dqlite::codec::sharing
