#include "extension/node/import/reservations.h"

// clang-format off
#include "codec/fields.h"

#include <CppUTest/TestHarness.h>
// clang-format on

namespace dqlite::extension {

TEST_GROUP(Reservations) {
  Reservations holder;  // of member 1
  Reservations other;   // of member 2

  static raft::NodeStatus status_of(uint64_t self, const std::vector<uint64_t>& members = {1, 2, 3},
                                    raft::Index commit = 10) {
    raft::NodeStatus status;
    status.identity.instance = self;
    status.commit_index = commit;
    for (const uint64_t id : members) {
      raft::MemberStatus& each = status.members.emplace_back();
      each.member.id = each.member.instance = id;
      each.member.address = std::to_string(id);
      each.member.role = raft::MemberRole::kVoter;
      each.is_self = id == self;
    }
    return status;
  }
  static raft::SharedSummary file(const std::string& name) {
    return raft::DataSummary::of({{name}});
  }
  static void tell(Reservations & from, Reservations & to) {
    CHECK(to.merge(from.offer(to.digest())).is_ok());
  }
  void announce(const std::string& name, raft::Index last_drop = 0) {
    holder.announce(status_of(1), file(name), last_drop);
    tell(holder, other);
  }
};

TEST(Reservations, a_stale_list_brings_no_dropped_name_back_and_loses_it) {
  announce("a");
  other.release_dropped("a", 5);
  tell(holder, other);
  tell(other, holder);
  CHECK(other.encode() == nullptr);
  CHECK(holder.encode() == nullptr);
}

TEST(Reservations, a_replay_after_a_restart_does_not_end_a_newer_reservation) {
  announce("a", 5);
  Reservations restarted;
  CHECK(restarted.replace(other.encode()).is_ok());
  restarted.release_names([](const std::string&) { return true; }, 4);
  restarted.release_dropped("a", 5);
  CHECK_FALSE(restarted.is_empty());
}

TEST(Reservations, a_late_answer_does_not_end_a_newer_reservation) {
  announce("a");
  const Reservations::Machine asked = other.holders_of("a").at(0);
  announce("a");
  other.release("a", asked);
  CHECK_FALSE(other.is_empty());
}

TEST(Reservations, a_removed_holder_stays_removed_but_a_lagging_member_removes_none) {
  announce("a");
  other.follow_members(status_of(2, {2, 3}, 9));
  CHECK_FALSE(other.is_empty());

  other.follow_members(status_of(2, {2, 3}, 11));
  tell(holder, other);
  CHECK(other.is_empty());
}

TEST(Reservations, a_machine_that_was_given_up_counts_again_when_it_announces) {
  other.replace({{1, "1", file("a")}});
  CHECK(holder.replace(other.encode()).is_ok());
  CHECK(other.release_missing_machines());
  tell(holder, other);
  CHECK(other.is_empty());

  Reservations restarted;
  tell(holder, restarted);
  CHECK(restarted.is_empty());

  announce("a");
  CHECK_FALSE(other.is_empty());
}

TEST(Reservations, amended_lists_are_united_without_the_ended_names) {
  holder.amend({3, "3", file("a")}, 0);
  other.amend({3, "3", file("b")}, 0);
  tell(holder, other);
  LONGS_EQUAL(2, other.names().size());

  other.release_dropped("a", 5);
  tell(holder, other);
  CHECK(other.holders_of("a").empty());

  holder.amend({3, "3", file("a")}, 5);
  tell(holder, other);
  LONGS_EQUAL(1, other.holders_of("a").size());
}

TEST(Reservations, the_list_of_a_restored_holder_replaces_that_of_a_later_boot) {
  raft::NodeStatus later = status_of(1);
  later.identity.boot_counter = 7;
  Reservations lost;
  lost.announce(later, file("a"), 0);
  tell(lost, other);

  announce("b");
  tell(other, holder);
  tell(holder, other);
  CHECK(other.names() == std::vector<std::string>{"b"});
}

TEST(Reservations, a_member_is_informed_again_after_its_restart_and_after_an_addition) {
  announce("a");
  raft::NodeStatus status = status_of(2);
  for (const raft::MemberStatus& peer : other.uninformed(status)) other.note_informed(peer, other.round());
  CHECK(other.uninformed(status).empty());

  status.members[2].boot_counter++;
  LONGS_EQUAL(1, other.uninformed(status).size());
  announce("b");
  LONGS_EQUAL(2, other.uninformed(status).size());
}

TEST(Reservations, a_partial_list_of_an_older_version_reserves_every_name_until_a_complete_one_arrives) {
  const Bytes stored =
      write_fields(uint32_t{1}, uint64_t{1}, std::string("1"), true, true, std::vector<std::string>{"a"});
  CHECK(holder.merge(stored).is_ok());
  holder.follow_members(status_of(1));
  CHECK(holder.is_partial(1));
  tell(holder, other);
  LONGS_EQUAL(1, other.holders_of("any").size());

  announce("b");
  CHECK(other.holders_of("any").empty());
  CHECK(other.holders_of("a").empty());
}

TEST(Reservations, a_truncated_list_is_refused) {
  holder.announce(status_of(1), file("a"), 0);
  const Bytes lists = holder.offer();
  for (size_t size = 1; size < lists.size(); size++)
    CHECK_FALSE(other.merge(ByteView(lists).first(size)).is_ok());
  CHECK(other.is_empty());
}

}  // namespace dqlite::extension
