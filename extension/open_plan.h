// Gives dqlite-run the plan for a start of the node of DQLITE_DATABASE (extension/node/start/start_plan.h), without changing a file
// or starting a node. No other machine is asked, except the archive's store.
//
// open_plan.cc is part of dqlite.so, which exports only its entry point. When that library is loaded into dqlite-run, it passes
// the planner to dqlite_run_take_planner_v3(). That name changes with OpenPlanner, so that different versions ignore each other.
#pragma once

namespace dqlite::launcher {

// Begins a line of `describe` that ends with the path of a database. `dqlite-ctl setup` looks for it.
inline constexpr const char* kRefusedChangeLine = "A change of this plain database would be refused: ";

enum class FirstStep { kRunProgram, kRestore, kRefuse };

struct OpenPlanner {
  using Print = void(const char* line);

  // Prints what an open would do, and returns false if it would be refused. Without a program, dqlite-run itself opens.
  bool (*describe)(bool has_program, Print* print);
  // Returns what must happen before a program that runs the node itself. Prints a refusal, or a warning about the archive.
  FirstStep (*first_step)(Print* print);
  // True if the selected directory has a database with which an open could found the cluster, without copying it.
  bool (*has_file_to_adopt)();
  // These two call extension/sql/start_wait.h for --serve: the first before the node starts, and the second while it runs.
  bool (*is_member)();
  void (*await_readiness)(bool was_member);
};

}  // namespace dqlite::launcher
