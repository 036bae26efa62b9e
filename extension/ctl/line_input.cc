#include "extension/ctl/line_input.h"

#include <dlfcn.h>
#include <termios.h>
#include <unistd.h>

#include <climits>
#include <clocale>
#include <cstdio>
#include <cwchar>
#include <iostream>
#include <optional>

#include "extension/ctl/standard_streams.h"

namespace dqlite::ctl {
namespace {

// Waits for one byte. `mode` is applied again if the user's shell has reset the terminal during Ctrl-Z.
Result<char> read_typed_byte(const termios* mode = nullptr) {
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

Status discard_input(const std::string& cause) {
  ::tcflush(STDIN_FILENO, TCIFLUSH);
  return {Code::kInvalid, "the input was discarded: " + cause + "; use a script: dqlite-ctl sql < FILE"};
}

Result<std::string> checked_line(std::string line) {
  if (line.find('\0') != std::string::npos) return discard_input("it contains a NUL byte");
  return line;
}

class PlainInput : public LineInput {
 public:
  Result<std::string> read(const std::string& prompt) override {
    // Linux silently drops the rest of a line that reaches this length.
    constexpr size_t kMaxLineBytes = 4096;

    std::cerr << prompt;
    std::string line;
    while (!line.ends_with('\n')) {
      DQLITE_TRY_VALUE(const char byte, read_typed_byte());
      line += byte;
    }

    if (line.size() >= kMaxLineBytes) return discard_input("the line is too long for the terminal");
    return checked_line(line);
  }
};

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

  Result<std::string> read(const std::string& prompt) override {
    const LocaleScope scope(utf8_);
    prompt_ = prompt;
    failure_ = Status::ok();
    mode_.reset();
    api_.resize(editor_);

    int length = 0;
    const wchar_t* text = api_.get_line(editor_, &length);
    DQLITE_TRY(failure_);
    if (text == nullptr || length <= 0) return Status::unexplained(Code::kNotFound);

    std::wstring line(text, static_cast<size_t>(length));
    if (line.ends_with(L'\n')) line.pop_back();
    Libedit::Event event;
    if (!line.empty()) api_.history(history_, &event, Libedit::kEnter, line.c_str());
    return checked_line(encode(line) + "\n");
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
    api_.set(editor_, Libedit::kBind, "^W", "ed-delete-prev-word", nullptr);
    api_.set(editor_, Libedit::kBind, "\\e[3~", "ed-delete-next-char", nullptr);

    // While a statement runs, the terminal would otherwise echo pasted text a second time, and cut off its long lines.
    api_.set(editor_, Libedit::kTerminalModes, "-x", "-icanon", "-echo", nullptr);
  }

  // Returns 1 for a key, and -1 to end the line.
  int read_key(wchar_t& key) {
    if (!mode_) ::tcgetattr(STDIN_FILENO, &mode_.emplace());

    while (!decode_key(key)) {
      const Result<char> byte = failure_.is_ok() ? read_typed_byte(&*mode_) : failure_;
      if (!byte.is_ok()) {
        failure_ = byte.status();
        undecoded_.clear();
        return -1;
      }
      undecoded_ += *byte;
    }
    return 1;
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

  const Libedit api_;
  const locale_t utf8_;
  void* editor_ = nullptr;
  void* history_ = nullptr;
  std::string prompt_;
  std::string undecoded_;
  std::optional<termios> mode_;  // as libedit has set it for the present line
  Status failure_;               // why `read_key` has ended the present line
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
