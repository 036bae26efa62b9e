#include "raft/net/address_list.h"

#include <algorithm>

namespace dqlite::raft::net {

Result<std::vector<Address>> parse_address_list(std::string_view text) {
  const bool is_list = text.find(',') != std::string_view::npos;
  std::vector<Address> addresses;
  while (!text.empty()) {
    const size_t comma = std::min(text.find(','), text.size());
    const std::string_view typed = text.substr(0, comma);
    text.remove_prefix(std::min(comma + 1, text.size()));
    if (is_list && typed.find_first_not_of(" \t\r\n") == std::string_view::npos) continue;
    DQLITE_TRY_VALUE(const std::string whole, complete_address(typed));
    addresses.push_back(*parse_address(whole));
  }
  if (addresses.empty()) return Status(Code::kInvalid, "the address list is empty");
  return as_list(std::move(addresses));
}

std::vector<Address> as_list(std::vector<Address> addresses) {
  const auto by_text = [](const Address& a, const Address& b) { return a.text() < b.text(); };
  std::sort(addresses.begin(), addresses.end(), by_text);
  addresses.erase(std::unique(addresses.begin(), addresses.end()), addresses.end());
  return addresses;
}

bool is_one_machine(const std::vector<Address>& addresses) {
  const std::vector<Address> list = as_list(addresses);
  const auto is_ipv6 = [](const Address& address) { return address.host.find(':') != std::string::npos; };
  return list.size() == 1 || (list.size() == 2 && is_ipv6(list[0]) != is_ipv6(list[1]));
}

std::string text(const std::vector<Address>& addresses) {
  std::string all;
  for (const Address& address : addresses) all += (all.empty() ? "" : ",") + address.text();
  return all;
}

}  // namespace dqlite::raft::net
