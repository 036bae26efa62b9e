#include "extension/programs/files/holder/page_spool.h"

#include <fcntl.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/posix_io.h"
#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/tree/selection.h"

namespace dqlite::launcher::files {

// Each page is at its own offset, in a sparse file.
Status PageSpool::add(uint32_t number, ByteView page) {
  remove(number);
  if (!file_.is_open()) {
    DQLITE_TRY_VALUE(const Directory directory, Directory::open(parent_prefix(path_)));
    DQLITE_TRY_VALUE(const Place place, directory.locate(path_.substr(parent_prefix(path_).size())));
    DQLITE_TRY(delete_file(place));
    DQLITE_TRY_VALUE(file_, create_private_file(place));
    DQLITE_TRY(delete_file(place));
  }

  page_size_ = static_cast<uint32_t>(page.size());
  errno = base::write_at(file_.get(), uint64_t{number - 1} * page_size_, page).error;
  if (errno != 0) return failed_to("write the changed pages to", parent_prefix(path_));

  if (number >= has_page_.size()) has_page_.resize(size_t{number} + 1);
  has_page_[number] = true;
  if (first_ == 0 || number < first_) first_ = number;
  return Status::ok();
}

Result<Bytes> PageSpool::read(uint32_t number) const {
  Bytes page(page_size_);
  errno = base::read_at(file_.get(), uint64_t{number - 1} * page_size_, page).error;
  if (errno != 0) return failed_to("read the changed pages in", parent_prefix(path_));
  return page;
}

void PageSpool::remove(uint32_t number) {
  if (number >= has_page_.size()) return;

  has_page_[number] = false;
  if (number != first_) return;

  const auto next = std::find(has_page_.begin() + number, has_page_.end(), true);
  first_ = static_cast<uint32_t>(next - has_page_.begin());
  if (next == has_page_.end()) *this = PageSpool(path_);
}

void PageSpool::trim() {
  if (first_ > 1)
    ::fallocate(file_.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, off_t{first_ - 1} * page_size_);
}

}  // namespace dqlite::launcher::files
