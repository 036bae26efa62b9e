// Which machine provides the first content.
#include <CppUTest/TestHarness.h>

#include <algorithm>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {
namespace {

Offer offer_of(uint64_t digest, bool has_brought_data = false) {
  return {digest == kEmptyDigest ? 0U : 1U, has_brought_data, 0, 1, digest};
}

Answers answers_of(Offers offers) {
  Answers answers{std::move(offers), {}, 0, 3, 3, true};
  for (const auto& [member, offer] : answers.offers) answers.last_runs[member] = offer.ran_epoch;
  return answers;
}

// Returns the members that would provide their files, such as "13".
std::string sources_among(const Answers& answers) {
  std::string members;
  for (const auto& [member, offer] : answers.offers) {
    if (choose_source(answers, member) == Source::kThisMachine) members += std::to_string(member);
  }
  return members;
}

std::string sources_among(const Offer& first, const Offer& second, const Offer& third) {
  return sources_among(answers_of({{1, first}, {2, second}, {3, third}}));
}

}  // namespace

TEST_GROUP(FilesFirstContent){};

TEST(FilesFirstContent, the_only_machine_with_files_provides_them) {
  CHECK(sources_among(offer_of(0), offer_of(0), offer_of(0)) == "123");
  CHECK(sources_among(offer_of(5), offer_of(0), offer_of(5)) == "13");
  CHECK(sources_among(offer_of(0, true), offer_of(5), offer_of(0)) == "2");
  CHECK(sources_among(offer_of(0, true), offer_of(5, true), offer_of(0, true)) == "2");
}

TEST(FilesFirstContent, among_different_files_only_the_database_or_the_operator_decides) {
  CHECK(sources_among(offer_of(5), offer_of(6, true), offer_of(7)) == "2");
  CHECK(sources_among(offer_of(5, true), offer_of(6, true), offer_of(0)).empty());
  CHECK(choose_source(answers_of({{1, offer_of(5)}, {2, offer_of(6)}, {3, offer_of(0)}}), 1) ==
        Source::kConflict);

  Offer with_second_directory = offer_of(6);
  with_second_directory.filled_roots = 3;
  CHECK(sources_among(offer_of(5, true), with_second_directory, offer_of(0)).empty());
}

TEST(FilesFirstContent, a_last_holder_provides_the_files_only_if_it_has_some) {
  Offer last = offer_of(5);
  last.ran_epoch = 9;
  CHECK(sources_among(offer_of(6, true), last, offer_of(0)) == "2");

  last.filled_roots = 0;
  CHECK(sources_among(offer_of(0), last, offer_of(6)) == "3");
}

TEST(FilesFirstContent, an_empty_offer_of_an_earlier_round_is_silence) {
  Offer later = offer_of(0);
  later.round = 2;
  CHECK(choose_source(answers_of({{1, later}, {2, later}, {3, offer_of(0)}}), 1) == Source::kSilence);
}

TEST(FilesFirstContent, a_member_without_a_launcher_and_a_database_blocks_nothing_after_a_timeout) {
  Answers answers = answers_of({{1, offer_of(0)}, {2, offer_of(0)}});
  CHECK(choose_source(answers, 1) == Source::kSilence);
  answers.plain_count = 1;
  CHECK(choose_source(answers, 1) == Source::kAwaitsAnswers);
  answers.timed_out_plain_count = 1;
  CHECK(sources_among(answers) == "12");

  answers.offers[2] = offer_of(5);
  CHECK(sources_among(answers) == "2");
  answers.offers[1] = offer_of(6);
  CHECK(choose_source(answers, 1) == Source::kConflict);
  answers.machine_count = 4;
  CHECK(choose_source(answers, 1) == Source::kSilence);
}

// Each machine is silent or has one of three contents, with or without the database. One of them may be the last holder.
TEST(FilesFirstContent, an_empty_machine_wins_only_if_all_have_said_that_they_are_empty) {
  for (unsigned row = 0; row < 8 * 8 * 8 * 4; row++) {
    Offers offers;
    for (unsigned member = 1; member <= 3; member++) {
      const unsigned bits = row >> (3 * (member - 1));
      if (bits % 4 != 3) offers[member] = offer_of(bits % 4, (bits & 4) != 0);
    }
    if (offers.contains(row >> 9)) offers[row >> 9].ran_epoch = 9;

    const auto empty_count =
        std::ranges::count(offers, 0U, [](const auto& each) { return each.second.filled_roots; });
    std::set<std::optional<uint64_t>> chosen;
    for (const char member : sources_among(answers_of(offers))) chosen.insert(offers[member - '0'].digest);
    CHECK(chosen.size() <= 1);
    CHECK_EQUAL(empty_count == 3, chosen.contains(kEmptyDigest));
  }
}

}  // namespace dqlite::launcher::files::test
