// The parameters in the URI of a database file, as people type them:
// `file:n1/app.db?vfs=dqlite&listen=db1&timeout=5s`.
//
// Names may be in any letter case, and spaces and quotes around values are dropped. SQLite and the drivers of
// many languages read the same URI and ignore what they do not know. So nobody else reports a typo such as
// `jion=`; `find_mistake` does. Values may have units. A wrong value is kInvalid, with a message that names the
// parameter and what was expected. Any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "vfs/options/amounts.h"
#include "vfs/options/settings.h"

namespace dqlite::vfs {

// Something in a URI or in the environment that was probably meant differently.
struct ParameterMistake {
  std::string message;  // empty if there is none
  bool is_severe =
      false;  // it concerns `listen`, `join` or `tls`, without which a new node would be misconfigured
};

constexpr size_t kLongestUrl = 1000;
constexpr int kLongestRemoveAfterMs = 21 * 86400000;

// True for `listen`, `join` and `tls`.
bool is_essential_parameter(std::string_view name);

class UriParameters {
 public:
  // `file_name`: as xOpen gets it from SQLite.
  explicit UriParameters(const char* file_name);

  // Adds what the environment says of parameters that the URI does not have.
  void add(const Settings& variables);
  // The names of the parameters that `add` has added.
  [[nodiscard]] const std::set<std::string>& variables() const { return variables_; }
  // Returns kInvalid, with the message "<name>=<value> in the URI<problem>" or its form for a variable.
  [[nodiscard]] Status invalid(const std::string& name, const std::string& value,
                               const std::string& problem) const;
  // Returns the names that are not spelt as in the manual, in lower case.
  [[nodiscard]] std::vector<std::string> inexact_names() const;
  // Drops the parameters of this name that are not spelt as in the manual.
  void drop_inexact(std::string_view name);
  // Drops the parameters that have one of our names but belong to the application, such as `on_delete=cascade`.
  // Returns a warning that names them, or an empty text. Call it before `add`: a variable is always ours.
  std::string drop_foreign();
  // Returns a copy with the parameters of this name alone.
  [[nodiscard]] UriParameters only(std::string_view name) const;

  // Returns the value; nothing if the URI does not have the parameter, and kInvalid if it is empty. The next
  // functions do so, too.
  [[nodiscard]] Result<std::optional<std::string>> text(const std::string& name) const;
  [[nodiscard]] Result<std::optional<int>> number(const std::string& name, int lowest, int highest) const;
  // Takes `1`, `on`, `true` and `yes`, and their opposites.
  [[nodiscard]] Result<std::optional<bool>> boolean(const std::string& name) const;
  // Returns milliseconds, from `500`, `500ms`, `5s`, `2min` or `1h`.
  [[nodiscard]] Result<std::optional<int>> duration_ms(const std::string& name, int lowest,
                                                       int highest) const;
  // Returns bytes, from `4096`, `4096B`, `4K` or `4KB`.
  [[nodiscard]] Result<std::optional<int>> size_bytes(const std::string& name, int lowest, int highest) const;
  // Returns megabytes, from `500`, `500MB`, `2G` or `2GB`.
  [[nodiscard]] Result<std::optional<int>> size_mb(const std::string& name, int lowest, int highest) const;
  // Returns the value as it was typed, even if it is empty.
  [[nodiscard]] std::optional<std::string> find(std::string_view name) const;

  // Finds a name that differs in at most two letters from one that this VFS knows, a known name that occurs
  // twice with different values, a wrong separator, or a `log=` that names no destination. Returns a severe mistake
  // before any other.
  [[nodiscard]] ParameterMistake find_mistake() const;
  // Says what shows that the URI was meant to have `vfs=dqlite`, although SQLite has not found that there and
  // opens a plain file. Empty if nothing does.
  [[nodiscard]] std::string sign_of_lost_vfs() const;

 private:
  struct Parameter {
    std::string name;  // in lower case
    std::string value;
    bool is_exact = false;  // the name was typed in lower case and without spaces
  };

  [[nodiscard]] bool is_foreign(const Parameter& parameter) const;
  [[nodiscard]] ParameterMistake parameter_error_of(const Parameter& parameter) const;
  [[nodiscard]] Result<std::optional<int>> measure(const std::string& name, int lowest, int highest,
                                                   std::span<const Unit> units, const char* examples) const;

  std::vector<Parameter> parameters_;
  std::set<std::string> variables_;
};

}  // namespace dqlite::vfs
