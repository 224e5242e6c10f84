// Implements ModelCluster, the in-memory cluster for client tests.

#include "tests/net/model_cluster.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/counts.pb.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::net {

StreamId ModelCluster::create(const std::string& name, std::uint32_t shards, std::uint32_t groups) {
  const StreamId id(next_stream_++);
  streams_.emplace(id, Stream{.name = name, .shards = shards});
  for (std::uint32_t i = 0; i < shards; ++i) {
    Shard shard;
    shard.group = GroupId(1 + (i + static_cast<std::uint32_t>(id.value())) % groups);
    shards_.emplace(ShardKey{.stream = id, .shard = ShardNumber(i)}, std::move(shard));
  }
  return id;
}

void ModelCluster::remove(const std::string& name) {
  std::erase_if(streams_, [&](const auto& item) {
    if (item.second.name != name) {
      return false;
    }
    std::erase_if(shards_, [&](const auto& shard) {
      if (shard.first.stream != item.first) return false;
      left_[shard.second.group][shard.first] = next_append_time(shard.second.group);
      return true;
    });
    return true;
  });
}

void ModelCluster::move(StreamId stream, std::uint32_t number, GroupId to) {
  const GroupId from = std::exchange(shard(stream, number).group, to);
  const WallTime sealed = next_append_time(from);
  left_[from][{.stream = stream, .shard = ShardNumber(number)}] = sealed;
  closed_[to] = std::max(next_append_time(to), sealed + Duration(1));
}

WallTime ModelCluster::next_append_time(GroupId group) {
  WallTime& last = closed_[group];
  last = std::max(wall_, last + Duration(1));
  return last;
}

ModelCluster::ModelReply ModelCluster::failure(const wire::Request& request, Errc code) {
  ModelReply answer;
  answer.response.set_id(request.id());
  answer.response.mutable_failure()->set_code(static_cast<std::uint32_t>(code));
  answer.response.mutable_failure()->set_message("model");
  return answer;
}

void ModelCluster::describe(StreamId id, wire::StreamInfo& info) {
  const Stream& stream = streams_.at(id);
  info.set_id(id.value());
  info.set_name(stream.name);
  info.set_retention_ms(-1);
  info.set_retention_bytes(-1);
  for (std::uint32_t i = 0; i < stream.shards; ++i) {
    wire::ShardPlacement& placement = *info.add_shards();
    placement.set_shard(i);
    placement.set_group(shard(id, i).group.value());
  }
}

ModelCluster::ModelReply ModelCluster::describe(const wire::Request& request) {
  const auto found = std::ranges::find(streams_, request.describe_stream().name(),
                                       [](const auto& item) { return item.second.name; });
  if (found == streams_.end()) return failure(request, Errc::kNotFound);
  ModelReply answer;
  answer.response.set_id(request.id());
  describe(found->first, *answer.response.mutable_describe_stream()->mutable_stream());
  return answer;
}

void ModelCluster::resolve(const wire::ResolveRequest& request, wire::ResolveReply& reply) {
  int left = request.names_size();
  for (const std::string& name : request.names()) {
    if (reply.streams_size() == page_) {
      break;
    }
    --left;
    for (const auto& [id, stream] : streams_) {
      if (stream.name == name) {
        describe(id, *reply.add_streams());
      }
    }
  }
  reply.set_names_left(static_cast<std::uint32_t>(left));
}

namespace {

ShardKey addressed_shard(const wire::Request& request) {
  const auto place = [](const auto& body) {
    return ShardKey{.stream = StreamId(body.stream()), .shard = ShardNumber(body.shard())};
  };
  if (request.has_append()) return place(request.append());
  return request.has_read() ? place(request.read()) : place(request.offsets());
}

}  // namespace

std::optional<ModelCluster::ModelReply> ModelCluster::handle(const wire::Request& request,
                                                             Bytes payload) {
  ModelReply answer;
  answer.response.set_id(request.id());
  if (request.has_hello()) {
    answer.response.mutable_hello()->set_protocol_version(1);
    return answer;
  }
  if (request.has_routing()) {
    answer.response.mutable_routing()->set_epoch(1);
    return answer;
  }
  if (request.has_init_producer()) {
    answer.response.mutable_init_producer()->set_producer_id(next_producer_++);
    return answer;
  }
  if (request.has_list_streams()) {
    wire::ListStreamsReply& reply = *answer.response.mutable_list_streams();
    reply.set_unconfirmed(stale_);
    for (const auto& [id, stream] : streams_) describe(id, *reply.add_streams());
    return answer;
  }
  if (request.has_resolve()) {
    if (stale_ && request.resolve().linearizable()) return failure(request, Errc::kUnavailable);
    answer.response.mutable_resolve()->set_epoch(streams_.size());
    resolve(request.resolve(), *answer.response.mutable_resolve());
    return answer;
  }
  if (request.has_create_stream()) {
    const StreamId id = create(request.create_stream().name(), 1, 1);
    describe(id, *answer.response.mutable_create_stream()->mutable_stream());
    return answer;
  }
  if (request.has_describe_stream()) {
    return describe(request);
  }
  if (request.has_bulk()) return request.bulk().has_scan() ? scan(request) : bulk(request);
  if (request.has_watch()) return watch(request);
  const auto found = shards_.find(addressed_shard(request));
  if (found == shards_.end()) {
    return failure(request, Errc::kNotFound);
  }
  if (request.has_read()) {
    return read(found->second, request);
  }
  answer.response = request.has_append() ? append(found->second, request, payload)
                                         : offsets(found->second, request);
  return answer;
}

Offset ModelCluster::store(Shard& shard, std::vector<std::byte> batch,
                           const BatchSummary& summary) {
  const Offset base = shard.next;
  patch_base_offset(batch, base);
  shard.next = base + summary.record_count;
  shard.batches.push_back({.base = base,
                           .count = summary.record_count,
                           .append_time = next_append_time(shard.group),
                           .level_mask = summary.level_mask,
                           .bytes = std::move(batch)});
  return base;
}

void ModelCluster::append(StreamId stream, std::uint32_t number, std::vector<std::byte> batch) {
  const auto summary = validate_batch(batch);
  CHECK(summary.has_value());
  store(shard(stream, number), std::move(batch), *summary);
}

wire::Response ModelCluster::append(Shard& shard, const wire::Request& request, Bytes payload) {
  wire::Response response;
  response.set_id(request.id());
  const auto refuse = [&](Errc code) { return failure(request, code).response; };
  const auto summary = validate_batch(payload);
  if (!summary) {
    return refuse(summary.error().code());
  }
  const ProducerInfo producer = *summary->producer;
  auto session = shard.sessions.find(producer.id);
  const bool forgotten = shard.evicted && producer.id <= *shard.evicted;
  if (session == shard.sessions.end() && (producer.base_sequence != 0 || forgotten)) {
    return refuse(Errc::kUnknownProducer);
  }
  if (session != shard.sessions.end() && producer.epoch < session->second.epoch) {
    return refuse(Errc::kProducerFenced);
  }
  if (session != shard.sessions.end() && producer.epoch > session->second.epoch) {
    if (producer.base_sequence != 0) return refuse(Errc::kOutOfSequence);
  } else if (session != shard.sessions.end()) {
    if (const auto* const done =
            session->second.find(producer.base_sequence, summary->record_count)) {
      response.mutable_append()->set_base_offset(done->base.value());
      response.mutable_append()->set_append_time_us(to_micros(done->time));
      response.mutable_append()->set_duplicate(true);
      return response;
    }
    if (session->second.next_sequence != producer.base_sequence) {
      return refuse(Errc::kOutOfSequence);
    }
  }
  if (request.append().has_expected_offset() &&
      Offset(request.append().expected_offset()) != shard.next) {
    return refuse(Errc::kOffsetMismatch);
  }
  auto& state = shard.sessions[producer.id];
  if (producer.epoch != state.epoch) state = {};
  state.epoch = producer.epoch;
  const Offset base = store(shard, {payload.begin(), payload.end()}, *summary);
  state.next_sequence = static_cast<std::int32_t>(
      (static_cast<std::uint64_t>(producer.base_sequence) + summary->record_count) & 0x7FFFFFFFU);
  state.window.push_back({.first = producer.base_sequence,
                          .count = summary->record_count,
                          .base = base,
                          .time = shard.batches.back().append_time});
  if (state.window.size() > 5) {
    state.window.pop_front();
  }
  response.mutable_append()->set_base_offset(base.value());
  response.mutable_append()->set_append_time_us(to_micros(shard.batches.back().append_time));
  return response;
}

std::optional<WallTime> ModelCluster::time_before(const Shard& shard, Offset offset) {
  for (const Batch& batch : shard.batches) {
    if (batch.base < offset && offset <= batch.base + batch.count) return batch.append_time;
  }
  return std::nullopt;
}

std::optional<ModelCluster::ModelReply> ModelCluster::refuse_read(const Shard& shard,
                                                                  const wire::Request& request) {
  const Offset from(request.read().from_offset());
  const auto before = time_before(shard, from);
  if (request.read().has_after_us() && from >= shard.start &&
      (from > shard.next || (before && *before != wall_time(request.read().after_us())))) {
    return failure(request, Errc::kOtherHistory);
  }
  if (from < shard.start || from > shard.next) {
    ModelReply refused =
        failure(request, from < shard.start ? Errc::kTrimmed : Errc::kOffsetOutOfRange);
    refused.response.mutable_failure()->set_start_offset(shard.start.value());
    refused.response.mutable_failure()->set_next_offset(shard.next.value());
    return refused;
  }
  if (shard.corrupt_from <= from && from < shard.corrupt_to) {
    ModelReply refused = failure(request, Errc::kCorrupt);
    refused.response.mutable_failure()->set_message("file: byte 7: it fails its checksum");
    refused.response.mutable_failure()->set_readable_offset(shard.corrupt_to.value());
    return refused;
  }
  return std::nullopt;
}

std::optional<ModelCluster::ModelReply> ModelCluster::read(Shard& shard,
                                                           const wire::Request& request) {
  const wire::ReadRequest& body = request.read();
  const Offset from(body.from_offset());
  if (auto refused = refuse_read(shard, request)) return refused;
  if (body.has_close_us() && closed_[shard.group] < wall_time(body.close_us())) {
    if (wall_time(body.close_us()) > wall_ + 500 * kMillisecond) {
      return failure(request, Errc::kSkew);
    }
    closed_[shard.group] = wall_time(body.close_us());  // like a closed-time entry
  }
  if (from == shard.next && body.wait_ms() > 0 && !body.has_close_us()) {
    return std::nullopt;
  }
  return read_batches(shard, request);
}

ModelCluster::ModelReply ModelCluster::read_batches(const Shard& shard,
                                                    const wire::Request& request) {
  const wire::ReadRequest& body = request.read();
  const Offset from(body.from_offset());
  ModelReply answer;
  answer.response.set_id(request.id());
  wire::ReadReply& reply = *answer.response.mutable_read();
  std::vector<std::byte> bytes;
  Offset next = from;
  for (const Batch& batch : shard.batches) {
    if (batch.base + batch.count <= from) {
      continue;
    }
    if (shard.corrupt_from <= batch.base && batch.base < shard.corrupt_to) {
      break;
    }
    if (body.has_stop_offset() && batch.base >= Offset(body.stop_offset())) break;
    if (!bytes.empty() && bytes.size() + batch.bytes.size() > body.bytes_max()) {
      break;
    }
    next = batch.base + batch.count;
    if (body.level_mask() != 0 && (batch.level_mask & body.level_mask()) == 0) {
      continue;
    }
    wire::BatchInfo& info = *reply.add_batches();
    info.set_base_offset(batch.base.value());
    info.set_record_count(batch.count);
    info.set_append_time_us(to_micros(batch.append_time));
    info.set_level_mask(batch.level_mask);
    info.set_bytes(static_cast<std::uint32_t>(batch.bytes.size()));
    bytes.insert(bytes.end(), batch.bytes.begin(), batch.bytes.end());
  }
  reply.set_next_offset(next.value());
  reply.set_start_offset(shard.start.value());
  reply.set_watermark(shard.next.value());
  reply.set_closed_time_us(to_micros(closed_[shard.group]));
  if (const auto after = time_before(shard, next)) reply.set_next_after_us(to_micros(*after));
  answer.payload = Payload(std::move(bytes));
  return answer;
}

wire::Response ModelCluster::offsets(Shard& shard, const wire::Request& request) {
  wire::Response response;
  response.set_id(request.id());
  wire::OffsetsReply& reply = *response.mutable_offsets();
  reply.set_start_offset(shard.start.value());
  reply.set_watermark(shard.next.value());
  reply.set_closed_time_us(to_micros(closed_[shard.group]));
  if (const auto after = time_before(shard, shard.next))
    reply.set_watermark_after_us(to_micros(*after));
  reply.set_event_lead_us(to_micros(shard.event_time_lead));
  if (request.offsets().with_splits()) {
    constexpr std::size_t kBatchesPerRange = 3;
    for (std::size_t i = kBatchesPerRange; i < shard.batches.size(); i += kBatchesPerRange) {
      wire::OffsetsReply::Split& split = *reply.add_splits();
      split.set_offset(shard.batches[i].base.value());
      split.set_after_us(to_micros(shard.batches[i - 1].append_time));
    }
  }
  if (request.offsets().has_at_us()) {
    for (const Batch& batch : shard.batches) {
      if (batch.append_time >= wall_time(request.offsets().at_us()) &&
          batch.base + batch.count > shard.start) {
        reply.set_offset(std::max(batch.base, shard.start).value());
        reply.set_offset_time_us(to_micros(batch.append_time));
        break;
      }
    }
  }
  return response;
}

ModelCluster::ModelReply ModelCluster::bulk(const wire::Request& request) {
  const wire::BulkRequest& body = request.bulk();
  ModelReply answer;
  answer.response.set_id(request.id());
  wire::BulkReply& reply = *answer.response.mutable_bulk();
  reply.set_closed_time_us(to_micros(closed_[GroupId(body.group())]));
  reply.set_access_version(access_version_);
  std::vector<std::byte> bytes;
  std::uint64_t counted = 0;
  for (const wire::BulkShard& wanted : body.shards()) {
    wire::BulkResult& result = *reply.add_results();
    const auto found =
        shards_.find({.stream = StreamId(wanted.stream()), .shard = ShardNumber(wanted.shard())});
    if (found == shards_.end()) continue;
    Shard& shard = found->second;
    if (shard.group.value() != body.group()) {
      result.set_group(shard.group.value());
    } else if (body.merge_counts() && !old_groups_.contains(shard.group)) {
      counted += bulk_count(wanted, shard, result);
    } else if (body.has_read()) {
      bulk_read(body, wanted, shard, result, bytes);
    } else {
      wire::Request single;
      *single.mutable_offsets() = body.offsets();
      *result.mutable_offsets() = offsets(shard, single).offsets();
    }
  }
  if (counted > 0) {
    wire::Counts state;
    state.add_groups()->set_records(counted);
    reply.add_state_bytes(static_cast<std::uint32_t>(state.ByteSizeLong()));
    for (const char each : state.SerializeAsString()) bytes.push_back(static_cast<std::byte>(each));
  }
  answer.payload = Payload(std::move(bytes));
  return answer;
}

ModelCluster::ModelReply ModelCluster::scan(const wire::Request& request) {
  if (old_groups_.contains(GroupId(request.bulk().group()))) return bulk(request);
  const wire::BulkScan& range = request.bulk().scan();
  wire::Request locate;
  if (range.has_at_us()) locate.mutable_offsets()->set_at_us(range.at_us());
  wire::Request reads = request;
  std::vector<wire::OffsetsReply> located;
  for (int i = 0; i < range.streams_size(); ++i) {
    // bulk() declines the shard if it is left without a stream.
    wire::BulkShard& wanted = *reads.mutable_bulk()->add_shards();
    wire::OffsetsReply& bounds = located.emplace_back();
    const auto found =
        shards_.find({.stream = StreamId(range.streams(i)), .shard = ShardNumber(range.shards(i))});
    if (found == shards_.end()) continue;
    bounds = offsets(found->second, locate).offsets();
    if (range.has_event_lead_max_us() && bounds.event_lead_us() > range.event_lead_max_us())
      continue;
    const std::uint64_t at = bounds.has_offset() ? bounds.offset() : bounds.watermark();
    wanted.set_stream(range.streams(i));
    wanted.set_shard(range.shards(i));
    wanted.set_from_offset(range.has_at_us() ? at : bounds.start_offset());
  }
  ModelReply answer = bulk(reads);
  wire::BulkReply& reply = *answer.response.mutable_bulk();
  reply.set_scanned(true);
  std::uint32_t index = 0;
  for (wire::BulkResult& result : std::exchange(*reply.mutable_results(), {})) {
    const wire::OffsetsReply& bounds = located.at(index);
    result.set_scan_index(index++);
    *result.mutable_scan_offsets() = bounds;
    const bool finished =
        result.unchanged() || (result.has_read() && result.read().batches().empty() &&
                               result.read().next_offset() == bounds.watermark());
    if (!finished || bounds.start_offset() > 0) *reply.add_results() = result;
  }
  return answer;
}

std::uint64_t ModelCluster::bulk_count(const wire::BulkShard& wanted, const Shard& shard,
                                       wire::BulkResult& result) {
  wire::Request single;
  single.mutable_read()->set_from_offset(wanted.from_offset());
  if (refuse_read(shard, single)) return 0;
  *result.mutable_read() = read_batches(shard, single).response.read();
  result.mutable_read()->clear_batches();
  return result.read().next_offset() - wanted.from_offset();
}

void ModelCluster::bulk_read(const wire::BulkRequest& request, const wire::BulkShard& wanted,
                             Shard& shard, wire::BulkResult& result,
                             std::vector<std::byte>& bytes) {
  wire::Request single;
  *single.mutable_read() = request.read();
  single.mutable_read()->set_from_offset(wanted.from_offset());
  if (wanted.has_after_us()) single.mutable_read()->set_after_us(wanted.after_us());
  const std::optional<ModelReply> answer = read(shard, single);
  if (!answer || answer->response.has_failure()) return;
  Offset next(wanted.from_offset());
  if (next == shard.next) return result.set_unchanged(true);
  if (bytes.size() >= request.bytes_max()) {
    result.set_postponed(true);
  } else {
    *result.mutable_read() = answer->response.read();
    bytes.insert(bytes.end(), answer->payload.bytes().begin(), answer->payload.bytes().end());
    next = Offset(result.read().next_offset());
  }
  if (const auto time = time_before(shard, next.next())) result.set_next_time_us(to_micros(*time));
}

std::optional<ModelCluster::ModelReply> ModelCluster::watch(const wire::Request& request) {
  const wire::WatchRequest& body = request.watch();
  const GroupId group(body.group());
  if (body.has_close_us() && closed_[group] < wall_time(body.close_us())) {
    if (wall_time(body.close_us()) > wall_ + 500 * kMillisecond)
      return failure(request, Errc::kSkew);
    closed_[group] = wall_time(body.close_us());  // like a closed-time entry
  }
  ModelReply answer;
  answer.response.set_id(request.id());
  wire::WatchReply& reply = *answer.response.mutable_watch();
  reply.set_closed_time_us(to_micros(closed_[group]));
  reply.set_access_version(access_version_);
  const auto report = [&](ShardKey key, WallTime time) {
    const auto& edges = body.stream_ranges();
    const auto below = std::ranges::upper_bound(edges, key.stream.value()) - edges.begin();
    if (time <= wall_time(body.since_us()) || below % 2 == 0) return;
    wire::BulkShard& changed = *reply.add_changed();
    changed.set_stream(key.stream.value());
    changed.set_shard(key.shard.value());
  };
  for (const auto& [key, shard] : shards_) {
    if (shard.group == group && !shard.batches.empty()) {
      report(key, shard.batches.back().append_time);
    }
  }
  for (const auto& [key, time] : left_[group]) report(key, time);
  const bool waits = reply.changed().empty() && body.wait_ms() > 0 && !body.has_close_us() &&
                     body.access_version() == access_version_;
  return waits ? std::nullopt : std::optional(std::move(answer));
}

void ModelCluster::trim(StreamId stream, std::uint32_t number, Offset before) {
  Shard& target = shard(stream, number);
  target.start = std::max(target.start, std::min(before, target.next));
  std::erase_if(target.batches,
                [&](const Batch& batch) { return batch.base + batch.count <= target.start; });
}

void ModelCluster::evict(StreamId stream, std::uint32_t number) {
  Shard& target = shard(stream, number);
  for (const auto& [id, session] : target.sessions) {
    target.evicted = std::max(target.evicted.value_or(id), id);
  }
  target.sessions.clear();
}

std::vector<std::string> ModelCluster::values(StreamId stream, std::uint32_t number) {
  std::vector<std::string> values;
  for (const Batch& batch : shard(stream, number).batches) {
    auto reader = BatchReader::open(batch.bytes);
    CHECK(reader.has_value());
    for (auto record = reader->next(); record && *record != nullptr; record = reader->next()) {
      std::string value;
      for (const std::byte byte : *(*record)->value) {
        value += static_cast<char>(byte);
      }
      values.push_back(std::move(value));
    }
  }
  return values;
}

}  // namespace lignum::net
