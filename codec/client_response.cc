#include "codec/client_response.h"

namespace dqlite::codec {
namespace {

constexpr uint64_t kLastMarker = 0xffffffffffffffff;
constexpr uint64_t kMoreMarker = 0xeeeeeeeeeeeeeeee;

class Message {
 public:
  explicit Message(ResponseType type, uint8_t schema = 0)
      : begin_(begin_message(bytes_, static_cast<uint8_t>(type), schema)) {}

  Message& u32(uint32_t value) {
    Writer(bytes_).u32(value);
    return *this;
  }
  Message& u64(uint64_t value) {
    Writer(bytes_).u64(value);
    return *this;
  }
  Message& text(std::string_view text) {
    write_text(bytes_, text);
    return *this;
  }
  Bytes take() {
    end_message(bytes_, begin_);
    return std::move(bytes_);
  }

 private:
  Bytes bytes_;
  size_t begin_;
};

Status too_short() {
  return {Code::kCorrupt, "malformed response: it is too short for its type"};
}

// Returns whether the message is the last one, if a marker comes next; nothing if a row does.
std::optional<bool> marker_at(const Reader& reader) {
  Reader ahead(reader.rest());
  const uint64_t word = ahead.u64();
  if (ahead.failed()) return std::nullopt;
  if (word == kLastMarker) return true;
  if (word == kMoreMarker) return false;
  return std::nullopt;
}

}  // namespace

Bytes encode_failure(const ClientFailure& failure) {
  return Message(ResponseType::kFailure).u64(failure.code).text(failure.message).take();
}

Bytes encode_server(uint64_t id, std::string_view address, bool is_legacy) {
  Message message(ResponseType::kServer);
  if (!is_legacy) message.u64(id);
  return message.text(address).take();
}

Bytes encode_welcome(uint64_t heartbeat_timeout_ms) {
  return Message(ResponseType::kWelcome).u64(heartbeat_timeout_ms).take();
}

Bytes encode_servers(const std::vector<ClientMember>& members, bool with_roles) {
  Message message(ResponseType::kServers);
  message.u64(members.size());
  for (const ClientMember& member : members) {
    message.u64(member.id).text(member.address);
    if (with_roles) message.u64(static_cast<uint64_t>(member.role));
  }
  return message.take();
}

Bytes encode_database(uint32_t id) {
  return Message(ResponseType::kDatabase).u32(id).u32(0).take();
}

Bytes encode_statement(uint32_t id, uint64_t parameter_count, std::optional<uint64_t> tail) {
  Message message(ResponseType::kStatement, tail ? 1 : 0);
  message.u32(0).u32(id).u64(parameter_count);
  if (tail) message.u64(*tail);
  return message.take();
}

Bytes encode_result(const ClientResult& result) {
  return Message(ResponseType::kResult)
      .u64(static_cast<uint64_t>(result.last_row_id))
      .u64(result.changes)
      .take();
}

Bytes encode_empty() {
  return Message(ResponseType::kEmpty).u64(0).take();
}

Bytes encode_metadata(uint64_t failure_domain, uint64_t weight) {
  return Message(ResponseType::kMetadata).u64(failure_domain).u64(weight).take();
}

Bytes encode_dump_head(std::string_view name, uint64_t size) {
  Bytes bytes = Message(ResponseType::kFiles).u64(2).text(name).u64(size).take();
  const uint64_t body_size = bytes.size() - kMessageHeaderSize + size + encode_dump_tail(name).size();
  Writer(bytes).patch_u32(0, static_cast<uint32_t>(body_size / 8));
  return bytes;
}

Bytes encode_dump_tail(std::string_view name) {
  Bytes bytes;
  write_text(bytes, std::string(name) + "-wal");
  Writer(bytes).u64(0);
  return bytes;
}

RowsWriter::RowsWriter(Bytes& out, const std::vector<std::string>& names)
    : out_(out), begin_(begin_message(out, static_cast<uint8_t>(ResponseType::kRows))) {
  Writer(out_).u64(names.size());
  for (const std::string& name : names) write_text(out_, name);
}

void RowsWriter::add(std::span<const Value> row) {
  write_row(out_, row);
  row_count_++;
}

void RowsWriter::finish(bool is_last) {
  Writer(out_).u64(is_last ? kLastMarker : kMoreMarker);
  end_message(out_, begin_);
}

Result<ClientFailure> decode_failure(ByteView body) {
  Reader reader(body);
  ClientFailure failure;
  failure.code = reader.u64();
  if (reader.failed()) return too_short();
  DQLITE_TRY_VALUE(std::string_view message, read_text(reader));
  failure.message = message;
  return failure;
}

Result<ClientMember> decode_server(ByteView body) {
  Reader reader(body);
  ClientMember member;
  member.id = reader.u64();
  if (reader.failed()) return too_short();
  DQLITE_TRY_VALUE(std::string_view address, read_text(reader));
  member.address = address;
  return member;
}

Result<ClientResult> decode_result(ByteView body) {
  Reader reader(body);
  ClientResult result;
  result.last_row_id = static_cast<int64_t>(reader.u64());
  result.changes = reader.u64();
  if (reader.failed()) return too_short();
  return result;
}

Result<ClientRows> decode_rows(ByteView body) {
  Reader reader(body);
  const uint64_t column_count = reader.u64();
  if (reader.failed() || column_count > reader.remaining() / 8) return too_short();
  ClientRows result;
  result.names.reserve(column_count);
  for (uint64_t i = 0; i < column_count; i++) {
    DQLITE_TRY_VALUE(std::string_view name, read_text(reader));
    result.names.push_back(name);
  }
  while (true) {
    if (const std::optional<bool> is_last = marker_at(reader)) {
      result.is_last = *is_last;
      return result;
    }
    if (column_count == 0 || reader.remaining() == 0) return too_short();
    DQLITE_TRY_VALUE(std::vector<Value> row, read_row(reader, column_count));
    result.rows.push_back(std::move(row));
  }
}

}  // namespace dqlite::codec
