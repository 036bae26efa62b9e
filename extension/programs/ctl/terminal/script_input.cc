#include "extension/programs/ctl/terminal/script_input.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <new>

#include "codec/base/system/memory_budget.h"
#include "codec/base/text/utf8.h"
#include "extension/programs/ctl/terminal/standard_streams.h"
#include "extension/programs/ctl/terminal/table.h"

namespace dqlite::ctl {
namespace {

constexpr size_t kLongestStatement = 100 << 20;
constexpr size_t kScriptPartBytes = 64 << 10;

// Returns the position after the last semicolon outside quotes and comments. Returns `begin`, which must be outside them too, if
// none follows it.
size_t end_of_last_statement(const std::string& sql, size_t begin) {
  size_t end = begin;
  for (const char* next = sql.c_str() + begin; (next = std::strpbrk(next, ";'\"`[-/")) != nullptr;) {
    const char mark = *next++;
    if (mark == ';') end = static_cast<size_t>(next - sql.c_str());

    std::string closing;
    if (mark == '\'' || mark == '"' || mark == '`') closing = mark;
    if (mark == '[') closing = "]";
    if (mark == '-' && *next == '-') closing = "\n";
    if (mark == '/' && *next == '*') closing = "*/";
    if (closing.empty()) continue;

    next = std::strstr(mark == '/' ? next + 1 : next, closing.c_str());
    if (next == nullptr) break;
    next += closing.size();
  }
  return end;
}

// The text needs up to three times its size while it grows. Beyond the limit of the machine or the cgroup, the kernel might kill the node instead.
uint64_t longest_script() {
  return base::read_memory_limit() / 3;
}

Status script_too_long(const std::string& cause) {
  return {Code::kInvalid, "the script was not run: " + cause +
                              "; split it, or load it into a file with sqlite3 and use 'dqlite-ctl restore'"};
}

Result<std::string> read_limited_script() {
  const uint64_t script_limit = longest_script();
  std::string script;
  size_t statement_begin = 0;
  while (true) {
    const Result<std::string> part = poll_input(kScriptPartBytes);
    if (part.status().code() == Code::kNotFound) return script;
    DQLITE_TRY(part);
    if (part->find('\0') != std::string::npos)
      return Status(Code::kInvalid, "the SQL text contains a NUL byte; save it as UTF-8");

    script += *part;
    if (script.size() > script_limit)
      return script_too_long("it exceeds the limit of " + size_text(script_limit) +
                             ", which is a third of the memory of this machine or cgroup");

    if (script.size() - statement_begin <= kLongestStatement) continue;
    statement_begin = end_of_last_statement(script, statement_begin);
    if (script.size() - statement_begin > kLongestStatement)
      return script_too_long("a statement exceeds the limit of " + size_text(kLongestStatement) +
                             ", or lacks a closing quote or semicolon");
  }
}

}  // namespace

std::optional<size_t> first_line_without_utf8(std::string_view text) {
  for (size_t at = 0; at < text.size();) {
    const size_t length = static_cast<uint8_t>(text[at]) < 0x80 ? 1 : base::utf8_length(text.substr(at));
    if (length == 0) return static_cast<size_t>(std::ranges::count(text.substr(0, at), '\n')) + 1;
    at += length;
  }
  return std::nullopt;
}

Result<std::string> read_script() {
  try {
    return read_limited_script();
  } catch (const std::bad_alloc&) {
    return script_too_long("it exceeds the memory limit of this process");
  }
}

}  // namespace dqlite::ctl
