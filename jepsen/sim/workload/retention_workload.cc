#include "jepsen/sim/workload/retention_workload.h"

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include <fmt/format.h>
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/world.h"
#include "net/client/client.h"
#include "net/client/tail/tail_cursor.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

namespace {

constexpr std::string_view kName = "dated";
constexpr Duration kDeadline = 5 * kSecond;
// The duration of a total outage is known only to within a pause or a delayed message.
constexpr Duration kSlack = kSecond;
// No clock is skewed this far.
constexpr Duration kFarFuture = 50 * 365 * kDay;
// How long a tail may take to deliver a record, and retention to notice that it has expired.
constexpr Duration kTailMax = 20 * kSecond;
constexpr Duration kExpiryMax = 20 * kSecond;

}  // namespace

RetentionWorkload::RetentionWorkload(World& world, Duration retention,
                                     CopyableFunction<SimClient&()> client)
    : world_(world),
      retention_(retention),
      client_(std::move(client)),
      random_(world.stream("dated stream")),
      shards_(static_cast<std::uint32_t>(2 + random_.below(2))) {}

void RetentionWorkload::begin() {
  running_ = true;
  later();
}

void RetentionWorkload::later() {
  const Duration pause = draw_between(random_, 20 * kMillisecond, 300 * kMillisecond);
  world_.queue.after(pause, [this] {
    if (!running_ && !settle_by_) return;
    const ShardNumber shard(static_cast<std::uint32_t>(random_.below(shards_)));
    if (settle_by_) {
      watch_settling();
    } else if (!id_) {
      create();
    } else if (random_.chance(1, 3)) {
      query_offsets(shard);
    } else if (random_.chance(1, 20)) {
      ask_for_far_future(shard);
    } else {
      append();
    }
    later();
  });
}

void RetentionWorkload::create() {
  wire::CreateStreamRequest request;
  request.set_name(std::string(kName));
  request.set_shards(shards_);
  request.set_retention_ms(retention_ / kMillisecond);
  client_().create_stream(std::move(request), kDeadline, [this](StreamId id) { id_ = id; });
}

void RetentionWorkload::append() {
  Record record;
  record.value = to_bytes("dated");
  record.key = to_bytes(fmt::format("k{}", sequence_++));
  const auto taken =
      client_().append(kName, record, [this, invoked = world_.now()](const Result<AppendAck>& ack) {
        if (ack) on_acked(*ack, invoked);
      });
  static_cast<void>(taken);
}

void RetentionWorkload::on_acked(const AppendAck& ack, MonotonicTime invoked) {
  appended_[ack.shard].emplace(ack.offset, invoked);
  if (settle_by_) awaited_[ack.shard] = std::max(awaited_[ack.shard], ack.offset.next());
}

void RetentionWorkload::query_offsets(ShardNumber shard) {
  if (!id_) return;
  net::Call call;
  call.request.mutable_offsets()->set_stream(id_->value());
  call.request.mutable_offsets()->set_shard(shard.value());
  call.shard = ShardKey{.stream = *id_, .shard = shard};
  call.deadline = world_.now() + kDeadline;
  call.done = [this, shard](const net::CallResult& result) {
    if (result.error || !result.response.has_offsets()) return;
    on_start(shard, Offset(result.response.offsets().start_offset()));
  };
  client_().call(std::move(call));
}

void RetentionWorkload::on_start(ShardNumber shard, Offset start) {
  auto& appended = appended_[shard];
  while (!appended.empty() && appended.begin()->first < start) {
    const auto& [offset, invoked] = *appended.begin();
    const Duration age = world_.now() - invoked;
    if (age < retention_ - kSlack) {
      world_.violate(
          Verdict::kSafety,
          fmt::format("retention has deleted a record after {} ms, which was to be kept for {}",
                      age / kMillisecond, retention_ / kMillisecond));
    }
    appended.erase(appended.begin());
  }
}

void RetentionWorkload::ask_for_far_future(ShardNumber shard) {
  const auto& appended = appended_[shard];
  if (!id_ || appended.empty()) return;
  const WallTime target = SimClock::kEpoch + world_.elapsed() + kFarFuture;
  net::Call call;
  wire::ReadRequest& request = *call.request.mutable_read();
  request.set_stream(id_->value());
  request.set_shard(shard.value());
  request.set_from_offset(appended.rbegin()->first.value() + 1);
  request.set_wait_ms(100);
  request.set_close_us(to_micros(target));
  call.shard = ShardKey{.stream = *id_, .shard = shard};
  call.deadline = world_.now() + kDeadline;
  call.done = [this, target](const net::CallResult& result) {
    if (result.error || !result.response.has_read()) return;
    if (wall_time(result.response.read().closed_time_us()) < target) return;
    world_.violate(Verdict::kSafety, "a reader has moved the time of a group by 50 years");
  };
  client_().call(std::move(call));
}

void RetentionWorkload::settle() {
  if (!id_) return;
  settle_by_ = world_.now() + kTailMax + retention_ + kExpiryMax;
  open_tail();
  for (std::uint32_t i = 0; i < 4 * shards_; ++i) append();
  world_.queue.after(kTailMax, [this] {
    for (const auto& [shard, end] : awaited_) {
      if (tailed_[shard] >= end) continue;
      world_.violate(Verdict::kLiveness,
                     fmt::format("a tail is stalled: it is at {} of shard {}, which ends at {}",
                                 tailed_[shard].value(), shard.value(), end.value()));
    }
  });
  later();
}

void RetentionWorkload::open_tail() {
  TailOptions options;
  options.streams = {std::string(kName)};
  options.start.kind = TailStart::Kind::kEarliest;
  options.follow = true;
  options.skip_gaps = true;
  client_().open_tail(options, [this](SimTail& tail) { on_tail_update(tail); });
}

void RetentionWorkload::on_tail_update(SimTail& tail) {
  while (true) {
    const auto next = tail.reader.next();
    if (!next) {
      tail.closed = true;
      // Retry as a user would: a corrupt node may not have recovered its shards in time.
      world_.queue.after(kSecond, [this] {
        if (settle_by_) open_tail();
      });
      return;
    }
    const auto& item = *next;
    if (!item) return note_position(tail);
    if (const auto* const record = std::get_if<ReadRecord>(&*item)) {
      tailed_[record->shard] = record->offset.next();
    } else if (const auto* const gap = std::get_if<Gap>(&*item)) {
      tailed_[gap->shard] = gap->to;
    } else {
      return;
    }
  }
}

// A tail that opens after retention has deleted the awaited records begins behind them, and returns
// neither the records nor a gap.
void RetentionWorkload::note_position(const SimTail& tail) {
  const auto positions = net::parse_cursor(tail.reader.cursor());
  if (!positions) return;
  for (const auto& [key, position] : *positions) {
    tailed_[key.shard] = std::max(tailed_[key.shard], position.offset);
  }
}

void RetentionWorkload::watch_settling() {
  const bool gone =
      std::ranges::all_of(appended_, [](const auto& shard) { return shard.second.empty(); });
  const bool tailed = std::ranges::all_of(
      awaited_, [this](const auto& shard) { return tailed_[shard.first] >= shard.second; });
  if (gone && tailed) return settle_by_.reset();
  if (settle_by_ && world_.now() >= *settle_by_) {
    settle_by_.reset();
    return world_.violate(Verdict::kLiveness,
                          "retention leaves records that are older than the limit");
  }
  for (std::uint32_t shard = 0; shard < shards_; ++shard) query_offsets(ShardNumber(shard));
}

}  // namespace lignum::jepsen
