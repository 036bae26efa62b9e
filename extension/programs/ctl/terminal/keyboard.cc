#include "extension/programs/ctl/terminal/keyboard.h"

#include <unistd.h>

#include <chrono>
#include <string_view>

#include "extension/programs/ctl/terminal/standard_streams.h"

namespace dqlite::ctl {
namespace {

constexpr char kEscape = '\x1b';
// A terminal sends a control string at once. After a longer pause, its beginning was a key such as Alt-].
constexpr std::chrono::milliseconds kLongestStringPause{100};

Result<char> read_typed_byte(const termios* mode) {
  while (true) {
    const Result<std::string> bytes = poll_input(1);
    if (!bytes)
      return Status::unexplained(bytes.status().code() == Code::kBusy ? Code::kBusy : Code::kNotFound);

    termios present{};
    if (mode != nullptr && ::tcgetattr(STDIN_FILENO, &present) == 0 && present.c_lflag != mode->c_lflag)
      ::tcsetattr(STDIN_FILENO, TCSANOW, mode);
    if (!bytes->empty()) return bytes->front();
  }
}

// True for the terminal's answers that contain free text (ECMA-48, section 5.6).
bool is_control_string(const std::string& sequence) {
  return sequence.size() >= 2 && std::string_view("]PX^_").find(sequence[1]) != std::string_view::npos;
}

// True if `byte` is a part of the incomplete `sequence`. Otherwise, the sequence is dropped.
bool continues(const std::string& sequence, unsigned char byte) {
  if (is_control_string(sequence)) return byte >= ' ' || byte == '\a';
  if (sequence.size() == 1) return byte < 0x80 && (byte >= ' ' || byte == '\b');
  return byte >= ' ' && byte <= '~';
}

// True if `sequence`, which has at least two bytes, has its final byte (ECMA-48, section 5.4).
bool is_complete_sequence(const std::string& sequence) {
  if (is_control_string(sequence)) return sequence.back() == '\a';
  if (sequence[1] != '[' && sequence[1] != 'O') return true;
  if (sequence.size() == 2) return false;

  if (sequence == "\x1b[[") return false;  // a function key of the Linux console
  const bool is_shifted_key_of_rxvt =
      sequence.back() == '$' && sequence.find_first_of("?;") == std::string::npos;
  return sequence.back() >= '@' || is_shifted_key_of_rxvt;
}

}  // namespace

bool is_escape_sequence(const std::string& key) {
  return key.starts_with(kEscape);
}

Result<std::string> read_key_bytes(const termios* mode) {
  std::string sequence;
  while (true) {
    if (is_control_string(sequence) && !wait_for_input(kLongestStringPause)) return sequence;
    DQLITE_TRY_VALUE(const char byte, read_typed_byte(mode));

    // This also ends a control string, whose terminator is a sequence of its own.
    if (byte == kEscape) {
      sequence = std::string(1, kEscape);
      continue;
    }
    if (sequence.empty() || !continues(sequence, static_cast<unsigned char>(byte)))
      return std::string(1, byte);

    sequence += byte;
    if (is_complete_sequence(sequence)) return sequence;
  }
}

}  // namespace dqlite::ctl
