#include "extension/programs/run/tool/tool_reads.h"

#include <cstdlib>

#include "codec/base/io/standard_streams.h"
#include "codec/base/net/refusal_notice.h"
#include "codec/options/settings.h"

namespace dqlite::launcher {
namespace {

base::RefusalListener& refusal_listener() {
  static base::RefusalListener listener;
  return listener;
}

}  // namespace

Status watch_tool_reads() {
  base::fill_standard_streams();  // the socket would otherwise take the number of a closed one
  DQLITE_TRY(refusal_listener().open().in("the tool was not started"));
  ::setenv(codec::variable_of(base::kRefusalNoticeSetting).c_str(), refusal_listener().address().c_str(), 1);
  return Status::ok();
}

Status check_tool_reads() {
  if (!refusal_listener().take_notice()) return Status::ok();
  return {
      Code::kNoQuorum,
      "the tool's result may be incomplete: one of its reads failed; see 'dqlite-ctl status', and run the tool again"};
}

}  // namespace dqlite::launcher
