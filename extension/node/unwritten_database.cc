#include "extension/node/unwritten_database.h"

#include <set>
#include <vector>

#include "vfs/file/changed_file.h"

namespace dqlite::extension {

Status refuse_unwritten(const std::string& directory, const std::string& name) {
  const std::string refusal = "this node has no database '" + name + "' that was ever written";
  const Result<std::vector<vfs::KnownFile>> files =
      vfs::known_files(vfs::posix_files(), directory, directory + "/dqlite-node");
  if (!files) return {Code::kNotFound, refusal};
  std::set<std::string> names;
  for (const vfs::KnownFile& file : *files) names.insert(file.record.name);
  names.erase(name);
  std::string list;
  for (const std::string& each : names) list += (list.empty() ? "" : ", ") + each;
  return {Code::kNotFound, refusal + (list.empty() ? ", and no other" : "; it has " + list)};
}

}  // namespace dqlite::extension
