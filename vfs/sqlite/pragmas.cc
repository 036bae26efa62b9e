#include "vfs/sqlite/pragmas.h"

#include <string>
#include <string_view>

#include "codec/options/amounts.h"
#include "codec/options/settings.h"
#include "vfs/sqlite/connection.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {
namespace {

constexpr std::string_view kPragmaPrefix = "dqlite_";

// Applications set journal_mode and locking_mode when they start, and SQLite must change neither [V-D4].
int keep_mode(const std::string& name, char** arguments) {
  char* wanted = arguments[2];
  if (wanted == nullptr) return SQLITE_NOTFOUND;

  // For a value that it does not know, SQLite only returns the present mode. The string is SQLite's own copy.
  if (*wanted != 0) {
    *wanted = '?';
  } else if (name == "journal_mode") {  // SQLite takes an empty value for DELETE
    arguments[0] = sqlite3_mprintf("wal");
    return SQLITE_OK;
  }
  return SQLITE_NOTFOUND;
}

int answer_locking_mode(Connection& connection, char** arguments) {
  const std::string wanted = codec::lower_case(arguments[2] != nullptr ? arguments[2] : "");
  if (wanted == "exclusive" || wanted == "normal") connection.set_exclusive(wanted == "exclusive");
  if (!connection.is_exclusive()) return keep_mode("locking_mode", arguments);

  arguments[0] = sqlite3_mprintf("exclusive");
  return arguments[0] != nullptr ? SQLITE_OK : SQLITE_NOMEM;
}

Result<std::string> shown_read_mode(Connection& connection) {
  const ReadMode mode = connection.settings().read_mode();
  if (mode == ReadMode::kLinearizable) return std::string("linearizable");
  if (mode != ReadMode::kByRole) return std::string(mode == ReadMode::kLocal ? "local" : "fresh");

  if (connection.is_inherited()) DQLITE_TRY(reopen_inherited(connection.handle()));
  return std::string(reads_locally(mode, connection.access().state->read_lease()) ? "local" : "fresh");
}

// Returns the value in a form that can be set again.
Result<std::string> shown_setting(Connection& connection, const parameter::Declaration& declared) {
  if (&declared == &parameter::kRead) return shown_read_mode(connection);

  const ConnectionOptions& options = connection.options();
  if (&declared == &parameter::kTimeout) return codec::amount_text(options.timeout_ms, declared.measure);

  const bool is_observed = !ActivityProbe(connection.handle()).is_blind();
  return codec::amount_text(connection.settings().idle_ms(is_observed).value_or(options.host_idle_ms),
                            declared.measure);
}

// A change returns the new value too, because SQLite names the column after the value, and some drivers fail on a column without a name.
Result<std::string> run_setting_pragma(Connection& connection, const std::string& name, const char* wanted) {
  const parameter::Declaration* declared =
      parameter::find(std::string_view(name).substr(kPragmaPrefix.size()));
  if (declared != &parameter::kRead && declared != &parameter::kTimeout && declared != &parameter::kIdle) {
    const char* advice = declared != nullptr ? "; give other parameters in the URI or the environment" : "";
    return Status(Code::kInvalid, "no such pragma: " + name +
                                      "; expected dqlite_read, dqlite_timeout or dqlite_idle" + advice);
  }

  if (wanted != nullptr) DQLITE_TRY(connection.change_setting(*declared, wanted).in("cannot set " + name));
  return shown_setting(connection, *declared);
}

}  // namespace

int answer_pragma(Connection& connection, char** arguments) {
  const std::string name = codec::lower_case(arguments[1] != nullptr ? arguments[1] : "");
  if (name == "journal_mode") return keep_mode(name, arguments);
  if (name == "locking_mode") return answer_locking_mode(connection, arguments);
  if (!name.starts_with(kPragmaPrefix)) return SQLITE_NOTFOUND;

  const Result<std::string> value = run_setting_pragma(connection, name, arguments[2]);
  const std::string text = value ? *value : value.status().message();
  if (!value) report_error(connection.handle(), SQLITE_ERROR, text);

  arguments[0] = sqlite3_mprintf("%s", text.c_str());
  if (arguments[0] == nullptr) return SQLITE_NOMEM;
  return value ? SQLITE_OK : SQLITE_ERROR;
}

}  // namespace dqlite::vfs
