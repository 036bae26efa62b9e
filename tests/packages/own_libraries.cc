// A program that has its own libuv, OpenSSL, C++ runtime and `new`, beside those inside libsqlite-quorum.a.
// It uses them while a node with TLS runs, and prints "ok". Link it with --wrap=malloc.
#include <openssl/err.h>
#include <openssl/evp.h>
#include <sqlite3.h>
#include <sqlite_quorum.h>
#include <uv.h>

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <stdexcept>
#include <string>

namespace {

std::atomic<int> allocations{0};
thread_local bool is_out_of_memory = false;

// A constructor of the program may already call the library.
const int registration = dqlite_register();

void require(bool condition, const char* what) {
  if (!condition) throw std::runtime_error(what);
}

void execute(const char* uri, const char* sql) {
  sqlite3* database = nullptr;
  int code =
      sqlite3_open_v2(uri, &database, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI, nullptr);
  if (code == SQLITE_OK) code = sqlite3_exec(database, sql, nullptr, nullptr, nullptr);
  require(code == SQLITE_OK, sqlite3_errmsg(database));
  sqlite3_close(database);
}

void use_libuv() {
  uv_timer_t timer;
  uv_timer_init(uv_default_loop(), &timer);
  uv_timer_start(
      &timer, [](uv_timer_t* fired) { uv_close(reinterpret_cast<uv_handle_t*>(fired), nullptr); }, 0, 0);
  require(uv_run(uv_default_loop(), UV_RUN_DEFAULT) == 0, "the loop has handles that are not the program's");
}

void use_openssl() {
  unsigned char digest[EVP_MAX_MD_SIZE];
  require(EVP_Digest("abc", 3, digest, nullptr, EVP_sha256(), nullptr) == 1 && digest[0] == 0xba,
          "wrong digest");
}

bool catches_exceptions() {
  try {
    return std::stoi("no number") < 0;
  } catch (const std::invalid_argument&) {
    return true;
  }
}

// The library throws std::bad_alloc and catches it, with its own runtime and the program's unwinder.
bool library_catches_exceptions() {
  is_out_of_memory = true;
  const int code = dqlite_register();
  is_out_of_memory = false;
  return code == SQLITE_NOMEM;
}

}  // namespace

extern "C" void* __real_malloc(std::size_t size);

extern "C" void* __wrap_malloc(std::size_t size) {
  return is_out_of_memory ? nullptr : __real_malloc(size);
}

void* operator new(std::size_t size) {
  allocations++;
  return std::malloc(size);
}

void operator delete(void* block) noexcept {
  std::free(block);
}

void operator delete(void* block, std::size_t) noexcept {
  std::free(block);
}

int main() {
  require(registration == SQLITE_OK, "dqlite_register failed");
  ERR_raise(ERR_LIB_USER, 1);  // the library clears the errors of its own OpenSSL

  const int allocations_before = allocations;
  execute(":memory:", "SELECT dqlite_key('cluster.key')");
  execute("file:app.db?vfs=dqlite&timeout=60s&listen=127.0.0.1:0&tls=cluster.key",
          "SELECT dqlite_found(); CREATE TABLE t(x)");
  require(allocations == allocations_before, "the library has called the program's operator new");
  require(ERR_GET_LIB(ERR_get_error()) == ERR_LIB_USER, "the library has used the program's OpenSSL");

  use_libuv();
  use_openssl();
  require(catches_exceptions(), "no exception in the program");
  require(library_catches_exceptions(), "no exception in the library");

  execute("file:app.db?vfs=dqlite", "INSERT INTO t VALUES(1)");
  std::puts("ok");
}
