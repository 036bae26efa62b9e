#include "extension/node/start/remembered_parameters.h"

#include <algorithm>
#include <ctime>
#include <filesystem>
#include <string_view>
#include <vector>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/net/address.h"
#include "codec/key_choice.h"
#include "codec/options/parameters.h"
#include "raft/log/node_files.h"
#include "raft/net/own_address.h"

namespace dqlite::extension {
namespace {

// Returns false at a line that is not `name=value`. A text that was emptied or cut off is malformed too, because the node
// would otherwise start without its encryption.
bool read_lines(const Bytes& bytes, std::map<std::string, std::string>& values) {
  std::string_view text = as_text(bytes);
  values.clear();
  while (!text.empty()) {
    const size_t equals = text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_");
    const size_t end = text.find('\n');
    if (end == text.npos || equals == 0 || text[equals] != '=') return false;
    values.emplace(text.substr(0, equals), text.substr(equals + 1, end - equals - 1));
    text.remove_prefix(end + 1);
  }
  return !values[RememberedParameters::kTls].empty();
}

// Returns the valid copies, the newest first.
Result<std::vector<raft::CheckedContent>> read_checked_parameters(const std::string& node_directory) {
  auto copies = raft::read_node_file_copies(raft::posix_disk(), node_directory, raft::node_files::kSettings);
  if (copies && copies->size() == 2 && copies->front().sequence < copies->back().sequence)
    std::ranges::reverse(*copies);
  return copies;
}

using base::Address;

// True if the user has typed the port that `complete` ends with.
bool has_typed_port(const std::string& typed, const std::string& complete) {
  const std::string trimmed = typed.substr(0, typed.find_last_not_of(" \t\r\n") + 1);
  return trimmed.ends_with(complete.substr(complete.rfind(':')));
}

// An address without a port gets 0, which stands for the one that the node binds.
Result<std::string> complete_advertised(const std::string& typed) {
  Result<std::string> complete = base::complete_address(typed);
  if (!complete) return complete;
  if (raft::net::is_wildcard(*complete))
    return Status(Code::kInvalid, typed + " is a wildcard address, which other nodes cannot connect to");
  return has_typed_port(typed, *complete) ? *complete : complete->substr(0, complete->rfind(':')) + ":0";
}

Result<std::string> complete_http(const std::string& typed) {
  if (typed == "on" || typed == "off") return typed;
  Result<std::string> complete = raft::net::complete_listen_address(typed);
  if (complete && has_typed_port(typed, *complete) && !complete->ends_with(":0")) return complete;
  return Status(Code::kInvalid,
                "invalid value '" + typed +
                    "': expected on, off, or an address with a port, such as 127.0.0.1:8008 or :8008");
}

// True if the last start was killed between saving a new `listen` and the parameters, which are in another
// file. An older version changes `advertise` without the note.
bool was_cut_off(const std::string& listened, const RememberedParameters& remembered) {
  const std::string note = remembered.value("advertised_for");
  const std::string head = remembered.value("advertise") + " ";
  return note.starts_with(head) && note != head + listened;
}

Result<std::string> guess(const std::string& listen, const vfs::OpenParameters& parameters,
                          RememberedParameters& remembered) {
  const std::vector<Address> members =
      parameters.join ? *base::parse_address_list(*parameters.join) : std::vector<Address>();
  const Result<std::string> host =
      raft::net::guess_own_host(base::parse_address(listen)->port, members, remembered.value("guessed_host"));
  if (!host) return host.status().in("listen=" + listen);
  remembered.set("guessed_host", *host);
  return Address{*host, 0}.text();
}

}  // namespace

Result<RememberedParameters> RememberedParameters::read(const std::string& node_directory) {
  RememberedParameters parameters;
  parameters.node_directory_ = node_directory;
  const std::string path = node_directory + "/" + base::kParametersFile;
  const Result<Bytes> text = base::read_whole_file(raft::posix_disk(), path);
  if (text.status().code() == Code::kFull) return text.status();
  const auto copies = read_checked_parameters(node_directory);
  if (!raft::is_file_damage(copies.status())) DQLITE_TRY(copies);
  if (text.status().code() == Code::kNotFound && copies && copies->empty()) {
    parameters.values_.emplace(kTls, kNoTls);
    return parameters;
  }
  const bool has_copy = copies && !copies->empty();
  const auto equals_text = [&](const raft::CheckedContent& copy) { return text && copy.body == *text; };
  parameters.needs_repair_ = !has_copy || std::ranges::count_if(*copies, equals_text) < 2;
  const bool text_counts = !has_copy || equals_text(copies->front()) ||
                           raft::was_run_by_older_version(raft::posix_disk(), node_directory);
  if (text_counts && text && read_lines(*text, parameters.values_)) return parameters;
  parameters.is_text_damaged_ = true;
  if (has_copy && read_lines(copies->front().body, parameters.values_)) return parameters;
  return raft::node_files::kSettings.damage(
      {Code::kCorrupt, path + " is corrupt or unreadable, and has no valid copy"});
}

void RememberedParameters::repair(raft::IdentityFile& identity) const {
  if (is_text_damaged_)
    base::queue_log(node_directory_ + "/" + base::kParametersFile +
                    " is missing, corrupt or stale; the node uses its checksummed copy");
  Status repaired = needs_repair_ ? store() : Status::ok();
  if (repaired) repaired = identity.mark_upgraded();
  if (!repaired) base::queue_log(repaired.in("cannot rewrite the remembered parameters").message());
}

std::string RememberedParameters::value(const std::string& name) const {
  const auto found = values_.find(name);
  return found == values_.end() ? "" : found->second;
}

bool RememberedParameters::has_chosen_no_key() const {
  return !has_key() && value(codec::kWithoutKey) == codec::kWithoutKeyByChoice;
}

void RememberedParameters::set(const std::string& name, const std::string& value) {
  if (this->value(name) == value) return;
  is_changed_ = true;
  values_.erase(name);
  if (!value.empty()) values_.emplace(name, value);
}

void RememberedParameters::remember(const codec::ParameterValues& given) {
  for (const parameter::Declaration* declared : parameter::kAll) {
    const std::optional<std::string> text = given.text(*declared);
    if (!text || declared->storage != parameter::Storage::kAutomatic) continue;

    const bool is_default_word = *text == declared->default_word;
    set(std::string(declared->name), is_default_word ? "" : *text);
  }
}

codec::ParameterValues RememberedParameters::values() const {
  codec::ParameterValues kept;
  for (const auto& [name, text] : values_) {
    const parameter::Declaration* declared = parameter::find(name);
    if (declared != nullptr && declared->storage == parameter::Storage::kAutomatic) kept.set(*declared, text);
  }
  return kept;
}

Status RememberedParameters::save() const {
  return is_changed_ ? store() : Status::ok();
}

Status RememberedParameters::store() const {
  std::string text;
  for (const auto& [name, value] : values_) text.append(name).append("=").append(value).append("\n");
  const Bytes body(text.begin(), text.end());
  const auto copies = read_checked_parameters(node_directory_);
  const uint64_t sequence = copies && !copies->empty() ? copies->front().sequence + 1 : 1;
  DQLITE_TRY(raft::write_node_file(raft::posix_disk(), node_directory_, raft::node_files::kSettings, body,
                                   sequence));
  return base::replace_file(raft::posix_disk(), node_directory_, base::kParametersFile, body);
}

// A node with a full disk must still start, because the others may need its vote.
Status ParameterWriter::save_at_start(const RememberedParameters& remembered) {
  const MutexLock lock(mutex_);
  pending_ = remembered;
  const Status saved = save_pending();
  return saved.code() == Code::kFull ? Status::ok() : saved;
}

void ParameterWriter::retry() {
  if (!has_pending_) return;

  const MutexLock lock(mutex_);
  (void)save_pending();
}

Status ParameterWriter::save_pending() {
  if (!pending_) return Status::ok();

  Status saved = pending_->save();
  if (saved.is_ok()) pending_.reset();
  has_pending_ = pending_.has_value();
  return saved;
}

std::string ParameterWriter::warning() const {
  if (!has_pending_) return "";
  return "cannot save the node's parameters: the disk of " + node_directory_ +
         " is full; free some space, or give the same parameters again at the next start";
}

Status ParameterWriter::store(const std::string& name, const std::string& value) {
  const MutexLock lock(mutex_);
  DQLITE_TRY(save_pending());
  DQLITE_TRY_VALUE(RememberedParameters remembered, RememberedParameters::read(node_directory_));
  remembered.set(name, value);
  return remembered.save();
}

Status check_addresses(const vfs::OpenParameters& parameters) {
  const auto check = [](const char* name, const std::optional<std::string>& typed, auto complete) {
    return typed ? complete(*typed).status().in(std::string(name) + "= in the URI") : Status::ok();
  };
  Status status = check("listen", parameters.listen, raft::net::complete_listen_address);
  if (status) status = check("join", parameters.join, base::parse_address_list);
  if (status && parameters.advertise != "")
    status = check("advertise", parameters.advertise, complete_advertised);
  return status ? check("http", parameters.http, complete_http) : status;
}

std::string listen_address(const vfs::OpenParameters& parameters, const std::string& otherwise) {
  return parameters.listen ? *raft::net::complete_listen_address(*parameters.listen) : otherwise;
}

std::string advertised_address(const std::string& typed) {
  return typed.empty() ? typed : *complete_advertised(typed);
}

std::string http_address(const std::string& typed) {
  return *complete_http(typed);
}

Result<NodeAddresses> choose_addresses(const vfs::OpenParameters& parameters, const std::string& listened,
                                       RememberedParameters& remembered) {
  const std::string listen = listen_address(parameters, listened);
  // A node that has moved is not where its old address led.
  if (listen != listened || parameters.advertise || was_cut_off(listened, remembered))
    remembered.set("advertise", "");
  if (!parameters.advertise.value_or("").empty()) {
    if (listen.empty())
      return Status(Code::kInvalid,
                    "advertise= requires listen=; set listen= to the address to bind to, such as :9001");
    remembered.set("advertise", advertised_address(*parameters.advertise));
  }
  const std::string advertise = remembered.value("advertise");
  remembered.set("advertised_for", advertise.empty() ? "" : advertise + " " + listen);
  if (parameters.url) remembered.set("url", *parameters.url);
  if (parameters.http) remembered.set("http", *parameters.http == "on" ? "" : http_address(*parameters.http));

  const std::string http = remembered.value("http") == listen ? "" : remembered.value("http");
  NodeAddresses addresses{.listen = listen,
                          .advertise = remembered.value("advertise"),
                          .url = remembered.value("url"),
                          .http_port = http == "off" ? "" : http,
                          .http_at_listen = http.empty()};
  if (!addresses.advertise.empty() || listen.empty() || !raft::net::is_wildcard(listen)) return addresses;
  DQLITE_TRY_VALUE(addresses.advertise, guess(listen, parameters, remembered));
  addresses.is_guessed = true;
  return addresses;
}

Status NodeSecurity::open_keyring(const std::string& path) {
  DQLITE_TRY_VALUE(security_.keyring, raft::tls::Keyring::open(path, raft::tls::Credentials::Use::kNode));
  return Status::ok();
}

Status NodeSecurity::take_from_uri(const vfs::OpenParameters& parameters) {
  security_.allows_plaintext = parameters.values.boolean(parameter::kPlaintext).value_or(false);
  is_in_uri_ = parameters.tls.has_value();
  return is_in_uri_ && !parameters.tls->empty() ? open_keyring(*parameters.tls) : Status::ok();
}

Status NodeSecurity::reconcile(RememberedParameters& remembered, bool takes_over) {
  if (remembered.has_key() && (!is_in_uri_ || takes_over))
    return open_keyring(remembered.value(RememberedParameters::kTls));

  if (is_in_uri_) {
    remembered.set(RememberedParameters::kTls, security_.keyring ? path() : RememberedParameters::kNoTls);
    remembered.set(codec::kWithoutKey, security_.keyring ? "" : codec::kWithoutKeyByChoice);
  }
  if (!remembered.has_key() && !remembered.has_chosen_no_key())
    security_.owners_directory = base::split_path(remembered.node_directory()).directory;
  return Status::ok();
}

bool NodeSecurity::fits(const vfs::OpenParameters& parameters) const {
  if (!parameters.tls || *parameters.tls == path()) return true;
  std::error_code ignored;
  return std::filesystem::equivalent(*parameters.tls, path(), ignored);
}

std::string NodeSecurity::description(const std::string& address) const {
  if (security_.keyring) {
    return security_.allows_plaintext
               ? "on, but plaintext=1 also allows unencrypted connections; remove it at the next start"
               : "on";
  }
  if (address.empty()) return "off: this node has no address";
  if (is_confined())
    return "off: only root, the node's user and the owner of its directory can connect to " + address;
  return "off: anyone who can reach " + address + " can join, read and write; set tls= to prevent this";
}

std::string NodeSecurity::fingerprint() const {
  return security_.keyring ? security_.keyring->current()->fingerprint() : "";
}

std::string NodeSecurity::warning() const {
  return security_.keyring ? security_.keyring->warning(std::time(nullptr)) : "";
}

std::string NodeSecurity::expiry() const {
  if (!security_.keyring) return "";
  const time_t now = std::time(nullptr);
  const std::shared_ptr<const raft::tls::Credentials> credentials = security_.keyring->current();
  return credentials->has_expired(now) ? credentials->warning(now) : "";
}

}  // namespace dqlite::extension
