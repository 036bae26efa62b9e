#include "vfs/replica/page_transfer.h"

#include <algorithm>

#include "codec/fields.h"
#include "vfs/pages/page_runs.h"
#include "vfs/replica/database_directory.h"

namespace dqlite::vfs {
namespace {

// The window has 2 MiB. Answers are small, because the leader's loop thread sends them between its commits.
constexpr size_t kWindowRequests = 16;
constexpr size_t kTransferAnswerBytes = 128 << 10;
constexpr uint32_t kRangesPerPageRequest = kTransferAnswerBytes / sizeof(uint64_t) / kRangePages;
// The sender reads 2 MB of page sums for such a request.
constexpr uint32_t kRangesPerRangeRequest = 1024;
// For a member that responds, but does not finish the answer, as with a disk that hangs. The applier may wait
// meanwhile (vfs/replica/resync.h).
constexpr std::chrono::seconds kTransferAnswerTimeout{10};
constexpr std::chrono::milliseconds kTransferCancelInterval{50};

Result<std::vector<uint64_t>> decode_hashes(ByteView answer, size_t count, const CheckpointRecord& state) {
  std::vector<uint64_t> hashes;
  if (read_fields(answer, hashes) && hashes.size() == count) return hashes;
  return Status(Code::kCorrupt, "a member sent malformed page hashes of " + state.name);
}

}  // namespace

// A fault of a disk tends to last, and each attempt compares all hashes again.
Clock::duration pause_after(const Status& failure, Clock::duration duration) {
  const Code code = failure.code();
  if (code != Code::kFull && code != Code::kIo && code != Code::kCorrupt) return {};
  return std::clamp<Clock::duration>(20 * duration, std::chrono::seconds(1), std::chrono::seconds(30));
}

Status PageTransfer::run(uint64_t member, const std::vector<Source>& sources) {
  member_ = member;
  missing_bytes_.reset();

  for (const Source& source : sources) DQLITE_TRY(ask_shared_entry(source));

  std::vector<std::vector<uint32_t>> differing(sources.size());
  for (size_t i = 0; i < sources.size(); i++) DQLITE_TRY(compare_ranges(sources[i], differing[i]));
  DQLITE_TRY(finish_all());

  for (size_t i = 0; i < sources.size(); i++) DQLITE_TRY(compare_pages(sources[i], differing[i]));
  DQLITE_TRY(finish_all());
  for (const Source& source : sources) {
    if (source.copy->has_target_hashes()) continue;
    return {Code::kCorrupt, formatted("checksum mismatch: the page hashes of {} from member {} do not match "
                                      "Raft log entry {}; run dqlite-ctl verify",
                                      source.copy->target().name, member_, source.copy->target().index)};
  }

  const uint64_t needed_bytes = plan_space(sources);
  DQLITE_TRY(check_space(needed_bytes));
  if (may_compress()) return fetch_and_measure(sources, needed_bytes);
  return fetch_all(sources);
}

// The space that the fetched pages take shows how well they compress. An installation that does not fit must not begin,
// because its failure would quarantine the database.
Status PageTransfer::fetch_and_measure(const std::vector<Source>& sources, uint64_t needed_bytes) {
  const SpaceEstimate before = estimate_space(needed_bytes);
  Status fetched = fetch_all(sources);
  if (!fetched.is_ok() && fetched.code() != Code::kFull) return fetched;

  const SpaceEstimate after = estimate_space(fetched.is_ok() ? install_bytes_ : needed_bytes);
  const uint64_t staged_bytes = needed_bytes - install_bytes_;
  if (staged_bytes > install_bytes_ / 4) {
    const uint64_t taken_bytes = before.free_bytes - std::min(before.free_bytes, after.free_bytes);
    compression_ratio_ = static_cast<double>(taken_bytes) / static_cast<double>(staged_bytes);
  }
  if (!after.is_short()) return fetched;

  if (fetched.is_ok()) {
    // An interrupted transfer has staged most pages. The next one measures all of them.
    if (!compression_ratio_) {
      for (const Source& source : sources) databases_.staging().remove(source.copy->target().database);
      return shortage(after);
    }
    if (*compression_ratio_ * static_cast<double>(install_bytes_) < static_cast<double>(after.free_bytes))
      return fetched;
  }
  databases_.staging().space_check().note_failure(after);
  return shortage(after);
}

Status PageTransfer::fetch_all(const std::vector<Source>& sources) {
  for (const Source& source : sources) DQLITE_TRY(fetch_pages(source));
  return finish_all();
}

Status PageTransfer::ask_shared_entry(const Source& source) {
  return request(SharedEntry{source.export_id}, [copy = source.copy](ByteView answer) {
    if (uint64_t entry = 0; read_fields(answer, entry)) copy->set_shared_entry(entry);
    return Status::ok();
  });
}

Status PageTransfer::compare_ranges(const Source& source, std::vector<uint32_t>& differing) {
  const StagedCopy& copy = *source.copy;
  const uint32_t page_count = copy.target().page_count;
  const uint32_t ranges = range_count(page_count);
  // The checksum of a database with one range is the hash of that range.
  if (ranges == 1) {
    if (!copy.has_range(1, page_count, copy.target().checksum)) differing.push_back(0);
    return Status::ok();
  }

  for (uint32_t first = 0; first < ranges; first += kRangesPerRangeRequest) {
    const uint32_t count = std::min(kRangesPerRangeRequest, ranges - first);
    DQLITE_TRY(request(
        RangeHashes{source.export_id, first, count}, [&copy, &differing, first, count](ByteView answer) {
          DQLITE_TRY_VALUE(const std::vector<uint64_t> hashes, decode_hashes(answer, count, copy.target()));
          for (uint32_t i = 0; i < count; i++) {
            const PageRange range = range_at(first + i, copy.target().page_count);
            if (!copy.has_range(range.first_page, range.page_count, hashes[i]))
              differing.push_back(first + i);
          }
          return Status::ok();
        }));
  }
  return Status::ok();
}

Status PageTransfer::compare_pages(const Source& source, const std::vector<uint32_t>& ranges) {
  StagedCopy& copy = *source.copy;
  for (size_t begin = 0; begin < ranges.size(); begin += kRangesPerPageRequest) {
    const auto part =
        std::span(ranges).subspan(begin, std::min<size_t>(kRangesPerPageRequest, ranges.size() - begin));
    DQLITE_TRY(
        request(PageHashes{source.export_id, {part.begin(), part.end()}}, [&copy, part](ByteView answer) {
          size_t count = 0;
          for (const uint32_t number : part) count += range_at(number, copy.target().page_count).page_count;
          DQLITE_TRY_VALUE(const std::vector<uint64_t> hashes, decode_hashes(answer, count, copy.target()));

          auto hash = hashes.begin();
          for (const uint32_t number : part) {
            const PageRange range = range_at(number, copy.target().page_count);
            for (uint32_t i = 0; i < range.page_count; i++) copy.expect(range.first_page + i, *hash++);
          }
          return Status::ok();
        }));
  }
  return Status::ok();
}

// Returns the needed space. The databases are installed one at a time, and each frees its journal and its staged file.
uint64_t PageTransfer::plan_space(const std::vector<Source>& sources) {
  uint64_t staged_bytes = 0;
  missing_bytes_ = 0;
  install_bytes_ = 0;
  for (const Source& source : sources) {
    *missing_bytes_ += uint64_t{source.copy->missing_pages()} * source.copy->target().page_size;
    staged_bytes += source.copy->missing_disk_bytes();
    install_bytes_ = std::max(install_bytes_, source.copy->install_bytes());
  }
  return staged_bytes + install_bytes_;
}

bool PageTransfer::may_compress() const {
  return databases_.files().may_compress(databases_.paths().node_directory);
}

SpaceEstimate PageTransfer::estimate_space(uint64_t needed_bytes) {
  return {needed_bytes, databases_.files().free_bytes(databases_.paths().node_directory)};
}

Status PageTransfer::shortage(const SpaceEstimate& estimate) const {
  return estimate.shortage(databases_.paths().node_directory, "fetching and installing the missing pages");
}

// If the file system compresses, only an attempt can show that the pages do not fit.
Status PageTransfer::check_space(uint64_t needed_bytes) {
  const SpaceEstimate estimate = estimate_space(needed_bytes);
  const bool may_fit = !estimate.is_short() || may_compress();
  if (may_fit && databases_.staging().space_check().allows(estimate)) return Status::ok();
  return shortage(estimate);
}

Status PageTransfer::fetch_pages(const Source& source) {
  StagedCopy& copy = *source.copy;
  const size_t page_size = copy.target().page_size;
  std::vector<uint32_t> numbers;
  for (uint32_t i = 0; i < copy.target().page_count; i++) {
    if (!copy.is_missing(i + 1)) continue;

    DQLITE_TRY_VALUE(const bool is_stored, copy.store_if_known(i + 1));
    if (is_stored) {
      *missing_bytes_ -= page_size;
      if (observer_(missing_bytes_)) return interrupted();
      continue;
    }
    numbers.push_back(i + 1);
    if (numbers.size() * page_size >= kTransferAnswerBytes)
      DQLITE_TRY(request_pages(source, std::exchange(numbers, {})));
  }

  if (!numbers.empty()) return request_pages(source, std::move(numbers));
  return copy.missing_pages() == 0 ? copy.sync() : Status::ok();
}

Status PageTransfer::request_pages(const Source& source, std::vector<uint32_t> page_numbers) {
  const Question question = ExportedPages{source.export_id, page_numbers};
  return request(question, [this, copy = source.copy, numbers = std::move(page_numbers)](ByteView pages) {
    return store_pages(*copy, numbers, pages);
  });
}

Status PageTransfer::store_pages(StagedCopy& copy, const std::vector<uint32_t>& page_numbers,
                                 ByteView pages) {
  const size_t size = copy.target().page_size;
  if (pages.size() != page_numbers.size() * size) {
    return {Code::kCorrupt, formatted("a member sent {} bytes for {} pages of {}", pages.size(),
                                      page_numbers.size(), copy.target().name)};
  }

  // The Raft log may have grown. A write that fails would cost all staged pages of the database.
  DQLITE_TRY(check_space(*missing_bytes_ + install_bytes_));
  DQLITE_TRY(for_each_run(page_numbers, pages, size, [&copy](uint32_t first_page, ByteView run) {
    return copy.store(first_page, run);
  }));

  *missing_bytes_ -= pages.size();
  return copy.missing_pages() == 0 ? copy.sync() : Status::ok();
}

// --- the window ---

Status PageTransfer::request(const Question& question, Handler handle) {
  if (window_.size() == kWindowRequests) DQLITE_TRY(finish_oldest());

  window_.push_back({replicator_.send_question(member_, encode_question(question)), std::move(handle)});
  return Status::ok();
}

Status PageTransfer::finish_oldest() {
  const Request oldest = std::move(window_.front());
  window_.pop_front();
  const Result<Bytes> answer = await_answer(oldest.answer, [this] { return observer_(missing_bytes_); });
  DQLITE_TRY(answer);
  return oldest.handle(*answer);
}

Status PageTransfer::finish_all() {
  while (!window_.empty()) DQLITE_TRY(finish_oldest());
  return Status::ok();
}

Result<Bytes> await_answer(const PendingAnswer& answer, const Cancel& is_cancelled) {
  const Deadline deadline = Clock::now() + kTransferAnswerTimeout;
  while (!is_cancelled()) {
    if (std::optional<Result<Bytes>> given = answer(Clock::now() + kTransferCancelInterval))
      return std::move(*given);
    if (Clock::now() >= deadline)
      return Status(Code::kTimeout,
                    "timed out waiting for the sending member; check its disk and the network");
  }
  return interrupted();
}

}  // namespace dqlite::vfs
