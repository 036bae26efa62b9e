// The threads of the pipeline test that read the committed state on every node, and record what they saw.
#pragma once

#include <chrono>
#include <string>

#include "tests/process/support/pipeline/gate.h"

namespace dqlite::pipeline {

// Never returns.
void read_on(const std::string& uri, const std::string& history, std::chrono::milliseconds pause, Gate& gate);

}  // namespace dqlite::pipeline
