#include "tests/extension/archive/model_cluster.h"

#include <algorithm>
#include <deque>
#include <thread>
#include <utility>

#include "codec/checksum.h"
#include "codec/page.h"
#include "extension/archive/replay.h"
#include "vfs/replica/snapshot_header.h"

namespace dqlite::extension::archive::model {
namespace {

constexpr uint32_t kModelPageSize = 512;

uint32_t pages_in(const Bytes& pages) {
  return static_cast<uint32_t>(pages.size() / kModelPageSize);
}

// Empty beyond the end.
ByteView page_in(const Bytes& pages, uint32_t number) {
  return number > pages_in(pages) ? ByteView()
                                  : ByteView(pages).subspan((number - 1) * kModelPageSize, kModelPageSize);
}

uint64_t checksum_of(const Bytes& pages) {
  uint64_t checksum = 0;
  for (uint32_t number = 1; number <= pages_in(pages); number++)
    checksum ^= codec::page_hash(number, page_in(pages, number));
  return checksum;
}

class StreamInMemory final : public raft::SnapshotSource {
 public:
  StreamInMemory(raft::EntryId last, Bytes bytes) : last_(last), bytes_(std::move(bytes)) {}
  [[nodiscard]] raft::EntryId last() const override { return last_; }
  [[nodiscard]] uint64_t size_bytes() const override { return bytes_.size(); }
  Result<Bytes> read(uint64_t offset, size_t size) override {
    const ByteView part = ByteView(bytes_).subspan(offset, std::min<size_t>(size, bytes_.size() - offset));
    return Bytes(part.begin(), part.end());
  }

 private:
  const raft::EntryId last_;
  const Bytes bytes_;
};

}  // namespace

Status MemoryStore::serve(const std::string& verb, const std::function<void()>& action) {
  const std::lock_guard lock(mutex_);
  requests++;
  const Fault met = fault ? fault(verb) : Fault::kNone;
  if (met != Fault::kRefused) action();
  return met == Fault::kNone ? Status::ok() : Status(Code::kRefused, "the store does not " + verb);
}

Status MemoryStore::put(const std::string& name, ByteView bytes, const Cancel&) {
  return serve("put", [&] {
    objects[name].assign(bytes.begin(), bytes.end());
    if (stored) stored(parse_name(name).value_or(ListedObject{}));
  });
}

Result<Bytes> MemoryStore::get(const std::string& name, const Cancel&) {
  Result<Bytes> bytes = Status(Code::kNotFound, name + " does not exist");
  const Status served = serve("get", [&] {
    if (objects.contains(name)) bytes = objects[name];
  });
  return served ? bytes : served;
}

Status MemoryStore::remove(const std::string& name, const Cancel&) {
  return serve("remove", [&] { objects.erase(name); });
}

Status MemoryStore::list(const std::string& prefix, const std::string& after, const Visit& visit,
                         const Cancel&) {
  return serve("list", [&] {
    for (const auto& [name, bytes] : objects) {
      if (name.starts_with(prefix) && name > after) (void)visit(name, bytes.size());
    }
  });
}

std::vector<std::string> MemoryStore::names(const std::string& containing) const {
  std::vector<std::string> names;
  for (const auto& [name, bytes] : objects) {
    if (name.find(containing) != name.npos) names.push_back(name);
  }
  return names;
}

World::World(const Settings& settings) : objects(settings, std::unique_ptr<Store>(store)) {}

ReplayOptions World::replay_options() {
  const auto files = std::make_shared<std::map<std::string, std::shared_ptr<vfs::DataFile>>>();
  const auto open = [files, this](const std::string& name) {
    if (!files->contains(name)) (*files)[name] = *create_scratch_file(directory.path());
    return (*files)[name];
  };
  return {.open_image = open, .scratch_directory = directory.path()};
}

Result<std::map<std::string, Bytes>> World::restore(const std::string& at) {
  DQLITE_TRY_VALUE(RestorePlan plan, plan_restore(objects, at, {}, {now}));
  const ReplayOptions options = replay_options();
  DQLITE_TRY_VALUE(const std::unique_ptr<Replay> replay, Replay::begin(objects, std::move(plan), options));
  DQLITE_TRY(replay->finish());
  std::map<std::string, Bytes> restored;
  for (const std::string& name : replay->names()) {
    const std::shared_ptr<vfs::DataFile> file = *options.open_image(name);
    Bytes& bytes = restored[name] = Bytes(file->info()->size_bytes);
    (void)file->read(0, bytes);
  }
  return restored;
}

Member::Member(ModelCluster& cluster, size_t rank) : cluster_(cluster), rank_(rank) {
  restart();
}

void Member::restart() {
  writer_.reset();
  monitor = std::make_unique<ArchiveMonitor>();
  writer_ = std::make_unique<ArchiveWriter>(*this, *monitor, Cancel());
  renew_settings();
}

void Member::renew_settings(std::shared_ptr<ObjectStore> objects) {
  if (objects == nullptr) objects = {std::shared_ptr<void>(), &cluster_.world.objects};
  writer_->use(std::move(objects));
}

// A drill ends within the step, so that the test may use the store afterwards.
void Member::step() {
  if (!has_archive) return;
  state();
  while (writer_->step(monitor->open_request()) || writer_->is_drilling()) {
    if (writer_->is_drilling()) std::this_thread::yield();
  }
}

std::string Member::warnings() {
  std::string text;
  for (const std::string& warning : state().warnings) text += warning + "\n";
  return text;
}

Status Member::archive_now(ArchiveMonitor::Order order) {
  const uint64_t request = monitor->request(order);
  step();
  return monitor->await(request, Clock::now()).value_or(Status(Code::kTimeout, "no answer"));
}

UtcTime Member::now() const {
  return cluster_.world.now + cluster_.skew;
}

Deadline Member::steady_now() const {
  return Deadline(cluster_.world.now.time_since_epoch() - cluster_.world.jumped);
}

Result<raft::EntryId> Member::append_choice_mark() {
  return cluster_.mark_choice();
}

Status Member::end_duty() {
  cluster_.log.descent.duty = Descent::Duty::kNone;
  return Status::ok();
}

raft::Index Member::newest_change() {
  return cluster_.log.newest_change;
}

LogFacts Member::facts() {
  const ModelLog& log = cluster_.log;
  return {.role = cluster_.leader_rank == rank_ ? LogFacts::Role::kLeader : LogFacts::Role::kFollower,
          .cluster = log.cluster,
          .term = log.slots.back().entry.term,
          .rank = rank_,
          .start = log.slots[start].entry.id(),
          .applied = cluster_.last(),
          .time = now(),
          .is_alone = cluster_.members.size() == 1,
          .descent = log.descent};
}

// At most 40 at a time, so that a backlog takes several pieces.
Result<std::vector<raft::Entry>> Member::read(raft::Index from, size_t) {
  if (from <= start) return Status(Code::kNotFound, "the entry was dropped");
  std::vector<raft::Entry> entries;
  for (raft::Index index = from; index <= cluster_.last() && index < from + 40; index++)
    entries.push_back(cluster_.log.slots[index].entry);
  return entries;
}

// Each database is at the checkpoint or, at random, at its newest state.
Result<std::unique_ptr<raft::SnapshotSource>> Member::open_base() {
  const ModelLog& log = cluster_.log;
  const raft::EntryId last = log.slots[log.checkpoint].entry.id();
  vfs::SnapshotHeader header{{last.index, last.term}, {}};
  for (raft::Index index = 1; index <= cluster_.last(); index++) {
    if (log.slots[index].after.size() < log.slots[index - 1].after.size())
      header.last_drop = {index, log.slots[index].entry.term};
  }
  std::map<uint64_t, std::string> names;
  for (const auto& [name, database] : log.slots.back().after) names[database.id] = name;
  Bytes pages;
  for (const auto& [id, name] : names) {
    const raft::Index at = cluster_.world.random() % 2 == 0 ? cluster_.last() : std::max(id, last.index);
    const ModelDatabase& database = log.slots[at].after.at(name);
    header.databases.push_back({id, name, kModelPageSize, pages_in(database.pages), database.last.index,
                                database.last.term, checksum_of(database.pages)});
    codec::Writer(pages).raw(database.pages);
  }
  Bytes stream = vfs::encode(header);
  codec::Writer(stream).raw(pages);
  return std::unique_ptr<raft::SnapshotSource>(std::make_unique<StreamInMemory>(last, std::move(stream)));
}

ModelCluster::ModelCluster(World& world_in, uint64_t id) : ModelCluster(world_in, ModelLog{{id << 32, id}}) {
  elect(0);
}

ModelCluster::ModelCluster(World& world_in, ModelLog log_in, size_t count)
    : world(world_in), log(std::move(log_in)) {
  for (size_t rank = 0; rank < count; rank++) members.emplace_back(*this, rank);
}

Result<std::unique_ptr<ModelCluster>> ModelCluster::start(World& world, uint64_t id, const std::string& at,
                                                          std::chrono::milliseconds skew) {
  DQLITE_TRY_VALUE(const Start start, start_from_archive(world.objects, {.at = at, .now = world.now + skew},
                                                         world.replay_options()));
  const std::vector<std::string> names = start.replay->names();
  const raft::EntryId first = start_entry(names.size());
  ModelLog log{.cluster = {id << 32, id},
               .checkpoint = first.index,
               .newest_change = first.index,
               .descent = start.descent};
  for (raft::Index index = 1; index <= first.index; index++)
    log.slots.push_back({{index, first.term, raft::EntryKind::kNoop, nullptr}, {}, world.now});
  for (DatabaseImage* image : start.replay->images()) {
    ModelDatabase& database = log.slots.back().after[image->name()];
    database = {
        static_cast<uint64_t>(std::ranges::find(names, image->name()) - names.begin() + 1), first, {}};
    for (uint32_t number = 1; number <= image->page_count(); number++)
      codec::Writer(database.pages).raw(**image->page(number));
    codec::make_canonical_page1(
        std::span(database.pages).first(std::min<size_t>(database.pages.size(), kModelPageSize)));
  }
  auto cluster = std::make_unique<ModelCluster>(world, std::move(log), 1);
  cluster->skew = skew;
  cluster->leader().start = first.index;
  cluster->append(raft::EntryKind::kConfiguration, {});
  cluster->elect(0);
  return cluster;
}

Databases& ModelCluster::append(raft::EntryKind kind, Bytes payload, raft::Term term) {
  const raft::Entry entry{last() + 1, term != 0 ? term : log.slots.back().entry.term, kind,
                          std::make_shared<const Bytes>(std::move(payload))};
  if (codec::changes_databases(*entry.payload)) log.newest_change = entry.index;
  log.slots.push_back({entry, log.slots.back().after, world.now});
  return log.slots.back().after;
}

void ModelCluster::elect(size_t rank, raft::Term terms) {
  leader_rank = rank;
  log.last_mark = {};
  append(raft::EntryKind::kNoop, {}, log.slots.back().entry.term + terms);
}

void ModelCluster::mark() {
  const auto ms = static_cast<uint64_t>((world.now + skew).time_since_epoch().count());
  const UtcTime hundredth = world.now + skew - std::chrono::milliseconds(ms % codec::TimeMark::kStepMs);
  if (leader().has_archive && std::exchange(log.last_mark, hundredth) != hundredth)
    append(raft::EntryKind::kCommand, codec::encode(codec::TimeMark::at(ms)));
}

void ModelCluster::write(const std::string& name, uint32_t fragments) {
  change(name, fragments, true);
}

void ModelCluster::abandon_fragments(const std::string& name) {
  change(name, 2, false);
}

void ModelCluster::change(const std::string& name, uint32_t fragments, bool closes) {
  if (!log.slots.back().after.contains(name)) {
    mark();
    Databases& databases = append(codec::CreateDatabase{name, kModelPageSize});
    databases[name] = {last(), log.slots.back().entry.id(), {}};
  }
  const ModelDatabase before = log.slots.back().after.at(name);
  const uint32_t count = std::max<uint32_t>(fragments, 1 + world.random() % 5);
  const uint64_t set = fragments == 0 ? 0 : last();
  Bytes pages = before.pages;
  pages.resize(std::max<size_t>(pages.size(), count * kModelPageSize));
  const codec::DatabaseChange begun{before.id, count, checksum_of(pages), 0, {}};
  codec::DatabaseChange whole = begun;
  std::deque<Bytes> encoded;
  for (uint32_t number = 1; number <= (fragments == 0 ? count : fragments); number++) {
    if (fragments == 0 && number > 1 && world.random() % 2 == 0) continue;
    const uint64_t checksum = checksum_of(pages);
    pages[(number - 1) * kModelPageSize + 100 + world.random() % 400] += 1 + world.random() % 255;
    codec::make_canonical_page1(std::span(pages).first(kModelPageSize));
    const ByteView previous = page_in(before.pages, number);
    const codec::PageForm form = codec::encode_page(page_in(pages, number), previous, encoded.emplace_back());
    const codec::PageChange page{number, form, previous.empty() ? 0 : codec::page_hash(number, previous),
                                 encoded.back()};
    if (fragments == 0) whole.pages.push_back(page);
    if (fragments != 0)
      append(
          codec::TransactionFragment{set, number, {before.id, count, checksum, checksum_of(pages), {page}}});
  }
  if (!closes) return;
  pages.resize(count * kModelPageSize);
  whole.checksum_after = checksum_of(pages);
  mark();
  Databases& databases = append(codec::Transaction{{whole}, set, fragments});
  databases[name] = {before.id, log.slots.back().entry.id(), pages};
}

void ModelCluster::drop(const std::string& name) {
  if (log.slots.back().after.contains(name))
    append(codec::DropDatabase{log.slots.back().after.at(name).id}).erase(name);
}

raft::EntryId ModelCluster::mark_choice() {
  append(raft::EntryKind::kCommand, codec::encode(codec::ChoiceMark{}));
  return log.slots.back().entry.id();
}

void ModelCluster::checkpoint() {
  append(codec::Checkpoint{});
  log.checkpoint = last();
  for (Member& each : members) {
    const bool is_held = each.has_archive && each.holds_log;
    each.start = std::max(each.start, is_held ? std::min(last(), each.monitor->hold_after()) : last());
  }
}

void ModelCluster::run(std::chrono::milliseconds time, std::chrono::milliseconds interval) {
  for (const UtcTime end = world.now + time; world.now < end;) {
    world.now += interval;
    for (Member& each : members) each.step();
  }
}

void ModelCluster::work_for(std::chrono::hours time) {
  for (; time > 0h; time--) {
    write();
    checkpoint();
    run(1h, 30min);
  }
}

std::string ModelCluster::restores(const std::string& at, raft::Index index) {
  const Result<std::map<std::string, Bytes>> restored = world.restore(at);
  if (!restored) return restored.status().message();
  std::map<std::string, Bytes> expected;
  for (const auto& [name, database] : log.slots[index].after) {
    Bytes& file = expected[name] = database.pages;
    if (!file.empty()) codec::stamp_page1(file, codec::stamp_of(database.last.index));
  }
  return *restored == expected ? "right" : "wrong";
}

}  // namespace dqlite::extension::archive::model
