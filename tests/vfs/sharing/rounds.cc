#include "tests/vfs/sharing/rounds.h"

namespace dqlite::vfs::test {

std::string append_digit(int digit) {
  return "UPDATE counter SET v = 10 * v + " + std::to_string(digit) + ";";
}

RoundWriter::RoundWriter(Machine& machine, bool is_guest)
    : guest(is_guest ? std::make_unique<Guest>(machine) : nullptr),
      sql(is_guest ? static_cast<Process&>(*guest) : machine) {}

bool RoundWriter::keeps_waiting() const {
  return code.wait_for(std::chrono::milliseconds(10)) == std::future_status::timeout;
}

Rounds::Rounds(bool with_read_leases) : HostAndGuest(with_read_leases) {
  LockTimings& timings = *cluster.timings;
  timings.round_limit = kLongTime;
  timings.queue_report = timings.retry_reservation = timings.deferred_reservation = kLongTime;
  timings.catch_up = kLongTime;
}

RoundWriter& Rounds::writer(size_t number) {
  while (writers.size() <= number) writers.emplace_back(follower, is_first_a_guest || !writers.empty());
  return writers[number];
}

void Rounds::queue_round(const std::vector<std::string>& texts) {
  eventually([&] { return !follower.write_lock().holder().exists && host.write_lock().acquire(&gate); });
  for (size_t i = 0; i < texts.size(); i++) {
    writer(i).start(texts[i]);
    i == 0 ? await_waiting(host, 1) : await_waiting(follower, i);
  }
}

void Rounds::begin_round(const std::vector<std::string>& texts) {
  queue_round(texts);
  grant_lease();
}

void Rounds::propose_three() {
  host.replicator().pause();
  const size_t before = host.replicator().proposals();
  begin_round_of_three();
  await_sent(3);
  eventually([&] { return host.replicator().proposals() == before + 3; });
}

void Rounds::await_sent(size_t count) {
  eventually([&] { return proposals_on(follower) == count && !follower.write_lock().holder().exists; });
}

void Rounds::check_codes(std::initializer_list<int> expected) {
  size_t number = 0;
  for (const int code : expected) {
    RoundWriter& each = writer(number);
    const int found = each.code.get();
    const std::string text = "writer " + std::to_string(number++) + ": " + each.sql.message();
    LONGS_EQUAL_TEXT(code, found, text.c_str());
  }
}

void Rounds::await_waiting(Machine& machine, size_t count, const std::string& name) {
  eventually([&] { return machine.write_lock(name).queue_size().waiting == count; });
}

size_t Rounds::proposals_on(Machine& machine) {
  return machine.node().database().list_proposals().proposals.size();
}

long Rounds::counter_on(Machine& machine) {
  machine.replicator().wait_idle();
  return Session(machine).number(kCounter);
}

void Rounds::set_counter(long value) {
  Session(host).run("UPDATE counter SET v = " + std::to_string(value));
  follower.replicator().wait_idle();
}

}  // namespace dqlite::vfs::test
