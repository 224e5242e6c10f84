#include "jepsen/sim/workload/resuming_reader.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>
#include "jepsen/check/history.h"
#include "jepsen/sim/checker/tail_order_checker.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/workload.h"
#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kStayMax = 2 * kSecond;
constexpr Duration kReaderPauseMax = 200 * kMillisecond;
// Shorter than the time that a run waits for open requests.
constexpr Duration kReaderSettleMax = 40 * kSecond;

// No fault explains these errors. (A bit flipped in flight may look like a version mismatch.)
constexpr std::array<Errc, 6> kWrong = {Errc::kInvalidArgument,  Errc::kNotFound,
                                        Errc::kOffsetOutOfRange, Errc::kTrimmed,
                                        Errc::kProtocol,         Errc::kInternal};

}  // namespace

void ask_with_query(TailOptions& options) {
  const std::uint32_t mask = std::exchange(options.level_mask, 0xFFFFFFFFU);
  const auto lowest = static_cast<std::uint8_t>(std::countr_zero(mask));
  const auto highest = static_cast<std::uint8_t>(std::bit_width(mask) - 1);
  options.query =
      fmt::format("level:{}..{} -nothing:*", level_name(Level{lowest}), level_name(Level{highest}));
  options.filter = [mask](const ReadRecord& record) {
    return (level_bit(record.level) & mask) != 0;
  };
}

ResumingReader::ResumingReader(Workload& workload, HostNumber host)
    : workload_(workload),
      world_(workload.world_),
      host_(host),
      random_(world_.stream(fmt::format("wanderer {}", host))) {}

ResumingReader::~ResumingReader() = default;

void ResumingReader::start_client() {
  client_.reset();
  std::vector<std::string> endpoints = workload_.endpoints();
  std::ranges::rotate(
      endpoints, endpoints.begin() + static_cast<std::ptrdiff_t>(random_.below(endpoints.size())));
  client_ = std::make_unique<SimClient>(world_, workload_.network_,
                                        SimClientOptions{.host = host_,
                                                         .endpoints = std::move(endpoints),
                                                         .name = "wanderer",
                                                         .seed = random_.next(),
                                                         .producer = workload_.plan_.producer,
                                                         .on_acknowledged = [] {}});
}

void ResumingReader::begin() {
  running_ = true;
  start_client();
  later();
}

void ResumingReader::quiet() { running_ = false; }

void ResumingReader::settle() {
  settle_by_ = world_.now() + kReaderSettleMax;
  // Closes the open tail at its next event.
  leave_in_ = 0;
  if (!order_checker_) later();
}

void ResumingReader::later() {
  world_.queue.after(
      draw_between(random_, Duration::zero(), kReaderPauseMax), [this, before = tails_] {
        if (client_ && !order_checker_ && before == tails_ && (running_ || settle_by_)) go_on();
      });
}

void ResumingReader::go_on() {
  if (settle_by_ && world_.now() > *settle_by_) {
    settle_by_.reset();
    return world_.violate(Verdict::kLiveness,
                          "everything is healed, and a tail does not come to its end");
  }
  // A new client starts with another node.
  if (random_.chance(1, 4)) start_client();
  open();
}

ResumingReader::ResumeState ResumingReader::new_resume_state() {
  ResumeState resume_state;
  const auto& streams = workload_.streams_;
  const bool all = reads_all_ || random_.chance(2, 3);
  const std::size_t only = random_.below(streams.size());
  if (!all && random_.chance(1, 3)) {
    resume_state.shard =
        ShardNumber(static_cast<std::uint32_t>(random_.below(streams[only].shards)));
  }
  for (std::size_t i = 0; i < streams.size(); ++i) {
    if (!all && i != only) continue;
    resume_state.streams.push_back(streams[i].name);
    for (std::uint32_t number = 0; number < streams[i].shards; ++number) {
      if (resume_state.shard && *resume_state.shard != ShardNumber(number)) continue;
      resume_state.positions.shards[{.stream = streams[i].id, .shard = ShardNumber(number)}];
    }
  }
  // The order of the names must not matter.
  if (random_.chance(1, 2)) std::ranges::reverse(resume_state.streams);
  return resume_state;
}

void ResumingReader::choose_start(ResumeState& resume_state, TailOptions& options, Wanted& wanted) {
  TailStart& start = options.start;
  start.kind = TailStart::Kind::kEarliest;
  if (settle_by_) return;
  const std::uint64_t draw = random_.below(10);
  const auto time = workload_.registry_.draw_time(random_);
  if (draw < 3 && time) {
    start.kind = TailStart::Kind::kTime;
    start.time = *time;
    for (auto& [shard, position] : resume_state.positions.shards) position.passing.since = *time;
    wanted.since = *time;
  } else if (draw < 4) {
    start.kind = TailStart::Kind::kLatest;
  } else if (draw < 6 && !workload_.plan_.unreadable) {
    start.kind = TailStart::Kind::kLast;
    start.count = random_.below(pick(random_, std::array<std::uint64_t, 3>{4, 50, 2000}));
    options.follow = false;
    last_count_ = start.count;
    // Where the last records begin is checked when the tail has ended.
    for (auto& [shard, position] : resume_state.positions.shards)
      position.passing.called_after = kNever;
  }
}

void ResumingReader::choose_filter(TailOptions& options, Wanted& wanted) {
  constexpr std::array<std::string_view, 6> kFilters = {"warn", "1..4",        "debug..info",
                                                        "3",    "info..error", "trace"};
  if (!settle_by_ && random_.chance(1, 2)) {
    const auto mask = parse_level_filter(pick(random_, kFilters));
    CHECK(mask.has_value());
    options.level_mask = *mask;
  }
  wanted.labels = options.level_mask;
  constexpr std::uint64_t kQueryEvery = 4;
  if (options.level_mask != 0xFFFFFFFFU && tails_ % kQueryEvery == 0) ask_with_query(options);
  if (settle_by_ || !random_.chance(1, 6)) return;
  options.until = workload_.registry_.draw_time(random_);
  wanted.until = options.until.value_or(wanted.until);
}

void ResumingReader::open() {
  TailOptions options;
  options.follow = !settle_by_ && random_.chance(2, 3);
  options.skip_gaps = true;
  options.buffer_bytes_max =
      pick(random_, std::array<std::size_t, 3>{1, 200'000, options.buffer_bytes_max});
  Wanted wanted;
  if (reads_all_ || !resume_state_ || (!settle_by_ && random_.chance(1, 8))) {
    resume_state_ = new_resume_state();
    choose_start(*resume_state_, options, wanted);
  } else {
    options.start = {.kind = TailStart::Kind::kCursor, .cursor = resume_state_->cursor};
  }
  // NOLINTNEXTLINE(bugprone-unchecked-optional-access): both branches leave it set.
  const auto& state = *resume_state_;
  choose_filter(options, wanted);
  options.streams = state.streams;
  options.shard = state.shard;
  start_ = options.start.kind;
  follows_ = options.follow;
  settled_ = false;
  ends_ = workload_.registry_.ends();
  leave_in_ = cursor_in_ =
      settle_by_ ? std::uint64_t{1} << 60
                 : 1 + random_.below(pick(random_, std::array<std::uint64_t, 3>{4, 60, 2000}));
  // Sometimes the reader dies later than it has stored its cursor.
  if (random_.chance(1, 4)) leave_in_ += random_.below(20);
  order_checker_ = std::make_unique<TailOrderChecker>(workload_, state.positions, wanted);
  world_.trace_event(TraceKind::kOutcome, host_, 30, tails_, [&] {
    return fmt::format("tail of kind {} from '{}', levels {:#x}, {}", static_cast<int>(start_),
                       options.start.cursor, options.level_mask,
                       options.follow ? "following" : "to the end");
  });
  const std::uint64_t number = ++tails_;
  client_->open_tail(
      options,
      [this, number](SimTail& tail) {
        if (number == tails_ && order_checker_) on_update(tail);
      },
      random_.chance(1, 2) ? TailRoute::kAnyNode : TailRoute::kLeaders);
  if (settle_by_) return;
  world_.queue.after(draw_between(random_, Duration::zero(), kStayMax), [this, number] {
    // At any position.
    if (number == tails_ && order_checker_) leave_in_ = 0;
  });
}

void ResumingReader::on_update(SimTail& tail) {
  if (!std::exchange(settled_, tail.reader.settled()) && settled_ &&
      start_ == TailStart::Kind::kLatest) {
    order_checker_->begin_here();
  }
  while (order_checker_) {
    if (leave_in_ == 0) {
      if (cursor_in_ > 0) keep_cursor(tail);
      return leave(tail);
    }
    const auto next = tail.reader.next();
    if (!next) return on_error(tail, next.error());
    const auto& item = *next;
    if (!item) return;
    take(tail, *item);
  }
}

void ResumingReader::take(SimTail& tail, const ::lignum::Tail::Item& item) {
  if (std::holds_alternative<::lignum::Tail::End>(item)) return on_end(tail);
  if (const auto* const gap = std::get_if<Gap>(&item)) return order_checker_->take(*gap);
  const auto* const record = std::get_if<ReadRecord>(&item);
  CHECK(record != nullptr);
  order_checker_->take(*record);
  --leave_in_;
  if (cursor_in_ == 0) return;
  --cursor_in_;
  if (cursor_in_ == 0) keep_cursor(tail);
}

void ResumingReader::on_end(SimTail& tail) {
  if (start_ == TailStart::Kind::kLast) {
    order_checker_->end_last(last_count_, ends_);
  } else {
    order_checker_->end(ends_);
  }
  if (settle_by_ && std::exchange(reads_all_, true)) settle_by_.reset();
  if (cursor_in_ > 0) keep_cursor(tail);
  leave(tail);
}

void ResumingReader::on_error(SimTail& tail, const Error& error) {
  world_.trace_event(TraceKind::kOutcome, host_, 31, static_cast<std::uint64_t>(error.code()),
                     [&] { return "tail ended: " + error.describe(); });
  const bool wrong = std::ranges::find(kWrong, error.code()) != kWrong.end();
  if (wrong || (error.code() == Errc::kCorrupt && !workload_.plan_.unreadable)) {
    world_.violate(Verdict::kSafety, "a tail ended with " + error.describe());
  }
  leave(tail);
}

void ResumingReader::keep_cursor(const SimTail& tail) {
  CHECK(resume_state_.has_value());
  if (!tail.reader.settled()) return;
  resume_state_->cursor = tail.reader.cursor();
  resume_state_->positions = order_checker_->positions();
  // Without follow each shard has its own end, so the next records may be older.
  if (!follows_) resume_state_->positions.last.reset();
}

void ResumingReader::leave(SimTail& tail) {
  CHECK(resume_state_.has_value());
  // The tail never found its beginning, so there is no cursor.
  if (resume_state_->cursor.empty()) resume_state_.reset();
  tail.closed = true;
  order_checker_.reset();
  later();
}

}  // namespace lignum::jepsen
