#include "extension/launcher/open_plan.h"

#include <dlfcn.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "extension/archive/listing.h"
#include "extension/archive/restore_plan.h"
#include "extension/archive/store/object_store.h"
#include "extension/node/node_archive.h"
#include "extension/node/remembered_parameters.h"
#include "raft/log/directory_lock.h"
#include "raft/log/state_file.h"
#include "raft/net/address.h"
#include "raft/net/listener.h"
#include "raft/net/own_address.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/options/environment.h"
#include "vfs/options/open_request.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/replica/node_permissions.h"
#include "vfs/sqlite/adopter.h"

namespace dqlite::launcher {
namespace {

using extension::NodeSecurity;
using extension::RememberedParameters;

constexpr std::chrono::seconds kLongestQuestion{5};  // to the resolver or to a store
constexpr size_t kMostNamedFiles = 3;

bool is_sqlite_file(const std::filesystem::path& path) {
  constexpr std::string_view kHeader = "SQLite format 3";
  std::string header(kHeader.size(), ' ');
  std::error_code ignored;
  return std::filesystem::is_regular_file(path, ignored) &&
         std::ifstream(path).read(header.data(), std::ssize(header)) && header == kHeader;
}

std::set<std::string> recorded_databases(const std::string& node_directory) {
  std::set<std::string> names;
  const Result<std::vector<uint64_t>> ids = vfs::RecordStore::list(vfs::posix_files(), node_directory);
  if (!ids) return names;
  for (const uint64_t id : *ids) {
    const Result<vfs::FoundRecords> found = vfs::RecordStore(vfs::posix_files(), node_directory, id).load();
    if (found && !found->whole.empty()) names.insert(found->whole.back().record.name);
  }
  return names;
}

std::string list_of(const std::set<std::string>& names) {
  std::string list;
  size_t count = 0;
  for (const std::string& name : names) {
    if (count == kMostNamedFiles) return list + " and " + std::to_string(names.size() - count) + " more";
    list += (count++ == 0 ? "" : ", ") + name;
  }
  return list;
}

Status check_port(const std::string& typed, const std::string& parameter) {
  DQLITE_TRY_VALUE(const raft::net::Address address, raft::net::parse_address(typed));
  const Result<std::vector<sockaddr_storage>> found = raft::net::resolve_blocking(address);
  if (!found) return found.status().in(parameter);
  int error = 0;
  for (const sockaddr_storage& each : *found) {
    const int socket = raft::net::open_listening_socket(each, 1);
    if (socket >= 0) return ::close(socket), Status::ok();
    if (error != EADDRINUSE) error = errno;
  }
  return {Code::kInvalid, "cannot listen on " + typed + ": " + std::strerror(error) + "; give " + parameter +
                              " an address of this machine with a free port"};
}

Result<bool> has_databases(const std::string& location) {
  using extension::archive::ObjectStore;
  DQLITE_TRY_VALUE(const std::unique_ptr<ObjectStore> objects,
                   ObjectStore::open(location, ObjectStore::kBriefRetries));
  const Deadline deadline = Clock::now() + kLongestQuestion;
  return extension::archive::has_any_base(objects->store(), [deadline] { return Clock::now() > deadline; });
}

// Follows the steps of NodeRegistry::enter and LocalNode::start.
class OpenPlan {
 public:
  OpenPlan(bool has_program, void (*print)(const char*))
      : has_program_(has_program),
        print_(print),
        named_(vfs::named_database()),
        file_(named_.has_filename() ? named_ : named_ / vfs::kNodeOnly),
        path_(vfs::locate_with_environment(file_)),
        node_directory_(path_.directory + "/" + std::string(vfs::kNodeOnly)),
        is_member_(raft::stored_term(raft::posix_disk(), node_directory_) != 0) {}

  bool run() {
    describe_files();
    const Status planned = plan();
    if (!planned) say("An open would be refused: " + vfs::naming_variable(planned, request_).message());
    if (planned && !given().parameter_error.empty()) say("It would warn: " + given().parameter_error);
    return static_cast<bool>(planned);
  }

 private:
  void say(const std::string& line) const { print_(line.c_str()); }
  [[nodiscard]] const vfs::OpenParameters& given() const { return request_.parameters; }

  void describe_files() {
    const std::filesystem::path directory = named_.parent_path();
    const std::set<std::string> recorded = recorded_databases(node_directory_);
    std::set<std::string> plain;
    std::error_code ignored;
    for (const auto& entry : std::filesystem::directory_iterator(directory, ignored)) {
      const std::string name = entry.path().lexically_relative(path_.directory);
      if (recorded.contains(name) || !is_sqlite_file(entry.path())) continue;
      (vfs::environment_names(entry.path()) ? adopted_ : plain).insert(name);
    }
    is_foreign_file_ = named_.has_filename() && !recorded.contains(path_.name) && adopted_.empty() &&
                       std::filesystem::exists(named_, ignored) &&
                       (!std::filesystem::is_regular_file(named_, ignored) ||
                        vfs::bytes_to_adopt(vfs::posix_files(), named_) != 0);
    if (named_.has_filename()) {
      const bool has_others = recorded.size() > recorded.count(path_.name);
      say(named_.string() + " would be replicated. Other databases" +
          (has_others ? " that the node does not already replicate" : "") + " stay plain" +
          (plain.empty() ? "." : ", including " + list_of(plain) + " beside it."));
    } else if (vfs::environment_names(directory / "subdirectory" / "database")) {
      say("All databases below " + named_.string() + " would be replicated. Databases elsewhere stay plain.");
    } else {
      say("The databases directly in " + named_.string() +
          " would be replicated. Databases elsewhere stay plain, also in its subdirectories.");
    }
  }

  Status read_request() {
    const auto free_name = [](const char* name) { sqlite3_free_filename(const_cast<char*>(name)); };
    const std::unique_ptr<const char, decltype(free_name)> name(
        sqlite3_create_filename(file_.c_str(), "", "", 0, nullptr));
    if (name == nullptr) return {Code::kFull, "out of memory"};
    DQLITE_TRY_VALUE(vfs::OpenRequest request, vfs::read_open_request(name.get(), path_, false));
    request_ = std::move(request);
    return extension::check_addresses(given());
  }

  Status plan() {
    DQLITE_TRY(read_request());
    DQLITE_TRY(vfs::check_permissions(file_, node_directory_));
    if (is_foreign_file_ && !is_member_ && !given().join)
      return {Code::kRefused,
              "cannot adopt " + named_.string() + ": it is not an SQLite database, or it is encrypted"};
    DQLITE_TRY_VALUE(RememberedParameters remembered, RememberedParameters::read(node_directory_));
    if (const std::optional<pid_t> host = raft::DirectoryLock::holder(node_directory_))
      return plan_guest(*host, remembered);
    if (given().may_host == false)
      return {Code::kRefused,
              "the node is not running, and --may-host 0 forbids starting it; start the node first"};
    if (given().is_parameter_error_severe && !is_member_)
      return {Code::kInvalid, "cannot create a node: " + given().parameter_error};
    if (!vfs::has_node(path_.directory) && ::access(path_.directory.c_str(), W_OK | X_OK) != 0) {
      return {Code::kRefused, "cannot create " + node_directory_ + ": " + std::strerror(errno) +
                                  "; give this user write permission on the directory"};
    }
    NodeSecurity security;
    DQLITE_TRY(security.take_from_uri(given()));
    DQLITE_TRY(security.reconcile(remembered));
    const std::string listen = extension::listen_address(given(), "");
    DQLITE_TRY_VALUE(const std::string network, plan_network(listen, remembered));
    if (is_member_) {
      say("An open would start the existing node of " + path_.directory + ", which stays in its cluster.");
      describe_adoption();
    } else {
      DQLITE_TRY(
          plan_new_node(listen, given().archive.value_or(remembered.value(extension::kArchiveParameter))));
    }
    const bool has_key = security.settings().keyring != nullptr;
    say(network + (listen.empty() && !has_key ? "" : " Encryption is " + security.description(listen) + "."));
    return Status::ok();
  }

  Status plan_guest(pid_t host, RememberedParameters& remembered) {
    NodeSecurity security;
    if (security.reconcile(remembered) && !security.fits(given())) {
      return {Code::kRefused,
              "the node is already running " +
                  (security.path().empty() ? "without a key" : "with the key " + security.path()) +
                  "; stop all programs that use the node to change --tls"};
    }
    say("An open would use the node that is running in " +
        (host == 0 ? "another process" : "process " + std::to_string(host)) +
        (given().listen ? ", provided that it listens on " + extension::listen_address(given(), "") + "."
                        : "."));
    describe_adoption();
    return Status::ok();
  }

  // Returns a sentence about the node's address.
  Result<std::string> plan_network(const std::string& listen, RememberedParameters& remembered) const {
    if (listen.empty() && vfs::has_node(path_.directory))
      return std::string(
          "The node would keep its previous address, if it has one. Its ports were not checked.");
    DQLITE_TRY_VALUE(const extension::NodeAddresses addresses,
                     extension::choose_addresses(given(), listen, remembered));
    if (!addresses.http_port.empty()) DQLITE_TRY(check_port(addresses.http_port, "--http"));
    if (listen.empty()) return std::string("Without --listen, no other machine can join.");
    DQLITE_TRY(check_port(listen, "--listen"));
    // The port 0 stands for the one that the node binds.
    std::string told = addresses.advertise;
    if (told.ends_with(":0")) told.replace(told.rfind(':'), told.npos, listen.substr(listen.rfind(':')));
    return "The node would listen on " + listen + (told.empty() ? "." : ", and be known as " + told + ".");
  }

  [[nodiscard]] std::string first_step() const {
    return (vfs::has_node(path_.directory) ? "An open would start the new node in "
                                           : "An open would create a node in ") +
           path_.directory;
  }

  void describe_adoption() const {
    if (adopted_.empty()) return;
    say("It would adopt " + list_of(adopted_) +
        ". If the cluster has a database of the same name, the file is moved aside instead.");
  }

  Status plan_new_node(const std::string& listen, const std::string& archive) const {
    if (!archive.empty()) {
      if (const Status usable = extension::archive::ObjectStore::open(archive).status(); !usable)
        return usable.in("cannot create a node with this archive");
    }
    const std::string from = given().restore_from.value_or("");
    if (given().restore && archive.empty() && from.empty())
      return {Code::kInvalid, "--restore requires an archive; add --archive, or remove --restore"};
    if (given().join) return plan_join(listen);
    const std::string create = first_step();
    if (given().is_standby) {
      const std::string cause = "a node with --role standby never founds a cluster; add --listen and --join";
      if (!has_program_ || !adopted_.empty()) return {Code::kRefused, cause};
      say(create + ". Writes would fail, because " + cause + ".");
      return Status::ok();
    }
    if (named_.has_filename() && !adopted_.empty() && !given().restore && from.empty()) {
      say(create + ", and adopt the existing " + path_.name + " as the first state of a new cluster.");
      return Status::ok();
    }
    DQLITE_TRY_VALUE(const std::string source, archive_to_restore(archive, from));
    if (!source.empty()) {
      const std::string at = given().restore.value_or("latest");
      say(create + ", and found a cluster with the databases of the archive " + source +
          (at == "latest" || at == "required" ? "." : ", provided that it has the state of " + at + "."));
    } else {
      say(create + (has_program_ || !adopted_.empty()
                        ? ". The first write or adoption would found a new cluster."
                        : ", and found a new cluster."));
    }
    describe_adoption();
    return Status::ok();
  }

  Status plan_join(const std::string& listen) const {
    if (listen.empty() && !vfs::has_node(path_.directory))
      return {Code::kRefused,
              "cannot join a cluster: this node has no network address; add --listen HOST:PORT"};
    const raft::net::Addresses targets = *raft::net::parse_address_list(*given().join);
    const std::string list = raft::net::text(targets);
    if (list == listen)
      return {Code::kRefused, "cannot join " + list +
                                  ": it is this node's own address; give --join a member, or all machines"};
    const Deadline deadline = Clock::now() + kLongestQuestion;
    for (const raft::net::Address& target : targets) {
      if (!listen.empty()) DQLITE_TRY(raft::net::check_reachable_from(target.text(), listen, deadline));
    }
    say(first_step() + ", and join the cluster of " + list +
        (targets.size() == 1 ? "." : ", or found it with these machines if none of them is a member.") +
        " No machine was contacted.");
    describe_adoption();
    return Status::ok();
  }

  // Returns an empty text if the cluster starts without data. See the table in extension/node/founding_restore.h.
  [[nodiscard]] Result<std::string> archive_to_restore(const std::string& archive,
                                                       const std::string& from) const {
    const std::string at = given().restore.value_or(from.empty() ? "" : "required");
    if (at == "none" || (archive.empty() && from.empty())) return std::string();
    if (!at.empty() && at != "required")
      DQLITE_TRY(extension::archive::Planner::check_moment(at).in("--restore " + at));
    const Result<bool> has_own = archive.empty() ? false : has_databases(archive);
    if (!has_own) return has_own.status().in("cannot read the archive " + archive);
    if (*has_own && (at.empty() || !from.empty())) {
      return Status(Code::kRefused,
                    "the archive " + archive +
                        " has the databases of another cluster; use --join if that cluster is running, "
                        "--restore latest to restore it, or --restore none to begin without data");
    }
    if (!*has_own && from.empty() && (at.empty() || at == "latest")) return std::string();
    const std::string& source = from.empty() ? archive : from;
    const Result<bool> has_state = from.empty() ? has_own : has_databases(from);
    if (!has_state) return has_state.status().in("cannot read the archive " + source);
    if (*has_state) return source;
    return Status(Code::kRefused,
                  "cannot restore: the archive " + source + " is empty; correct its location");
  }

  const bool has_program_;
  void (*const print_)(const char*);
  const std::filesystem::path named_;  // a directory ends with a slash
  const std::filesystem::path file_;   // what dqlite-run would open
  const vfs::Path path_;
  const std::string node_directory_;
  const bool is_member_;
  std::set<std::string> adopted_;  // existing databases that the node has no record of
  bool is_foreign_file_ = false;   // true if the named file has content, but is no database
  vfs::OpenRequest request_;
};

bool plan_open(bool has_program, void (*print)(const char*)) {
  try {
    return OpenPlan(has_program, print).run();
  } catch (const std::exception& error) {
    print(error.what());
    return false;
  }
}

[[gnu::constructor]] void offer_planner() {
  if (void* take = ::dlsym(RTLD_DEFAULT, "dqlite_run_take_planner"))
    reinterpret_cast<void (*)(OpenPlanner*)>(take)(plan_open);
  (void)::dlerror();
}

}  // namespace
}  // namespace dqlite::launcher
