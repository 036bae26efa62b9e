#include "tests/extension/fixture.h"

#include <poll.h>
#include <sqlite3.h>
#include <sys/socket.h>
#include <unistd.h>

extern "C" int sqlite3_dqlite_init(sqlite3* handle, char** error_message, const sqlite3_api_routines* api);

namespace dqlite::extension::test {
namespace {

const sqlite3_api_routines* routines = nullptr;

// SQLite passes its table of routines only to extensions. This automatic extension takes the table.
int take_routines(sqlite3*, char**, const sqlite3_api_routines* api) {
  routines = api;
  return SQLITE_OK;
}

int append_row(void* text, int count, char** values, char**) {
  std::string& rows = *static_cast<std::string*>(text);
  if (!rows.empty()) rows += '\n';
  for (int i = 0; i < count; i++)
    rows.append(i == 0 ? "" : "|").append(values[i] == nullptr ? "NULL" : values[i]);
  return SQLITE_OK;
}

}  // namespace

void load_extension() {
  if (routines != nullptr) return;
  const auto entry = reinterpret_cast<void (*)()>(take_routines);
  sqlite3_auto_extension(entry);
  sqlite3* handle = nullptr;
  sqlite3_open(":memory:", &handle);
  sqlite3_close(handle);
  sqlite3_cancel_auto_extension(entry);
  LONGS_EQUAL(SQLITE_OK, sqlite3_dqlite_init(nullptr, nullptr, routines));
}

std::string http(const std::string& address, const std::string& line) {
  const Result<vfs::HeldDescriptor> socket = connect_to(address, test_deadline(), {});
  if (!socket) return message_of(socket);
  const std::string request = line + " HTTP/1.1\r\n\r\n";
  std::string response;
  char bytes[4096];
  ssize_t size = ::send(socket->number(), request.data(), request.size(), MSG_NOSIGNAL);
  while (size > 0 && base::wait_for_socket(socket->number(), POLLIN, test_deadline())) {
    size = ::recv(socket->number(), bytes, sizeof(bytes), 0);
    if (size > 0) response.append(bytes, static_cast<size_t>(size));
  }
  if (size > 0) return "timed out waiting for the end of the response";
  return response;
}

TestNode::TestNode(const std::string& join) {
  load_extension();
  const std::string uri = "file:" + directory_.path() + "/app.db?vfs=dqlite&listen=127.0.0.1:0&timeout=" +
                          std::to_string(std::chrono::milliseconds(kTestTimeout).count()) +
                          (join.empty() ? "" : "&join=" + join);
  LONGS_EQUAL(SQLITE_OK,
              sqlite3_open_v2(uri.c_str(), &handle_,
                              SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI, nullptr));
  address_ = status("advertise");
  // The first write would found the cluster, too, but only after it has listened for an older cluster.
  if (join.empty()) CHECK_IS(address_, sql("SELECT dqlite_found()"));
}

TestNode::~TestNode() {
  sql("SELECT dqlite_stop()");
  sqlite3_close(handle_);
}

std::string TestNode::sql(const std::string& text) {
  std::string rows;
  if (sqlite3_exec(handle_, text.c_str(), append_row, &rows, nullptr) == SQLITE_OK) return rows;
  return std::string("error: ") + sqlite3_errmsg(handle_);
}

std::string TestNode::status(const std::string& name) {
  return sql("SELECT value FROM dqlite_status WHERE name = '" + name + "'");
}

}  // namespace dqlite::extension::test
