#include "jepsen/sim/workload/client_workload.h"

#include <algorithm>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/invalid_batch.h"
#include "jepsen/sim/workload/record_registry.h"
#include "jepsen/sim/workload/workload.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/routing/hash_ring.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kReadTimeout = 5 * kSecond;

}  // namespace

ClientWorkload::ClientWorkload(Workload& workload, HostNumber host, std::uint32_t number)
    : workload_(workload),
      world_(workload.world_),
      host_(host),
      number_(number),
      random_(world_.stream(fmt::format("user {}", number))),
      searches_(world_.stream(fmt::format("searches of user {}", number))) {
  start_client();
}

ClientWorkload::~ClientWorkload() = default;

void ClientWorkload::start_client() {
  client_number_ = workload_.new_client();
  sequence_ = 0;
  scanning_.reset();
  client_.reset();
  client_ = std::make_unique<SimClient>(
      world_, workload_.network_,
      SimClientOptions{.host = host_,
                       .endpoints = workload_.endpoints(),
                       .name = fmt::format("user-{}", number_),
                       .seed = random_.next(),
                       .producer = workload_.plan_.producer,
                       .on_acknowledged = [this] { ++workload_.counts_.requests; }});
}

void ClientWorkload::begin() {
  running_ = true;
  if (number_ < workload_.plan_.tails) follow();
  plan_next();
}

void ClientWorkload::kill_client() {
  ++workload_.counts_.killed;
  finish();
  following_.reset();
  start_client();
  if (number_ == 0) workload_.client_lost();
  if (number_ < workload_.plan_.tails) follow();
}

void ClientWorkload::finish() {
  for (const auto& [id, open] : std::exchange(open_, {})) {
    ++workload_.counts_.unknown;
    workload_.history_.shard(open.shard).add(open.append);
  }
  client_.reset();
}

void ClientWorkload::plan_next() {
  if (!running_) return;
  const WorkloadPlan& plan = workload_.plan_;
  world_.queue.after(draw_between(random_, plan.pause_min, plan.pause_max), [this] {
    if (!running_) return;
    act();
    plan_next();
  });
}

void ClientWorkload::act() {
  const WorkloadPlan& plan = workload_.plan_;
  if (draw_chance(random_, plan.kill_rate)) {
    ++world_.faults["client killed"];
    kill_client();
    return;
  }
  if (random_.chance(1, 100)) return append_invalid();
  if (random_.chance(1, 100)) return ask_for_time();
  if (random_.chance(1, 200) && !scanning_) return scan_levels();
  const std::uint64_t draw = random_.below(100);
  if (draw < plan.mix.conditional) {
    append_expecting();
  } else if (draw < plan.mix.conditional + plan.mix.read) {
    read();
  } else if (draw < plan.mix.conditional + plan.mix.read + plan.mix.trim) {
    trim();
  } else {
    append();
  }
}

ClientWorkload::ShardTarget ClientWorkload::draw_shard_target() {
  const WorkloadStream& stream = workload_.streams_[random_.below(workload_.streams_.size())];
  return {.stream = &stream,
          .shard = ShardNumber(static_cast<std::uint32_t>(random_.below(stream.shards)))};
}

Record ClientWorkload::draw_record(ShardTarget target, Value value) {
  Record record;
  record.value = record_bytes(value, random_.below(workload_.plan_.value_bytes_max + 1));
  // A key that leads to this shard.
  std::uint64_t salt = value.sequence() * 64;
  do {
    record.key = to_bytes(fmt::format("k{}", salt++));
  } while (net::shard_of_key(*record.key, target.stream->shards) != target.shard);
  if (random_.chance(1, 4)) record.level = Level(static_cast<std::uint8_t>(1 + random_.below(24)));
  if (value.sequence() % 8 == 0) record.fields.push_back({.name = "trace", .value = "7"});
  workload_.registry_.note(value, record);
  if (record.level) {
    workload_.history_.shard(target.key())
        .add(Label{.value = value, .label = level_bit(record.level)});
  }
  return record;
}

ClientWorkload::OpenId ClientWorkload::open(ShardTarget target, Append append) {
  append.invoked = to_micros(world_.now());
  append.promise = Promise::kInOrder;
  open_.emplace(next_open_, Open{.shard = target.key(), .append = append});
  return next_open_++;
}

void ClientWorkload::close(OpenId id, const Result<AppendAck>& outcome) {
  const auto found = open_.find(id);
  if (found == open_.end()) return;
  Open open = found->second;
  open_.erase(found);
  Append& append = open.append;
  append.returned = to_micros(world_.now());
  WorkloadCounts& counts = workload_.counts_;
  if (outcome) {
    append.outcome = Outcome::kOk;
    append.offset = outcome->offset;
    ++counts.acked;
    counts.records += append.count;
    Offset& end = ends_[open.shard];
    end = std::max(end, outcome->offset + append.count);
    workload_.registry_.note(*outcome, append.count);
    workload_.history_.shard(open.shard)
        .add(AppendTimes{.who = append.value.client(),
                         .from = outcome->offset,
                         .count = append.count,
                         .time = outcome->append_time});
    if (ShardKey{.stream = outcome->stream, .shard = outcome->shard} != open.shard) {
      world_.violate(Verdict::kSafety, "an append was acknowledged in another shard");
    }
  } else if (outcome.error().outcome_unknown() || outcome.error().code() == Errc::kCancelled) {
    append.outcome = Outcome::kUnknown;
    append.returned = kNever;
    ++counts.unknown;
  } else if (outcome.error().code() == Errc::kOffsetMismatch) {
    append.outcome = Outcome::kMismatch;
    ++counts.mismatches;
  } else {
    append.outcome = Outcome::kFailed;
    ++counts.failed;
  }
  world_.trace_event(TraceKind::kOutcome, host_, static_cast<std::uint64_t>(append.outcome),
                     append.offset ? append.offset->value() : 0, [&] {
                       return fmt::format("append {}.{} to {}/{}: {}", append.value.client(),
                                          append.value.sequence(), open.shard.stream.value(),
                                          open.shard.shard.value(),
                                          outcome ? fmt::format("ok at {}", append.offset->value())
                                                  : outcome.error().describe());
                     });
  workload_.history_.shard(open.shard).add(append);
}

void ClientWorkload::append() {
  const WorkloadPlan& plan = workload_.plan_;
  const ShardTarget target = draw_shard_target();
  const std::uint64_t burst = 1 + random_.below(plan.burst_max);
  for (std::uint64_t i = 0; i < burst && open_.size() < plan.in_flight_max; ++i) {
    const Value value(client_number_, sequence_++);
    const Record record = draw_record(target, value);
    const OpenId id = open(target, {.value = value});
    const auto taken = client_->append(
        target.stream->name, record, [this, id](const Result<AppendAck>& ack) { close(id, ack); });
    if (!taken) open_.erase(id);
  }
}

void ClientWorkload::append_expecting() {
  const ShardTarget target = draw_shard_target();
  if (open_.size() >= workload_.plan_.in_flight_max) return;
  const Offset known = ends_[target.key()];
  const Offset expected = random_.chance(1, 8) ? known.next() : known;
  const auto count = static_cast<std::uint32_t>(1 + random_.below(3));
  std::vector<Record> records;
  records.reserve(count);
  const Value first(client_number_, sequence_);
  for (std::uint32_t i = 0; i < count; ++i) {
    records.push_back(draw_record(target, Value(client_number_, sequence_++)));
  }
  const OpenId id = open(target, {.value = first, .count = count, .expected = expected});
  const auto taken =
      client_->append_expecting(target.stream->name, target.shard, expected, records,
                                [this, id](const Result<AppendAck>& ack) { close(id, ack); });
  if (!taken) open_.erase(id);
}

// Exceeds the limit for a record, a batch, or a batch's time span.
void ClientWorkload::append_oversized() {
  const ShardTarget target = draw_shard_target();
  const auto refused = [this](const Result<AppendAck>& ack) {
    if (ack) world_.violate(Verdict::kSafety, "an oversized append was accepted");
  };
  Record record;
  record.value.resize(kRecordBytesMax);
  const std::uint64_t way = random_.below(3);
  if (way == 0) return (void)client_->append(target.stream->name, record, refused);
  std::vector<Record> records(2);
  records.front().time = std::numeric_limits<TimeMs>::min();
  records.back().time = std::numeric_limits<TimeMs>::max();
  if (way == 1) {
    record.value.resize(kRecordBytesMax - 100);
    records.assign(kBatchBytesMax / kRecordBytesMax + 1, record);
  }
  (void)client_->append_expecting(target.stream->name, target.shard, ends_[target.key()], records,
                                  refused);
}

void ClientWorkload::append_invalid() {
  if (random_.chance(1, 8)) return append_oversized();
  const ShardTarget target = draw_shard_target();
  net::Call call;
  call.request.mutable_append()->set_stream(target.stream->id.value());
  call.request.mutable_append()->set_shard(target.shard.value());
  call.payload = Payload(invalid_batch(random_));
  call.shard = target.key();
  call.deadline = world_.now() + kReadTimeout;
  call.done = [this](const net::CallResult& result) {
    if (result.error || !result.response.has_append()) return;
    world_.violate(Verdict::kSafety, "an invalid batch was accepted");
  };
  client_->call(std::move(call));
}

void ClientWorkload::trim() {
  const ShardTarget target = draw_shard_target();
  const Offset end = ends_[target.key()];
  if (end == Offset()) return;
  // Occasionally trim everything before a tail has seen it, and send a lower trim while the first
  // is in flight.
  const Offset before = random_.chance(1, 2) ? end : Offset(random_.below(end.value() + 1));
  trim_to(target, before);
  if (random_.chance(1, 2)) trim_to(target, Offset(before.value() / 2));
}

void ClientWorkload::trim_to(ShardTarget target, Offset before) {
  workload_.history_.shard(target.key()).add(Trim{.start = before, .at = to_micros(world_.now())});
  net::Call call;
  call.request.mutable_trim()->set_stream(target.stream->id.value());
  call.request.mutable_trim()->set_shard(target.shard.value());
  call.request.mutable_trim()->set_before_offset(before.value());
  call.shard = target.key();
  call.deadline = world_.now() + kReadTimeout;
  call.done = [this, target,
               requested = Trimmed{.client = client_number_,
                                   .from = Offset(),
                                   .first_kept = before,
                                   .invoked = to_micros(world_.now()),
                                   .returned = 0}](const net::CallResult& result) {
    on_trimmed(target, requested, result);
  };
  client_->call(std::move(call));
}

// From now on every read below that start must be reported as trimmed.
void ClientWorkload::on_trimmed(ShardTarget target, Trimmed requested,
                                const net::CallResult& result) {
  if (result.error || !result.response.has_trim()) return;
  const Offset start(result.response.trim().start_offset());
  if (start < requested.first_kept) {
    return world_.violate(Verdict::kSafety,
                          fmt::format("a trim to {} was acknowledged, and the shard begins at {}",
                                      requested.first_kept.value(), start.value()));
  }
  if (start == Offset()) return;
  requested.from = Offset(start.value() - 1);
  requested.first_kept = start;
  requested.returned = to_micros(world_.now());
  workload_.history_.shard(target.key()).add(requested);
}

void ClientWorkload::probe_shard(ShardTarget target, const CopyableFunction<void()>& acked) {
  if (!client_) return;
  const Value value(client_number_, sequence_++);
  const OpenId id = open(target, {.value = value});
  const auto again = [this, target, acked] {
    world_.queue.after(100 * kMillisecond, [this, target, acked] { probe_shard(target, acked); });
  };
  const auto taken = client_->append(target.stream->name, draw_record(target, value),
                                     [this, id, acked, again](const Result<AppendAck>& ack) {
                                       close(id, ack);
                                       if (ack) {
                                         acked();
                                       } else {
                                         again();
                                       }
                                     });
  if (!taken) {
    open_.erase(id);
    again();
  }
}

void ClientWorkload::probe(const CopyableFunction<void()>& acked) {
  for (const WorkloadStream& stream : workload_.streams_) {
    for (std::uint32_t shard = 0; shard < stream.shards; ++shard) {
      probe_shard({.stream = &stream, .shard = ShardNumber(shard)}, acked);
    }
  }
}

}  // namespace lignum::jepsen
