#include "raft/log/segment.h"

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <string>

#include "codec/base/io/node_names.h"
#include "codec/base/text/conversions.h"
#include "codec/checksum.h"

namespace dqlite::raft {
namespace {

constexpr const char* kSparePrefix = "spare-";

constexpr uint8_t kSegmentMagic[8] = {'d', 'q', 'l', 'i', 't', 'e', 'L', 'G'};
constexpr uint32_t kSegmentVersion = 1;
constexpr size_t kUsedHeaderBytes = 64;
constexpr size_t kSegmentGuardedFrom = 16;
constexpr size_t kFillBytes = 1 << 20;

Bytes encode_header(const SegmentHeader& header) {
  Bytes bytes;
  codec::Writer writer(bytes);
  writer.raw(kSegmentMagic);
  writer.u32(kSegmentVersion);
  writer.u32(0);
  writer.u64(header.salt);
  writer.u64(header.size_bytes);
  writer.u64(header.cluster_id_high);
  writer.u64(header.cluster_id_low);
  bytes.resize(kUsedHeaderBytes);
  writer.patch_u32(12, codec::checksum32(ByteView(bytes).subspan(kSegmentGuardedFrom)));
  bytes.resize(kSegmentHeaderBytes);
  return bytes;
}

Result<SegmentHeader> decode_header(ByteView bytes, const std::string& path) {
  codec::Reader reader(bytes.first(std::min(bytes.size(), kUsedHeaderBytes)));
  ByteView magic = reader.raw(sizeof(kSegmentMagic));
  uint32_t version = reader.u32();
  uint32_t checksum = reader.u32();
  SegmentHeader header;
  header.salt = reader.u64();
  header.size_bytes = reader.u64();
  header.cluster_id_high = reader.u64();
  header.cluster_id_low = reader.u64();
  if (reader.failed() || std::memcmp(magic.data(), kSegmentMagic, sizeof(kSegmentMagic)) != 0 ||
      checksum !=
          codec::checksum32(bytes.subspan(kSegmentGuardedFrom, kUsedHeaderBytes - kSegmentGuardedFrom))) {
    return Status(Code::kCorrupt, path + ": invalid segment header at offset 0");
  }
  if (version != kSegmentVersion) {
    return Status(Code::kUnsupported,
                  formatted("{}: unsupported Raft log format version {}: this build supports version {}; use "
                            "the newer build that wrote the file",
                            path, version, kSegmentVersion));
  }
  return header;
}

Status fill(File& file, const SegmentHeader& header) {
  DQLITE_TRY(file.write(0, encode_header(header)));
  Bytes zeros(std::min<uint64_t>(kFillBytes, header.size_bytes - kSegmentHeaderBytes));
  for (uint64_t at = kSegmentHeaderBytes; at < header.size_bytes; at += zeros.size()) {
    ByteView piece = ByteView(zeros).first(std::min<uint64_t>(zeros.size(), header.size_bytes - at));
    DQLITE_TRY(file.write(at, piece));
    // Every piece is synced: if the disk had the whole file to write at once, the syncs of commits would wait
    // for it.
    DQLITE_TRY(file.sync());
  }
  return Status::ok();
}

}  // namespace

Result<std::unique_ptr<Segment>> create_segment(Disk& disk, const std::string& path,
                                                const SegmentHeader& header) {
  auto segment = std::make_unique<Segment>();
  segment->path = path;
  segment->header = header;
  DQLITE_TRY_VALUE(std::unique_ptr<File> file, disk.open(path, true));
  segment->file = std::move(file);
  if (Status status = fill(*segment->file, header); !status) {
    segment->file.reset();
    // The space is needed elsewhere. If the removal fails, too, the next start repeats it; the first failure
    // is the one to report.
    (void)disk.remove(path).is_ok();
    return status.in("creating a Raft log segment");
  }
  return segment;
}

Result<std::unique_ptr<Segment>> open_segment(Disk& disk, const std::string& path, uint64_t cluster_id_high,
                                              uint64_t cluster_id_low, const std::vector<ClusterId>& former) {
  auto segment = std::make_unique<Segment>();
  segment->path = path;
  DQLITE_TRY_VALUE(std::unique_ptr<File> file, disk.open(path, false));
  segment->file = std::move(file);
  DQLITE_TRY_VALUE(SegmentHeader header, read_segment_header(*segment->file, path));
  segment->header = header;
  DQLITE_TRY_VALUE(uint64_t size, segment->file->size());
  if (size != header.size_bytes || size < kMinSegmentBytes) {
    return Status(Code::kCorrupt, formatted("{}: the file is {} bytes long, but its header specifies {}",
                                            path, size, header.size_bytes));
  }
  const ClusterId found{header.cluster_id_high, header.cluster_id_low};
  const bool is_ours = !found.is_set() || found == ClusterId{cluster_id_high, cluster_id_low} ||
                       std::find(former.begin(), former.end(), found) != former.end();
  if (!is_ours) {
    return Status(Code::kRefused,
                  formatted("{} belongs to cluster {}, not to {}: the identity file and the Raft log come "
                            "from different directories; restore a matching pair",
                            path, found.text(), ClusterId{cluster_id_high, cluster_id_low}.text()));
  }
  return segment;
}

Result<SegmentHeader> read_segment_header(File& file, const std::string& path) {
  Bytes bytes(kSegmentHeaderBytes);
  Result<size_t> got = file.read(0, bytes);
  if (!got) return Status(Code::kCorrupt, path + ": cannot read the header: " + got.status().message());
  return decode_header(ByteView(bytes).first(*got), path);
}

std::string segment_name(const SegmentName& name) {
  return formatted("{}{:010}-{:020}", base::kSegmentPrefix, name.sequence, name.first);
}

std::optional<SegmentName> parse_segment_name(const std::string& name) {
  std::string_view rest(name);
  if (!rest.starts_with(base::kSegmentPrefix)) return std::nullopt;
  rest.remove_prefix(std::string_view(base::kSegmentPrefix).size());
  const size_t dash = rest.find('-');
  if (dash == std::string_view::npos) return std::nullopt;

  const std::optional<uint64_t> sequence = base::whole_number(rest.substr(0, dash));
  const std::optional<uint64_t> first = base::whole_number(rest.substr(dash + 1));
  if (!sequence || *sequence == 0 || !first) return std::nullopt;
  return SegmentName{.sequence = *sequence, .first = *first};
}

std::string spare_name(uint64_t number) {
  return kSparePrefix + std::to_string(number);
}

bool is_spare_name(const std::string& name) {
  return name.starts_with(kSparePrefix);
}

Result<ByteView> SegmentReader::view(uint64_t offset, size_t length) {
  if (offset < buffer_offset_ || offset + length > buffer_offset_ + buffer_.size()) {
    buffer_.resize(std::min<uint64_t>(kBufferBytes, size_bytes_ - offset));
    buffer_offset_ = offset;
    Result<size_t> got = file_.read(offset, buffer_);
    if (!got && length < buffer_.size()) {
      // A sector cannot be read, but it may be after what is needed now.
      buffer_.resize(length);
      got = file_.read(offset, buffer_);
    }
    if (!got) {
      buffer_.clear();
      return got.status();
    }
    if (*got < buffer_.size()) {
      buffer_.clear();
      return Status(Code::kCorrupt, "the file ends at offset " + std::to_string(offset + *got) +
                                        " instead of " + std::to_string(size_bytes_));
    }
  }
  return ByteView(buffer_).subspan(offset - buffer_offset_, length);
}

}  // namespace dqlite::raft
