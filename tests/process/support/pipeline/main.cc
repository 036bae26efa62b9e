// A host or a guest, with threads that write and two that read, one of them linearizably.
// pipeline_test.py starts several of them and disturbs them.
//
//   pipeline_node EXTENSION URI HISTORY GENERATION WRITERS ATTACHING
//
// EXTENSION is the library's path without .so, HISTORY a prefix for the names of the threads' histories, and
// GENERATION a number that no other process has. Of the WRITERS threads, ATTACHING use a second database.
//
// Commands arrive on standard input. The answer to each begins with the command's word: `go`, `rest`
// (answered when no transaction is running), `ask SQL` (its text follows, with '\x1f' for each line end).
// `quit` ends the process.
#include <algorithm>
#include <chrono>
#include <iostream>
#include <string>
#include <string_view>
#include <thread>

#include "tests/bench/sql.h"
#include "tests/process/support/pipeline/gate.h"
#include "tests/process/support/pipeline/history.h"
#include "tests/process/support/pipeline/reader.h"
#include "tests/process/support/pipeline/session.h"
#include "tests/process/support/pipeline/writer.h"

using namespace dqlite::pipeline;

namespace {

struct Load {
  int64_t generation = 0;
  int writers = 0;  // 1 to 255
  int attaching = 0;
};

// Receives SQLite's log, on any thread.
void note_unshown(void* history, int /*code*/, const char* line) {
  if (std::string_view(line).find("was committed, but was not applied on this node") ==
      std::string_view::npos)
    return;
  static_cast<History*>(history)->add("unshown", {now_ns()});
}

// Starts a thread. If it cannot open its connection, the process exits, and with it the test.
template <typename Work>
void start(Gate& gate, Work work) {
  gate.enter();
  std::thread(work).detach();
}

void start_threads(const std::string& uri, const std::string& history, const Load& load, Gate& gate) {
  for (int i = 0; i < load.writers; i++) {
    const std::string path = history + "-w" + std::to_string(i);
    const int64_t first_id = (load.generation * 256 + i) << 32;
    start(gate, [&gate, uri, path, first_id, load, i] {
      Writer(uri, path, first_id, load.generation % 2 == 0, i < load.attaching).work(gate);
    });
  }
  const std::chrono::milliseconds pause(64 / load.writers);  // leaves the processors to the writers
  start(gate, [&gate, uri, history, pause] { read_on(uri + "&read=local", history + "-r", pause, gate); });
  start(gate, [&gate, uri, history, pause] { read_on(uri, history + "-f", pause, gate); });
  start(gate,
        [&gate, uri, history, pause] { read_on(uri + "&read=linearizable", history + "-l", pause, gate); });
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 7) {
    std::cerr << "usage: pipeline_node EXTENSION URI HISTORY GENERATION WRITERS ATTACHING" << std::endl;
    return 2;
  }
  // The history is never destroyed: threads may log while the process exits.
  sqlite3_config(SQLITE_CONFIG_LOG, note_unshown, new History(std::string(argv[3]) + "-warnings"));
  dqlite::bench::load_extension(argv[1]);
  Gate& gate = *new Gate;  // never destroyed: threads wait at it while the process exits
  Session session(std::string(argv[2]) + "&read=local", true);
  std::cout << "up" << std::endl;
  bool started = false;
  for (std::string line; std::getline(std::cin, line);) {
    if (line == "go") {
      if (!started)
        start_threads(argv[2], argv[3], {std::stoll(argv[4]), std::stoi(argv[5]), std::stoi(argv[6])}, gate);
      started = true;
      gate.open();
      std::cout << "go" << std::endl;
    } else if (line == "rest") {
      gate.close();
      std::cout << "rest" << std::endl;
    } else if (line.starts_with("ask ")) {
      std::string answer = session.ask(line.substr(4));
      std::replace(answer.begin(), answer.end(), '\n', '\x1f');
      std::cout << "ask " << answer << std::endl;
    } else if (line == "quit") {
      return 0;
    }
  }
  return 0;
}
