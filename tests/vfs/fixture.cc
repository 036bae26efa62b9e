#include "tests/vfs/fixture.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <system_error>
#include <utility>

#include "vfs/sqlite/stock_recovery.h"

namespace dqlite::vfs::test {
namespace {

// Time-out for all that a test waits for: long enough for any pause of the machine. ctest ends a test that
// hangs. A test of a time-out sets its own.
constexpr std::chrono::minutes kTestTimeout{2};
constexpr int kTestTimeoutMs = std::chrono::milliseconds(kTestTimeout).count();

// SQLite passes its table of functions to extensions when it loads them. Here an automatic extension takes the
// table, and does nothing else.
int take_api(sqlite3*, char**, const sqlite3_api_routines* api) {
  set_sqlite_api(api);
  return SQLITE_OK;
}

void fetch_api() {
#undef sqlite3_auto_extension
#undef sqlite3_open
#undef sqlite3_close
#undef sqlite3_cancel_auto_extension
  auto entry = reinterpret_cast<void (*)(void)>(reinterpret_cast<void*>(&take_api));
  sqlite3_auto_extension(entry);
  sqlite3* handle = nullptr;
  sqlite3_open(":memory:", &handle);
  sqlite3_close(handle);
  sqlite3_cancel_auto_extension(entry);
}

// Descriptors of database files are never closed [V-C6], and all tests together open about a thousand.
void raise_descriptor_limit() {
  rlimit limit{};
  ::getrlimit(RLIMIT_NOFILE, &limit);
  limit.rlim_cur = std::max(limit.rlim_cur, std::min<rlim_t>(limit.rlim_max, 4096));
  ::setrlimit(RLIMIT_NOFILE, &limit);
}

}  // namespace

std::shared_ptr<LockTimings> test_timings() {
  auto timings = std::make_shared<LockTimings>();
  timings->min_overdue = kTestTimeout;
  timings->updates_files = false;
  return timings;
}

TestNode::TestNode(std::string directory, std::vector<LogEntry> log, const TransactionLimits& limits,
                   Files& files, uint64_t dropped, std::shared_ptr<LockTimings> timings,
                   const NodeStorage::Recover& recover)
    : directory_(std::move(directory)), timings_(std::move(timings)) {
  TestProvider::instance();
  std::string node_directory = directory_ + "/dqlite-node";
  std::filesystem::create_directories(node_directory);
  // SQLite sees no simulated disk.
  const auto complete_write = &files == &posix_files() ? &recover_with_sqlite : nullptr;
  Result<std::unique_ptr<NodeStorage>> storage =
      NodeStorage::open(files, {directory_, node_directory}, recover, *timings_, complete_write);
  if (!storage) FAIL(storage.status().message().c_str());
  storage_ = std::move(*storage);
  databases().limits() = limits;
  replicator_ = std::make_unique<FakeReplicator>(*storage_, std::move(log), dropped);
  storage_->checkpointer().set_quiet(kTestTimeout);
  storage_->begin_reading();
  access_ = std::make_unique<HostAccess>(*storage_);
  adopter_ = std::make_unique<Adopter>(*access_, [this](const OpenRequest& request) -> Status {
    const std::string& name = request.path.name;
    const bool has_file = is_occupied(databases().files(), databases().paths().directory + "/" + name);
    if (replicator_->node_state() != NodeState::kNew || !has_file || codec::is_in_subdirectory(name))
      return Status::ok();

    if (const SharedDatabase known = databases().find_name(name)) known->close_unrecorded();
    Status damage;
    DQLITE_TRY(open_checked_file(databases(), name, true, damage));
    DQLITE_TRY_VALUE(const SharedDatabase database, storage_->database_set().open_database(name, false));
    const Status adopted = storage_->database_set().adopt(name);
    database->close_unrecorded();
    DQLITE_TRY(adopted);
    return replicator_->found(true);
  });
  TestProvider::instance().add(this);
}

TestNode::~TestNode() {
  TestProvider::instance().remove(this);
  storage_->stop_reading();
  replicator_->stop();
}

CheckpointReport TestNode::checkpoint() {
  Result<CheckpointReport> report =
      storage_->checkpointer().checkpoint_cluster(std::chrono::steady_clock::now() + kTestTimeout);
  if (!report) FAIL(report.status().message().c_str());
  return *report;
}

Database& TestNode::database(const std::string& name) {
  Result<SharedDatabase> found = storage_->database_set().open_database(name, false);
  if (!found) FAIL(found.status().message().c_str());
  return **found;
}

std::unique_ptr<LocalSnapshot> TestNode::snapshot(const std::string& name) {
  return std::make_unique<LocalSnapshot>(storage_->replication(), storage_->database_set().withheld(),
                                         storage_->verifier(), database(name), 0);
}

TestProvider& TestProvider::instance() {
  static TestProvider& instance = *new TestProvider;
  static bool registered = [] {
    raise_descriptor_limit();
    fetch_api();
    return register_vfs(instance) == SQLITE_OK;
  }();
  (void)registered;
  return instance;
}

void TestProvider::add(TestNode* node) {
  std::lock_guard lock(mutex_);
  nodes_.push_back(node);
}

void TestProvider::remove(TestNode* node) {
  std::lock_guard lock(mutex_);
  std::erase(nodes_, node);
}

void TestProvider::set_guest(const std::string& directory, NodeAccess* guest) {
  std::lock_guard lock(mutex_);
  guests_[directory] = guest;
}

Result<OpenedNode> TestProvider::open(const OpenRequest& request, bool create) {
  if (refuses_thread_.exchange(false)) {
    throw std::system_error(std::make_error_code(std::errc::resource_unavailable_try_again));
  }
  const OpenedNode opened{node_of(request.path.directory),
                          request.parameters.timeout_ms.value_or(kTestTimeoutMs), renumber_after_};
  if (opened.node == nullptr) return Status(Code::kNotFound, "no test node in " + request.path.directory);
  auto* own = dynamic_cast<HostAccess*>(opened.node);
  if (own == nullptr) return opened;
  Adopter& adopter = adopter_of(*own);
  Status status =
      adopter.is_needed(request.path.name) ? adopter.adopt(request, opened.timeout_ms) : Status::ok();
  if (status)
    status = open_on_node(own->storage().database_set(), request, create, opened.timeout_ms,
                          [](Database&) { return Status::ok(); });
  if (!status) return status;
  return opened;
}

// The tests own their nodes.
std::shared_ptr<NodeAccess> TestProvider::find(const std::string& directory) {
  return {std::shared_ptr<void>(), node_of(directory)};
}

Result<codec::LockAnswer> TestProvider::ask_for_lock(NodeAccess& node, const std::string&,
                                                     const codec::LockRequest& request, int) {
  std::lock_guard lock(mutex_);
  const auto found = std::ranges::find(nodes_, node.directory(), &TestNode::directory);
  if (found == nodes_.end()) return Status(Code::kNotFound, "no test node in " + node.directory());
  return (*found)->cluster().locks.ask(request);
}

NodeAccess* TestProvider::node_of(const std::string& directory) {
  std::lock_guard lock(mutex_);
  if (const auto guest = guests_.find(directory); guest != guests_.end() && guest->second != nullptr)
    return guest->second;
  auto found = std::find_if(nodes_.begin(), nodes_.end(),
                            [&](TestNode* node) { return node->directory() == directory; });
  return found == nodes_.end() ? nullptr : &(*found)->access();
}

Adopter& TestProvider::adopter_of(const HostAccess& access) {
  std::lock_guard lock(mutex_);
  return (*std::ranges::find(nodes_, &access, [](TestNode* node) { return &node->access(); }))->adopter();
}

Sql::Sql(TestNode& node, const std::string& name, const std::string& uri_parameters)
    : Sql("file:" + node.directory() + "/" + name + "?vfs=dqlite" + uri_parameters) {
  if (open_result_ != SQLITE_OK) FAIL(sqlite3_errmsg(handle_));
  sqlite3_busy_timeout(handle_, kTestTimeoutMs);
}

Sql::Sql(const std::string& uri) {
  TestProvider::instance();  // fetches the table of SQLite's functions
  open_result_ = sqlite3_open_v2(uri.c_str(), &handle_,
                                 SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI, nullptr);
  sqlite3_extended_result_codes(handle_, 1);
  if (open_result_ != SQLITE_OK) return;
  if (Connection* connection = connection_of(handle_, "main"))
    connection->opened(handle_);  // as the extension does
}

Sql::~Sql() {
  forget_errors(handle_);  // as the extension does
  sqlite3_close(handle_);
}

void Sql::run(const std::string& sql) {
  char* error_message = nullptr;
  int rc = sqlite3_exec(handle_, sql.c_str(), nullptr, nullptr, &error_message);
  if (rc != SQLITE_OK) {
    std::string message =
        sql + ": " + std::to_string(rc) + " " + (error_message != nullptr ? error_message : "");
    sqlite3_free(error_message);
    FAIL(message.c_str());
  }
}

int Sql::attempt(const std::string& sql) {
  return sqlite3_exec(handle_, sql.c_str(), nullptr, nullptr, nullptr);
}

std::string Sql::rows(const std::string& sql) {
  sqlite3_stmt* statement = nullptr;
  std::string result;
  if (sqlite3_prepare_v2(handle_, sql.c_str(), -1, &statement, nullptr) != SQLITE_OK)
    FAIL(sqlite3_errmsg(handle_));
  int rc = SQLITE_ROW;
  while ((rc = sqlite3_step(statement)) == SQLITE_ROW) {
    for (int i = 0; i < sqlite3_column_count(statement); i++) {
      const auto* text = reinterpret_cast<const char*>(sqlite3_column_text(statement, i));
      result += (i > 0 ? "|" : "") + std::string(text != nullptr ? text : "");
    }
    result += '\n';
  }
  if (rc != SQLITE_DONE) {
    std::string message = sql + ": " + sqlite3_errmsg(handle_);
    sqlite3_finalize(statement);
    FAIL(message.c_str());
  }
  sqlite3_finalize(statement);
  return result;
}

std::string Sql::value(const std::string& sql) {
  std::string all = rows(sql);
  return all.substr(0, all.find_first_of("|\n"));
}

std::string dump(Sql& sql) {
  std::string all = sql.rows("SELECT type, name, tbl_name, sql FROM sqlite_schema ORDER BY type, name");
  std::istringstream names(sql.rows("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name"));
  for (std::string name; std::getline(names, name);) {
    std::istringstream columns(sql.rows("SELECT name FROM pragma_table_info('" + name + "')"));
    std::string list;
    for (std::string column; std::getline(columns, column);) {
      list += (list.empty() ? "quote(\"" : ", quote(\"") + column + "\")";
    }
    all += name + "\n" + sql.rows("SELECT " + list + " FROM \"" + name + "\" ORDER BY " + list);
  }
  return all;
}

std::string file_content(const std::string& path) {
  std::ostringstream content;
  content << std::ifstream(path, std::ios::binary).rdbuf();
  return std::move(content).str();
}

void corrupt_byte(const std::string& path, long offset) {
  int descriptor = ::open(path.c_str(), O_RDWR);
  char byte = 0;
  CHECK_EQUAL(1, ::pread(descriptor, &byte, 1, offset));
  byte = static_cast<char>(byte ^ 1);
  CHECK_EQUAL(1, ::pwrite(descriptor, &byte, 1, offset));
  ::close(descriptor);
}

std::string stock_uri(const TestNode& node, const std::string& name) {
  return "file:" + node.directory() + "/" + name;
}

}  // namespace dqlite::vfs::test
