#include "vfs/lock/write_predictor.h"

#include <algorithm>
#include <cctype>

namespace dqlite::vfs {
namespace {

constexpr size_t kTextThatCounts = 2000;  // bytes

constexpr int kAll = 65535;
constexpr int kManyRefused = kAll / 5;
constexpr uint32_t kFirstSpell = 32;  // transactions
constexpr int kMostSpellDoublings = 10;
constexpr uint32_t kLongestSpellUs = 5'000'000;
constexpr uint8_t kGoodTrial = 2;  // transactions that pass

}  // namespace

std::atomic<uint32_t> WritePredictor::short_thought_us{500};

size_t WritePredictor::opening(const char* sql) {
  if (sql == nullptr) return 0;
  uint32_t hash = 2166136261;  // FNV-1a
  bool in_literal = false;
  for (size_t i = 0; i < kTextThatCounts && sql[i] != '\0'; i++) {
    const auto byte = static_cast<unsigned char>(sql[i]);
    if (byte == '\'') {
      in_literal = !in_literal;
    } else if (!in_literal && std::isdigit(byte) == 0 && std::isspace(byte) == 0 && byte != ';') {
      hash = (hash ^ byte) * 16777619;
    }
  }
  return 1 + hash % (std::tuple_size_v<decltype(habits_)> - 1);
}

std::chrono::milliseconds WritePredictor::time_to_write(size_t opening) const {
  return std::min(kLongestThought, std::chrono::milliseconds(2 * habits_[opening].thought_us / 1000));
}

// Updates by two threads at once may count as one, here and below: an estimate is enough.
void WritePredictor::wrote(size_t opening, std::chrono::steady_clock::duration thought) {
  Habit& habit = habits_[opening];
  habit.patience = kPatience;
  const auto time = std::chrono::duration_cast<std::chrono::microseconds>(thought);
  constexpr std::chrono::microseconds kLongest = kLongestThought;
  const auto now = static_cast<uint32_t>(std::clamp(time, std::chrono::microseconds(1), kLongest).count());
  const uint32_t before = habit.thought_us;
  habit.thought_us = now > before ? now : before - (before - now) / 8;
  habit.usual_us = (7 * habit.usual_us + now) / 8;
  if (time >= kLongThought) habit.turns_left = 0;  // the average would take several more to tell
}

bool WritePredictor::wants_turn(size_t opening) const {
  const Habit& habit = habits_[opening];
  const uint32_t usual = habit.usual_us;
  constexpr std::chrono::microseconds kLong = kLongThought;
  return usual < short_thought_us || (habit.turns_left != 0 && usual < kLong.count());
}

void WritePredictor::went_without(size_t opening, bool was_refused) {
  Habit& habit = habits_[opening];
  const int before = habit.refused;
  const int share = before + ((was_refused ? kAll : 0) - before) / 32;
  habit.refused = static_cast<uint16_t>(share);
  if (habit.turns_left != 0) return;  // it began before the spell
  if (!was_refused) {
    if (habit.passed < kGoodTrial) habit.passed++;
    if (share <= kManyRefused / 2) habit.doublings = 0;
    return;
  }
  const int step = habit.passed.exchange(0) >= kGoodTrial ? -1 : 1;
  if (share <= kManyRefused) return;
  const int doublings = habit.doublings;
  habit.turns_left = static_cast<uint16_t>(kFirstSpell << std::min(doublings, kMostSpellDoublings));
  habit.doublings = static_cast<uint8_t>(std::clamp(doublings + step, 0, kMostSpellDoublings));
}

void WritePredictor::had_turn(size_t opening) {
  Habit& habit = habits_[opening];
  const uint32_t left = std::min<uint32_t>(habit.turns_left, kLongestSpellUs / (habit.usual_us + 1));
  habit.turns_left = static_cast<uint16_t>(std::max(left, 1U) - 1);
}

void WritePredictor::learn_from(const WritePredictor& other) {
  for (size_t i = 1; i < habits_.size(); i++) {
    if (writes_later(i) || !other.writes_later(i)) continue;
    habits_[i].thought_us = other.habits_[i].thought_us.load();
    habits_[i].usual_us = other.habits_[i].usual_us.load();
    habits_[i].refused = other.habits_[i].refused.load();
    habits_[i].doublings = other.habits_[i].doublings.load();
    habits_[i].turns_left = other.habits_[i].turns_left.load();
    habits_[i].patience = other.habits_[i].patience.load();
  }
}

void WritePredictor::only_read(size_t opening) {
  const uint8_t left = habits_[opening].patience;
  if (left != 0) habits_[opening].patience = static_cast<uint8_t>(left - 1);
}

}  // namespace dqlite::vfs
