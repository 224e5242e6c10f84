// The read operations of ClientWorkload: linearizable reads and tails.

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>
#include "jepsen/check/history.h"
#include "jepsen/sim/checker/tail_order_checker.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/client_workload.h"
#include "jepsen/sim/workload/record_registry.h"
#include "jepsen/sim/workload/resuming_reader.h"
#include "jepsen/sim/workload/workload.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kReadDeadline = 5 * kSecond;
constexpr std::uint32_t kReadBytes = 16 << 10;

// Returns the values of the records starting at `from`; unreadable values if a batch does not parse
// or offsets are missing.
std::vector<Value> values_from(const wire::ReadReply& reply, const Payload& payload, Offset from) {
  std::vector<Value> values;
  std::size_t at = 0;
  Offset next = from;
  for (const wire::BatchInfo& info : reply.batches()) {
    if (info.bytes() > payload.size() - at) return {Value::unreadable()};
    const Bytes bytes = payload.bytes().subspan(at, info.bytes());
    at += info.bytes();
    auto reader = BatchReader::open(bytes);
    if (!reader) return {Value::unreadable()};
    for (auto record = reader->next(); record && *record != nullptr; record = reader->next()) {
      const RecordView& view = **record;
      if (view.offset < from) continue;
      values.push_back(view.offset == next && view.value ? value_of(*view.value)
                                                         : Value::unreadable());
      next = next.next();
    }
  }
  return values;
}

}  // namespace

void ClientWorkload::read() {
  const ShardTarget target = draw_shard_target();
  const Offset end = ends_[target.key()];
  const Offset start = std::min(starts_[target.key()], end);
  // Mostly near the end, where things happen.
  const std::uint64_t back =
      std::min<std::uint64_t>(random_.chance(1, 8) ? end - start : 24, end - start);
  const Offset from(end.value() - random_.below(back + 1));
  net::Call call;
  wire::ReadRequest& request = *call.request.mutable_read();
  request.set_stream(target.stream->id.value());
  request.set_shard(target.shard.value());
  request.set_from_offset(from.value());
  request.set_bytes_max(kReadBytes);
  const bool linearizable = random_.chance(3, 4);
  request.set_linearizable(linearizable);
  // The node either replies from its applied state or finds the leader.
  if (linearizable || random_.chance(1, 2)) call.shard = target.key();
  call.deadline = world_.now() + kReadDeadline;
  call.done = [this, target, from, linearizable,
               invoked = world_.now()](const net::CallResult& result) {
    on_read(target,
            {.client = client_number_,
             .from = from,
             .end = linearizable ? std::optional(Offset()) : std::nullopt,
             .invoked = to_micros(invoked),
             .returned = to_micros(world_.now())},
            result);
  };
  client_->call(std::move(call));
}

void ClientWorkload::ask_for_time() {
  const ShardTarget target = draw_shard_target();
  net::Call call;
  wire::OffsetsRequest& request = *call.request.mutable_offsets();
  request.set_stream(target.stream->id.value());
  request.set_shard(target.shard.value());
  request.set_linearizable(random_.chance(1, 2));
  // Clocks may be skewed, so the requested time may be before or after all records. Usually it is a
  // record's append time, or adjacent to one.
  WallTime time = SimClock::kEpoch + draw_between(random_, -world_.elapsed(), 2 * world_.elapsed());
  if (searches_.chance(3, 4)) time = workload_.registry_.draw_time(searches_).value_or(time);
  request.set_at_us(to_micros(time));
  call.shard = target.key();
  call.deadline = world_.now() + kReadDeadline;
  call.done = [this, target, time](const net::CallResult& result) {
    if (result.error || !result.response.has_offsets()) return;
    const wire::OffsetsReply& reply = result.response.offsets();
    const bool bounded = reply.start_offset() <= reply.watermark();
    const bool inside = !reply.has_offset() || (reply.offset() >= reply.start_offset() &&
                                                reply.offset() < reply.watermark());
    if (!bounded || !inside) {
      return world_.violate(Verdict::kSafety,
                            fmt::format("the offset at a time is {}, of a shard from {} to {}",
                                        reply.offset(), reply.start_offset(), reply.watermark()));
    }
    Search search{.client = client_number_,
                  .time = time,
                  .start = Offset(reply.start_offset()),
                  .end = Offset(reply.watermark()),
                  .exact = !workload_.plan_.unreadable};
    if (reply.has_offset()) search.found = Offset(reply.offset());
    workload_.history_.shard(target.key()).add(search);
  };
  client_->call(std::move(call));
}

void ClientWorkload::on_read(ShardTarget target, Read read, const net::CallResult& result) {
  ShardHistory& history = workload_.history_.shard(target.key());
  if (result.error) {
    if (result.error->code() == Errc::kTrimmed && result.response.has_failure() &&
        result.response.failure().has_start_offset()) {
      const Offset first(result.response.failure().start_offset());
      starts_[target.key()] = first;
      history.add(Trimmed{.client = read.client,
                          .from = read.from,
                          .first_kept = first,
                          .invoked = read.invoked,
                          .returned = read.returned});
    }
    return;
  }
  const wire::ReadReply& reply = result.response.read();
  const std::vector<Value> values = values_from(reply, result.payload, read.from);
  const Offset end(reply.watermark());
  ends_[target.key()] = std::max(ends_[target.key()], end);
  ++workload_.counts_.reads;
  world_.trace_event(TraceKind::kOutcome, host_, 10 + values.size(), end.value(), [&] {
    return fmt::format("read {}/{} from {}: {} records, end {}", target.stream->id.value(),
                       target.shard.value(), read.from.value(), values.size(), end.value());
  });
  if (read.end) read.end = end;
  history.add(read, values);
}

std::unique_ptr<TailOrderChecker> ClientWorkload::make_order_checker(std::uint32_t labels) {
  ReaderPositions positions;
  for (const WorkloadStream& stream : workload_.streams_) {
    for (std::uint32_t number = 0; number < stream.shards; ++number) {
      positions.shards[{.stream = stream.id, .shard = ShardNumber(number)}];
    }
  }
  return std::make_unique<TailOrderChecker>(workload_, std::move(positions),
                                            Wanted{.labels = labels});
}

void ClientWorkload::follow() {
  TailOptions options;
  for (const WorkloadStream& stream : workload_.streams_) options.streams.push_back(stream.name);
  options.start.kind = TailStart::Kind::kEarliest;
  options.follow = true;
  options.skip_gaps = true;
  following_ = make_order_checker(kAllLabels);
  client_->open_tail(options, [this](SimTail& tail) { on_tail_update(tail); });
}

void ClientWorkload::scan_levels() {
  constexpr std::array<std::string_view, 10> kFilters = {
      "warn",  "3",       "info..error", "1..4",  "debug..info",
      "fatal", "Warning", "crit..panic", "trace", "error..fatal"};
  // A mistyped level must be rejected, not treated as another level.
  constexpr std::array<std::string_view, 5> kMistyped = {"loud", "9", "!", "info..loud", ""};
  if (random_.chance(1, 8) && parse_level_filter(kMistyped.at(random_.below(kMistyped.size())))) {
    return world_.violate(Verdict::kSafety, "an unknown level was accepted");
  }
  const auto mask = parse_level_filter(kFilters.at(random_.below(kFilters.size())));
  CHECK(mask.has_value());
  TailOptions options;
  for (const WorkloadStream& stream : workload_.streams_) options.streams.push_back(stream.name);
  options.start.kind = TailStart::Kind::kEarliest;
  options.level_mask = *mask;
  options.skip_gaps = true;
  // In a quarter of the seeds, the nodes choose the offsets of wide tails (tail_scan.h).
  options.results_only = world_.stream("scans").chance(1, 4);
  if (options.results_only) ask_with_query(options);
  scanning_ = make_order_checker(*mask);
  scan_ends_ = workload_.registry_.ends();
  client_->open_tail(options, [this](SimTail& tail) { on_scanned(tail); });
}

void ClientWorkload::on_scanned(SimTail& tail) {
  while (scanning_) {
    const auto next = tail.reader.next();
    if (next && !next->has_value()) return;
    const auto item = next ? *next : std::nullopt;
    if (item && std::holds_alternative<ReadRecord>(*item)) {
      scanning_->take(std::get<ReadRecord>(*item));
    } else if (item && std::holds_alternative<Gap>(*item)) {
      scanning_->take(std::get<Gap>(*item));
    } else {
      if (item && std::holds_alternative<::lignum::Tail::End>(*item)) scanning_->end(scan_ends_);
      tail.closed = true;
      scanning_.reset();
    }
  }
}

void ClientWorkload::on_tail_update(SimTail& tail) {
  while (following_) {
    auto next = tail.reader.next();
    if (!next) {
      world_.trace_event(TraceKind::kOutcome, host_, 3,
                         static_cast<std::uint64_t>(next.error().code()),
                         [&] { return "tail ended: " + next.error().describe(); });
      tail.closed = true;
      following_.reset();
      world_.queue.after(kSecond, [this] {
        if (running_ && client_ && !following_) follow();
      });
      return;
    }
    const auto& event = *next;
    if (!event) return;
    if (const auto* record = std::get_if<ReadRecord>(&*event)) {
      following_->take(*record);
    } else if (const auto* gap = std::get_if<Gap>(&*event)) {
      following_->take(*gap);
    } else {
      return;
    }
  }
}

}  // namespace lignum::jepsen
