// Checks and holds values of parameters, as their declarations say. The library checks a URI and the variables with this file, and
// the programs check their options. Addresses, moments and the existence of paths are left to the node. Any thread.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "codec/base/status.h"
#include "codec/options/parameters.h"

namespace dqlite::codec {

// Ends the refusal of a value in a URI or a variable, where a name such as `role` may be meant for the application.
constexpr const char* kRenameAdvice = "; if the name belongs to the application, rename it there";

// True if `typed` is a duration without a unit that is too small to count as milliseconds.
bool lacks_unit(const parameter::Declaration& declared, const std::string& typed);
// Returns what is expected instead of `typed`, which is a clean_value() and not empty. Returns an empty text if the value is valid.
std::string mistake_in_value(const parameter::Declaration& declared, const std::string& typed);
// Returns a value that is a path as an absolute one, and an empty text if it is `off`. Returns any other value as it is.
Result<std::string> with_absolute_path(const parameter::Declaration& declared, const std::string& typed);
// Returns the default as a user would type it, or an empty text if there is none.
std::string default_text(const parameter::Declaration& declared);

// The values of those parameters that were given.
class ParameterValues {
 public:
  // An invalid number counts as not given.
  void set(const parameter::Declaration& declared, const std::string& typed);
  void set(const parameter::Declaration& declared, int amount) { set(declared, std::to_string(amount)); }

  // Returns a choice in lower case, a number without a unit, and anything else as it was typed.
  [[nodiscard]] std::optional<std::string> text(const parameter::Declaration& declared) const;
  [[nodiscard]] std::optional<bool> boolean(const parameter::Declaration& declared) const;
  // These two are for numbers only, and count in the declared measure.
  [[nodiscard]] std::optional<int> amount(const parameter::Declaration& declared) const;
  [[nodiscard]] int amount_or_default(const parameter::Declaration& declared) const;

 private:
  std::map<std::string_view, std::string> texts_;  // by the declared name
};

}  // namespace dqlite::codec
