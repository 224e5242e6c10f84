#include "server/state/shard/shard_state.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/shard_moves.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/state/shard/compaction_state.h"
#include "server/state/shard/consumer_table.h"
#include "server/state/shard/dropped_shards.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/record_age_tracker.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state_codec.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/checksums.h"
#include "storage/format/event_time_lead.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_batch.h"
#include "storage/node/state_store.h"

namespace lignum::server {

namespace {

// They sort before the shards.
constexpr std::string_view kAgesKey = "ages";
constexpr std::string_view kComparedKey = "compared";

}  // namespace

std::optional<ShardKey> shard_of_command(Bytes payload) {
  schema::ShardCommand command;
  if (!parse_proto(command, payload)) {
    return std::nullopt;
  }
  if (command.has_trim()) return shard_key_of(command.trim());
  if (command.has_offload()) return shard_key_of(command.offload());
  if (command.has_drop()) return shard_key_of(command.drop());
  if (command.has_seal()) return shard_key_of(command.seal());
  if (command.has_grow()) return shard_key_of(command.grow());
  if (command.has_erase()) return shard_key_of(command.erase());
  if (command.has_begin_compaction()) return shard_key_of(command.begin_compaction());
  if (command.has_end_compaction()) return shard_key_of(command.end_compaction());
  if (command.has_take()) return shard_key_of(command.take().open());
  return std::nullopt;
}

Error dropped_shard_error(ShardKey stored) {
  return {Errc::kUnavailable,
          fmt::format("shard {}/{} was deleted with its stream; if a recovery from a lost quorum "
                      "has brought the stream back, delete it again with --now",
                      stored.stream.value(), net::shard_of(stored).shard.value())};
}

Result<void> ShardState::apply(const Entry& entry) {
  switch (entry.header.kind) {
    case EntryKind::kBatch:
      return apply_batch(entry);
    case EntryKind::kCommand:
      return apply_command(entry);
    case EntryKind::kNoOp:
    case EntryKind::kMembership:
      return {};
  }
  return fail(Errc::kCorrupt,
              fmt::format("entry {} is of unknown kind {}", entry.header.index.value(),
                          static_cast<unsigned>(entry.header.kind)));
}

Result<void> ShardState::apply_batch(const Entry& entry) {
  const EntryHeader& header = entry.header;
  const auto found = shards_.find(header.shard);
  if (found == shards_.end()) {
    return fail(Errc::kCorrupt, fmt::format("entry {} is a batch of shard {}/{}, which is not open",
                                            header.index.value(), header.shard.stream.value(),
                                            header.shard.shard.value()));
  }
  Shard& shard = found->second;
  if (shard.successor) {
    return fail(Errc::kCorrupt, fmt::format("entry {} is a batch of shard {}/{}, which is sealed",
                                            header.index.value(), header.shard.stream.value(),
                                            header.shard.shard.value()));
  }
  if (header.base_offset != shard.next || header.record_count == 0) {
    return fail(
        Errc::kCorrupt,
        fmt::format("entry {} holds {} records from offset {} of shard {}/{}, whose next "
                    "offset is {}",
                    header.index.value(), header.record_count, header.base_offset.value(),
                    header.shard.stream.value(), header.shard.shard.value(), shard.next.value()));
  }
  // The shard's hash chain would differ from that of the other replicas (invariant E2).
  if (header.original) {
    return fail(Errc::kCorrupt, fmt::format("entry {} has erased records, so it cannot be applied",
                                            header.index.value()));
  }
  const auto parsed = parse_batch_header(entry.payload.bytes());
  if (!parsed || parsed->base_offset != static_cast<std::int64_t>(header.base_offset.value()) ||
      parsed->offset_count() != static_cast<std::int64_t>(header.record_count)) {
    return fail(Errc::kCorrupt, fmt::format("entry {} does not hold the batch its header describes",
                                            header.index.value()));
  }
  shard.chain = shard_chain(
      shard.chain,
      {.base = header.base_offset, .count = header.record_count, .append_time = header.append_time},
      entry.payload.bytes());
  shard.next = shard.next + header.record_count;
  shard.last_append = header.append_time;
  shard.event_time_lead =
      std::max(shard.event_time_lead, event_time_lead(header.event_time_max, header.append_time));
  newest_batch_ = header.append_time;
  changed_shards_.insert(header.shard);
  if (net::is_compacted_log(header.shard)) {
    count_compacted(header.shard, static_cast<std::uint32_t>(parsed->record_count));
  }
  const auto producer = parsed->producer();
  if (!producer) return {};
  const auto evicted = shard.producers.record(
      *producer, {.first_sequence = producer->base_sequence,
                  .last_sequence = sequence_after(producer->base_sequence, header.record_count - 1),
                  .base_offset = header.base_offset,
                  .append_time = header.append_time,
                  .chain = shard.chain});
  changed_producers_.emplace(header.shard, producer->id);
  if (evicted) changed_producers_.emplace(header.shard, *evicted);
  return {};
}

Result<void> ShardState::apply_command(const Entry& entry) {
  schema::ShardCommand command;
  const Bytes bytes = entry.payload.bytes();
  if (!parse_proto(command, bytes)) {
    return fail(Errc::kCorrupt,
                fmt::format("entry {} is not a shard command", entry.header.index.value()));
  }
  switch (command.body_case()) {
    case schema::ShardCommand::kOpen:
      open(command);
      return {};
    case schema::ShardCommand::kDrop:
      drop(command.drop(), entry.header.index);
      return {};
    case schema::ShardCommand::kTrim:
      trim(command.trim());
      return {};
    case schema::ShardCommand::kPublish:
      if (auto next = published(command.publish(), entry.header.append_time))
        tier_ = *std::move(next);
      return {};
    case schema::ShardCommand::kOffload:
      offload(command.offload());
      return {};
    case schema::ShardCommand::kErase:
      return erase(command.erase());
    case schema::ShardCommand::kBeginCompaction:
      begin_compaction(command.begin_compaction());
      return {};
    case schema::ShardCommand::kEndCompaction:
      end_compaction(command.end_compaction(), entry.header.append_time);
      return {};
    case schema::ShardCommand::kNoteAge:
      note_age(command.note_age());
      return {};
    case schema::ShardCommand::kCloseGap:
      ages_.close_gap(Duration(command.close_gap().wall_ahead_us()));
      ages_changed_ = true;
      return {};
    case schema::ShardCommand::kConsumers:
      return apply_consumers(command.consumers(), entry.header);
    case schema::ShardCommand::kSeal:
      if (command.seal().successor_case() == schema::SealShard::SUCCESSOR_NOT_SET) break;
      seal(command.seal(), entry.header.append_time);
      return {};
    case schema::ShardCommand::kGrow:
      grow(command.grow(), entry.header.append_time);
      return {};
    case schema::ShardCommand::kTake:
      return take(command.take());
    case schema::ShardCommand::kForgetProducers:
      forget_producers(shard_key_of(command.forget_producers()));
      return {};
    case schema::ShardCommand::kCompared:
      compared_ = command.compared();
      compared_changed_ = true;
      return {};
    case schema::ShardCommand::BODY_NOT_SET:
      break;
  }
  return fail(Errc::kCorrupt, fmt::format("entry {} is a shard command of an unknown kind",
                                          entry.header.index.value()));
}

Result<void> ShardState::apply_consumers(const schema::ConsumerCommand& command,
                                         const EntryHeader& header) {
  if (command.name().empty() || command.body_case() == schema::ConsumerCommand::BODY_NOT_SET) {
    return fail(Errc::kCorrupt, fmt::format("entry {} is an unknown command for a consumer group",
                                            header.index.value()));
  }
  if (!shards_.contains(shard_key_of(command))) return {};
  consumers_.apply(command, header.append_time);
  newest_batch_ = header.append_time;
  return {};
}

void ShardState::note_age(const schema::NoteAge& body) {
  const AgeNote note{.append_time = wall_time(body.append_time_us()),
                     .confirmed = wall_time(body.confirmed_us())};
  if (body.gap()) {
    ages_.add_gap(note);
  } else {
    ages_.add(note);
    if (body.has_wall_ahead_us()) ages_.observe_wall(Duration(body.wall_ahead_us()));
  }
  ages_changed_ = true;
}

void ShardState::open(const schema::ShardCommand& command) {
  const schema::OpenShard& body = command.open();
  if (was_dropped(shard_key_of(body))) return;
  const auto [at, fresh] = shards_.try_emplace(shard_key_of(body));
  Shard& shard = at->second;
  if (fresh) {
    shard.producers = ProducerTable(sessions_max_);
    shard.start = shard.next = Offset(body.start());
    shard.chain = {.low = body.chain_low(), .high = body.chain_high()};
  }
  shard.retention_ms = body.retention_ms();
  shard.retention_bytes = body.retention_bytes();
  changed_shards_.insert(at->first);
}

void ShardState::drop(const schema::DropShard& body, Index at) {
  const ShardKey key = shard_key_of(body);
  const auto found = shards_.find(key);
  if (found == shards_.end()) return;
  note_changed(key, found->second);
  consumers_.drop(key);
  shards_.erase(found);
  // Only an open shard can open its compacted log.
  if (body.permanent() && !net::is_compacted_log(key)) dropped_.add(key, at);
}

void ShardState::trim(const schema::TrimShard& body) {
  const auto found = shards_.find(shard_key_of(body));
  if (found == shards_.end()) return;
  Shard& shard = found->second;
  // It was proposed before the stream became compacted, or recovered metadata has forgotten
  // that.
  if (shard.compaction || net::is_compacted_log(found->first)) return;
  if (body.evicts() && shard.layout().uses(ShardSource::kTier)) return;
  if (Offset(body.start()) > shard.start) {
    shard.last_trimmed = wall_time(body.last_trimmed_us());
  }
  shard.start = std::max(shard.start, std::min(Offset(body.start()), shard.next));
  changed_shards_.insert(found->first);
}

Result<TierTable> ShardState::published(const schema::PublishBundles& body, WallTime now) const {
  TRY_ASSIGN(next, tier_.with(body, now));
  for (const auto& [key, shard] : shards_) {
    const bool drops = next.covered_until(key, shard.start) < shard.local_start;
    if (!drops && next.ranges(key, shard.next).empty()) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("the publication {} of shard {}/{}",
                            drops ? "leaves out offloaded records" : "has records beyond the end",
                            key.stream.value(), key.shard.value()));
  }
  return next;
}

Result<void> ShardState::check_publish(const schema::PublishBundles& body) const {
  TRY(published(body, WallTime()));
  return {};
}

Offset ShardState::offloadable_until(ShardKey key) const {
  const Shard& shard = shards_.at(key);
  if (shard.compaction || net::is_compacted_log(key)) return shard.layout().log_start();
  return std::min(tier_.intact_until(key, shard.layout().log_start()), shard.next);
}

void ShardState::offload(const schema::OffloadShard& body) {
  const auto found = shards_.find(shard_key_of(body));
  if (found == shards_.end()) return;
  Shard& shard = found->second;
  const Offset local_start(body.local_start());
  // The offset is not clamped, because the append time would then belong to another record.
  if (local_start <= shard.layout().log_start() || local_start > offloadable_until(found->first))
    return;
  shard.local_start = local_start;
  shard.last_offloaded = wall_time(body.last_offloaded_us());
  changed_shards_.insert(found->first);
}

Result<void> ShardState::erase(const schema::EraseRecords& body) {
  const auto offsets = OffsetSet::decode({body.offsets().begin(), body.offsets().end()});
  if (!offsets) return fail(Errc::kCorrupt, offsets.error().message());
  const auto found = shards_.find(shard_key_of(body));
  // The offsets would not hide the copies in a compacted log.
  if (found == shards_.end() || found->second.compaction) return {};
  Shard& shard = found->second;
  // Later records must not be born erased.
  const OffsetSet added = offsets->within({.from = Offset(), .to = shard.next});
  const auto add_if_it_fits = [&] {
    OffsetSet all = shard.erased.with(added);
    const std::size_t others = erased_ranges() - shard.erased.ranges().size();
    if (others + all.ranges().size() > kErasedRangesMax) return false;
    shard.erased = std::move(all);
    changed_shards_.insert(found->first);
    return true;
  };
  if (add_if_it_fits()) return {};
  merge_trimmed_erasures();
  add_if_it_fits();
  return {};
}

std::size_t ShardState::erased_ranges() const {
  std::size_t ranges = 0;
  for (const auto& [key, shard] : shards_) ranges += shard.erased.ranges().size();
  return ranges;
}

void ShardState::merge_trimmed_erasures() {
  for (auto& [key, shard] : shards_) {
    const OffsetSet trimmed = shard.erased.within({.from = Offset(), .to = shard.start});
    if (trimmed.ranges().size() < 2) continue;
    const OffsetRange all{.from = trimmed.ranges().front().from, .to = trimmed.end_offset()};
    shard.erased = shard.erased.with(OffsetSet(std::vector{all}));
    changed_shards_.insert(key);
  }
}

void ShardState::begin_compaction(const schema::BeginCompaction& body) {
  const auto found = shards_.find(shard_key_of(body));
  if (found == shards_.end()) return;
  Shard& shard = found->second;
  // A compaction reads only the log. Recovered metadata may have forgotten that the stream is
  // tiered.
  if (shard.layout().uses(ShardSource::kTier)) return;
  const ShardKey log_key = net::compacted_log_of(found->first);
  const Shard* const log = find(log_key);
  const CompactedRange range = decode_compacted_range(body.run());
  const bool fits = range.below > shard.start && range.below >= shard.layout().log_start() &&
                    range.below <= shard.next &&
                    range.stored_at == (log == nullptr ? Offset() : log->next);
  if (!fits || shard.successor || (shard.compaction && shard.compaction->next)) return;
  if (!shard.compaction) shard.compaction = {.current = {.below = shard.start}};
  shard.compaction->begin(range, Offset(body.tombstones_below()));
  shards_.try_emplace(log_key, Shard{.producers = ProducerTable(sessions_max_)});
  changed_shards_.insert({found->first, log_key});
}

void ShardState::count_compacted(ShardKey log, std::uint64_t records) {
  const auto found = shards_.find(net::owner_of_compacted_log(log));
  if (found == shards_.end()) return;
  std::optional<CompactionState>& compaction = found->second.compaction;
  if (!compaction || !compaction->next) return;
  compaction->next->records += records;
  changed_shards_.insert(found->first);
}

void ShardState::end_compaction(const schema::EndCompaction& body, WallTime now) {
  const ShardKey key = shard_key_of(body);
  const std::optional<Offset> position = compaction_position(key);
  if (!position) return;
  std::optional<CompactionState>& compaction = shards_.at(key).compaction;
  CHECK(compaction && compaction->next);
  const CompactedRange copy = *compaction->next;
  if (copy.stored_at != Offset(body.stored_at()) || *position != copy.below) return;
  compaction->end(now);
  shards_.at(net::compacted_log_of(key)).start = copy.stored_at;
  newest_batch_ = now;
  changed_shards_.insert({key, net::compacted_log_of(key)});
}

std::optional<Offset> ShardState::compaction_position(ShardKey key) const {
  const Shard* const shard = find(key);
  if (shard == nullptr || !shard->compaction || !shard->compaction->next) return std::nullopt;
  const Shard* const log = find(net::compacted_log_of(key));
  if (log == nullptr) return std::nullopt;
  return shard->start + (log->next - shard->compaction->next->stored_at);
}

void ShardState::note_changed(ShardKey key, const Shard& shard) {
  shard.producers.for_each([&](ProducerId producer, const ProducerState& /*session*/) {
    changed_producers_.emplace(key, producer);
  });
  changed_shards_.insert(key);
}

void ShardState::seal(const schema::SealShard& body, WallTime now) {
  const auto found = shards_.find(shard_key_of(body));
  if (found == shards_.end() || found->second.successor) return;
  found->second.successor = body.has_known()
                                ? decode_section(body.known())
                                : net::Section{.number = net::section_of(found->first) + 1,
                                               .group = GroupId(body.group()),
                                               .first = found->second.next,
                                               .after = now};
  changed_shards_.insert(found->first);
}

void ShardState::grow(const schema::GrowStream& body, WallTime now) {
  const auto found = shards_.find(shard_key_of(body));
  // The next section has taken over the announcements of a sealed one.
  if (found == shards_.end() || found->second.successor) return;
  AnnouncedShards& announced = found->second.announced;
  const std::vector<GroupId> groups = decode_announced(body.announced()).groups;
  for (std::size_t number = announced.groups.size(); number < groups.size(); ++number) {
    announced.groups.push_back(groups[number]);
    announced.time = now;
  }
  changed_shards_.insert(found->first);
}

Result<Shard> ShardState::taken(const schema::TakeShard& body) const {
  const schema::OpenShard& open = body.open();
  Shard shard{.start = Offset(open.start()),
              .next = Offset(open.start()),
              .chain = {.low = open.chain_low(), .high = open.chain_high()},
              .last_append = wall_time(body.last_append_us()),
              .retention_ms = open.retention_ms(),
              .retention_bytes = open.retention_bytes(),
              .producers = ProducerTable(sessions_max_),
              .first = Offset(open.start()),
              .after = wall_time(body.after_us()),
              .before_first = wall_time(body.last_append_us()),
              .event_time_lead = Duration(body.event_lead_us())};
  shard.announced = decode_announced(body.announced());
  const auto wrong = [] { return fail(Errc::kCorrupt, "a moved shard has an invalid producer"); };
  if (body.evicted_producer() < 0) return wrong();
  if (body.has_evicted_producer()) {
    shard.producers.restore_evicted(ProducerId(body.evicted_producer()));
  }
  for (const schema::TakenProducer& producer : body.producers()) {
    TRY_ASSIGN(session, decode_producer_record(producer.record()));
    if (producer.id() < 0 || session.batches.back().base_offset >= shard.next) return wrong();
    TRY(shard.producers.restore(ProducerId(producer.id()), std::move(session)));
  }
  return shard;
}

Result<std::pair<ShardKey, WallTime>> ShardState::check_take(Bytes payload) const {
  schema::ShardCommand command;
  const bool parsed = parse_proto(command, payload);
  const ShardKey key = shard_key_of(command.take().open());
  if (!parsed || net::section_of(key) == 0 || !taken(command.take())) {
    return fail(Errc::kInvalidArgument, "the payload does not open a section of a shard");
  }
  return std::pair(key, wall_time(command.take().after_us()));
}

Result<void> ShardState::take(const schema::TakeShard& body) {
  const ShardKey key = shard_key_of(body.open());
  // A group keeps even the empty sections of a live stream, so no late message reopens them.
  if (shards_.contains(key) || was_dropped(key)) return {};
  TRY_ASSIGN(shard, taken(body));
  if (shard.last_append != WallTime())
    newest_batch_ = std::max(newest_batch_.value_or(WallTime()), shard.last_append);
  note_changed(key, shard);
  shards_.insert_or_assign(key, std::move(shard));
  return {};
}

void ShardState::forget_producers(ShardKey key) {
  const auto found = shards_.find(key);
  if (found == shards_.end()) return;
  note_changed(key, found->second);
  found->second.producers.evict_all();
}

const Shard* ShardState::find(ShardKey key) const {
  const auto found = shards_.find(key);
  return found == shards_.end() ? nullptr : &found->second;
}

std::uint64_t ShardState::producer_memory_bytes() const {
  std::uint64_t bytes = 0;
  for (const auto& [key, shard] : shards_) bytes += shard.producers.memory_bytes();
  return bytes;
}

bool ShardState::was_dropped(ShardKey key) const {
  if (find(key) != nullptr) return false;
  // The tier outlasts `dropped_` in a restore, and at its limit.
  return dropped_.contains(key) || !tier_.ranges(key).empty() ||
         !tier_.ranges(net::compacted_log_of(key)).empty();
}

Error ShardState::not_open(ShardKey key) const {
  if (was_dropped(key)) return dropped_shard_error(key);
  return {Errc::kUnavailable, fmt::format("shard {}/{} is not open here yet; retry",
                                          key.stream.value(), key.shard.value())};
}

std::vector<storage::StateWrite> ShardState::take_changes() {
  std::vector<storage::StateWrite> writes;
  writes.reserve(changed_shards_.size() + changed_producers_.size());
  if (std::exchange(ages_changed_, false)) {
    writes.push_back({.key = std::string(kAgesKey), .value = ages_.encode()});
  }
  if (std::exchange(compared_changed_, false)) {
    writes.push_back(
        {.key = std::string(kComparedKey),
         .value = compared_ == 0 ? std::nullopt : std::optional(std::to_string(compared_))});
  }
  for (const ShardKey& key : std::exchange(changed_shards_, {})) {
    const Shard* shard = find(key);
    writes.push_back(
        {.key = encode_shard_state_key(key),
         .value = shard == nullptr ? std::nullopt : std::optional(encode_shard_record(*shard))});
  }
  for (const auto& [key, producer] : std::exchange(changed_producers_, {})) {
    const Shard* shard = find(key);
    const auto session = shard == nullptr ? std::nullopt : shard->producers.find(producer);
    writes.push_back({.key = encode_producer_state_key(key, producer),
                      .value = session.transform(encode_producer_record)});
  }
  consumers_.take_changes(writes);
  tier_.take_changes(writes);
  dropped_.take_changes(writes);
  return writes;
}

void ShardState::for_each(
    const CopyableFunction<void(std::string_view, std::string_view)>& visit) const {
  if (ages_ != RecordAgeTracker()) visit(kAgesKey, ages_.encode());
  if (compared_ != 0) visit(kComparedKey, std::to_string(compared_));
  dropped_.for_each(visit);
  for (const auto& [key, shard] : shards_) {
    visit(encode_shard_state_key(key), encode_shard_record(shard));
    shard.producers.for_each([&](ProducerId producer, const ProducerState& session) {
      visit(encode_producer_state_key(key, producer), encode_producer_record(session));
    });
  }
  consumers_.for_each(visit);
  tier_.for_each(visit);
}

Result<void> ShardState::restore_consumers(ShardKey home, std::string_view key,
                                           std::string_view value) {
  if (!shards_.contains(home)) {
    return fail(Errc::kCorrupt, "the record of a consumer group has no shard record");
  }
  TRY_ASSIGN(added, consumers_.restore(key, value));
  newest_batch_ = std::max(newest_batch_.value_or(WallTime()), added->second.active);
  return {};
}

Result<void> ShardState::restore(std::string_view key, std::string_view value) {
  if (key == kAgesKey) {
    TRY_ASSIGN(ages, RecordAgeTracker::decode(value));
    ages_ = std::move(ages);
    return {};
  }
  if (key == kComparedKey) {
    std::from_chars(value.data(), value.data() + value.size(), compared_);
    if (compared_ != 0 && std::to_string(compared_) == value) return {};
    return fail(Errc::kCorrupt, "the number of a recovery cannot be read");
  }
  if (const auto home = ConsumerTable::home_of(key)) return restore_consumers(*home, key, value);
  if (TierTable::owns_key(key)) return tier_.restore(key, value);
  if (DroppedShards::owns_key(key)) return dropped_.restore(key, value);
  TRY_ASSIGN(parsed, parse_state_key(key));
  const auto found = shards_.find(parsed.shard);
  if (!parsed.producer) {
    if (found != shards_.end()) return fail(Errc::kCorrupt, "duplicate shard record");
    Shard shard;
    shard.producers = ProducerTable(sessions_max_);
    TRY(decode_shard_record(value, shard));
    if (shard.last_append != WallTime()) {
      newest_batch_ = std::max(newest_batch_.value_or(shard.last_append), shard.last_append);
    }
    if (shard.compaction && shard.compaction->finished != WallTime()) {
      newest_batch_ = std::max(newest_batch_.value_or(WallTime()), shard.compaction->finished);
    }
    shards_.emplace(parsed.shard, std::move(shard));
    return {};
  }
  if (found == shards_.end()) {
    return fail(Errc::kCorrupt, "a producer's record has no shard record");
  }
  TRY_ASSIGN(session, decode_producer_record(value));
  return found->second.producers.restore(*parsed.producer, std::move(session));
}

void ShardState::reset() {
  shards_.clear();
  consumers_ = {};
  tier_ = {};
  dropped_ = {};
  ages_ = {};
  ages_changed_ = false;
  compared_ = 0;
  compared_changed_ = false;
  newest_batch_.reset();
  changed_shards_.clear();
  changed_producers_.clear();
}

}  // namespace lignum::server
