// Lets a process of dqlite-run that runs beside the program close what it has inherited.
#pragma once

#include <initializer_list>

namespace dqlite::launcher {

// Closes all descriptors but standard error and `kept`. Otherwise whoever waits for the end of the program's output,
// or has passed it a socket, would wait for this process, too.
void give_up_descriptors(std::initializer_list<int> kept);

// Opens /dev/null for each standard stream that is closed, so that no pipe or database file gets its number.
void fill_standard_streams();

}  // namespace dqlite::launcher
