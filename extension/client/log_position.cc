#include "extension/client/log_position.h"

#include <array>
#include <cstdlib>

#include "codec/command.h"

namespace dqlite::extension {

std::string LogPosition::text() const {
  if (name == 0) return formatted("p-{:08x}-{:x}", cluster, index);
  return formatted("t-{:08x}-{:x}-{:x}", cluster, index, name);
}

std::optional<LogPosition> LogPosition::parse(const std::string& text) {
  std::array<uint64_t, 3> numbers{};
  size_t dash = 0;
  for (uint64_t& number : numbers) {
    dash = text.find('-', dash);
    if (dash != std::string::npos) number = std::strtoull(text.c_str() + ++dash, nullptr, 16);
  }
  const LogPosition position{static_cast<uint32_t>(numbers[0]), numbers[1], numbers[2]};
  const bool is_possible =
      position.name == 0 ||
      (position.name == codec::transaction_name_of(position.name) && position.index != 0);
  return is_possible && position.text() == text ? std::optional(position) : std::nullopt;
}

}  // namespace dqlite::extension
