// Random histories of containers that start from one archive, overlap, choose, and are killed at any write or deletion.
//
// The oracle never reads the store. It knows which transactions were put there, and which ones a choice has abandoned.
// Every restore must be exact or refused, and `latest` may be refused only at a real fork.
#include <set>

#include "tests/extension/archive/model_cluster.h"

namespace dqlite::extension::archive::model {
namespace {

constexpr auto kKeep = 72h;
constexpr auto kMostSkew = 20min;

class Containers {
 public:
  explicit Containers(unsigned seed)
      : label_("seed " + std::to_string(seed) + ": "), random_(seed), has_skew_(seed % 3 == 0) {
    world_.random.seed(seed);
    world_.store->stored = [this](const ListedObject& listed) { note_stored(listed); };
    world_.store->fault = [this](const std::string& verb) {
      if (!writes_left_) return MemoryStore::Fault::kNone;
      const bool is_write = verb == "put" || verb == "remove";
      return (is_write ? --*writes_left_ : *writes_left_) < 0 ? MemoryStore::Fault::kRefused
                                                              : MemoryStore::Fault::kNone;
    };
    Container& first = all_[1];
    first.cluster = std::make_unique<ModelCluster>(world_, ModelLog{{uint64_t{1} << 32, 1}}, 1);
    first.cluster->elect(0);
    commit(first);
  }

  void step() {
    const auto event = random_() % 24;
    Container* who = any_running();
    world_.now += 1s;
    writes_left_ = random_() % 4 == 0 ? std::optional(static_cast<int>(random_() % 8)) : std::nullopt;
    if (event < 6) {
      if (who != nullptr && random_() % 3 != 0) who->is_running = false;
      who = start("latest");
    } else if (event == 6) {
      who = start(any_position().second);
    } else if (event < 10) {
      writes_left_.reset();
      wait(std::array<std::chrono::minutes, 5>{1min, 70min, 9h, 25h, 4 * 24h}[random_() % 5]);
    } else if (who != nullptr) {
      act(*who, event);
    }
    if (who != nullptr && writes_left_ && *writes_left_ < 0) who->is_running = false;
    writes_left_.reset();
    check();
  }

  // An operator chooses a line. Then only short jobs run, and all that came before must expire.
  void finish() {
    for (auto& [id, each] : all_) each.is_running = false;
    const Entry end = *ends().begin();
    CHECK_TEXT(start(all_[end.first].cluster->position(end.second)) != nullptr || ends().size() == 1,
               label_.c_str());
    const UtcTime began = world_.now - kMostSkew;
    for (int day = 0; day < 40 && oldest_object() < began; day++) {
      for (auto& [id, each] : all_) each.is_running = false;
      world_.now += 25h;
      Container* job = start("latest");
      CHECK_TEXT(job != nullptr, label_.c_str());
      commit(*job);
      check();
    }
    CHECK_TEXT(oldest_object() >= began, (label_ + "objects outlive keep").c_str());
  }

 private:
  using Entry = std::pair<uint64_t, raft::Index>;  // of the cluster with that number

  struct Container {
    std::unique_ptr<ModelCluster> cluster;
    bool is_running = true;
    Entry parent{};
    raft::Index stored = 0;     // the last entry in a piece
    raft::Index last_kept = 0;  // its last transaction or choice in the store
    raft::Index abandoned = 0;
    bool is_choosing = false;
  };

  void act(Container& who, size_t event) {
    ModelCluster& cluster = *who.cluster;
    if (event < 17) return commit(who);
    if (event < 19) who.is_running = false;
    if (event == 19) cluster.checkpoint();
    if (event == 20) cluster.drop("b");
    if (event == 21) cluster.leader().restart();
    who.is_choosing = event == 22;
    if (event >= 19)
      (void)cluster.leader().archive_now(who.is_choosing ? ArchiveMonitor::Order::kChoose
                                                         : ArchiveMonitor::Order::kCheck);
    who.is_choosing = false;
  }

  void commit(Container& who) {
    who.cluster->write(std::string(1, static_cast<char>('a' + random_() % 3)), random_() % 8 == 0 ? 2 : 0);
    (void)who.cluster->leader().archive_now(ArchiveMonitor::Order::kFlush);
  }

  Container* start(const std::string& at) {
    const uint64_t id = all_.rbegin()->first + 1;
    const std::chrono::milliseconds skew =
        has_skew_ ? kMostSkew * (static_cast<int>(random_() % 3) - 1) : 0min;
    Result<std::unique_ptr<ModelCluster>> cluster = ModelCluster::start(world_, id, at, skew);
    if (!cluster) return nullptr;
    const Position parent = (*cluster)->log.descent.origin.value_or(Object()).target();
    Container& who =
        all_[id] = {.cluster = std::move(*cluster), .parent = {parent.cluster.low, parent.entry.index}};
    who.is_choosing = at != "latest";
    who.cluster->leader().step();
    who.is_choosing = false;
    return &who;
  }

  void wait(std::chrono::minutes time) {
    for (int i = 0; i < 7; i++) {
      world_.now += std::chrono::milliseconds(time) / 7;
      for (auto& [id, each] : all_) {
        if (each.is_running) each.cluster->leader().step();
      }
    }
  }

  // A cluster without a transaction becomes an end with its first base.
  void note_stored(const ListedObject& listed) {
    Container& who = all_[listed.cluster.low];
    if (listed.object.kind == ObjectKind::kHead && who.last_kept == 0 && who.is_running)
      who.last_kept = std::max<raft::Index>(who.stored, 1);
    if (listed.object.kind != ObjectKind::kPiece) return;
    for (raft::Index index = std::max(who.stored, listed.object.previous.index) + 1;
         index <= listed.object.last.index; index++) {
      const Bytes& payload = *who.cluster->log.slots[index].entry.payload;
      const bool is_choice = codec::decode_short<codec::ChoiceMark>(payload).has_value();
      if (is_choice || codec::changes_databases(payload)) who.last_kept = index;
      for (auto& [id, other] : all_) {
        if (is_choice && who.is_choosing && &other != &who) other.abandoned = other.last_kept;
      }
    }
    who.stored = std::max(who.stored, listed.object.last.index);
  }

  [[nodiscard]] std::set<Entry> ends() const {
    std::set<Entry> ends;
    for (const auto& [id, each] : all_) {
      if (each.last_kept > each.abandoned) ends.emplace(id, each.last_kept);
    }
    for (const auto& [id, each] : all_) {
      for (Entry parent = each.last_kept != 0 ? each.parent : Entry(); parent.first != 0;
           parent = all_.at(parent.first).parent)
        std::erase_if(
            ends, [&](const Entry& end) { return end.first == parent.first && end.second <= parent.second; });
    }
    return ends;
  }

  void check() {
    const std::set<Entry> expected = ends();
    const Result<RestorePlan> plan = plan_restore(world_.objects, "latest", {}, {world_.now});
    if (expected.size() != 1) {
      CHECK_HAS(label_ + "the archive has several histories", label_ + plan.status().message());
    } else {
      CHECK_IS(label_, label_ + plan.status().message());
      const Position tip = plan->line.tip();
      CHECK_TEXT(tip.cluster.low == expected.begin()->first && tip.entry.index >= expected.begin()->second,
                 label_.c_str());
      CHECK_IS(label_ + "right", label_ + all_[tip.cluster.low].cluster->restores("latest", tip.entry.index));
    }
    const auto [entry, position] = any_position();
    ModelCluster& cluster = *all_[entry.first].cluster;
    const ModelLog::Slot& slot = cluster.log.slots[entry.second];
    const std::string outcome = cluster.restores(position, entry.second);
    CHECK_TEXT(outcome != "wrong", label_.c_str());
    const bool is_transaction = slot.entry.payload && codec::changes_databases(*slot.entry.payload);
    if (!is_transaction || slot.time <= world_.now - kKeep + 2 * kMostSkew || entry <= Entry(1, 5)) return;
    CHECK_IS(label_ + "right", label_ + outcome);
    // No other transaction has the same hundredth of a second, except one that creates its database.
    const Result<RestorePlan> timed =
        plan_restore(world_.objects, time_text(slot.time + 10ms), {}, {world_.now + 1s});
    if (timed && !has_skew_ && timed->line.tip().cluster.low == entry.first)
      CHECK_TEXT(cluster.log.slots[timed->line.tip().entry.index].time <= slot.time + 10ms ||
                     timed->line.tip().entry.index > all_[entry.first].last_kept,
                 label_.c_str());
    if (timed && !has_skew_)
      CHECK_TEXT(timed->line.contains({cluster.log.cluster, slot.entry.id()}), label_.c_str());
  }

  Container* any_running() {
    std::vector<Container*> running;
    for (auto& [id, each] : all_) {
      if (each.is_running) running.push_back(&each);
    }
    return running.empty() ? nullptr : running[random_() % running.size()];
  }

  // Prefers the newer clusters, whose states are within `keep`.
  std::pair<Entry, std::string> any_position() {
    auto each = all_.rbegin();
    while (each->first != 1 && (each->second.stored == 0 || random_() % 3 != 0)) ++each;
    const Container& who = each->second;
    const raft::Index first = who.cluster->log.descent.origin.value_or(Object()).last.index;
    const raft::Index index = first + 1 + random_() % (who.stored - first);
    return {{each->first, index}, who.cluster->position(index)};
  }

  [[nodiscard]] UtcTime oldest_object() const {
    UtcTime oldest = UtcTime::max();
    for (const std::string& name : world_.store->names())
      oldest = std::min(oldest, parse_name(name).value_or(ListedObject{}).object.time);
    return oldest;
  }

  const std::string label_;
  std::mt19937 random_;
  const bool has_skew_;
  World world_{{.keep = kKeep}};
  std::map<uint64_t, Container> all_;
  std::optional<int> writes_left_;  // before the container that acts is killed
};

}  // namespace

TEST_GROUP(DescentModel){};

TEST(DescentModel, every_restore_is_exact_and_latest_is_refused_only_at_a_fork) {
  const char* const only = std::getenv("DQLITE_SEED");
  const unsigned first = only != nullptr ? std::stoul(only) : 1;
  const unsigned count = only != nullptr ? 1 : std::getenv("DQLITE_LONG") != nullptr ? 300 : 9;
  for (unsigned seed = first; seed < first + count; seed++) {
    Containers containers(seed);
    for (int step = 0; step < 100; step++) containers.step();
    containers.finish();
  }
}

}  // namespace dqlite::extension::archive::model
