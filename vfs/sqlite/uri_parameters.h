// The parameters in the URI of a database file, as people type them:
// `file:n1/app.db?vfs=dqlite&listen=db1&timeout=5s`.
//
// Names may be in any letter case, and spaces around names and values are dropped. SQLite and the drivers of
// many languages read the same URI and ignore what they do not know. So nobody else reports a typo such as
// `jion=`; `doubt` does. Values may have units. A wrong value is kInvalid, with a sentence that names the
// parameter and what was expected. Any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "vfs/sqlite/environment.h"

namespace dqlite::vfs {

class UriParameters {
 public:
  struct Unit {
    std::string_view name;
    int64_t factor;
  };

  // `file_name`: as xOpen gets it from SQLite.
  explicit UriParameters(const char* file_name);

  // Adds what the environment says of parameters that the URI does not have.
  void add(const std::vector<EnvironmentVariable>& variables);
  // Drops the parameters whose names are not spelt as in the manual.
  void keep_exact_names();
  // Says where a value comes from, for an error: " in the URI".
  [[nodiscard]] std::string place_of(std::string_view name) const;

  // Returns the value; nothing if the URI does not have the parameter, and kInvalid if it is empty. The next
  // functions do so, too.
  [[nodiscard]] Result<std::optional<std::string>> text(std::string_view name) const;
  [[nodiscard]] Result<std::optional<int>> number(std::string_view name, int lowest, int highest) const;
  // Takes `1`, `on`, `true` and `yes`, and their opposites.
  [[nodiscard]] Result<std::optional<bool>> boolean(std::string_view name) const;
  // Returns milliseconds, from `500`, `500ms`, `5s`, `2min` or `1h`.
  [[nodiscard]] Result<std::optional<int>> duration_ms(std::string_view name, int lowest, int highest) const;
  // Returns bytes, from `4096`, `4096B`, `4K` or `4KB`.
  [[nodiscard]] Result<std::optional<int>> size_bytes(std::string_view name, int lowest, int highest) const;
  // Returns megabytes, from `500`, `500MB`, `2G` or `2GB`.
  [[nodiscard]] Result<std::optional<int>> size_mb(std::string_view name, int lowest, int highest) const;
  // Returns the value as it was typed, even if it is empty.
  [[nodiscard]] std::optional<std::string> find(std::string_view name) const;

  // Describes what looks like a mistake: a name that differs in at most two letters from one that this VFS
  // knows, or a known name that occurs twice with different values. Empty if there is none.
  [[nodiscard]] std::string doubt() const;
  // Returns the name, as it was typed, of a parameter that was meant as `vfs=dqlite`; null if there is none.
  // SQLite ignores it, and opens a plain file.
  [[nodiscard]] static const char* misspelt_vfs(const char* file_name);

 private:
  struct Parameter {
    std::string name;  // in lower case
    std::string value;
    bool is_exact = false;     // the name was typed in lower case and without spaces
    bool is_variable = false;  // of the environment
  };

  [[nodiscard]] std::string doubt_of(const Parameter& parameter) const;
  [[nodiscard]] Result<std::optional<int>> measure(std::string_view name, int lowest, int highest,
                                                   std::span<const Unit> units, const char* examples) const;

  std::vector<Parameter> parameters_;
};

}  // namespace dqlite::vfs
