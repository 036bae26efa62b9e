#include <libpq-fe.h>

#include <algorithm>
#include <cstdlib>
#include <unordered_map>

#include "tests/bench/cluster_driver/client.h"
#include "tests/bench/cluster_driver/posix.h"

namespace dqlite::bench {
namespace {

// Returns the largest N of the parameters $N.
int count_parameters(const std::string& sql) {
  int count = 0;
  for (size_t at = sql.find('$'); at != std::string::npos; at = sql.find('$', at + 1))
    count = std::max(count, sql[at + 1] - '0');
  return count;
}

// PostgreSQL has no reason to refuse these transactions: they are READ COMMITTED, and lock rows in the same order.
class PostgresClient final : public Client {
 public:
  PostgresClient(const std::string& connection_string, const std::vector<std::string>& statements)
      : connection_(PQconnectdb(connection_string.c_str()), PQfinish) {
    for (const std::string& sql : statements) statement_for(sql);
  }

  Failure execute(const std::string& sql, const Values& values, Rows* rows) override {
    const Statement& statement = statement_for(sql);
    std::vector<std::string> texts(statement.parameters);
    std::vector<const char*> parameters(statement.parameters);
    for (int i = 0; i < statement.parameters; i++) {
      texts[i] = std::to_string(values.at(i));
      parameters[i] = texts[i].c_str();
    }

    const Result result =
        expect_success(PQexecPrepared(connection_.get(), statement.name.c_str(), statement.parameters,
                                      parameters.data(), nullptr, nullptr, 0));
    for (int row = 0; rows && row < PQntuples(result.get()); row++) {
      Values& columns = rows->emplace_back();
      for (int column = 0; column < PQnfields(result.get()); column++)
        columns.push_back(std::strtoll(PQgetvalue(result.get(), row, column), nullptr, 10));
    }
    return {};
  }

 private:
  using Result = std::unique_ptr<PGresult, void (*)(PGresult*)>;
  struct Statement {
    std::string name;
    int parameters;
  };

  const Statement& statement_for(const std::string& sql) {
    if (const auto found = statements_.find(sql); found != statements_.end()) return found->second;

    constexpr Oid kBigint = 20;
    const Statement statement{std::to_string(statements_.size()), count_parameters(sql)};
    const std::vector<Oid> types(statement.parameters, kBigint);
    const char* text = sql == "BEGIN IMMEDIATE" ? "BEGIN" : sql.c_str();
    expect_success(
        PQprepare(connection_.get(), statement.name.c_str(), text, statement.parameters, types.data()));
    return statements_[sql] = statement;
  }

  Result expect_success(PGresult* result) {
    const ExecStatusType status = PQresultStatus(result);
    if (status != PGRES_COMMAND_OK && status != PGRES_TUPLES_OK)
      fail("PostgreSQL", PQerrorMessage(connection_.get()));
    return {result, PQclear};
  }

  std::unique_ptr<PGconn, void (*)(PGconn*)> connection_;
  std::unordered_map<std::string, Statement> statements_;  // by their text
};

}  // namespace

std::unique_ptr<Client> connect_to_postgres(const std::string& connection_string,
                                            const std::vector<std::string>& statements) {
  return std::make_unique<PostgresClient>(connection_string, statements);
}

}  // namespace dqlite::bench
