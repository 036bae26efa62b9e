#include "extension/programs/ctl/setup/token_input.h"

#include <termios.h>
#include <unistd.h>

#include <iostream>

#include "codec/options/settings.h"
#include "extension/programs/ctl/terminal/standard_streams.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

constexpr size_t kMaxTokenBytes = 64 << 10;
// The lines of one paste arrive within this time.
constexpr std::chrono::milliseconds kPasteTime{200};

Result<std::string> read_piped_token() {
  std::string text;
  while (text.size() <= kMaxTokenBytes) {
    const Result<std::string> part = poll_input(kMaxTokenBytes);
    if (part.status().code() == Code::kNotFound) return text;
    DQLITE_TRY(part);
    text += *part;
  }
  return Status(
      Code::kRefused,
      "invalid token: standard input has more than 64 kB; pipe only the token in, and confirm with --yes");
}

// Mail and chat programs break a token into lines.
Result<std::string> read_pasted_token() {
  std::string text;
  while (text.size() <= kMaxTokenBytes) {
    DQLITE_TRY_VALUE(const std::string line, read_input_line());
    text += line;
    if (!line.ends_with('\n') || decode_token(text).is_ok()) break;
    if (wait_for_input(kPasteTime)) continue;
    if (codec::trimmed(line).empty() || !contains_token(text)) break;

    std::cerr << "\nThe token is incomplete so far. Paste the rest, if any, and press Enter: ";
  }
  return text;
}

// Echo is off, and any further pasted lines are discarded so that the next prompt does not read them.
Result<std::string> prompt_for_token(const termios& visible) {
  termios hidden = visible;
  hidden.c_lflag &= ~tcflag_t{ECHO};
  ::tcsetattr(STDIN_FILENO, TCSANOW, &hidden);
  std::cerr << "Paste the token of the first machine: ";
  Result<std::string> text = read_pasted_token();
  ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &visible);
  std::cerr << "\n";
  return text;
}

}  // namespace

Result<Token> read_token() {
  termios terminal{};
  const Result<std::string> text =
      ::tcgetattr(STDIN_FILENO, &terminal) == 0 ? prompt_for_token(terminal) : read_piped_token();
  DQLITE_TRY(check_not_stopped());
  DQLITE_TRY(text);
  return decode_token(text->substr(0, text->find('\0')));
}

}  // namespace dqlite::ctl
