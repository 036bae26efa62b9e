#include "raft/log/state_file.h"

#include <algorithm>
#include <map>
#include <optional>

#include "codec/base/text/lists.h"
#include "raft/log/node_files.h"
#include "raft/log/record.h"
#include "raft/log/segment.h"

namespace dqlite::raft {
namespace {

// Returns the record that begins a segment, or nothing if it cannot be read.
std::optional<RecordHeader> first_record(Disk& disk, const std::string& path) {
  Result<std::unique_ptr<File>> file = disk.open(path, false);
  if (!file) return std::nullopt;
  Result<SegmentHeader> header = read_segment_header(**file, path);
  Bytes bytes(kRecordHeaderBytes);
  Result<size_t> got = (*file)->read(kSegmentHeaderBytes, bytes);
  if (!header || !got || *got != bytes.size()) return std::nullopt;
  const auto decoded = decode_record_header(bytes, header->salt);
  if (!decoded || decoded->header.type != RecordType::kBegin) return std::nullopt;
  return decoded->header;
}

}  // namespace

// The encoded configuration follows.
void fields(Is<DurableState> auto& m, auto& each) {
  each(m.hard_state.term, m.hard_state.vote, m.start.last, m.start.configuration_index, m.first_segment,
       m.first_batch);
}

namespace {

Bytes encode_state(const DurableState& state) {
  return write_fields(state, encode(state.start.configuration));
}

Result<DurableState> decode_state(ByteView bytes, const std::string& path) {
  DurableState state;
  Bytes encoded;
  if (!read_fields(bytes, state, encoded)) {
    return Status(Code::kCorrupt, path + ": corrupt state file: the checksum is valid, but the length of " +
                                      std::to_string(bytes.size()) + " bytes is not");
  }
  Result<Configuration> configuration = decode_configuration(encoded);
  if (!configuration) return configuration.status().in(path);
  state.start.configuration = std::move(*configuration);
  return state;
}

}  // namespace

Term stored_term(Disk& disk, const std::string& directory) {
  Term term = 0;
  for (int slot = 0; slot < 2; slot++) {
    const Result<CheckedContent> content = read_node_file_copy(disk, directory, node_files::kState, slot);
    if (!content) continue;
    const Result<DurableState> state = decode_state(content->body, directory);
    if (state) term = std::max(term, state->hard_state.term);
  }
  return term;
}

Status StateFile::open_slot(int slot) {
  DQLITE_TRY_VALUE(std::unique_ptr<File> file, disk_.open(directory_ + "/" + name(slot), false));
  slots_[slot].file = std::move(file);
  return Status::ok();
}

Result<bool> StateFile::load() {
  std::optional<CheckedContent> contents[2];
  std::string reasons;
  for (int slot = 0; slot < 2; slot++) {
    // A failure to look the slot up must not count as damage.
    DQLITE_TRY_VALUE(bool exists, disk_.exists(directory_ + "/" + name(slot)));
    if (!exists) continue;
    Result<CheckedContent> content = read_node_file_copy(disk_, directory_, node_files::kState, slot);
    // A torn slot is rewritten in place, which needs no space. An unreadable slot is replaced by a new file.
    if (content.status().code() != Code::kIo) DQLITE_TRY(open_slot(slot));
    if (content) {
      contents[slot] = std::move(*content);
    } else if (!is_file_damage(content.status())) {
      return content.status();
    } else {
      base::append_item(reasons, content.status().message(), "; ");
    }
  }
  if (!contents[0] && !contents[1]) {
    if (reasons.empty()) return false;
    return node_files::kState.damage({Code::kCorrupt, reasons});
  }
  newest_ = !contents[0] || (contents[1] && contents[1]->sequence > contents[0]->sequence) ? 1 : 0;
  const CheckedContent& content = *contents[newest_];
  Result<DurableState> state = decode_state(content.body, directory_ + "/" + name(newest_));
  if (is_file_damage(state.status())) return node_files::kState.damage(state.status());
  DQLITE_TRY_VALUE(current_, std::move(state));
  sequence_ = content.sequence;
  // The newest slot may be in the page cache only. If the older slot is valid, it is durable, since it was
  // synced before the newest was begun; so equal bytes can be written over the newest without harm. If it is
  // not, the newest slot is durable itself (the power failed while the other one was being written) and must
  // not be touched.
  const std::optional<CheckedContent>& older = contents[1 - newest_];
  if (older)
    DQLITE_TRY(write_slot(newest_, encode_checked(node_files::kState.magic, sequence_, content.body)));
  if (!older || older->body != content.body || older->valid_copies < 2)
    DQLITE_TRY(write_older_slot(content.body));
  return true;
}

Status StateFile::write_slot(int slot, ByteView bytes) {
  if (!slots_[slot].file) {
    DQLITE_TRY(base::replace_file(disk_, directory_, name(slot), bytes));
    return open_slot(slot);
  }
  DQLITE_TRY(slots_[slot].file->write(0, bytes));
  return slots_[slot].file->sync();
}

Status StateFile::write_older_slot(ByteView body) {
  int slot = 1 - newest_;
  DQLITE_TRY(write_slot(slot, encode_checked(node_files::kState.magic, sequence_ + 1, body))
                 .in("saving the term and vote"));
  newest_ = slot;
  sequence_++;
  return Status::ok();
}

Status StateFile::save(const DurableState& state) {
  const Bytes body = encode_state(state);
  for (int written = 0; written < 2; written++) DQLITE_TRY(write_older_slot(body));
  current_ = state;
  return Status::ok();
}

Status rebuild_state(Disk& disk, const std::string& directory) {
  DQLITE_TRY_VALUE(std::vector<std::string> names, disk.list(directory));
  std::map<uint64_t, std::string> segments;
  for (const std::string& name : names) {
    if (const std::optional<SegmentName> parsed = parse_segment_name(name)) segments[parsed->sequence] = name;
  }
  DurableState state;
  uint64_t expected = segments.empty() ? 0 : segments.rbegin()->first;
  for (auto segment = segments.rbegin(); segment != segments.rend(); ++segment, --expected) {
    if (segment->first != expected) break;
    const std::optional<RecordHeader> begin = first_record(disk, directory + "/" + segment->second);
    if (!begin && segment != segments.rbegin()) break;
    state.first_segment = segment->first;
    if (!begin) continue;  // live, but without a batch yet
    state.first_batch = begin->batch;
    const Index before = begin->index - 1;
    // The term of the dropped entry cannot be known. Any will do, since no member of the new cluster holds
    // that entry.
    state.start.last = {before, before == 0 ? Term{0} : Term{1}};
  }
  StateFile file(disk, directory);
  // The old slots stay as they are until the new ones exist, whatever is wrong with them.
  Result<bool> loaded = file.load();
  if (loaded.status().code() == Code::kUnsupported) return loaded.status();
  return file.save(state);
}

}  // namespace dqlite::raft
