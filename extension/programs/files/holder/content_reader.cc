#include "extension/programs/files/holder/content_reader.h"

#include "codec/checksum.h"

namespace dqlite::launcher::files {

Status ContentReader::read_directory(const std::string& key, const std::optional<Tree::Found>& found) {
  std::optional<Entry> entry;
  if (found && S_ISDIR(found->info.st_mode)) {
    DQLITE_TRY_VALUE(entry, found->place.attributes(found->info));
  }
  note_entry(key, std::move(entry));
  return Status::ok();
}

// Network storage is not stored, because the program would write to the local disk of a machine that has not mounted it.
Status ContentReader::read_excluded_directory(const std::string& key) {
  const Result<std::optional<Tree::Found>> examined =
      remote_mounts_.contains(key) ? std::optional<Tree::Found>() : parts_.tree.examine(key);
  if (is_unreadable(examined.status())) return Status::ok();
  DQLITE_TRY(examined);

  // A machine may link the name to another disk, and the next machine still needs the directory.
  const mode_t mode = *examined ? (*examined)->info.st_mode : 0;
  DQLITE_TRY_VALUE(const std::optional<Entry> stored, parts_.store.find(key));
  if (S_ISLNK(mode) && stored && stored->is_directory()) return Status::ok();

  return read_directory(key, *examined);
}

Status ContentReader::read_link(const std::string& key, const Tree::Found& found) {
  DQLITE_TRY_VALUE(const std::optional<Entry> stored, parts_.store.find(key));
  parts_.links.note_symbolic_link(key, /*has_replaced_data=*/stored && !stored->is_link());

  // A directory may have been moved to another disk and replaced by a link. Storing that link would delete all its stored files.
  if (stored && stored->is_directory() && parts_.links.leads_to_outside_directory(key)) {
    parts_.hold_back(key, Cause::kOutsideLink, Event::kHoldTree);
    return Status::ok();
  }

  Result<std::string> target = found.place.read_link();
  parts_.states.note_read(key, std::nullopt);
  if (target.status().code() == Code::kNotFound) return Status::ok();

  Entry entry = attributes_of(found.info);
  entry.extended.emplace();  // a link can have none
  DQLITE_TRY_VALUE(entry.target, std::move(target));
  parts_.states.note_read(key, std::move(entry));
  return Status::ok();
}

Status ContentReader::read_file(const std::string& key, const Place& place) {
  FileInfo info{};
  const Result<Descriptor> file = place.open_file(info);
  if (file.status().code() == Code::kNotFound) {
    parts_.states.note_read(key, std::nullopt);
    return Status::ok();
  }

  DQLITE_TRY_VALUE(const Entry last, last_content(key, info));
  const std::vector<ChunkRef>& likely = last.chunks;
  const auto is_database = [&] { return parts_.held.is_database(key); };
  const size_t unchanged =
      file.is_ok() ? parts_.open_files.begin_read(key, *file, info, last, is_database) : 0;
  DQLITE_TRY_VALUE(Entry entry, file.is_ok() ? attributes_of(info, file->get(), place.path) : Entry());
  for (const ChunkRef& chunk : std::span(likely).first(unchanged))
    parts_.writer.keep_chunk(entry.chunks.emplace_back(chunk));

  Status stored;
  const auto store_chunk = [&](ByteView data) {
    const size_t index = entry.chunks.size();
    const uint64_t checksum = codec::checksum(data);
    const bool is_unchanged = index < likely.size() && likely[index].checksum == checksum;
    const Result<ChunkRef> chunk = is_unchanged ? likely[index] : parts_.writer.add_chunk(data, checksum);
    if (chunk.is_ok()) parts_.writer.keep_chunk(entry.chunks.emplace_back(*chunk));
    parts_.writer.note_progress(key);
    stored = chunk.status();
    return stored;
  };

  // The file may have outgrown the limit or become unreadable since it was examined, so both are checked again.
  const auto size = static_cast<uint64_t>(info.st_size);
  const uint64_t wanted = size > parts_.writer.limits().file_bytes ? 0 : size;
  const Result<uint64_t> read =
      file.is_ok() ? read_chunks(*file, place.path, unchanged * kChunkBytes, wanted, store_chunk)
                   : file.status();
  DQLITE_TRY(stored);
  if (is_unreadable(read.status()) || wanted != size) {
    parts_.hold_back(key, wanted != size ? Cause::kTooLarge : Cause::kUnreadable, Event::kHoldFile);
    return Status::ok();
  }
  DQLITE_TRY(read);

  if (parts_.open_files.end_read(key, *file, last, *read)) parts_.queued.insert(key);
  entry.size = *read;
  note_entry(key, std::move(entry));
  return Status::ok();
}

void ContentReader::note_entry(const std::string& key, std::optional<Entry> entry) {
  if (entry) omitted_.add_to(key, *entry);
  parts_.states.note_read(key, std::move(entry));
}

// Returns the size and the chunks that the same file had last. At the same offset, an equal checksum is taken for equal content.
Result<Entry> ContentReader::last_content(const std::string& key, const FileInfo& info) {
  const std::string former = parts_.open_files.former_key(key, info);
  const auto read = parts_.states.batch().find(former);
  const bool was_read = read != parts_.states.batch().end() && read->second;
  DQLITE_TRY_VALUE(const std::optional<Entry> last,
                   was_read ? Result(read->second) : parts_.store.find(former));
  return last && !last->is_paged() ? *last : Entry();
}

}  // namespace dqlite::launcher::files
