// Reads one file, link or directory of the holder as an Entry for the next publication, and gives new chunks to the StoreWriter.
// The Recorder decides which keys are read, and whether a read counts. One thread; calls block on the disk.
#pragma once

#include "extension/programs/files/holder/held_back.h"
#include "extension/programs/files/holder/link_survey.h"
#include "extension/programs/files/holder/omitted_attributes.h"
#include "extension/programs/files/holder/open_files.h"
#include "extension/programs/files/tree/mounts.h"

namespace dqlite::launcher::files {

class ContentReader {
 public:
  using Event = FileStates::Event;
  struct Parts {
    const Tree& tree;
    Store& store;
    StoreWriter& writer;
    FileStates& states;
    OpenFiles& open_files;
    LinkSurvey& links;
    const HeldBack& held;
    std::set<std::string>& queued;  // gets the keys that must be read again
    std::function<void(const std::string& key, Cause cause, Event event)> hold_back;
  };

  explicit ContentReader(Parts parts) : parts_(std::move(parts)) {}
  // Called before the program starts.
  Status load() { return omitted_.load(parts_.store); }

  // Each of these notes the key's entry or deletion in FileStates, unless it holds the key back or keeps the stored version.
  Status read_file(const std::string& key, const Place& place);
  Status read_link(const std::string& key, const Tree::Found& found);
  Status read_directory(const std::string& key,
                        const std::optional<Tree::Found>& found);  // anything else counts as missing
  Status read_excluded_directory(const std::string& key);
  void note_entry(const std::string& key, std::optional<Entry> entry);

 private:
  Result<Entry> last_content(const std::string& key, const FileInfo& info);

  const Parts parts_;
  OmittedAttributes omitted_{parts_.tree};
  const std::set<std::string> remote_mounts_ = remote_mount_keys(parts_.tree);
};

}  // namespace dqlite::launcher::files
