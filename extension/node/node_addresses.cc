#include "extension/node/node_addresses.h"

#include <vector>

#include "raft/net/address.h"
#include "raft/net/own_address.h"

namespace dqlite::extension {
namespace {

using raft::net::Address;

// True if the user has typed the port that `complete` ends with.
bool has_typed_port(const std::string& typed, const std::string& complete) {
  const std::string trimmed = typed.substr(0, typed.find_last_not_of(" \t\r\n") + 1);
  return trimmed.ends_with(complete.substr(complete.rfind(':')));
}

// An address without a port gets 0, which stands for the one that the node binds.
Result<std::string> complete_advertised(const std::string& typed) {
  Result<std::string> complete = raft::net::complete_address(typed);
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
      parameters.join ? *raft::net::parse_address_list(*parameters.join) : std::vector<Address>();
  const Result<std::string> host = raft::net::guess_own_host(raft::net::parse_address(listen)->port, members,
                                                             remembered.value("guessed_host"));
  if (!host) return host.status().in("listen=" + listen);
  remembered.set("guessed_host", *host);
  return Address{*host, 0}.text();
}

}  // namespace

Status check_addresses(const vfs::OpenParameters& parameters) {
  const auto check = [](const char* name, const std::optional<std::string>& typed, auto complete) {
    return typed ? complete(*typed).status().in(std::string(name) + "= in the URI") : Status::ok();
  };
  Status status = check("listen", parameters.listen, raft::net::complete_listen_address);
  if (status) status = check("join", parameters.join, raft::net::parse_address_list);
  if (status && parameters.advertise != "")
    status = check("advertise", parameters.advertise, complete_advertised);
  return status ? check("http", parameters.http, complete_http) : status;
}

std::string listen_address(const vfs::OpenParameters& parameters, const std::string& otherwise) {
  return parameters.listen ? *raft::net::complete_listen_address(*parameters.listen) : otherwise;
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
    remembered.set("advertise", *complete_advertised(*parameters.advertise));
  }
  const std::string advertise = remembered.value("advertise");
  remembered.set("advertised_for", advertise.empty() ? "" : advertise + " " + listen);
  if (parameters.url) remembered.set("url", *parameters.url);
  if (parameters.http)
    remembered.set("http", *parameters.http == "on" ? "" : *complete_http(*parameters.http));

  const std::string http = remembered.value("http") == listen ? "" : remembered.value("http");
  NodeAddresses addresses{.advertise = remembered.value("advertise"),
                          .url = remembered.value("url"),
                          .http_port = http == "off" ? "" : http,
                          .http_at_listen = http.empty()};
  if (!addresses.advertise.empty() || listen.empty() || !raft::net::is_wildcard(listen)) return addresses;
  DQLITE_TRY_VALUE(const std::string guessed, guess(listen, parameters, remembered));
  addresses.advertise = guessed;
  addresses.is_guessed = true;
  return addresses;
}

}  // namespace dqlite::extension
