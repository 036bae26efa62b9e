#include "codec/base/log/event_log.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <syslog.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <exception>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/fork.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/log/journal.h"
#include "codec/base/status.h"
#include "codec/base/text/utf8.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/thread.h"
#include "codec/base/threads/worker.h"

namespace dqlite::base {
namespace {

// Writes lines of the event log to standard error, to the system's log, or to a file.
//
// A file is opened for each call, so any number of processes may share it, and another program may move it
// away. At kRotationBytes it becomes `<name>.1`, which becomes `<name>.2`; the one before that is deleted.
// Blocks. Any thread.

constexpr uint64_t kRotationBytes = 10 << 20;

struct EventLine {
  std::chrono::system_clock::time_point time;
  Level level = Level::kInfo;
  std::string text;  // words and fields
};

Status write_events(const std::string& destination, std::span<const EventLine> lines);

constexpr const char* kLevelNames[] = {"info", "warning", "error"};
constexpr int kSyslogLevels[] = {LOG_INFO, LOG_WARNING, LOG_ERR};
constexpr const char* kSyslogSocket = "/dev/log";

// Not by gmtime_r(), whose lock a forked child could inherit.
std::string timestamp_of(std::chrono::system_clock::time_point time) {
  const auto day = std::chrono::floor<std::chrono::days>(time);
  const std::chrono::year_month_day date(day);
  const std::chrono::hh_mm_ss clock(std::chrono::floor<std::chrono::milliseconds>(time - day));
  return formatted("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z", static_cast<int>(date.year()),
                   static_cast<unsigned>(date.month()), static_cast<unsigned>(date.day()),
                   clock.hours().count(), clock.minutes().count(), clock.seconds().count(),
                   clock.subseconds().count());
}

// Returns the device and inode of an open file, or zeros.
std::pair<dev_t, ino_t> identity_of_stream(int descriptor) noexcept {
  struct stat found {};
  return ::fstat(descriptor, &found) == 0 ? std::pair(found.st_dev, found.st_ino) : std::pair<dev_t, ino_t>();
}

std::optional<std::pair<dev_t, ino_t>> find_journal() noexcept {
  for (const int stream : {STDOUT_FILENO, STDERR_FILENO}) {
    if (is_journal(stream)) return identity_of_stream(stream);
  }
  return std::nullopt;
}

// Found at load, because the application may change its environment while lines are written.
const auto kJournalStream = find_journal();

std::string priority_prefix(Level level, int facility = 0) {
  const int priority = facility | kSyslogLevels[static_cast<size_t>(level)];
  return std::string("<").append(std::to_string(priority)) + ">";
}

// Each line is a write of its own, so that those of other processes come only between lines. Returns 0 or an
// errno.
int write_lines(int descriptor, std::span<const EventLine> lines) {
  const bool needs_priority = kJournalStream == identity_of_stream(descriptor);
  for (const EventLine& line : lines) {
    std::string text = needs_priority ? priority_prefix(line.level) : "";
    text +=
        timestamp_of(line.time) + " " + kLevelNames[static_cast<size_t>(line.level)] + " " + line.text + "\n";
    for (std::string_view rest = text; !rest.empty();) {
      const ssize_t written = ::write(readable_descriptor(descriptor), rest.data(), rest.size());
      if (written < 0) return errno;
      rest.remove_prefix(static_cast<size_t>(written));
    }
  }
  return 0;
}

// Avoids syslog(), because the application owns its name and facility.
int send_to_syslog(std::span<const EventLine> lines) {
  std::vector<std::string> messages;
  for (const EventLine& line : lines) {
    messages.push_back(priority_prefix(line.level, LOG_DAEMON) + "dqlite: " + line.text);
  }
  const int socket = open_socket(AF_UNIX, SOCK_DGRAM);
  if (socket < 0) return errno;
  sockaddr_un address{AF_UNIX, {}};
  std::strncpy(address.sun_path, kSyslogSocket, sizeof(address.sun_path) - 1);
  int error = ::connect(socket, reinterpret_cast<sockaddr*>(&address), sizeof(address)) == 0 ? 0 : errno;
  for (const std::string& message : messages) {
    if (error == 0 && ::send(socket, message.data(), message.size(), MSG_NOSIGNAL) < 0) error = errno;
  }
  close_descriptor(socket);
  return error;
}

// The lock lets one of several processes do it. A link, such as /dev/stdout, is left alone.
void maybe_rotate(int descriptor, const std::string& path) {
  struct stat own {};
  struct stat named {};
  if (::fstat(descriptor, &own) != 0 || static_cast<uint64_t>(own.st_size) < kRotationBytes) return;
  const std::string first = path + ".1";
  const std::string second = path + ".2";
  if (::flock(descriptor, LOCK_EX | LOCK_NB) != 0) return;
  if (::lstat(path.c_str(), &named) == 0 && S_ISREG(named.st_mode) && named.st_ino == own.st_ino) {
    (void)rename_file(first, second);
    (void)rename_file(path, first);
  }
  ::flock(descriptor, LOCK_UN);  // a forked child may have the descriptor, too
}

const std::array kStreamsAtLoad = {identity_of_stream(STDIN_FILENO), identity_of_stream(STDOUT_FILENO),
                                   identity_of_stream(STDERR_FILENO)};

// A program may have closed a standard stream, and the number may be that of a socket by now. Such a descriptor
// is close-on-exec, unlike a redirected stream. But Node.js sets that flag on the streams that it inherits.
int write_to_stream(int descriptor, std::span<const EventLine> lines) {
  const bool is_stream = ::fcntl(descriptor, F_GETFD) == 0 ||
                         identity_of_stream(descriptor) == kStreamsAtLoad[static_cast<size_t>(descriptor)];
  return is_stream ? write_lines(descriptor, lines) : EBADF;
}

bool is_data(const std::string& path) {
  return is_in_node_directory(path) || has_sqlite_header(path);
}

int append_to_file(const std::string& path, std::span<const EventLine> lines) {
  constexpr int kFlags = O_WRONLY | O_APPEND | O_NOCTTY | O_NONBLOCK;  // a pipe without a reader fails
  int descriptor = create_file(path, kFlags, S_IRUSR | S_IWUSR | S_IRGRP);
  if (descriptor < 0 && errno == EEXIST) descriptor = open_file(path, kFlags);
  // A stream cannot be opened by name if it is a socket, as under systemd, or a pipe of another user.
  if (descriptor < 0 && path == "/dev/stdout") return write_to_stream(STDOUT_FILENO, lines);
  if (descriptor < 0 && path == "/dev/stderr") return write_to_stream(STDERR_FILENO, lines);
  if (descriptor < 0) return errno;
  ::fcntl(descriptor, F_SETFL, O_APPEND);
  const int error = close_unless_owned(descriptor, [&] {
    const int written = write_lines(descriptor, lines);
    maybe_rotate(descriptor, path);
    return written;
  });
  close_file(descriptor);
  return error;
}

Status write_events(const std::string& destination, std::span<const EventLine> lines) {
  const bool is_syslog = destination == "syslog";
  if (destination.starts_with('/') && is_data(destination))
    return {Code::kRefused,
            "cannot write the event log to " + destination +
                ": the path is a database or is in a node directory; set log= to a separate file"};
  const int error = is_syslog                 ? send_to_syslog(lines)
                    : destination == "stderr" ? write_to_stream(STDERR_FILENO, lines)
                                              : append_to_file(destination, lines);
  if (error == 0) return Status::ok();
  return {Code::kIo, formatted("cannot write the event log to {}: {}; check log= in the URI, or DQLITE_LOG",
                               is_syslog ? kSyslogSocket : destination, std::strerror(error))};
}

constexpr std::chrono::seconds kRepeatWindow{60};
constexpr size_t kMostWaitingLines = 1000;
constexpr size_t kMostCountedLines = 256;
constexpr size_t kLongestValue = 2000;

std::string quoted_value(std::string_view text) {
  std::string out = "\"";
  for (const char c : printable_utf8(text.substr(0, kLongestValue))) {
    if (c == '"' || c == '\\') out += '\\';
    out += c == '\n' ? "\\n" : std::string(1, c);
  }
  return out + (text.size() > kLongestValue ? "...\"" : "\"");
}

bool needs_quotes(std::string_view text) {
  const auto is_special = [](char c) { return c <= ' ' || c > '~' || c == '"' || c == '\\' || c == '='; };
  return text.size() > kLongestValue || std::any_of(text.begin(), text.end(), is_special);
}

class EventQueue {
 public:
  void add(Level level, const std::string& text);
  void flush(Deadline deadline, bool with_counts);
  std::string trouble();

 private:
  struct Repeats {
    Level level;
    Deadline ends;
    uint64_t count = 0;
  };

  void push(Level level, std::string text) DQLITE_REQUIRES(mutex_);
  void end_windows(Deadline now) DQLITE_REQUIRES(mutex_);
  void run();

  Mutex mutex_;
  Condition changed_;
  std::vector<EventLine> lines_ DQLITE_GUARDED_BY(mutex_);
  std::map<std::string, Repeats> repeats_ DQLITE_GUARDED_BY(mutex_);
  uint64_t dropped_ DQLITE_GUARDED_BY(mutex_) = 0;
  bool has_thread_ DQLITE_GUARDED_BY(mutex_) = false;
  bool is_writing_ DQLITE_GUARDED_BY(mutex_) = false;
  std::string trouble_ DQLITE_GUARDED_BY(mutex_);
};

void EventQueue::add(Level level, const std::string& text) {
  const MutexLock lock(mutex_);
  if (const auto known = repeats_.find(text); known != repeats_.end()) {
    known->second.count++;
  } else {
    if (repeats_.size() >= kMostCountedLines) end_windows(Deadline::max());
    repeats_.emplace(text, Repeats{level, Clock::now() + kRepeatWindow});
    push(level, text);
  }
  if (has_thread_) return;
  start_thread("dqlite-events", [this] { run(); }).detach();
  has_thread_ = true;
}

void EventQueue::push(Level level, std::string text) {
  if (lines_.size() >= kMostWaitingLines) {
    dropped_++;
    return;
  }
  lines_.push_back({std::chrono::system_clock::now(), level, std::move(text)});
  changed_.notify_all();
}

void EventQueue::end_windows(Deadline now) {
  std::erase_if(repeats_, [&](const auto& entry) DQLITE_REQUIRES(mutex_) {
    const auto& [text, repeats] = entry;
    if (repeats.ends > now) return false;
    if (repeats.count != 0) push(repeats.level, text + " repeated=" + std::to_string(repeats.count));
    return true;
  });
}

void EventQueue::run() {
  const MutexLock lock(mutex_);
  try {
    while (!lines_.empty() || !repeats_.empty()) {
      if (lines_.empty()) changed_.wait_until(mutex_, Clock::now() + std::chrono::seconds(1));
      end_windows(Clock::now());
      const std::vector<EventLine> lines = std::exchange(lines_, {});
      if (const uint64_t count = std::exchange(dropped_, 0); count != 0)
        push(Level::kWarning, "\"event log lines were dropped because the destination is too slow\" count=" +
                                  std::to_string(count));
      const std::string* destination = event_destination.load();
      if (lines.empty() || destination == nullptr) continue;
      is_writing_ = true;
      const Status written = [&] {
        const MutexUnlock unlock(mutex_);
        return write_events(*destination, lines);
      }();
      is_writing_ = false;
      trouble_ = written.message();
      changed_.notify_all();
    }
  } catch (const std::exception&) {
    // Memory has run out. The next event starts another thread.
  }
  has_thread_ = is_writing_ = false;
  changed_.notify_all();
}

void EventQueue::flush(Deadline deadline, bool with_counts) {
  const MutexLock lock(mutex_);
  if (with_counts) end_windows(Deadline::max());
  while (has_thread_ && (is_writing_ || !lines_.empty())) {
    if (!changed_.wait_until(mutex_, deadline)) return;
  }
}

std::string EventQueue::trouble() {
  const MutexLock lock(mutex_);
  return trouble_;
}

constinit ProcessLocal<EventQueue> event_queue;

// Without this limit, a pipe that nobody reads would cost a thread and a wait for each error.
constexpr long kMaxErrorPrinters = 8;

struct ErrorPrinters {
  std::shared_ptr<int> references = std::make_shared<int>();
};
constinit ProcessLocal<ErrorPrinters> error_printers;

}  // namespace

// A destination is never freed, since another thread may be writing to it. So each is made once.
void set_event_destination(const std::string& destination) {
  struct Known {
    std::string destination;
    const Known* next;
  };
  static constinit std::atomic<const Known*> first{nullptr};
  const Known* known = first.load();
  while (known != nullptr && known->destination != destination) known = known->next;
  if (known == nullptr) {
    auto* made = new Known{destination, first.load()};
    while (!first.compare_exchange_weak(made->next, made)) {
    }
    known = made;
  }
  event_destination.store(destination.empty() ? nullptr : &known->destination);
}

void log_event(Level level, std::string_view words, std::initializer_list<Field> fields) noexcept {
  if (!is_logging()) return;
  try {
    std::string text = quoted_value(words);
    for (const Field& field : fields) {
      if (field.value.empty()) continue;
      text.append(" ").append(field.key).append("=");
      text += needs_quotes(field.value) ? quoted_value(field.value) : field.value;
    }
    event_queue.get().add(level, text + " pid=" + std::to_string(::getpid()));
  } catch (const std::exception&) {
    // Without memory the line is lost; without a thread it waits for the next event.
  }
}

void flush_events(Deadline deadline, bool with_counts) noexcept {
  try {
    if (is_logging()) event_queue.get().flush(deadline, with_counts);
  } catch (const std::exception&) {
    // Without memory the counts are lost.
  }
}

// Another thread writes, because a full pipe blocks and a closed pipe raises SIGPIPE.
void print_error(const std::string& text, Deadline deadline) noexcept {
  try {
    if (const std::string* log = event_destination.load(); log != nullptr && *log == "stderr") return;
    // A program that has closed all descriptors may have got this number for any file.
    if (descriptor_epoch() != 0 && identity_of_stream(STDERR_FILENO) != kStreamsAtLoad[STDERR_FILENO]) return;

    const std::array lines{
        EventLine{std::chrono::system_clock::now(), Level::kError, "dqlite: " + one_line(text)}};

    // Each thread holds a reference until it has written its line.
    const std::shared_ptr<int>& printers = error_printers.get().references;
    if (printers.use_count() > kMaxErrorPrinters) return;
    run_detached("dqlite-events", [lines, reference = printers] {
      (void)write_to_stream(STDERR_FILENO, lines);
    }).wait_until(deadline);
  } catch (const std::exception&) {
    // Without memory or a thread the line is lost.
  }
}

std::string event_log_trouble() {
  return is_logging() ? event_queue.get().trouble() : "";
}

}  // namespace dqlite::base
