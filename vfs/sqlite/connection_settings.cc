#include "vfs/sqlite/connection_settings.h"

#include <algorithm>

#include "codec/options/settings.h"
#include "vfs/os/sqlite_shell.h"

namespace dqlite::vfs {

std::optional<int> ConnectionSettings::idle_ms(bool is_observed) const {
  // The shell has no mutex either, but it is where people forget transactions.
  if (own_idle_ms_ || is_observed || is_sqlite_shell()) return own_idle_ms_;
  return std::max(kUnobservedIdleMs, options_.host_idle_ms);
}

Status ConnectionSettings::set(const parameter::Declaration& declared, const std::string& typed) {
  const std::string value = codec::clean_value(typed);
  if (value.empty())
    return {Code::kInvalid, "the value is empty; give one, such as '" + codec::default_text(declared) + "'"};
  DQLITE_TRY(codec::check_stray_characters(value));
  if (const std::string mistake = codec::mistake_in_value(declared, value); !mistake.empty())
    return {Code::kInvalid, mistake + (declared.is_number() ? "; put a value with a unit in quotes" : "")};

  // `idle` stays out of the request, where it would become the default of a node that a forked child starts.
  codec::ParameterValues parsed;
  parsed.set(declared, value);
  if (&declared == &parameter::kRead) {
    request_.read_mode = read_mode_of(parsed.text(declared), request_.path.name);
  } else if (&declared == &parameter::kTimeout) {
    options_.timeout_ms = options_.write_timeout_ms = parsed.amount_or_default(declared);
    request_.parameters.timeout_ms = options_.timeout_ms;
  } else {
    own_idle_ms_ = parsed.amount(declared);
  }
  return Status::ok();
}

}  // namespace dqlite::vfs
