// Gives any bytes to the parser of HTTP's requests, and to what makes text safe to show.
#include <cstdint>
#include <cstdlib>
#include <string_view>

#include "codec/base/text/utf8.h"
#include "extension/server/http/message.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace dqlite;
  const std::string_view input(reinterpret_cast<const char*>(data), size);
  if (const auto request = extension::http::parse_head(input)) {
    if (request->path.empty() || request->parameter("lag").value_or("").size() > size) std::abort();
  }
  const std::string shown = base::printable_utf8(input);
  if (base::printable_utf8(shown) != shown || shown.find('\x1b') != std::string::npos) std::abort();
  return 0;
}
