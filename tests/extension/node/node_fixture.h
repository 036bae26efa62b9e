// What tests need to run a LocalNode outside the registry of the process.
#pragma once

#include <sqlite3.h>

#include <functional>
#include <string>

#include "extension/node/local_node.h"
#include "extension/server/process/node_registry.h"
#include "tests/extension/fixture.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension::test {

struct NoLeaseService : vfs::LeaseService {
  Status admit_member(const codec::sharing::Hello&) override { return Status::ok(); }
  Result<Bytes> call(ByteView, const vfs::GuestPresence&, const Cancel&) override { return Bytes(); }
};

// Serves nobody, and passes the name of each step of a stop to `on_step`.
struct ObservedServers final : NodeShutdown::Servers {
  bool has_successor() override { return is_succeeded; }
  void end_client_service(Deadline) override { on_step("end_client_service"); }
  void close_guest_listener() override { on_step("close_guest_listener"); }
  void remove_guest_socket() override { on_step("remove_guest_socket"); }
  void stop_http() override { on_step("stop_http"); }
  void directory_released() override { on_step("directory_released"); }
  void stop_gateway(Deadline) override { on_step("stop_gateway"); }

  bool is_succeeded = false;
  std::function<void(const std::string&)> on_step = [](const std::string&) {};
};

// While this object exists, the VFS asks `provider` for nodes.
class ProvidedNodes {
 public:
  explicit ProvidedNodes(vfs::NodeProvider& provider) {
    load_extension();
    provide(provider);
  }
  ~ProvidedNodes() { provide(node_registry()); }
  ProvidedNodes(const ProvidedNodes&) = delete;
  ProvidedNodes& operator=(const ProvidedNodes&) = delete;

 private:
  static void provide(vfs::NodeProvider& provider) {
    sqlite3_vfs_unregister(sqlite3_vfs_find("dqlite"));
    vfs::register_vfs(provider);
  }
};

// A connection to app.db in `directory`.
class AppConnection {
 public:
  AppConnection(const std::string& directory, const std::string& parameters) {
    const std::string uri = "file:" + directory + "/app.db?" + parameters;
    sqlite3_open_v2(uri.c_str(), &handle_, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI,
                    nullptr);
  }
  ~AppConnection() { sqlite3_close(handle_); }
  AppConnection(const AppConnection&) = delete;
  AppConnection& operator=(const AppConnection&) = delete;

  // Returns the first value of each row, or "error: " and the message.
  std::string sql(const std::string& text) {
    const auto append = [](void* all, int, char** values, char**) {
      static_cast<std::string*>(all)->append(values[0]);
      return SQLITE_OK;
    };
    std::string values;
    if (sqlite3_exec(handle_, text.c_str(), append, &values, nullptr) == SQLITE_OK) return values;
    return std::string("error: ") + sqlite3_errmsg(handle_);
  }

 private:
  sqlite3* handle_ = nullptr;
};

// Returns the values of the table `t` as the plain file of app.db has them.
inline std::string rows_in_file(const std::string& directory) {
  return AppConnection(directory, "vfs=unix&immutable=1").sql("SELECT * FROM t");
}

}  // namespace dqlite::extension::test
