// Loads a unit of a setup, with what only other units reveal: whether it is a timer's job, or precedes the service. Calls block.
#pragma once

#include <string>

#include "extension/programs/ctl/setup/record/unit_texts.h"

namespace dqlite::ctl {

// `name` is the setup's service, or one of its further units.
Result<Service> load_unit(const Setup& setup, const std::string& name);

}  // namespace dqlite::ctl
