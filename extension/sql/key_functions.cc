#include "extension/sql/key_functions.h"

#include <string_view>

#include "codec/base/fork.h"
#include "codec/base/io/node_names.h"
#include "codec/base/threads/mutex.h"
#include "codec/key_choice.h"
#include "codec/options/path_values.h"
#include "extension/node/start/remembered_parameters.h"

namespace dqlite::extension {
namespace {

using raft::tls::Credentials;
using raft::tls::Security;

// The key that was read last: reading takes longer than a handshake.
struct LastKey {
  Mutex mutex;
  std::shared_ptr<raft::tls::Keyring> keyring DQLITE_GUARDED_BY(mutex);
};
constinit base::ProcessLocal<LastKey> last_key;

Result<Security> read_security(const std::string& path, bool allows_plaintext) {
  if (path.empty()) return Security{};
  LastKey& last = last_key.get();
  std::shared_ptr<raft::tls::Keyring> known;
  {
    const MutexLock lock(last.mutex);
    known = last.keyring;
  }
  if (known != nullptr && known->path() == path && known->is_up_to_date())
    return Security{known, allows_plaintext};
  DQLITE_TRY_VALUE(std::shared_ptr<raft::tls::Keyring> keyring,
                   raft::tls::Keyring::open(path, Credentials::Use::kClient));
  const MutexLock lock(last.mutex);
  last.keyring = keyring;
  return Security{std::move(keyring), allows_plaintext};
}

// For a guest whose host has no key. A guest that cannot read the node's choice makes the safe one.
Security security_without_key(const std::string& directory) {
  const Result<RememberedParameters> remembered =
      RememberedParameters::read(base::node_directory_in(directory));
  if (remembered && remembered->has_chosen_no_key()) return {};
  return {.owners_directory = directory};
}

}  // namespace

Result<std::string> make_cluster_key(const SqlRow& arguments) {
  const std::string path = text_at(arguments, 0);
  if (!path.empty()) return Credentials::write_cluster_key(path);
  return Status(Code::kInvalid,
                "invalid argument to dqlite_key(): expected the path of a new file, as in "
                "dqlite_key('/etc/dqlite/notes.key')");
}

Result<std::string> make_client_key(const ConnectionNode& node, const SqlRow& arguments) {
  const std::string path = text_at(arguments, 0);
  const std::string name = text_at(arguments, 1);
  const bool only_reads = arguments.size() > 2;
  // Such a name comes from arguments in the wrong order.
  const bool is_name = !name.empty() && !name.contains('/') && codec::lower_case(name) != "read";
  if (path.empty() || !is_name || (only_reads && codec::lower_case(text_at(arguments, 2)) != "read")) {
    return Status(
        Code::kInvalid,
        "invalid arguments to dqlite_client_key(): expected the path of a new file, a client name and, "
        "for a read-only client, 'read', as in dqlite_client_key('/tmp/report.pem', 'report', 'read')");
  }
  DQLITE_TRY_VALUE(const Security security, security_of(node));
  if (!security.keyring) {
    return Status(Code::kRefused,
                  "cannot create a client key: this node does not use TLS, so its clients need no key; "
                  "to enable TLS, start the node with tls=");
  }
  const std::shared_ptr<const Credentials> credentials = security.keyring->current();
  const auto rights = only_reads ? raft::tls::Rights::kReader : raft::tls::Rights::kClient;
  DQLITE_TRY(credentials->write_client_key(path, name, rights));
  return credentials->fingerprint();
}

Result<Security> security_of(const ConnectionNode& node) {
  if (LocalNode* local = node.local()) return local->settings().security.settings();
  DQLITE_TRY_VALUE(const std::optional<admin::KeyUse> use, node.call(admin::kSecurity()));
  if (!use) return security_without_key(node.connection->node().directory());
  return read_security(use->key_path, use->allows_plaintext);
}

Result<Security> take_security(sqlite3* handle, std::string& location) {
  constexpr std::string_view kParameter = "?tls=";
  const size_t at = location.find(kParameter);
  if (at == std::string::npos) {
    if (location.find('=', location.find('?')) != std::string::npos)
      return Status(Code::kInvalid, "invalid address '" + location +
                                        "': the only parameter allowed after an address is ?tls=");
    const Result<ConnectionNode> node = node_of_connection(handle);
    if (node && (node->local() != nullptr || !node->is_stopped())) return security_of(*node);
    return Security{.owners_directory = ""};
  }

  const std::string given = location.substr(at + kParameter.size());
  location.erase(at);
  if (given == codec::kKeyNotGiven) return Security{.owners_directory = ""};

  const Result<std::string> path = codec::key_path_of(given);
  return path ? read_security(*path, false) : path.status().in("invalid ?tls= in the address");
}

}  // namespace dqlite::extension
