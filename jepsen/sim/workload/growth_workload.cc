#include "jepsen/sim/workload/growth_workload.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/record_registry.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/group/host/hosted_group.h"
#include "server/group/router.h"

namespace lignum::jepsen {

namespace {

constexpr std::string_view kGrowingStream = "growing";
constexpr std::uint32_t kGrowingShardsMax = 9;
constexpr std::uint32_t kGrowingKeys = 4;
constexpr Duration kGrowthDeadline = 5 * kSecond;
// Shorter than the time that a run waits for open requests.
constexpr Duration kGrowthSettleMax = 55 * kSecond;

}  // namespace

GrowthWorkload::GrowthWorkload(World& world, CopyableFunction<SimClient&()> client)
    : world_(world),
      client_(std::move(client)),
      random_(world.stream("growing stream")),
      requested_(static_cast<std::uint32_t>(1 + random_.below(3))),
      shards_(requested_),
      observed_(requested_) {}

void GrowthWorkload::begin() {
  running_ = true;
  later();
}

void GrowthWorkload::client_lost() {
  ++producer_;
  in_flight_ = 0;
  tail_is_open_ = false;
}

void GrowthWorkload::later() {
  world_.queue.after(draw_between(random_, 20 * kMillisecond, 400 * kMillisecond), [this] {
    if (!running_) return;
    act();
    later();
  });
}

void GrowthWorkload::act() {
  if (!id_) return create();
  if (!tail_is_open_) open_tail();
  if (requested_ < kGrowingShardsMax && random_.chance(1, 12)) {
    requested_ += static_cast<std::uint32_t>(1 + random_.below(2));
    grow();
  }
  for (std::uint64_t left = random_.below(4); left > 0; --left) append();
}

void GrowthWorkload::create() {
  wire::CreateStreamRequest request;
  request.set_name(std::string(kGrowingStream));
  request.set_shards(shards_);
  request.set_retention_ms(-1);
  client_().create_stream(std::move(request), kGrowthDeadline, [this](StreamId id) { id_ = id; });
}

void GrowthWorkload::grow() {
  net::Call call;
  call.request.mutable_change_stream()->set_name(std::string(kGrowingStream));
  call.request.mutable_change_stream()->set_shards(requested_);
  call.deadline = world_.now() + kGrowthDeadline;
  call.done = [this, wanted = requested_](const net::CallResult& result) {
    if (result.error || wanted <= shards_) return;
    shards_ = wanted;
    ++world_.faults["stream grown"];
  };
  client_().call(std::move(call));
}

void GrowthWorkload::append() {
  const std::size_t index = records_.size();
  const auto key = static_cast<std::uint32_t>(random_.below(kGrowingKeys));
  records_.push_back({.producer = producer_, .key = key});
  Record record;
  // No user has the number 0.
  record.value = record_bytes(Value(0, index), 0);
  record.key = to_bytes(fmt::format("k{}", key));
  ++in_flight_;
  const auto taken =
      client_().append(kGrowingStream, record, [this, index](const Result<AppendAck>& ack) {
        --in_flight_;
        records_[index].acknowledged = ack.has_value();
        // A reply tells the producer of new shards. Other records may then still be in flight.
        while (ack && running_ && random_.chance(2, 5)) append();
      });
  if (!taken) --in_flight_;
}

void GrowthWorkload::open_tail() {
  TailOptions options;
  options.streams = {std::string(kGrowingStream)};
  options.start.kind = cursor_.empty() ? TailStart::Kind::kEarliest : TailStart::Kind::kCursor;
  options.start.cursor = cursor_;
  options.follow = true;
  tail_is_open_ = true;
  client_().open_tail(
      options, [this](SimTail& tail) { on_tail_update(tail); },
      random_.chance(1, 2) ? TailRoute::kLeaders : TailRoute::kAnyNode);
}

void GrowthWorkload::on_tail_update(SimTail& tail) {
  const std::size_t before = returned_.size();
  auto next = tail.reader.next();
  for (; next && *next; next = tail.reader.next()) {
    const auto& item = *next;
    const auto* const record = item ? std::get_if<ReadRecord>(&*item) : nullptr;
    if (record == nullptr) return violation("a following tail has ended, or reports a gap");
    on_record(*record);
  }
  const bool advanced = returned_.size() > before;
  if (advanced) cursor_ = tail.reader.cursor();
  if (!next && (next.error().code() == Errc::kProtocol || next.error().code() == Errc::kNotFound)) {
    violation("a tail ended with " + next.error().describe());
  }
  tail.closed = !next || (advanced && running_ && random_.chance(1, 60));
  tail_is_open_ = !tail.closed;
}

void GrowthWorkload::on_record(const ReadRecord& record) {
  const std::uint64_t index = value_of(record.value).sequence();
  if (index >= records_.size() || std::exchange(records_[index].returned, true)) {
    return violation(fmt::format("a tail returns record {} twice, or it was never sent", index));
  }
  if (record.append_time < std::exchange(last_time_, record.append_time)) {
    violation(fmt::format("a tail returns record {} of shard {} after a later one", index,
                          record.shard.value()));
  }
  returned_.push_back(index);
}

void GrowthWorkload::observe(SimNode& node) {
  if (!id_ || observed_ == requested_) return;
  const server::Router& router = node.host()->router();
  const auto table = router.table();
  const ShardKey key{.stream = *id_, .shard = ShardNumber(observed_)};
  const net::StreamRoute* const stream = table == nullptr ? nullptr : table->find(key);
  if (stream == nullptr) return;
  server::HostedGroup* const hosted_group = router.hosted_group(stream->oldest(key.shard).group);
  if (hosted_group == nullptr || hosted_group->released()) return;
  server::DataGroup* const data = hosted_group->data();
  if (data == nullptr || data->state().find(key) == nullptr) return;
  if (data->replica().closed_time() <= stream->growth_of(key.shard)->after) {
    violation(fmt::format("shard {} is open before the time of its announcement", observed_));
  }
  ++observed_;
}

void GrowthWorkload::settle() {
  if (!id_) return;
  settle_by_ = world_.now() + kGrowthSettleMax;
  for (std::uint32_t i = 0; i < 2 * kGrowingKeys; ++i) append();
  watch_settling();
}

void GrowthWorkload::watch_settling() {
  const auto missing = std::ranges::find_if(
      records_, [](const Sent& sent) { return sent.acknowledged && !sent.returned; });
  const bool done = missing == records_.end() && in_flight_ == 0 && shards_ == requested_;
  if (done || world_.now() >= settle_by_) {
    settle_by_.reset();
    if (done) return check_key_order();
    if (missing != records_.end()) {
      return violation(fmt::format("a tail has missed record {}", missing - records_.begin()));
    }
    return world_.violate(Verdict::kLiveness,
                          fmt::format("a stream does not grow to {} shards", requested_));
  }
  if (!tail_is_open_) open_tail();
  if (shards_ < requested_) grow();
  world_.queue.after(kSecond, [this] { watch_settling(); });
}

void GrowthWorkload::check_key_order() {
  std::map<std::pair<std::uint32_t, std::uint32_t>, std::size_t> newest;
  for (const std::size_t index : returned_) {
    const Sent& sent = records_[index];
    // A record with an unknown outcome may arrive at any time.
    if (!sent.acknowledged) continue;
    const std::size_t before = std::exchange(newest[{sent.producer, sent.key}], index);
    if (before <= index) continue;
    return violation(fmt::format("a tail returns record {} of key k{} after record {}", index,
                                 sent.key, before));
  }
}

void GrowthWorkload::violation(const std::string& what) {
  world_.violate(Verdict::kSafety, "key-order: " + what);
}

}  // namespace lignum::jepsen
