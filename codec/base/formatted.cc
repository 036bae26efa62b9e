#include "codec/base/formatted.h"

namespace dqlite {

std::string formatted_unchecked(std::string_view format, std::format_args arguments) {
  return std::vformat(format, arguments);
}

}  // namespace dqlite
