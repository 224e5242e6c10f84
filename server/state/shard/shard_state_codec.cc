// Encodes and decodes the commands (declared in shard_state.h) and key-value pairs of ShardState.

#include "server/state/shard/shard_state_codec.h"

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/state/shard/compaction_state.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/record_age_tracker.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/byte_order.h"
#include "storage/format/offset_set.h"

namespace lignum::server {

namespace {

constexpr std::size_t kProducerKeyBytes = 21;
constexpr std::size_t kShardAt = 9;
constexpr std::size_t kProducerAt = 13;

std::string key_text(std::size_t bytes, ShardKey key) {
  std::string text(bytes, '\0');
  text[0] = 's';
  const auto raw = std::as_writable_bytes(std::span(text));
  store_be<std::uint64_t>(raw, 1, key.stream.value());
  store_be<std::uint32_t>(raw, kShardAt, key.shard.value());
  return text;
}

constexpr std::uint32_t kSequenceMax = std::numeric_limits<std::int32_t>::max();

Payload encode(const schema::ShardCommand& command) {
  std::vector<std::byte> bytes(command.ByteSizeLong());
  command.SerializeToArray(bytes.data(), static_cast<int>(bytes.size()));
  return Payload(std::move(bytes));
}

template <class Body>
Body& name(ShardKey shard, Body& body) {
  body.set_stream(shard.stream.value());
  body.set_shard(shard.shard.value());
  return body;
}

void put(const ShardSettings& settings, schema::OpenShard& open) {
  name(settings.key, open);
  open.set_start(settings.start.value());
  open.set_chain_low(settings.chain.low);
  open.set_chain_high(settings.chain.high);
  open.set_retention_ms(settings.retention_ms);
  open.set_retention_bytes(settings.retention_bytes);
}

}  // namespace

Payload encode_open_shard(const ShardSettings& settings) {
  schema::ShardCommand command;
  put(settings, *command.mutable_open());
  return encode(command);
}

Payload encode_drop_shard(ShardKey shard, bool permanent) {
  schema::ShardCommand command;
  name(shard, *command.mutable_drop()).set_permanent(permanent);
  return encode(command);
}

Payload encode_trim_shard(ShardKey shard, Offset start, WallTime last_trimmed, bool evicts) {
  schema::ShardCommand command;
  name(shard, *command.mutable_trim()).set_start(start.value());
  command.mutable_trim()->set_last_trimmed_us(to_micros(last_trimmed));
  command.mutable_trim()->set_evicts(evicts);
  return encode(command);
}

Payload encode_publish_bundles(const schema::PublishBundles& publication) {
  schema::ShardCommand command;
  *command.mutable_publish() = publication;
  return encode(command);
}

Payload encode_offload_shard(ShardKey shard, Offset local_start, WallTime last_offloaded) {
  schema::ShardCommand command;
  name(shard, *command.mutable_offload()).set_local_start(local_start.value());
  command.mutable_offload()->set_last_offloaded_us(to_micros(last_offloaded));
  return encode(command);
}

Payload encode_erase_records(ShardKey shard, const OffsetSet& offsets) {
  schema::ShardCommand command;
  schema::EraseRecords& erase = name(shard, *command.mutable_erase());
  for (const std::uint64_t number : offsets.encode()) erase.add_offsets(number);
  return encode(command);
}

Payload encode_begin_compaction(ShardKey shard, const CompactedRange& range,
                                Offset tombstones_below) {
  schema::ShardCommand command;
  schema::BeginCompaction& begin = name(shard, *command.mutable_begin_compaction());
  encode_compacted_range(range, *begin.mutable_run());
  begin.set_tombstones_below(tombstones_below.value());
  return encode(command);
}

Payload encode_end_compaction(ShardKey shard, Offset stored_at) {
  schema::ShardCommand command;
  name(shard, *command.mutable_end_compaction()).set_stored_at(stored_at.value());
  return encode(command);
}

Payload encode_seal_shard(ShardKey shard, GroupId to) {
  schema::ShardCommand command;
  name(shard, *command.mutable_seal()).set_group(to.value());
  return encode(command);
}

Payload encode_seal_shard(ShardKey shard, const net::Section& known_successor) {
  schema::ShardCommand command;
  encode_section(known_successor, *name(shard, *command.mutable_seal()).mutable_known());
  return encode(command);
}

Payload encode_take_shard(ShardKey shard, const Shard& before, WallTime after) {
  schema::ShardCommand command;
  schema::TakeShard& take = *command.mutable_take();
  put({.key = shard,
       .start = before.next,
       .chain = before.chain,
       .retention_ms = before.retention_ms,
       .retention_bytes = before.retention_bytes},
      *take.mutable_open());
  take.set_after_us(to_micros(after));
  if (!before.announced.groups.empty())
    encode_announced(before.announced, *take.mutable_announced());
  take.set_last_append_us(to_micros(before.last_append));
  take.set_event_lead_us(to_micros(before.event_time_lead));
  if (const auto evicted = before.producers.evicted()) take.set_evicted_producer(evicted->value());
  before.producers.for_each([&take](ProducerId id, const ProducerState& session) {
    schema::TakenProducer& producer = *take.add_producers();
    producer.set_id(id.value());
    producer.set_record(encode_producer_record(session));
  });
  return encode(command);
}

Payload encode_grow_stream(ShardKey shard, std::vector<GroupId> groups) {
  schema::ShardCommand command;
  encode_announced({.groups = std::move(groups)},
                   *name(shard, *command.mutable_grow()).mutable_announced());
  return encode(command);
}

Payload encode_forget_producers(ShardKey shard) {
  schema::ShardCommand command;
  name(shard, *command.mutable_forget_producers());
  return encode(command);
}

Payload encode_compared(std::uint64_t recovery) {
  schema::ShardCommand command;
  command.set_compared(recovery);
  return encode(command);
}

Payload encode_note_age(const AgeNote& note, Duration wall_ahead) {
  schema::ShardCommand command;
  command.mutable_note_age()->set_append_time_us(to_micros(note.append_time));
  command.mutable_note_age()->set_confirmed_us(to_micros(note.confirmed));
  command.mutable_note_age()->set_wall_ahead_us(to_micros(wall_ahead));
  return encode(command);
}

Payload encode_note_gap(const AgeNote& note) {
  schema::ShardCommand command;
  command.mutable_note_age()->set_append_time_us(to_micros(note.append_time));
  command.mutable_note_age()->set_confirmed_us(to_micros(note.confirmed));
  command.mutable_note_age()->set_gap(true);
  return encode(command);
}

Payload encode_close_gap(Duration wall_ahead) {
  schema::ShardCommand command;
  command.mutable_close_gap()->set_wall_ahead_us(to_micros(wall_ahead));
  return encode(command);
}

std::string encode_shard_state_key(ShardKey key) { return key_text(kShardKeyBytes, key); }

std::string encode_producer_state_key(ShardKey key, ProducerId producer) {
  std::string text = key_text(kProducerKeyBytes, key);
  store_be<std::int64_t>(std::as_writable_bytes(std::span(text)), kProducerAt, producer.value());
  return text;
}

Result<StateKey> parse_state_key(std::string_view text) {
  const Bytes raw = std::as_bytes(std::span(text));
  const bool is_producer = text.size() == kProducerKeyBytes;
  if ((text.size() != kShardKeyBytes && !is_producer) || text[0] != 's')
    return fail(Errc::kCorrupt, "a state key has an unknown form");
  StateKey key{.shard = {.stream = StreamId(load_be<std::uint64_t>(raw, 1)),
                         .shard = ShardNumber(load_be<std::uint32_t>(raw, kShardAt))},
               .producer = std::nullopt};
  if (!is_producer) return key;
  const auto producer = load_be<std::int64_t>(raw, kProducerAt);
  // Big-endian keys sort numerically only for non-negative values.
  if (producer < 0) return fail(Errc::kCorrupt, "a state key names a negative producer");
  key.producer = ProducerId(producer);
  return key;
}

std::string encode_shard_record(const Shard& shard) {
  schema::ShardRecord record;
  record.set_start(shard.start.value());
  record.set_next(shard.next.value());
  record.set_chain_low(shard.chain.low);
  record.set_chain_high(shard.chain.high);
  record.set_last_append_us(to_micros(shard.last_append));
  record.set_retention_ms(shard.retention_ms);
  record.set_retention_bytes(shard.retention_bytes);
  const auto evicted = shard.producers.evicted();
  if (evicted) record.set_evicted_producer(evicted->value());
  record.set_first(shard.first.value());
  record.set_after_us(to_micros(shard.after));
  record.set_last_trimmed_us(to_micros(shard.last_trimmed));
  record.set_local_start(shard.local_start.value());
  record.set_last_offloaded_us(to_micros(shard.last_offloaded));
  record.set_before_first_us(to_micros(shard.before_first));
  record.set_event_lead_us(to_micros(shard.event_time_lead));
  if (!shard.announced.groups.empty())
    encode_announced(shard.announced, *record.mutable_announced());
  if (shard.successor) encode_section(*shard.successor, *record.mutable_successor());
  for (const std::uint64_t number : shard.erased.encode()) record.add_erased(number);
  if (shard.compaction) encode_compaction(*shard.compaction, *record.mutable_compaction());
  return record.SerializeAsString();
}

Result<void> decode_shard_record(std::string_view bytes, Shard& shard) {
  schema::ShardRecord record;
  if (!parse_proto(record, bytes)) {
    return fail(Errc::kCorrupt, "a shard's record cannot be read");
  }
  if (record.has_evicted_producer() && record.evicted_producer() < 0) {
    return fail(Errc::kCorrupt, "a shard's record names a negative producer");
  }
  const auto erased = OffsetSet::decode({record.erased().begin(), record.erased().end()});
  if (!erased || erased->end_offset().value() > record.next()) {
    return fail(Errc::kCorrupt, "a shard's record has invalid erased offsets");
  }
  shard.erased = *erased;
  shard.start = Offset(record.start());
  shard.next = Offset(record.next());
  shard.chain = {.low = record.chain_low(), .high = record.chain_high()};
  shard.last_append = wall_time(record.last_append_us());
  shard.retention_ms = record.retention_ms();
  shard.retention_bytes = record.retention_bytes();
  if (record.has_evicted_producer()) {
    shard.producers.restore_evicted(ProducerId(record.evicted_producer()));
  }
  shard.first = Offset(record.first());
  shard.after = wall_time(record.after_us());
  shard.event_time_lead = Duration(record.event_lead_us());
  shard.last_trimmed = wall_time(record.last_trimmed_us());
  shard.local_start = Offset(record.local_start());
  shard.last_offloaded = wall_time(record.last_offloaded_us());
  shard.before_first = wall_time(record.before_first_us());
  shard.announced = decode_announced(record.announced());
  if (record.has_successor()) shard.successor = decode_section(record.successor());
  if (record.has_compaction()) shard.compaction = decode_compaction(record.compaction());
  if (!ShardLayout::is_valid(shard)) {
    return fail(Errc::kCorrupt, "a shard's record has inconsistent offset ranges");
  }
  return {};
}

void encode_section(const net::Section& section, schema::SectionRecord& record) {
  record.set_number(section.number);
  record.set_group(section.group.value());
  record.set_first(section.first.value());
  record.set_after_us(to_micros(section.after));
  record.set_listed_us(to_micros(section.listed));
}

net::Section decode_section(const schema::SectionRecord& record) {
  return {.number = record.number(),
          .group = GroupId(record.group()),
          .first = Offset(record.first()),
          .after = wall_time(record.after_us()),
          .listed = wall_time(record.listed_us())};
}

void encode_announced(const AnnouncedShards& announced, schema::AnnouncedShards& record) {
  for (const GroupId group : announced.groups) record.add_groups(group.value());
  record.set_time_us(to_micros(announced.time));
}

AnnouncedShards decode_announced(const schema::AnnouncedShards& record) {
  AnnouncedShards announced{.time = wall_time(record.time_us())};
  for (const std::uint32_t group : record.groups()) announced.groups.emplace_back(group);
  return announced;
}

std::string encode_producer_record(const ProducerState& session) {
  schema::ProducerRecord record;
  record.set_epoch(session.epoch);
  for (const ProducedBatch& batch : session.batches) {
    schema::ProducerBatch& out = *record.add_batches();
    out.set_first_sequence(static_cast<std::uint32_t>(batch.first_sequence));
    out.set_last_sequence(static_cast<std::uint32_t>(batch.last_sequence));
    out.set_base_offset(batch.base_offset.value());
    out.set_append_time_us(to_micros(batch.append_time));
    out.set_chain_low(batch.chain.low);
    out.set_chain_high(batch.chain.high);
  }
  return record.SerializeAsString();
}

Result<ProducerState> decode_producer_record(std::string_view bytes) {
  schema::ProducerRecord record;
  if (!parse_proto(record, bytes)) {
    return fail(Errc::kCorrupt, "a producer's record cannot be read");
  }
  const auto count = static_cast<std::size_t>(record.batches_size());
  if (count == 0 || count > ProducerState::kBatchesMax || record.epoch() < 0 ||
      record.epoch() > std::numeric_limits<std::int16_t>::max()) {
    return fail(Errc::kCorrupt, "a producer's record is out of bounds");
  }
  ProducerState session;
  session.epoch = static_cast<std::int16_t>(record.epoch());
  for (const schema::ProducerBatch& batch : record.batches()) {
    if (batch.first_sequence() > kSequenceMax || batch.last_sequence() > kSequenceMax) {
      return fail(Errc::kCorrupt, "a producer's sequence number is out of bounds");
    }
    session.batches.push_back({.first_sequence = static_cast<std::int32_t>(batch.first_sequence()),
                               .last_sequence = static_cast<std::int32_t>(batch.last_sequence()),
                               .base_offset = Offset(batch.base_offset()),
                               .append_time = wall_time(batch.append_time_us()),
                               .chain = {.low = batch.chain_low(), .high = batch.chain_high()}});
  }
  return session;
}

}  // namespace lignum::server
