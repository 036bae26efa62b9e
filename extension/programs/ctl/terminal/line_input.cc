#include "extension/programs/ctl/terminal/line_input.h"

#include <dlfcn.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <climits>
#include <clocale>
#include <cstdio>
#include <cwchar>
#include <iostream>
#include <optional>
#include <string_view>

#include "extension/programs/ctl/terminal/keyboard.h"
#include "extension/programs/ctl/terminal/script_input.h"
#include "extension/programs/ctl/terminal/standard_streams.h"
#include "extension/programs/ctl/terminal/terminal_guard.h"

namespace dqlite::ctl {
namespace {

// In the canonical mode, Linux silently drops the rest of a line that reaches this length.
constexpr size_t kMaxLineBytes = 4096;

int unread_byte_count() {
  int count = 0;
  ::ioctl(STDIN_FILENO, FIONREAD, &count);
  return count;
}

Status discarded_line(const std::string& cause) {
  return {Code::kInvalid, "the line was discarded: " + cause + "; use a script: dqlite-ctl sql < FILE"};
}

Result<LineInput::Line> checked_line(LineInput::Line line) {
  if (line.text.contains('\0')) return discarded_line("it contains a NUL byte");
  if (first_line_without_utf8(line.text))
    return Status(Code::kInvalid,
                  "the line was discarded: it is not valid UTF-8; set the terminal's encoding to UTF-8");
  return line;
}

class PlainInput : public LineInput {
 public:
  Result<Line> read(const std::string& prompt) override {
    Line line{"", wait_for_input({})};
    std::cerr << prompt;
    size_t typed_bytes = 0;
    while (!line.text.ends_with('\n')) {
      DQLITE_TRY_VALUE(const std::string key, read_key_bytes());
      typed_bytes += key.size();
      if (!is_escape_sequence(key)) line.text += key;
    }

    if (typed_bytes >= kMaxLineBytes) return discarded_line("it is too long for the terminal");
    return checked_line(line);
  }
};

// libedit inserts the end of an escape sequence that it does not know, so it gets only single keys.
struct EditingKey {
  const char* command;
  char key;
  std::array<std::string_view, 7> sequences;  // without their first byte
};

// The last four keys are bound to nothing in libedit, and are ignored if they are typed.
constexpr char kFirstSpareKey = '\x1c';
constexpr EditingKey kEditingKeys[] = {
    {"ed-prev-history", '\x10', {"[A", "OA"}},
    {"ed-next-history", '\x0e', {"[B", "OB"}},
    {"ed-next-char", '\x06', {"[C", "OC"}},
    {"ed-prev-char", '\x02', {"[D", "OD"}},
    {"ed-move-to-beg", '\x01', {"[H", "OH", "[1~", "[7~"}},
    {"ed-move-to-end", '\x05', {"[F", "OF", "[4~", "[8~"}},
    {"ed-delete-prev-word", '\x17', {"\x7f", "\b"}},
    {"ed-delete-next-char", '\x1c', {"[3~"}},
    {"em-delete-next-word", '\x1d', {"d", "[3;5~", "[3^"}},
    {"em-next-word", '\x1e', {"f", "[1;5C", "[1;3C", "[1;9C", "[5C", "O5C", "Oc"}},
    {"ed-prev-word", '\x1f', {"b", "[1;5D", "[1;3D", "[1;9D", "[5D", "O5D", "Od"}},
};

// Returns the byte that libedit gets for a result of `read_key_bytes`, if any.
std::optional<char> editing_byte(const std::string& key) {
  if (!is_escape_sequence(key)) {
    if (key[0] >= kFirstSpareKey && key[0] < ' ') return std::nullopt;
    return key[0];
  }

  for (const EditingKey& each : kEditingKeys) {
    if (std::ranges::contains(each.sequences, std::string_view(key).substr(1))) return each.key;
  }
  return std::nullopt;
}

// The part of libedit's interface that is used here.
struct Libedit {
  enum Setting : int { kPrompt = 0, kEditor = 2, kBind = 4, kTerminalModes = 8, kHistory = 10, kReader = 13 };
  enum HistoryAction : int { kSetSize = 1, kEnter = 10, kSetUnique = 20 };
  struct Event {
    int number = 0;
    const wchar_t* text = nullptr;
  };

  void* (*init)(const char* program, std::FILE* input, std::FILE* output, std::FILE* errors) = nullptr;
  void (*end)(void* editor) = nullptr;
  int (*set)(void* editor, int setting, ...) = nullptr;
  int (*set_wide)(void* editor, int setting, ...) = nullptr;
  const wchar_t* (*get_line)(void* editor, int* length) = nullptr;
  void (*resize)(void* editor) = nullptr;
  void* (*history_init)() = nullptr;
  void (*history_end)(void* history) = nullptr;
  int (*history)(void* history, Event* event, int action, ...) = nullptr;
};

std::optional<Libedit> load_libedit() {
  // Debian has its own name for the same library.
  void* library = ::dlopen("libedit.so.2", RTLD_NOW | RTLD_LOCAL);
  if (library == nullptr) library = ::dlopen("libedit.so.0", RTLD_NOW | RTLD_LOCAL);
  if (library == nullptr) return std::nullopt;

  const auto find = [library]<typename Function>(Function& function, const char* name) {
    function = reinterpret_cast<Function>(::dlsym(library, name));
    return function != nullptr;
  };
  Libedit api;
  const bool is_complete = find(api.init, "el_init") && find(api.end, "el_end") && find(api.set, "el_set") &&
                           find(api.set_wide, "el_wset") && find(api.get_line, "el_wgets") &&
                           find(api.resize, "el_resize") && find(api.history_init, "history_winit") &&
                           find(api.history_end, "history_wend") && find(api.history, "history_w");
  if (!is_complete) return std::nullopt;
  return api;
}

// Gives this thread a locale while it is in libedit, which would drop all but ASCII in the locale "C".
class LocaleScope {
 public:
  explicit LocaleScope(locale_t locale) : previous_(::uselocale(locale)) {}
  ~LocaleScope() { ::uselocale(previous_); }
  LocaleScope(const LocaleScope&) = delete;
  LocaleScope& operator=(const LocaleScope&) = delete;

 private:
  const locale_t previous_;
};

// libedit's own signal handlers stay off, because they pass a signal on to the whole process group.
class EditedInput : public LineInput {
 public:
  // Takes ownership of `utf8`. Only one object may exist.
  EditedInput(const Libedit& api, locale_t utf8) : api_(api), utf8_(utf8) {
    const LocaleScope scope(utf8_);
    active = this;
    editor_ = api_.init("dqlite-ctl", stdin, stderr, stderr);
    history_ = api_.history_init();
    if (is_usable()) configure();
  }

  ~EditedInput() override {
    if (editor_ != nullptr) api_.end(editor_);
    if (history_ != nullptr) api_.history_end(history_);
    ::freelocale(utf8_);
    active = nullptr;
  }

  EditedInput(const EditedInput&) = delete;
  EditedInput& operator=(const EditedInput&) = delete;

  [[nodiscard]] bool is_usable() const { return editor_ != nullptr && history_ != nullptr; }

  Result<Line> read(const std::string& prompt) override {
    const LocaleScope scope(utf8_);
    prompt_ = prompt;
    failure_ = Status::ok();
    mode_.reset();
    has_key_ = may_be_truncated_ = false;
    waiting_bytes_ = unread_byte_count();
    api_.resize(editor_);

    int length = 0;
    const wchar_t* text = api_.get_line(editor_, &length);
    DQLITE_TRY(failure_);
    if (text == nullptr || length <= 0) return Status::unexplained(Code::kNotFound);

    std::wstring line(text, static_cast<size_t>(length));
    if (line.ends_with(L'\n')) line.pop_back();
    Libedit::Event event;
    if (!line.empty()) api_.history(history_, &event, Libedit::kEnter, line.c_str());

    const std::string encoded = encode(line) + "\n";
    if (may_be_truncated_ && encoded.size() >= kMaxLineBytes)
      return discarded_line("it is too long for the terminal");
    return checked_line({encoded, waiting_bytes_ > 0});
  }

 private:
  // A byte that is not UTF-8 is edited as this code point plus its value, so that it reaches SQLite unchanged.
  static constexpr wchar_t kEscapeBase = 0xdc00;

  void configure() {
    constexpr int kHistoryLines = 1000;
    Libedit::Event event;
    api_.history(history_, &event, Libedit::kSetSize, kHistoryLines);
    api_.history(history_, &event, Libedit::kSetUnique, 1);
    api_.set_wide(editor_, Libedit::kHistory, api_.history, history_);

    api_.set(
        editor_, Libedit::kPrompt, +[](void*) { return active->prompt_.c_str(); });
    api_.set_wide(
        editor_, Libedit::kReader, +[](void*, wchar_t* key) { return active->read_key(*key); });

    api_.set(editor_, Libedit::kEditor, "emacs");
    api_.set(editor_, Libedit::kBind, "^I", "ed-insert", nullptr);  // or pasted tabs would be dropped
    api_.set(editor_, Libedit::kBind, "^R", "em-inc-search-prev", nullptr);
    for (const EditingKey& each : kEditingKeys)
      api_.set(editor_, Libedit::kBind, std::string(1, each.key).c_str(), each.command, nullptr);

    // While a statement runs, the terminal would otherwise echo pasted text a second time, and cut off its long lines.
    api_.set(editor_, Libedit::kTerminalModes, "-x", "-icanon", "-echo", nullptr);
  }

  // Returns 1 for a key, and -1 to end the line.
  int read_key(wchar_t& key) {
    if (!mode_) ::tcgetattr(STDIN_FILENO, &mode_.emplace());
    if (!early_bytes_) {
      early_bytes_ = unread_byte_count();
      may_be_truncated_ = static_cast<size_t>(*early_bytes_) + 1 >= kMaxLineBytes;
    }

    while (!decode_key(key)) {
      const Result<char> byte = failure_.is_ok() ? read_byte() : failure_;
      if (!byte.is_ok()) {
        failure_ = byte.status();
        undecoded_.clear();
        return -1;
      }
      undecoded_ += *byte;
    }
    return 1;
  }

  Result<char> read_byte() {
    while (true) {
      DQLITE_TRY_VALUE(const std::string key, read_key_bytes(&*mode_));
      const bool is_early = *early_bytes_ > 0;
      if (is_early) *early_bytes_ -= static_cast<int>(key.size());

      // Linux delivers a Ctrl-D as NUL if it arrived before the terminal left the canonical mode.
      if (is_early && !has_key_ && key[0] == '\0') return Status::unexplained(Code::kNotFound);

      if (const std::optional<char> byte = editing_byte(key)) {
        has_key_ = true;
        return *byte;
      }
      // The mark at the end of a bracketed paste is not the beginning of the next line.
      if (!has_key_) waiting_bytes_ -= static_cast<int>(key.size());
    }
  }

  // Returns false if more bytes are needed.
  bool decode_key(wchar_t& key) {
    constexpr auto kInvalid = static_cast<size_t>(-1);
    constexpr auto kIncomplete = static_cast<size_t>(-2);
    if (undecoded_.empty()) return false;

    std::mbstate_t state{};
    const size_t size = std::mbrtowc(&key, undecoded_.data(), undecoded_.size(), &state);
    if (size == kIncomplete) return false;

    if (size == kInvalid) key = kEscapeBase + static_cast<unsigned char>(undecoded_[0]);
    undecoded_.erase(0, size == kInvalid || size == 0 ? 1 : size);
    return true;
  }

  static std::string encode(const std::wstring& line) {
    std::string text;
    for (const wchar_t key : line) {
      char bytes[MB_LEN_MAX];
      std::mbstate_t state{};
      const size_t size = std::wcrtomb(bytes, key, &state);
      if (size <= sizeof(bytes)) {
        text.append(bytes, size);
      } else {
        text += static_cast<char>(key - kEscapeBase);
      }
    }
    return text;
  }

  static inline EditedInput* active = nullptr;  // for libedit's callbacks

  const TerminalGuard guard_;
  const Libedit api_;
  const locale_t utf8_;
  void* editor_ = nullptr;
  void* history_ = nullptr;
  std::string prompt_;
  std::string undecoded_;
  std::optional<termios> mode_;     // as libedit has set it for the present line
  std::optional<int> early_bytes_;  // how many unread bytes had arrived before the first prompt
  bool has_key_ = false;            // true if libedit has got a key of the present line
  bool may_be_truncated_ = false;   // true for the first line if the buffer was full in the canonical mode
  int waiting_bytes_ = 0;  // how many bytes of the present line and beyond had arrived before its prompt
  Status failure_;         // why `read_key` has ended the present line
};

}  // namespace

std::unique_ptr<LineInput> LineInput::open() {
  const std::optional<Libedit> api = ::isatty(STDERR_FILENO) == 1 ? load_libedit() : std::nullopt;
  const locale_t utf8 = api ? ::newlocale(LC_CTYPE_MASK, "C.UTF-8", nullptr) : nullptr;
  if (utf8 == nullptr) return std::make_unique<PlainInput>();

  auto edited = std::make_unique<EditedInput>(*api, utf8);
  if (!edited->is_usable()) return std::make_unique<PlainInput>();
  return edited;
}

}  // namespace dqlite::ctl
