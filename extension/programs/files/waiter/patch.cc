#include "extension/programs/files/waiter/patch.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/file_use.h"
#include "codec/base/io/posix_io.h"
#include "codec/checksum.h"
#include "codec/fields.h"
#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/tree/selection.h"

namespace dqlite::launcher::files {
namespace {

constexpr size_t kDiskBlockBytes = 4096;

Status write_part(const Descriptor& file, const std::string& path, uint64_t offset, ByteView data) {
  begin_step();
  errno = base::write_at(file.get(), offset, data).error;
  return errno == 0 ? Status::ok() : failed_to("write", path);
}

// One pass over a local file and a stored version.
class Patch {
 public:
  Patch(const Descriptor& file, const std::string& path, const Entry& stored, Store& store)
      : file_(file), path_(path), stored_(stored), pages_(stored.pages.value_or(Pages())), store_(store) {}

  // `known` are the first chunks of the local file.
  Status write_chunks(std::span<const ChunkRef> known) {
    for (size_t index = 0; index < stored_.chunks.size(); index++) {
      const ChunkRef& chunk = stored_.chunks[index];
      if (index < known.size() && known[index].checksum == chunk.checksum) continue;

      const uint64_t offset = index * kChunkBytes;
      DQLITE_TRY(read_local(offset, std::min<uint64_t>(stored_.size - offset, kChunkBytes)));
      if (codec::checksum(local_) != chunk.checksum) DQLITE_TRY(write_chunk(offset, chunk));
    }
    return Status::ok();
  }

  // Returns true if the file has the stored version now. `local_pages` is its size before.
  Result<bool> write_changed_pages(const KnownVersion& known, uint64_t local_pages) {
    uint64_t sum = known.digest;
    for (uint64_t number = stored_.page_count() + 1; number <= local_pages; number++) {
      DQLITE_TRY_VALUE(const uint64_t truncated, read_local_page(number));
      sum -= truncated;
    }

    const auto replace = [&](uint32_t number, const ChunkRef& chunk) {
      DQLITE_TRY_VALUE(const uint64_t local, read_local_page(number));
      sum += chunk.checksum - (number <= local_pages ? local : 0);
      return local == chunk.checksum ? Status::ok() : write_page(number, chunk);
    };
    for (const uint32_t number : *known.changed_pages) {
      if (number != 0 && number <= stored_.page_count())
        DQLITE_TRY(store_.list_pages(pages_.file, number, number, replace));
    }
    return sum == pages_.sum;
  }

  Status write_differing_pages() {
    uint64_t sum = 0;
    DQLITE_TRY(
        store_.list_pages(pages_.file, 1, stored_.page_count(), [&](uint32_t number, const ChunkRef& chunk) {
          DQLITE_TRY_VALUE(const uint64_t local, read_local_page(number));
          sum += chunk.checksum;
          return local == chunk.checksum ? Status::ok() : write_page(number, chunk);
        }));
    return sum == pages_.sum ? Status::ok() : pages_do_not_match(path_);
  }

 private:
  Status write_page(uint32_t number, const ChunkRef& chunk) {
    const Result<Bytes> page = store_.read_page(pages_, number, chunk);
    if (!page.is_ok()) return page.status().in("cannot write " + path_);
    return write_part(file_, path_, offset_of(number), *page);
  }

  [[nodiscard]] uint64_t offset_of(uint64_t page) const { return (page - 1) * pages_.page_size; }

  // The file reads as zeros beyond its end, as it does after it has been extended.
  Status read_local(uint64_t offset, size_t size) {
    local_.resize(size);
    return read_padded(file_, path_, offset, local_);
  }

  // Returns its checksum.
  Result<uint64_t> read_local_page(uint64_t number) {
    DQLITE_TRY(read_local(offset_of(number), pages_.page_size));
    return page_checksum(number, local_);
  }

  Status write_chunk(uint64_t offset, const ChunkRef& chunk) {
    const Result<Bytes> data = store_.read_chunk(chunk);
    if (!data.is_ok()) return data.status().in("cannot write " + path_);
    if (data->size() != local_.size()) return pages_do_not_match(path_);

    for (size_t at = 0; at < local_.size(); at += kDiskBlockBytes) {
      const ByteView block = ByteView(*data).subspan(at, std::min(kDiskBlockBytes, local_.size() - at));
      if (!std::ranges::equal(block, ByteView(local_).subspan(at, block.size())))
        DQLITE_TRY(write_part(file_, path_, offset + at, block));
    }
    return Status::ok();
  }

  const Descriptor& file_;
  const std::string& path_;
  const Entry& stored_;
  const Pages pages_;
  Store& store_;
  Bytes local_;
};

}  // namespace

void ChunkLists::remember(const std::string& key, const std::optional<Entry>& stored) {
  if (stored && stored->chunks.size() >= min_chunks) {
    by_key[key] = stored->chunks;
  } else {
    by_key.erase(key);
  }
}

bool is_sole_user(const Descriptor& file) {
  const base::FileUse use = base::other_opens_of(file.get());
  return use == base::FileUse::kUnused || use == base::FileUse::kUnsupported;
}

bool is_worth_patching(const Entry& stored) {
  return stored.is_paged() || stored.chunks.size() > 1;
}

std::string patch_name_of(const std::string& name) {
  return std::string(kTemporaryPrefix) + "patch-" + std::to_string(codec::checksum(write_fields(name)));
}

Result<Place> patch_place_of(const Place& place) {
  DQLITE_TRY_VALUE(Place temporary, temporary_beside(place));
  temporary.name = patch_name_of(place.name);
  temporary.path = parent_prefix(place.path) + temporary.name;
  return temporary;
}

Descriptor open_for_patch(const Place& place, FileInfo& info) {
  const Result<std::optional<FileInfo>> named = place.info();
  if (!named.is_ok() || !*named || !S_ISREG((*named)->st_mode)) return Descriptor();

  Descriptor file(::openat(place.parent.get(), place.name.c_str(),
                           O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC));
  if (!file.is_open() || ::fstat(file.get(), &info) != 0 || !S_ISREG(info.st_mode)) return Descriptor();

  const bool is_own = ::geteuid() == 0 || info.st_uid == ::geteuid();
  return is_own && info.st_nlink == 1 && is_sole_user(file) ? std::move(file) : Descriptor();
}

bool restrict_for_patch(const Descriptor& file, const FileInfo& info, const Entry& stored) {
  const Result<bool> has_permissions =
      stored.extended ? has_extended_attributes(file.get(), "", *stored.extended, stored.permissions())
                      : Result(has_mode(info, stored));
  return (has_permissions.is_ok() && *has_permissions) || ::fchmod(file.get(), S_IRUSR | S_IWUSR) == 0;
}

Status patch_file(const Descriptor& file, const std::string& path, const Entry& stored,
                  const KnownVersion& known, Store& store) {
  FileInfo info{};
  if (::fstat(file.get(), &info) != 0) return failed_to("examine", path);

  Patch patch(file, path, stored, store);
  bool is_done = false;
  if (stored.pages && known.changed_pages != nullptr) {
    DQLITE_TRY_VALUE(is_done, patch.write_changed_pages(
                                  known, static_cast<uint64_t>(info.st_size) / stored.pages->page_size));
  }
  if (stored.is_paged() && !is_done) DQLITE_TRY(patch.write_differing_pages());
  if (!stored.is_paged()) {
    const Entry former{.mode = S_IFREG, .size = static_cast<uint64_t>(info.st_size), .chunks = known.chunks};
    DQLITE_TRY(
        patch.write_chunks(former.digest() == known.digest ? known.chunks : std::span<const ChunkRef>()));
  }

  begin_step();
  if (::ftruncate(file.get(), static_cast<off_t>(stored.size)) != 0) return failed_to("write", path);
  return ::fsync(file.get()) == 0 ? Status::ok() : failed_to("sync", path);
}

}  // namespace dqlite::launcher::files
