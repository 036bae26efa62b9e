// The parameters in the URI of a database file, as people type them:
// `file:n1/app.db?vfs=dqlite&listen=db1&timeout=5s`.
//
// Names may be in any letter case, and spaces and quotes around values are dropped. SQLite and the drivers of
// many languages read the same URI and ignore what they do not know. So nobody else reports a typo such as
// `jion=`; `find_mistake` does. A wrong value is kInvalid, with a message that names the parameter and what was
// expected. Any thread.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "codec/options/parameter_values.h"
#include "codec/options/settings.h"

namespace dqlite::vfs {

// Something in a URI or in the environment that was probably meant differently.
struct ParameterMistake {
  std::string message;  // empty if there is none
  bool is_severe =
      false;  // it concerns `listen`, `join` or `tls`, without which a new node would be misconfigured
};

class UriParameters {
 public:
  // `file_name`: as xOpen gets it from SQLite.
  explicit UriParameters(const char* file_name);

  // Adds what the environment says of parameters that the URI does not have.
  void add(const codec::Settings& variables);
  // The names of the parameters that `add` has added.
  [[nodiscard]] const std::set<std::string>& variables() const { return variables_; }

  // Returns the values of the declared parameters. Fails for the first invalid one, and for a misspelled `archive` that has a location.
  [[nodiscard]] Result<codec::ParameterValues> values() const;
  // Returns the value as it was typed, even if it is empty.
  [[nodiscard]] std::optional<std::string> find(std::string_view name) const;

  // Finds a name that differs in at most two letters from one that this VFS knows, a known name that occurs
  // twice with different values, or a wrong separator. Returns a severe mistake before any other.
  [[nodiscard]] ParameterMistake find_mistake() const;
  // Says what shows that the URI was meant to have `vfs=dqlite`, although SQLite has not found that there and
  // opens a plain file. Empty if nothing does.
  [[nodiscard]] std::string sign_of_lost_vfs() const;

 private:
  struct Parameter {
    std::string name;  // in lower case
    std::string value;
  };

  // Returns kInvalid, with the message "<name>=<value> in the URI<problem>" or its form for a variable.
  [[nodiscard]] Status invalid(const std::string& name, const std::string& value,
                               const std::string& problem) const;
  [[nodiscard]] Status check_value(const parameter::Declaration& declared, const std::string& value) const;
  [[nodiscard]] Status check_unknown(const Parameter& unknown) const;
  [[nodiscard]] std::string unknown_name(const std::string& name, std::string_view meant) const;
  [[nodiscard]] ParameterMistake parameter_error_of(const Parameter& parameter) const;

  std::vector<Parameter> parameters_;
  std::set<std::string> variables_;
};

}  // namespace dqlite::vfs
