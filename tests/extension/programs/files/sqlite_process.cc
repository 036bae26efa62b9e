#include "tests/extension/programs/files/sqlite_process.h"

#include <CppUTest/TestHarness.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdarg>
#include <map>
#include <random>

namespace dqlite::launcher::files::test {
namespace {

using Step = SqliteProcess::Step;

struct Packet {
  SqliteProcess::Pause pause{};  // in a reply, `steps` is the next step, or 0 at the end of the script
  int code = 0;
  char text[4000]{};
};

Packet packet_with(const std::string& text) {
  Packet packet;
  text.copy(packet.text, sizeof packet.text - 1);
  return packet;
}

// --- in the child ---

constexpr int kParentSocket = 3;
Packet request;
std::mt19937 salts;

void await_request() {
  if (::recv(kParentSocket, &request, sizeof request, 0) <= 0) ::_exit(0);
}

void reply(const Packet& packet) {
  if (::send(kParentSocket, &packet, sizeof packet, MSG_NOSIGNAL) <= 0) ::_exit(0);
}

void maybe_pause(Step step) {
  if ((request.pause.steps & step) == 0 || request.pause.skipped-- > 0) return;

  reply({.pause = {step, 0}});
  await_request();
}

// `kNumber` gives each call its own pointer to the original.
template <int kNumber, Step kStep, typename Value, typename... Arguments>
void intercept(sqlite3_vfs* vfs, const char* name) {
  static Value (*original)(Arguments...);
  original = reinterpret_cast<decltype(original)>(vfs->xGetSystemCall(vfs, name));
  const auto replacement = +[](Arguments... arguments) {
    maybe_pause(kStep);
    return original(arguments...);
  };
  if (original != nullptr) vfs->xSetSystemCall(vfs, name, reinterpret_cast<sqlite3_syscall_ptr>(replacement));
}

// SQLite uses fcntl() only for locks.
int lock_after_pause(int descriptor, int command, ...) {
  va_list rest;
  va_start(rest, command);
  void* const lock = va_arg(rest, void*);
  va_end(rest);
  maybe_pause(Step::kLock);
  return ::fcntl(descriptor, command, lock);
}

// Syncs and barriers are no replaceable system calls. Only a kill is simulated, so a sync need not be made.
const sqlite3_io_methods* pausing_copy_of(const sqlite3_io_methods* original) {
  static std::map<const sqlite3_io_methods*, sqlite3_io_methods> copies;
  sqlite3_io_methods& copy = copies[original] = *original;
  copy.xSync = [](sqlite3_file*, int) { return maybe_pause(Step::kSync), SQLITE_OK; };
  copy.xShmBarrier = [](sqlite3_file*) { maybe_pause(Step::kBarrier); };
  return &copy;
}

void intercept_steps() {
  sqlite3_vfs* const vfs = sqlite3_vfs_find(nullptr);
  intercept<0, Step::kMetadata, int, const char*, int, int>(vfs, "open");
  intercept<1, Step::kMetadata, int, int>(vfs, "close");
  intercept<2, Step::kMetadata, int, int, off_t>(vfs, "ftruncate");
  intercept<3, Step::kMetadata, int, const char*>(vfs, "unlink");
  intercept<4, Step::kWrite, ssize_t, int, const void*, size_t>(vfs, "write");
  intercept<5, Step::kWrite, ssize_t, int, const void*, size_t, off_t>(vfs, "pwrite");
  intercept<6, Step::kWrite, ssize_t, int, const void*, size_t, off_t>(vfs, "pwrite64");
  vfs->xSetSystemCall(vfs, "fcntl", reinterpret_cast<sqlite3_syscall_ptr>(lock_after_pause));

  static const auto kOpen = vfs->xOpen;
  vfs->xOpen = [](sqlite3_vfs* self, const char* name, sqlite3_file* file, int flags, int* flags_out) {
    const int code = kOpen(self, name, file, flags, flags_out);
    if (file->pMethods != nullptr) file->pMethods = pausing_copy_of(file->pMethods);
    return code;
  };
  // No other process runs while this one waits.
  vfs->xSleep = [](sqlite3_vfs*, int microseconds) { return microseconds; };
  vfs->xRandomness = [](sqlite3_vfs*, int size, char* out) {
    std::generate_n(out, size, [] { return static_cast<char>(salts()); });
    return size;
  };
  sqlite3_randomness(0, nullptr);
}

Packet run_script(sqlite3* connection, const std::string& script) {
  const auto roll_back = [connection] {
    if (sqlite3_get_autocommit(connection) == 0)
      sqlite3_exec(connection, "ROLLBACK", nullptr, nullptr, nullptr);
  };
  const auto take = [](void* out, int, char** values, char**) {
    *static_cast<Packet*>(out) = packet_with(values[0] != nullptr ? values[0] : "");
    return 0;
  };

  roll_back();
  Packet answer;
  const int code = sqlite3_exec(connection, script.c_str(), take, &answer, nullptr);
  if (code == SQLITE_OK) return answer;

  answer = packet_with(sqlite3_errmsg(connection));
  answer.code = code;
  roll_back();
  return answer;
}

[[noreturn]] void serve(const std::string& database, unsigned seed, int socket) {
  // The child must not keep the parent's locks and watches.
  ::dup2(socket, kParentSocket);
  ::closefrom(kParentSocket + 1);
  salts.seed(seed);
  intercept_steps();

  for (sqlite3* connection = nullptr;;) {
    await_request();
    const std::string script = request.text;
    if (script == SqliteProcess::kClose) {
      reply({.code = sqlite3_close(std::exchange(connection, nullptr))});
      continue;
    }
    if (connection == nullptr) sqlite3_open(database.c_str(), &connection);
    reply(run_script(connection, script));
  }
}

}  // namespace

SqliteProcess::SqliteProcess(const std::filesystem::path& database, unsigned seed) {
  int ends[2];
  CHECK(::socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends) == 0);
  socket_ = Descriptor(ends[0]);
  const Descriptor other(ends[1]);
  pid_ = ::fork();
  if (pid_ == 0) serve(database, seed, other.get());
  CHECK(pid_ > 0);
}

SqliteProcess::~SqliteProcess() {
  ::kill(pid_, SIGKILL);
  ::waitpid(pid_, nullptr, 0);
}

std::optional<SqliteProcess::Answer> SqliteProcess::start(const std::string& script, Pause pause) {
  Packet packet = packet_with(script);
  packet.pause = pause;
  CHECK(script == packet.text);
  CHECK(::send(socket_.get(), &packet, sizeof packet, MSG_NOSIGNAL) > 0);
  CHECK_TEXT(::recv(socket_.get(), &packet, sizeof packet, 0) > 0, "the process of SQLite has crashed");

  next_step_ = static_cast<Step>(packet.pause.steps);
  return next_step_ != 0 ? std::nullopt : std::optional(Answer{packet.code, packet.text});
}

std::optional<SqliteProcess::Answer> SqliteProcess::resume(Pause pause) {
  return start("", pause);
}

std::string SqliteProcess::run(const std::string& script) {
  const Answer answer = start(script).value();
  CHECK_TEXT(answer.code == SQLITE_OK, (script + ": " + answer.value).c_str());
  return answer.value;
}

}  // namespace dqlite::launcher::files::test
