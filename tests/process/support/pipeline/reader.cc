#include "tests/process/support/pipeline/reader.h"

#include <chrono>
#include <thread>

#include "tests/process/support/pipeline/history.h"
#include "tests/process/support/pipeline/session.h"

namespace dqlite::pipeline {

void read_on(const std::string& uri, const std::string& path, std::chrono::milliseconds pause, Gate& gate) {
  Session session(uri, false);
  History history(path);
  while (true) {
    gate.pass();
    const int64_t begin = now_ns();
    try {
      session.run("BEGIN");
      const auto newest = session.run("SELECT position, id FROM journal ORDER BY position DESC LIMIT 1");
      const auto counter = session.run("SELECT value FROM counter");
      const auto total = session.run("SELECT sum(balance) FROM account");
      session.run("COMMIT");
      if (!newest.empty()) history.add("read", {begin, now_ns(), newest[0], newest[1], counter[0], total[0]});
    } catch (const Refused& refusal) {
      history.add("unread", {begin, now_ns(), refusal.code});
      if (session.in_transaction()) session.ask("ROLLBACK");
    }
    std::this_thread::sleep_for(pause);
  }
}

}  // namespace dqlite::pipeline
