#include "jepsen/sim/kafka/kafka_fetcher.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "jepsen/sim/workload/record_registry.h"
#include "jepsen/sim/workload/workload.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "storage/format/byte_order.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::jepsen {

namespace {

constexpr SimKafkaClient::Api kFetchApi{.key = 1, .version = 11};
constexpr SimKafkaClient::Api kListOffsetsApi{.key = 2, .version = 5};
constexpr std::uint64_t kFetchWaitMaxMs = 500;

// Returns a limit for the bytes of a response or partition. Most hold several batches.
std::int32_t draw_fetch_bytes(Random& random) {
  constexpr std::array<std::int32_t, 6> kLimits = {1, 2'000, 20'000, 1 << 20, 1 << 20, 1 << 20};
  return kLimits.at(random.below(kLimits.size()));
}

Offset from_kafka_offset(std::int64_t offset) { return Offset(static_cast<std::uint64_t>(offset)); }

}  // namespace

KafkaFetcher::KafkaFetcher(Workload& workload, SimKafkaClient& client)
    : workload_(workload), client_(client), tail_(workload.new_tail()) {}

KafkaFetcher::Cursor& KafkaFetcher::reset_cursor(const TopicPartition& partition) {
  return cursors_[partition] = {.number = ++cursors_created_,
                                .shard = workload_.find_shard(partition.topic, partition.number)};
}

void KafkaFetcher::seek(const TopicPartition& partition, Offset offset) {
  start_at(reset_cursor(partition), offset);
}

void KafkaFetcher::seek_to_time(const TopicPartition& partition, std::int64_t time_ms) {
  reset_cursor(partition).time_ms = time_ms;
}

void KafkaFetcher::start_at(Cursor& cursor, Offset offset) {
  cursor.offset = offset;
  add_event(cursor, {.event = TailEvent::kStart, .from = offset});
}

std::optional<Offset> KafkaFetcher::position(const TopicPartition& partition) const {
  const auto found = cursors_.find(partition);
  return found == cursors_.end() ? std::nullopt : found->second.offset;
}

void KafkaFetcher::add_event(const Cursor& cursor, Tail event, std::span<const Value> values) {
  if (!cursor.shard) return;
  event.client = tail_;
  event.at = to_micros(client_.world().now());
  workload_.history().shard(*cursor.shard).add(event, values);
}

void KafkaFetcher::poll() {
  std::map<HostNumber, std::vector<Requested>> lookups;
  std::map<HostNumber, std::vector<Requested>> fetches;
  for (auto& [partition, cursor] : cursors_) {
    const auto leader = client_.leader_of(partition);
    if (!leader || cursor.in_flight || busy_.contains(*leader)) continue;
    (cursor.offset ? fetches : lookups)[*leader].push_back(request_for(partition, cursor));
  }
  for (const auto& [node, partitions] : lookups) list_offsets(node, partitions);
  for (const auto& [node, partitions] : fetches) fetch(node, partitions);
}

KafkaFetcher::Requested KafkaFetcher::request_for(const TopicPartition& partition,
                                                  Cursor& cursor) const {
  cursor.in_flight = true;
  const auto& ends = workload_.registry().ends();
  const auto end = cursor.shard ? ends.find(*cursor.shard) : ends.end();
  return {.partition = partition,
          .cursor = cursor.number,
          .at = client_.world().now(),
          .end = end == ends.end() ? Offset() : end->second};
}

KafkaFetcher::Cursor* KafkaFetcher::end_request(const Requested& requested) {
  const auto found = cursors_.find(requested.partition);
  if (found == cursors_.end() || found->second.number != requested.cursor) return nullptr;
  found->second.in_flight = false;
  return &found->second;
}

bool KafkaFetcher::check_code(kafka::Code code, const char* request) {
  if (code == kafka::Code::kNone) return true;
  if (code != kafka::Code::kNotLeaderOrFollower && code != kafka::Code::kUnknownTopicOrPartition &&
      code != kafka::Code::kKafkaStorageError) {
    client_.unexpected(request, code);
  }
  client_.invalidate_metadata();
  return false;
}

void KafkaFetcher::list_offsets(HostNumber node, const std::vector<Requested>& partitions) {
  kafka::ListOffsets request;
  for (const Requested& each : partitions) {
    add_partition(
        request.topics, each.partition.topic,
        {.partition = each.partition.number, .time_ms = cursors_.at(each.partition).time_ms});
  }
  client_.send({.node = node, .channel = SimKafkaClient::Channel::kRecords}, std::move(request),
               kListOffsetsApi, [this, partitions](const kafka::ListOffsets::Response* response) {
                 for (const Requested& each : partitions) {
                   Cursor* const cursor = end_request(each);
                   if (cursor == nullptr || response == nullptr) continue;
                   const Listed* const listed = find_partition(response->topics, each.partition);
                   CHECK(listed != nullptr);
                   on_listed(each, *cursor, *listed);
                 }
               });
}

void KafkaFetcher::on_listed(const Requested& requested, Cursor& cursor, const Listed& listed) {
  client_.trace(fmt::format("list {} at {}: error {}, offset {}", requested.partition.describe(),
                            cursor.time_ms, std::to_underlying(listed.error), listed.offset));
  if (!check_code(listed.error, "ListOffsets")) return;
  const bool found = listed.offset >= 0;
  const Offset offset = found ? from_kafka_offset(listed.offset) : requested.end;
  const Moment invoked = to_micros(requested.at);
  const Moment returned = to_micros(client_.world().now());
  if (found ? listed.time_ms < cursor.time_ms : cursor.time_ms < 0) {
    return client_.violation(fmt::format("looked up the time {} and got offset {} of the time {}",
                                         cursor.time_ms, listed.offset, listed.time_ms));
  }
  if (cursor.time_ms >= 0) {
    // The timestamp of a record is the time at which its append was called.
    const Duration since = (cursor.time_ms - to_millis(SimClock::kEpoch)) * kMillisecond;
    add_event(cursor, {.event = TailEvent::kBegin,
                       .to = offset,
                       .wanted = {.called_after = to_micros(since) - 1}});
    cursor.time_ms = kafka::ListOffsets::kLatest;
    if (!found) return;
    cursor.record_time_ms = listed.time_ms;
  } else if (cursor.shard && cursor.time_ms == kafka::ListOffsets::kLatest) {
    workload_.history()
        .shard(*cursor.shard)
        .add(Read{.client = tail_,
                  .from = offset,
                  .end = offset,
                  .invoked = invoked,
                  .returned = returned},
             {});
  } else if (cursor.shard && offset > Offset()) {
    workload_.history()
        .shard(*cursor.shard)
        .add(Trimmed{.client = tail_,
                     .from = Offset(),
                     .first_kept = offset,
                     .invoked = invoked,
                     .returned = returned});
  }
  start_at(cursor, offset);
}

void KafkaFetcher::fetch(HostNumber node, const std::vector<Requested>& partitions) {
  Random& random = client_.random();
  kafka::Fetch request;
  request.wait_ms = static_cast<std::int32_t>(random.below(kFetchWaitMaxMs));
  request.bytes_min = random.chance(1, 4) ? 5'000 : 1;
  request.bytes_max = draw_fetch_bytes(random);
  for (const Requested& each : partitions) {
    add_partition(
        request.topics, each.partition.topic,
        {.partition = each.partition.number,
         .offset = static_cast<std::int64_t>(position(each.partition).value_or(Offset()).value()),
         .bytes_max = draw_fetch_bytes(random)});
  }
  busy_.insert(node);
  const Duration wait = request.wait_ms * kMillisecond;
  client_.send(
      {.node = node, .channel = SimKafkaClient::Channel::kRecords}, std::move(request), kFetchApi,
      [this, node, partitions](const kafka::Fetch::Response* response) {
        busy_.erase(node);
        for (const Requested& each : partitions) {
          Cursor* const cursor = end_request(each);
          if (cursor == nullptr || response == nullptr) continue;
          const Fetched* const fetched = find_partition(response->topics, each.partition);
          CHECK(fetched != nullptr);
          on_fetched(each, *cursor, *fetched);
        }
      },
      wait);
}

void KafkaFetcher::on_fetched(const Requested& requested, Cursor& cursor, const Fetched& fetched) {
  Bytes rest = fetched.records.buffers.empty() ? Bytes() : fetched.records.buffers.front().bytes();
  const Offset from = cursor.offset.value_or(Offset());
  client_.trace(fmt::format("fetch {} from {}: error {}, {} bytes, start {}, watermark {}",
                            requested.partition.describe(), from.value(),
                            std::to_underlying(fetched.error), rest.size(), fetched.start_offset,
                            fetched.watermark));
  if (fetched.error == kafka::Code::kOffsetOutOfRange) {
    return on_out_of_range(requested, cursor, fetched);
  }
  if (!check_code(fetched.error, "Fetch") || rest.empty()) return;

  // The base offset and the length, which counts the bytes after it.
  constexpr std::size_t kPrefixBytes = sizeof(std::int64_t) + sizeof(std::int32_t);
  while (rest.size() >= kPrefixBytes) {
    const std::size_t size =
        std::min(rest.size(), kPrefixBytes + load_be<std::uint32_t>(rest, sizeof(std::int64_t)));
    take_batch(requested.partition, cursor, rest.first(size));
    rest = rest.subspan(size);
  }
  const Offset watermark = from_kafka_offset(fetched.watermark);
  if (cursor.offset == from || cursor.offset > watermark) {
    return client_.violation(
        fmt::format("fetched no new record of {} from {}, or one beyond the watermark {}",
                    requested.partition.describe(), from.value(), fetched.watermark));
  }
  if (!cursor.shard) return;
  // A lagging replica may answer, so each watermark stands alone.
  workload_.history()
      .shard(*cursor.shard)
      .add(Watermark{.replica = workload_.new_tail(),
                     .end = watermark,
                     .at = to_micros(client_.world().now())});
}

// The position is never beyond the end, so it must have been trimmed.
void KafkaFetcher::on_out_of_range(const Requested& requested, Cursor& cursor,
                                   const Fetched& fetched) {
  const Offset from = cursor.offset.value_or(Offset());
  // librdkafka continues at the start offset, unless it is -1.
  const Offset start =
      fetched.start_offset < 0 ? from.next() : from_kafka_offset(fetched.start_offset);
  add_event(cursor, {.event = TailEvent::kGap, .from = from, .to = start});
  ++client_.world().faults["Kafka offset reset"];
  seek_to_time(requested.partition, kafka::ListOffsets::kEarliest);
}

void KafkaFetcher::take_batch(const TopicPartition& partition, Cursor& cursor, Bytes batch) {
  const auto violation = [&](const char* what) {
    client_.violation(fmt::format("fetched a batch of {} {}", partition.describe(), what));
  };
  auto reader = BatchReader::open(batch);
  if (!reader) return violation("that is corrupt");
  const Offset from = cursor.offset.value_or(Offset());
  const Offset end =
      from_kafka_offset(reader->header().base_offset + reader->header().last_offset_delta + 1);
  if (end <= from) return violation("that lies before its position");
  const auto time_ms = std::exchange(cursor.record_time_ms, std::nullopt);
  std::map<Offset, Value> records;
  while (true) {
    const auto next = reader->next();
    if (!next) return violation("with a malformed record");
    const RecordView* const record = *next;
    if (record == nullptr) break;
    if (record->offset < from) continue;
    if (record->offset >= end || (!records.empty() && record->offset <= records.rbegin()->first)) {
      return violation("whose offsets are out of order");
    }
    if (cursor.shard && time_ms && record->offset == from && record->timestamp != *time_ms) {
      return violation("with another timestamp than ListOffsets has reported");
    }
    const Value value = record->value ? value_of(*record->value) : Value::unreadable();
    records.emplace(record->offset, value);
    add_event(cursor, {.from = record->offset}, std::span(&value, 1));
  }
  cursor.offset = end;
  client_.world().faults["Kafka record fetched"] += records.size();
  workload_.verify_fetched({.stream = partition.topic,
                            .shard = ShardNumber(static_cast<std::uint32_t>(partition.number)),
                            .offsets = {.from = from, .to = end},
                            .records = std::move(records)});
}

}  // namespace lignum::jepsen
