#include "raft/bootstrap/founding_client.h"

#include <algorithm>
#include <ranges>

#include "codec/base/net/address.h"
#include "raft/log/node_files.h"
#include "raft/net/peer_version.h"

namespace dqlite::raft {
namespace {

using Sighting = Founding::Sighting;

// Pause between two rounds. It is short at first, since the others are found soon after they have started,
// and grows, so that an hour of waiting costs next to nothing.
constexpr uint64_t kSoonestMs = 100;
constexpr uint64_t kLatestMs = 1000;
constexpr unsigned kSoonRounds = 50;

// Shortens a failure's message that begins with the address, because the caller's text names the address already.
// In any other place the address is a part of the sentence, as in "the certificate of ADDRESS expired".
std::string without_address(const std::string& message, const std::string& address) {
  constexpr std::string_view kCannotConnect = "cannot connect to ";
  const size_t at = message.starts_with(kCannotConnect) ? kCannotConnect.size() : 0;
  if (message.compare(at, address.size(), address) != 0) return message;
  const size_t rest = message.find_first_not_of(": ", at + address.size());
  return rest == std::string::npos ? message : message.substr(rest);
}

Sighting sighting_of(const Result<net::ProbeAnswer>& answer, const std::string& address) {
  Sighting seen;
  if (!answer) {
    seen.failure = without_address(answer.status().message(), address);
    seen.has_refused = net::is_refusal(answer.status());
    return seen;
  }
  const net::Hello& hello = answer->hello;
  const Status version = net::check_peer_version("it", hello.release, hello.feature_level);
  // An older member still counts as a member, because otherwise `dqlite-ctl found` could create a second cluster beside its own.
  if (!version.is_ok() && hello.node_id == 0) {
    seen.failure = version.message();
    seen.has_refused = true;
    return seen;
  }

  seen.kind = hello.node_id == 0 ? Sighting::Kind::kNew : Sighting::Kind::kMember;
  seen.instance = hello.instance;
  seen.address = hello.address;
  seen.cluster = hello.cluster_id;
  seen.is_standby = hello.replica.is_standby;
  if (answer->reply) seen.reply = *answer->reply;
  return seen;
}

}  // namespace

FoundingClient::FoundingClient(net::Context& context, std::vector<base::Address> list, net::Hello hello,
                               FoundingPromise promise, size_t least, LocalData* data, Events events)
    : context_(context),
      list_(std::move(list)),
      hello_(std::move(hello)),
      least_(least),
      data_(data),
      events_(std::move(events)),
      founding_(hello_.instance, hello_.address, std::move(promise), hello_.replica.is_standby),
      probes_(context) {}

void FoundingClient::tick() {
  probes_.tick();
  if (is_resting_ && !is_stopped_ && uv_now(context_.loop) >= next_at_ms_) begin_round();
}

void FoundingClient::resume() {
  founding_.failed_to_found();
  is_stopped_ = false;
  is_resting_ = true;
  next_at_ms_ = uv_now(context_.loop) + kSoonestMs;
}

void FoundingClient::resume_later() {
  resume();
  next_at_ms_ = uv_now(context_.loop) + kLatestMs;
}

Founding::Answer FoundingClient::answer(const net::FoundingRequest& request) {
  if (data_ != nullptr) founding_.set_summary(data_->summary());
  return founding_.answer(request);
}

void FoundingClient::force() {
  founding_.force();
  next_at_ms_ = 0;
}

void FoundingClient::begin_round() {
  is_resting_ = false;
  rounds_++;
  if (!is_name()) {
    addresses_ = list_;
    return ask_all();
  }
  lookup_ = std::make_unique<net::Lookup>([this](const Result<std::vector<base::Address>>& found) {
    lookup_problem_ = found.status().message();
    if (found) addresses_ = base::as_list(*found);
    addresses_.empty() ? rest() : ask_all();
  });
  if (const Status begun = lookup_->begin(context_.loop, list_.front()); !begun) {
    lookup_problem_ = begun.message();
    rest();
  }
}

void FoundingClient::ask_all() {
  auto texts = addresses_ | std::views::transform(&base::Address::text) | std::ranges::to<std::vector>();
  founding_.set_list(std::move(texts), is_name() ? least_ : 2, !is_name());
  const std::vector<Founding::Question> questions = founding_.begin_round();
  const uint64_t round = founding_.round();
  for (const Founding::Question& question : questions) {
    const size_t position = question.position;
    probes_.ask(
        addresses_[position], rounds_, hello_, question.request,
        [this, round, position](const Result<net::ProbeAnswer>& answer) { heard(round, position, answer); });
  }
  if (questions.empty()) decide();
}

void FoundingClient::heard(uint64_t round, size_t position, const Result<net::ProbeAnswer>& answer) {
  if (round != founding_.round() || founding_.is_round_over()) return;
  founding_.heard(round, position, sighting_of(answer, addresses_[position].text()));
  if (founding_.is_round_over()) decide();
}

void FoundingClient::rest() {
  const uint64_t pause = std::clamp<uint64_t>(kLatestMs * rounds_ / kSoonRounds, kSoonestMs, kLatestMs);
  is_resting_ = true;
  next_at_ms_ = uv_now(context_.loop) + pause;
  events_.held_up();
}

// Events must not destroy this object, but may have it destroyed later: an answer is on the stack.
void FoundingClient::decide() {
  if (data_ != nullptr) founding_.set_summary(data_->summary());
  const Founding::Step step = founding_.next();
  if (data_ != nullptr) data_->note_comparison(founding_.comparison());

  switch (step.kind) {
    case Founding::Step::Kind::kContinue:
      return ask_all();
    case Founding::Step::Kind::kWait:
      return rest();
    case Founding::Step::Kind::kRefuseForce:
      rest();
      return events_.force_refused();
    case Founding::Step::Kind::kJoin:
      is_stopped_ = true;
      return events_.join(addresses_[step.position]);
    case Founding::Step::Kind::kFound:
      is_stopped_ = true;
      return events_.found();
  }
}

void fields(Is<FoundingPromise> auto& m, auto& each) {
  each(m.instance, m.address);
  each.require(m.instance != 0);
}

Status write_promise_marker(Disk& disk, const std::string& directory, const FoundingPromise& promise) {
  return write_node_file(disk, directory, node_files::kPromised, write_fields(promise));
}

Result<FoundingPromise> read_promise_marker(Disk& disk, const std::string& directory) {
  DQLITE_TRY_VALUE(const auto promise,
                   read_node_file<FoundingPromise>(disk, directory, node_files::kPromised));
  return promise.value_or(FoundingPromise());
}

}  // namespace dqlite::raft
