#include "codec/client_request.h"

#include <string>

namespace dqlite::codec {
namespace {

// The layouts of the bodies.
enum class Shape : uint8_t {
  kUnknown,
  kNumber,        // u64
  kText,          // text
  kNumberText,    // u64, text
  kOpen,          // text, u64 flags, text name of a VFS
  kStatement,     // u32 database, u32 statement
  kStatementRun,  // u32 database, u32 statement, parameters
  kSql,           // u64 database, text, parameters
  kAssign,        // u64 [, u64]
};

Shape shape_of(RequestType type) {
  switch (type) {
    case RequestType::kLeader:
    case RequestType::kClient:
    case RequestType::kInterrupt:
    case RequestType::kRemove:
    case RequestType::kCluster:
    case RequestType::kTransfer:
    case RequestType::kDescribe:
    case RequestType::kWeight:
    case RequestType::kHealth:
      return Shape::kNumber;
    case RequestType::kDump:
      return Shape::kText;
    case RequestType::kPrepare:
    case RequestType::kAdd:
      return Shape::kNumberText;
    case RequestType::kOpen:
      return Shape::kOpen;
    case RequestType::kFinalize:
      return Shape::kStatement;
    case RequestType::kExec:
    case RequestType::kQuery:
      return Shape::kStatementRun;
    case RequestType::kExecSql:
    case RequestType::kQuerySql:
      return Shape::kSql;
    case RequestType::kAssign:
      return Shape::kAssign;
  }
  return Shape::kUnknown;
}

bool has_text(Shape shape) {
  return shape == Shape::kText || shape == Shape::kNumberText || shape == Shape::kOpen ||
         shape == Shape::kSql;
}

bool has_number(Shape shape) {
  return shape == Shape::kNumber || shape == Shape::kNumberText || shape == Shape::kSql ||
         shape == Shape::kAssign;
}

bool has_statement(Shape shape) {
  return shape == Shape::kStatement || shape == Shape::kStatementRun;
}

bool has_parameters(Shape shape) {
  return shape == Shape::kStatementRun || shape == Shape::kSql;
}

ParameterLayout layout_of(uint8_t schema) {
  return schema == 0 ? ParameterLayout::kNarrow : ParameterLayout::kWide;
}

}  // namespace

MessageHeader read_message_header(ByteView bytes) {
  Reader reader(bytes);
  MessageHeader header;
  header.body_size = uint64_t{reader.u32()} * 8;
  header.type = reader.u8();
  header.schema = reader.u8();
  return header;
}

size_t begin_message(Bytes& out, uint8_t type, uint8_t schema) {
  const size_t begin = out.size();
  Writer writer(out);
  writer.u32(0);
  writer.u8(type);
  writer.u8(schema);
  writer.u16(0);
  return begin;
}

void end_message(Bytes& out, size_t begin) {
  Writer(out).patch_u32(begin, static_cast<uint32_t>((out.size() - begin - kMessageHeaderSize) / 8));
}

Bytes encode(const ClientRequest& request) {
  const Shape shape = shape_of(request.type);
  Bytes out;
  const size_t begin = begin_message(out, static_cast<uint8_t>(request.type), request.schema);
  Writer writer(out);
  if (has_number(shape)) writer.u64(request.number);
  if (has_statement(shape)) {
    writer.u32(static_cast<uint32_t>(request.number));
    writer.u32(request.statement);
  }
  if (has_text(shape)) write_text(out, request.text);
  if (shape == Shape::kOpen) {
    writer.u64(0);
    write_text(out, "");
  }
  if (shape == Shape::kAssign && request.role) writer.u64(*request.role);
  if (request.allows_stale) writer.u64(1);
  if (has_parameters(shape)) write_parameters(out, request.parameters, layout_of(request.schema));
  end_message(out, begin);
  return out;
}

Result<ClientRequest> decode_request(const MessageHeader& header, ByteView body) {
  ClientRequest request;
  request.type = static_cast<RequestType>(header.type);
  request.schema = header.schema;
  const Shape shape = shape_of(request.type);
  if (shape == Shape::kUnknown) {
    return Status(Code::kUnsupported, "unrecognized request type " + std::to_string(header.type));
  }
  if (header.schema > 1 ||
      (header.schema == 1 && !has_parameters(shape) && request.type != RequestType::kPrepare)) {
    return Status(Code::kUnsupported, "unrecognized schema " + std::to_string(header.schema) +
                                          " of request type " + std::to_string(header.type));
  }
  Reader reader(body);
  if (has_number(shape)) request.number = reader.u64();
  if (has_statement(shape)) {
    request.number = reader.u32();
    request.statement = reader.u32();
  }
  if (reader.failed()) {
    return Status(Code::kCorrupt, "malformed request: the body of request type " +
                                      std::to_string(header.type) + " is too short");
  }
  if (has_text(shape)) {
    DQLITE_TRY_VALUE(std::string_view text, read_text(reader));
    request.text = text;
  }
  if (shape == Shape::kAssign && reader.remaining() >= 8) request.role = reader.u64();
  if (request.type == RequestType::kDump && reader.remaining() >= 8) request.allows_stale = reader.u64() == 1;
  if (has_parameters(shape)) {
    DQLITE_TRY_VALUE(std::vector<Value> parameters, read_parameters(reader, layout_of(header.schema)));
    request.parameters = std::move(parameters);
  }
  return request;
}

}  // namespace dqlite::codec
