// Threads of guests move money between accounts and check the total, beside checkpoints, discarded proposals, broken
// links and changes of hosts and leaders. A third of these events meet several proposals on the follower's tip. The seed
// chooses the transfers and the events, not their interleaving.

#include <random>

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

constexpr int kBankAccounts = 20;
constexpr int kTellers = 8;

// One connection on a thread of its own. Its row in `done` counts its transfers.
class Teller {
 public:
  Teller(const Process& process, int id, uint32_t seed)
      : sql_(process), id_(std::to_string(id)), random_(seed), thread_([this] { run(); }) {}
  ~Teller() { finish(); }

  // Returns the first thing that was wrong.
  std::string finish() {
    is_ending_ = true;
    if (thread_.joinable()) thread_.join();
    return fault_;
  }

  std::atomic<long> rounds{0};
  long transfers = 0;

 private:
  void run() {
    sql_.attempt("PRAGMA cache_size = 3");
    for (; !is_ending_; rounds++) {
      const int code = random_() % 2 == 0 ? transfer() : audit();
      const bool may_repeat =
          code == codec::kNotCommitted || code == codec::kSnapshotLost || (code & 0xff) == SQLITE_BUSY;
      expect(code == SQLITE_OK || may_repeat,
             std::to_string(code) + " " + sql_.error() + ", " + sql_.message());
      sql_.attempt("ROLLBACK");
    }
  }

  int transfer() {
    const auto account = [this] {
      return " WHERE id = " + std::to_string(1 + random_() % kBankAccounts) + ";";
    };
    const std::string from = account();
    std::string text = random_() % 2 == 0 ? "BEGIN IMMEDIATE;" : "BEGIN; SELECT v FROM t" + from;
    text += "UPDATE t SET v = v - 7" + from;
    text += "UPDATE t SET v = v + 7, x = zeroblob(" + std::to_string(2500 + random_() % 2000) + ")";
    const int code =
        sql_.attempt(text + account() + "UPDATE done SET v = v + 1 WHERE id = " + id_ + "; COMMIT");
    transfers += code == SQLITE_OK ? 1 : 0;
    return code;
  }

  int audit() {
    const auto check = [](void* self, int, char** values, char**) {
      static_cast<Teller*>(self)->check_row(std::stol(values[0]), std::stol(values[1]), std::stol(values[2]));
      return 0;
    };
    const std::string text =
        "SELECT (SELECT sum(v) FROM t), (SELECT sum(v) FROM done), v FROM done WHERE id = " + id_;
    return sqlite3_exec(sql_.handle(), text.c_str(), check, this, nullptr);
  }

  void check_row(long total, long of_all, long own) {
    expect(total == kBankAccounts, "the total is " + std::to_string(total));
    expect(own == transfers, std::to_string(own) + " transfers instead of " + std::to_string(transfers));
    expect(of_all >= std::exchange(seen_, of_all), "a read went back");
  }

  void expect(bool holds, const std::string& otherwise) {
    if (!holds && fault_.empty()) fault_ = "teller " + id_ + ": " + otherwise;
  }

  Session sql_;
  const std::string id_;
  std::mt19937 random_;
  long seen_ = 0;
  std::string fault_;
  std::atomic<bool> is_ending_{false};
  std::thread thread_;
};

}  // namespace

TEST_GROUP_BASE(Transfers, HostAndGuest) {
  Machine second{cluster};
  Guest second_guest{second};
  std::array<Guest, 4> more_guests{Guest(host), Guest(second), Guest(host), Guest(second)};
  Machine* leader = &host;
  Machine* follower = &second;
  std::mt19937 random{19};

  void let_proposals_wait() {
    leader->replicator().pause();
    eventually([&] { return leader->node().database().has_proposed(); });
  }

  // Returns when the leader is paused, and several COMMITs on the follower wait for their proposals. The writers may
  // all be waiting for something else, so the leader commits now and then.
  void let_round_wait() {
    const auto is_own = [](const TipProposal& proposal) { return proposal.waiter != nullptr; };
    eventually([&, polls = 0]() mutable {
      if (++polls % 8 == 0) {
        leader->replicator().resume();
        return false;
      }
      leader->replicator().pause();
      follower->replicator().wait_idle();
      return std::ranges::count_if(follower->node().database().list_proposals().proposals, is_own) > 1;
    });
  }

  void cause_event() {
    if (random() % 3 == 0) let_round_wait();
    cause_fault();
    leader->replicator().resume();
  }

  void cause_fault() {
    switch (random() % 10) {
      case 0:
        let_proposals_wait();
        return leader->restart(random() % 2 == 0 ? Uncommitted::kKept : Uncommitted::kLost);
      case 1:
        return leader->restart(Uncommitted::kKept);
      case 2:
        return follower->restart();
      case 3:
        let_proposals_wait();
        return leader->lead();
      case 4:
        leader->follow();
        std::swap(leader, follower);
        return leader->lead();
      case 5:
        return leader->replicator().refuse_proposal(1);
      case 6:
        return std::array{&guest.route, &second_guest.route}[random() % 2]->cut();
      case 7:
        return follower->route.cut();
      default:
        leader->checkpoint();
        follower->checkpoint();
    }
  }
};

TEST(Transfers, none_is_torn_lost_or_doubled_and_no_read_goes_back) {
  Session(host).fill("done", kTellers);
  Session(second).run("BEGIN IMMEDIATE; UPDATE done SET v = 0; COMMIT");
  cluster.timings->round_limit = kLongTime;
  std::vector<Guest*> guests{&guest, &second_guest};
  for (Guest& each : more_guests) guests.push_back(&each);
  for (Guest* each : guests) each->watch();
  std::list<Teller> tellers;
  for (int id = 1; id <= kTellers; id++)
    tellers.emplace_back(*guests[(id - 1) % guests.size()], id, random());
  const int events = std::getenv("DQLITE_LONG") != nullptr ? 1000 : 80;
  for (int event = 0; event < events; event++) {
    cause_event();
    const Teller& one = *std::next(tellers.begin(), event % kTellers);
    eventually([&one, before = one.rounds.load()] { return one.rounds > before + 2; });
  }
  std::string counts;
  for (Teller& teller : tellers) {
    STRCMP_EQUAL("", teller.finish().c_str());
    counts += std::to_string(teller.transfers) + "\n";
  }
  Session own(*leader);
  own.run("BEGIN IMMEDIATE");
  CHECK_EQUAL(counts, own.rows("SELECT v FROM done"));
  CHECK(own.number("SELECT sum(v) FROM done") > 0);
  own.check_integrity();
}
