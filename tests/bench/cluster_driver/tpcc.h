// The five transactions of TPC-C, on the tables of tests/bench/tpc.py. tests/bench/README.md lists how they differ
// from the specification.
#pragma once

#include <memory>
#include <string>

#include "tests/bench/cluster_driver/application.h"

namespace dqlite::bench {

// The transactions that write start with the statement `begin`. The worker's number determines its home warehouse.
std::unique_ptr<Application> start_tpcc(std::unique_ptr<Client> client, std::string begin, int worker);

}  // namespace dqlite::bench
