// A command with typed arguments and a typed answer, both of which travel as rows of SQL values (extension/client/sql_rows.h). The programs use
// this header too.
//
//   constexpr Command<int64_t(Member member)> kRemove{"dqlite_remove", Effect::kOnce};      the declaration
//   const auto kRemoveHandler = AdminHandler::of<kRemove, remove_member>();                 its handler
//   DQLITE_TRY_VALUE(const int64_t count, node.call(kRemove(member)));                      a caller
#pragma once

#include <string_view>
#include <tuple>

#include "extension/client/sql_rows.h"

namespace dqlite::admin {

enum class Effect : uint8_t {
  kIdempotent,  // a second run does no harm, so the next host is asked if the host stops meanwhile
  kOnce,
};

struct Declaration {
  const char* name;  // travels between processes, which may be of different versions
  Effect effect = Effect::kIdempotent;
  const char* malformed = "malformed request";  // the failure if a record among the arguments is malformed
};

template <typename Answer>
using Outcome = std::conditional_t<std::is_void_v<Answer>, Status, Result<Answer>>;

inline Status malformed_answer() {
  return {Code::kRefused,
          "malformed answer from the node: use the same version of dqlite in all its processes"};
}

// What a transport carries.
struct EncodedRequest {
  Declaration command;
  SqlRow arguments;
};

template <typename Answer>
struct Request : EncodedRequest {
  static Outcome<Answer> read_answer(const Result<SqlRows>& rows) {
    if constexpr (std::is_void_v<Answer>) {
      return rows.status();
    } else {
      DQLITE_TRY(rows);
      Answer answer{};
      if (!from_rows(*rows, answer)) return malformed_answer();
      return answer;
    }
  }
};

template <typename Signature>
struct Command;

template <typename Answer, typename... Arguments>
struct Command<Answer(Arguments...)> {
  Declaration declaration;

  Request<Answer> operator()(const Arguments&... arguments) const {
    return {{declaration, to_row(arguments...)}};
  }

  // Calls `body(context..., arguments...)`, which returns the Outcome, or the plain answer if it cannot fail.
  Result<SqlRows> serve(const SqlRow& row, auto body, auto&... context) const {
    std::tuple<Arguments...> arguments;
    const auto read = [&row](Arguments&... each) { return from_row(row, each...); };
    if (!std::apply(read, arguments)) return Status(Code::kInvalid, declaration.malformed);

    Outcome<Answer> outcome = std::apply(body, std::tuple_cat(std::tie(context...), std::move(arguments)));
    DQLITE_TRY(outcome);
    if constexpr (std::is_void_v<Answer>) {
      return SqlRows{};
    } else {
      return to_rows(std::move(*outcome));
    }
  }
};

// Binds a command to its function, whose first parameters are the `Context`. A handler must be a constant at namespace scope. It
// adds itself to a chain while the library is loaded, so that nobody has to keep a list. Any thread may then read the chain.
template <typename... Context>
class Handler {
 public:
  using Run = Result<SqlRows> (*)(const SqlRow& arguments, Context... context);

  template <const auto& kCommand, auto kBody>
  static Handler of() {
    return Handler(kCommand.declaration, [](const SqlRow& arguments, Context... context) {
      return kCommand.serve(arguments, kBody, context...);
    });
  }
  Handler(const Handler&) = delete;

  // Returns null if this version has no such command.
  static const Handler* find(std::string_view name) {
    const Handler* handler = first;
    while (handler != nullptr && name != handler->command.name) handler = handler->next;
    return handler;
  }

  static constinit inline const Handler* first = nullptr;
  const Handler* const next = std::exchange(first, this);
  const Declaration& command;
  const Run run;

 private:
  Handler(const Declaration& declared, Run function) : command(declared), run(function) {}
};

}  // namespace dqlite::admin
