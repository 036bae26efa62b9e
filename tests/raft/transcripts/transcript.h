// A transcript: a text file with commands and, indented below each, the expected events. README.md describes
// the format. This class reads and compares; the interpreter runs the commands.
#pragma once

#include <string>
#include <vector>

namespace dqlite::raft {

class Transcript {
 public:
  // Reads the file. If there is none, the transcript is empty.
  static Transcript load(const std::string& path);

  // Runs all commands. Returns an empty text if everything happened as expected, else the differences, each
  // with the line number of its command.
  std::string run();
  // Returns the file with the events of the last run in place of the expected ones. Comments stay.
  [[nodiscard]] std::string rewritten() const;

 private:
  struct Item {
    std::string text;  // a command; also a comment or an empty line if `is_command` is false
    size_t line = 0;
    bool is_command = false;
    std::vector<std::string> expected;
    std::vector<std::string> actual;
  };
  std::vector<Item> items_;
};

// Return the names of the transcripts in this folder, sorted and without ".txt", and the path of one of them.
std::vector<std::string> transcript_names();
std::string transcript_path(const std::string& name);

}  // namespace dqlite::raft
