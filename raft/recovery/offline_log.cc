#include "raft/recovery/offline_log.h"

#include "raft/core/configuration.h"
#include "raft/log/log.h"
#include "raft/recovery/damaged_log.h"

namespace dqlite::raft {

namespace {

constexpr size_t kBytesAtOnce = 1 << 20;

}  // namespace

Result<OfflineLog> read_offline_log(Disk& disk, const NodeOptions& options, const Identity& identity,
                                    const std::function<Status(const Entry&)>& visit) {
  LogOptions for_a_moment = log_options(options, identity);
  for_a_moment.spare_segments = 0;  // prepared when the member opens its log
  DQLITE_TRY_VALUE(const std::unique_ptr<Log> opened, Log::open(disk, options.directory, for_a_moment));
  Log& log = *opened;
  const Configuration& members = newest_configuration(log.recovered());
  OfflineLog result;
  result.is_alone = members.members.size() == 1 && members.find(identity.node_id) != nullptr;
  result.last = {log.last_index(), log.term_at(log.last_index())};
  for (Index next = log.start().last.index + 1; next <= log.last_index();) {
    DQLITE_TRY_VALUE(std::vector<Entry> entries, log.read(next, log.last_index(), kBytesAtOnce));
    for (const Entry& entry : entries) DQLITE_TRY(visit(entry));
    next = entries.back().index + 1;
  }
  return result;
}

}  // namespace dqlite::raft
