#include "jepsen/sim/env/world.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>
#include <cstdio>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

void EventQueue::at(MonotonicTime when, Action action) {
  CHECK(heap_.size() < kWaitingMax);
  std::uint32_t slot = 0;
  if (free_slots_.empty()) {
    slot = static_cast<std::uint32_t>(slots_.size());
    slots_.push_back(std::move(action));
  } else {
    slot = free_slots_.back();
    free_slots_.pop_back();
    slots_[slot] = std::move(action);
  }
  heap_.push_back({.when = std::max(when, now_), .sequence = sequence_++, .slot = slot});
  std::ranges::push_heap(heap_, std::greater<>{});
}

bool EventQueue::step() {
  if (heap_.empty()) return false;
  std::ranges::pop_heap(heap_, std::greater<>{});
  const Due due = heap_.back();
  heap_.pop_back();
  now_ = due.when;
  ++steps_;
  // Move the action out of its slot first, because it may schedule further events.
  Action action = std::exchange(slots_[due.slot], nullptr);
  free_slots_.push_back(due.slot);
  action();
  return true;
}

std::optional<MonotonicTime> EventQueue::next() const {
  if (heap_.empty()) return std::nullopt;
  return heap_.front().when;
}

namespace {

std::string_view name_of(TraceKind kind) {
  constexpr std::array<std::string_view, 15> kNames = {
      "boot",    "serving", "crash", "pause",  "disk",  "packet", "stream", "fault",
      "outcome", "commit",  "role",  "report", "phase", "rare",   "send"};
  return kNames.at(static_cast<std::size_t>(kind));
}

std::uint64_t mixed(std::uint64_t hash, std::uint64_t word) {
  hash = std::rotl(hash ^ word, 27) * 0x9FB21C651E98DF25ULL;
  return hash ^ (hash >> 32);
}

}  // namespace

void Trace::mix(const Event& event) {
  hash_ = mixed(hash_, static_cast<std::uint64_t>(to_micros(event.at)));
  hash_ = mixed(hash_, (std::uint64_t{event.who} << 8) | static_cast<std::uint64_t>(event.kind));
  hash_ = mixed(hash_, event.a);
  hash_ = mixed(hash_, event.b);
}

void Trace::note(const Event& event, const CopyableFunction<std::string()>& text) {
  mix(event);
  if (out_ == nullptr) return;
  const Duration at = event.at.time_since_epoch();
  fmt::print(out_, "{:>5}.{:06} {:>3} {:<8} {}\n", at / kSecond, to_micros(at % kSecond), event.who,
             name_of(event.kind), text());
}

std::uint64_t text_hash(std::string_view text) {
  std::uint64_t hash = 0xCBF29CE484222325ULL;
  for (const char character : text) {
    hash = (hash ^ static_cast<unsigned char>(character)) * 0x100000001B3ULL;
  }
  return hash;
}

std::string_view verdict_name(Verdict verdict) {
  switch (verdict) {
    case Verdict::kClean:
      return "clean";
    case Verdict::kSafety:
      return "safety";
    case Verdict::kLiveness:
      return "liveness";
    case Verdict::kCrash:
      return "crash";
  }
  return "?";
}

void World::run_for(Duration span) {
  const auto passed = std::make_shared<bool>(false);
  queue.after(span, [passed] { *passed = true; });
  while (!*passed && !violation_) queue.step();
}

void World::violate(Verdict verdict, std::string what) {
  trace_event(TraceKind::kPhase, 0, static_cast<std::uint64_t>(verdict), 0,
              [&what] { return "VIOLATION: " + what; });
  if (!violation_) violation_ = {.verdict = verdict, .at = now(), .what = std::move(what)};
}

std::int64_t draw_between(Random& random, std::int64_t least, std::int64_t most) {
  CHECK(least <= most);
  return least +
         static_cast<std::int64_t>(random.below(static_cast<std::uint64_t>(most - least) + 1));
}

Duration draw_between(Random& random, Duration least, Duration most) {
  return Duration(draw_between(random, to_micros(least), to_micros(most)));
}

bool draw_chance(Random& random, std::uint32_t per_million) {
  return per_million > 0 && random.chance(per_million, 1'000'000);
}

}  // namespace lignum::jepsen
