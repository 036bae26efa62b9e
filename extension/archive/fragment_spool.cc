#include "extension/archive/fragment_spool.h"

#include <utility>

#include "codec/base/random.h"

namespace dqlite::extension::archive {

// A node removes files with this prefix from its directory when it starts (vfs/pages/spill_file.h).
Result<std::shared_ptr<vfs::DataFile>> create_scratch_file(const std::string& directory) {
  DQLITE_TRY_VALUE(const uint64_t random, base::random_number());
  const std::string path = directory + "/spill-" + std::to_string(random);
  Result<std::shared_ptr<vfs::DataFile>> file = vfs::posix_files().create_copy(path, "");
  const Status removed = file ? vfs::posix_files().remove(path) : file.status();
  return removed ? std::move(file) : removed;
}

Status FragmentSpool::add(const codec::TransactionFragment& fragment, ByteView command) {
  if (sets_.empty()) size_bytes_ = 0;
  Set& set = sets_[fragment.set];
  if (fragment.number != ++set.count) {
    end(fragment.set);
    return Status::ok();
  }
  if (command.empty()) return Status::ok();
  if (file_ == nullptr) {
    DQLITE_TRY_VALUE(file_, create_scratch_file(directory_));
  }
  set.kept.push_back({fragment.change.database, size_bytes_, command.size()});
  return file_->write(std::exchange(size_bytes_, size_bytes_ + command.size()), command);
}

Status FragmentSpool::replay(const codec::Transaction& transaction, codec::DatabaseId database,
                             const std::function<Status(const codec::DatabaseChange&)>& visit) {
  const auto set = sets_.find(transaction.set);
  if (set == sets_.end() || set->second.count != transaction.fragment_count)
    return {Code::kCorrupt, "fragments of its transaction are missing"};
  for (const Kept& kept : set->second.kept) {
    if (kept.database != database) continue;
    Bytes bytes(kept.size_bytes);
    DQLITE_TRY(file_->read(kept.offset, bytes).status());
    const Result<codec::Command> command = codec::decode(bytes);
    const auto* fragment = command ? std::get_if<codec::TransactionFragment>(&*command) : nullptr;
    if (fragment == nullptr)
      return {Code::kIo, "a temporary file in " + directory_ + " has changed; check the disk"};
    DQLITE_TRY(visit(fragment->change));
  }
  return Status::ok();
}

}  // namespace dqlite::extension::archive
