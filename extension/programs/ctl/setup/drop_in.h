// The drop-in that runs the commands of a unit under dqlite-run, and its comparison with a unit that has changed since. Pure.
#pragma once

#include <string>

#include "extension/programs/ctl/setup/record/unit_texts.h"

namespace dqlite::ctl {

// `service` is the setup's service, or one of its further units.
std::string drop_in_text(const Setup& setup, const Service& service, const Machine& machine);
// True if the drop-in has the unit's settings at the time of the setup, as it does from version 0.29 on.
bool has_record(const std::string& drop_in);
// Returns the name of a setting that differs from that record, or an empty text.
std::string changed_setting(const std::string& drop_in, const Service& service);

}  // namespace dqlite::ctl
