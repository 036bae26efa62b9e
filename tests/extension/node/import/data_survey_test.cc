// The search for a new machine's existing files.
#include "extension/node/import/data_survey.h"

#include <fstream>

#include "tests/extension/fixture.h"
#include "tests/lib/temporary_directory.h"

TEST_GROUP(DataSurvey){};

TEST(DataSurvey, a_cancelled_search_ends_without_a_summary) {
  const dqlite::TemporaryDirectory directory;
  for (const char* name : {"/a.db", "/b.db", "/c.db"}) std::ofstream(directory.path() + name) << "content";

  int examined = 0;
  dqlite::extension::DataSurvey survey(directory.path(), [&](const std::string&) {
    examined++;
    survey.cancel();
    return false;
  });
  survey.refresh();

  LONGS_EQUAL(1, examined);
  CHECK(survey.summary() == nullptr);
}
