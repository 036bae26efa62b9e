// The removal of a node whose guessed directory the cluster has refused.
#include "extension/node/import/guessed_directory.h"

#include <filesystem>
#include <fstream>

#include "tests/extension/fixture.h"
#include "tests/lib/temporary_directory.h"

namespace dqlite::extension {

TEST_GROUP(GuessedDirectory){};

TEST(GuessedDirectory, only_the_directory_dqlite_node_is_deleted) {
  const TemporaryDirectory directory;
  const std::string node_directory = directory.path() + "/dqlite-node";
  std::filesystem::create_directory(node_directory);
  std::ofstream(directory.path() + "/app.db") << "rows";
  const Status refusal(Code::kRefused, "refused");

  CHECK_HAS("internal check failed", give_up_misplaced_node(directory.path(), true, refusal).message());
  CHECK(std::filesystem::exists(node_directory));

  CHECK_IS("refused", give_up_misplaced_node(node_directory, true, refusal).message());
  CHECK_FALSE(std::filesystem::exists(node_directory));
  CHECK(std::filesystem::exists(directory.path() + "/app.db"));
}

}  // namespace dqlite::extension
