#pragma once

// The commands and the replicated state machine of a data group. The records stay in the log; this
// state holds each shard's offsets, retention and producers. Streams and shards are Kafka's topics
// and partitions. A ShardKey in this file identifies one section of a shard
// (net/routing/shard_moves.h).
//
// Moving a shard to another group seals its section, which closes it to appends, and starts a new
// one. The old group applies SealShard, and the new one TakeShard.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/state_machine.h"
#include "server/state/shard/compaction_state.h"
#include "server/state/shard/consumer_table.h"
#include "server/state/shard/dropped_shards.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/record_age_tracker.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/offset_set.h"
#include "storage/node/state_store.h"

namespace lignum::schema {
class BeginCompaction;
class DropShard;
class EndCompaction;
class EraseRecords;
class GrowStream;
class NoteAge;
class OffloadShard;
class PublishBundles;
class SealShard;
class ShardCommand;
class TakeShard;
class TrimShard;
}  // namespace lignum::schema

namespace lignum::server {

// The arguments of OpenShard, which creates a shard in the group, or changes its retention if it
// exists. `start` is the first offset, and `chain` the hash chain before that offset.
struct ShardSettings {
  ShardKey key;
  Offset start;
  Hash128 chain;
  std::int64_t retention_ms = -1;     // -1: forever
  std::int64_t retention_bytes = -1;  // -1: unlimited; of the whole stream
  // Only for a section other than the first: its records are appended after this time.
  WallTime after{};
};

// What shard 0 of a stream that has grown tells its readers (invariant F5).
struct AnnouncedShards {
  // The group of each shard of the stream when it was announced. Empty if the stream has not grown.
  std::vector<GroupId> groups{};
  // The append time of the last announcement.
  WallTime time{};
  friend bool operator==(const AnnouncedShards&, const AnnouncedShards&) = default;
};

// The applied state of one shard, or of one section of a shard that has moved.
struct Shard {
  Offset start;  // first offset kept
  Offset next;   // offset of the next record (the watermark)
  Hash128 chain;
  WallTime last_append{};
  std::int64_t retention_ms = -1;
  std::int64_t retention_bytes = -1;
  // The idempotent producers and their last batches, by which duplicates are detected.
  ProducerTable producers;
  // The first offset of the section, even if that record was deleted. The section's records were
  // appended after the time `after`, and those of older sections before it.
  Offset first{};
  WallTime after{};
  // Append time of the record before `first`; 0 if there is none, or it is unknown.
  WallTime before_first{};
  // The most by which a producer's timestamp has been ahead of its batch's append time, in this
  // section or an older one.
  Duration event_time_lead{};
  // The next section, set once this one is sealed. The successor begins at `next`, unless a forced
  // recovery from a lost quorum has lost the records in between.
  std::optional<net::Section> successor{};
  AnnouncedShards announced{};
  // The offsets of erased records, which readers get as placeholders (invariant E1). The set only
  // grows. It keeps trimmed offsets, because a trim inside a batch retains the whole batch.
  OffsetSet erased{};
  // Set from the first BeginCompaction on. `start` and `erased` then no longer change.
  std::optional<CompactionState> compaction{};
  // Append time of the last record that a trim has deleted from this section; 0 if it is unknown.
  // After a trim among offloaded records, it is only an upper bound.
  WallTime last_trimmed{};
  // The records from `start` up to this offset, if any, are offloaded: only the tier has them. A
  // batch begins here, and the one before has the append time `last_offloaded`.
  Offset local_start{};
  WallTime last_offloaded{};

  // Combines `start`, `local_start`, `compaction` and `next`, so that no caller has to.
  [[nodiscard]] ShardLayout layout() const { return ShardLayout(*this); }
  friend bool operator==(const Shard&, const Shard&) = default;
};

// Returns the offset from which the log must keep a shard. `shard` is null if it was dropped.
[[nodiscard]] inline Offset first_needed(const Shard* shard) {
  return shard == nullptr ? Offset(UINT64_MAX) : shard->layout().log_start();
}

// Returns the offset from which a backup has the shard's own batches. It has the earlier records as
// chunks of the compacted log.
[[nodiscard]] inline Offset backed_up_from(const Shard& shard) {
  return shard.layout().range_of(ShardSource::kCompactedLog).to;
}

// Each encode function returns a command as the payload of a log entry, for the caller to propose.
// OpenShard is described at ShardSettings.
[[nodiscard]] Payload encode_open_shard(const ShardSettings& settings);
// Deletes the shard from this group. `permanent` keeps it from being opened again, and needs
// kPermanentDropsLevel.
[[nodiscard]] Payload encode_drop_shard(ShardKey shard, bool permanent = false);
// Trims the shard, which deletes its records below `start`. `last_trimmed` is the append time of
// the last of them, and needs kTrimTimesLevel. `evicts` spares a shard with offloaded records,
// and needs kTieringLevel.
[[nodiscard]] Payload encode_trim_shard(ShardKey shard, Offset start, WallTime last_trimmed = {},
                                        bool evicts = false);
// These two change the tier, as net/proto/commands.proto describes. They need kTieringLevel.
[[nodiscard]] Payload encode_publish_bundles(const schema::PublishBundles& publication);
[[nodiscard]] Payload encode_offload_shard(ShardKey shard, Offset local_start,
                                           WallTime last_offloaded);
// Erases the shard's records with these offsets, unless that exceeds ShardState::kErasedRangesMax.
[[nodiscard]] Payload encode_erase_records(ShardKey shard, const OffsetSet& offsets);
// Begins a compaction that copies `range` and removes the tombstones below `tombstones_below`.
[[nodiscard]] Payload encode_begin_compaction(ShardKey shard, const CompactedRange& range,
                                              Offset tombstones_below);
// Ends the compaction whose copy begins at this offset of the compacted log.
[[nodiscard]] Payload encode_end_compaction(ShardKey shard, Offset stored_at);
// Seals the section and names `to` as the group that stores the next one.
[[nodiscard]] Payload encode_seal_shard(ShardKey shard, GroupId to);
// Seals the section again, with the successor that the cluster metadata lists. Used after a
// recovery from a lost quorum has lost the original seal.
[[nodiscard]] Payload encode_seal_shard(ShardKey shard, const net::Section& known_successor);
// Opens `shard` where the sealed section `before` ends, with that section's retention and
// producers. `after` is the append time of the seal. The payload has at most 3 MB.
[[nodiscard]] Payload encode_take_shard(ShardKey shard, const Shard& before, WallTime after);
// Announces in a section of shard 0 that its stream has one shard for each of `groups`.
[[nodiscard]] Payload encode_grow_stream(ShardKey shard, std::vector<GroupId> groups);
// Deletes the producers of a sealed section, once the next section has taken them over.
[[nodiscard]] Payload encode_forget_producers(ShardKey shard);
// Sets ShardState::compared() to `recovery`.
[[nodiscard]] Payload encode_compared(std::uint64_t recovery);
// The next three commands update RecordAgeTracker, which measures the age of records for retention
// in confirmed time: the time for which the group has run, by monotonic clocks. `wall_ahead` is the
// wall clock minus confirmed time.
//
// Records that all records up to an append time existed at a confirmed time.
[[nodiscard]] Payload encode_note_age(const AgeNote& note, Duration wall_ahead);
// Records a gap: an outage of unknown length after the records that `note` covers.
[[nodiscard]] Payload encode_note_gap(const AgeNote& note);
// Ends the gap. Its length is the amount by which `wall_ahead` has grown across the outage.
[[nodiscard]] Payload encode_close_gap(Duration wall_ahead);
// Returns the shard that this payload trims, offloads, drops, seals, takes, erases records of,
// announces more shards in, or begins or ends a compaction of. Returns nullopt for other commands.
[[nodiscard]] std::optional<ShardKey> shard_of_command(Bytes payload);

// Returns the error for a dropped shard. It is kUnavailable, because the node's metadata usually
// just lags behind the deletion, and a retry then gets kNotFound.
[[nodiscard]] Error dropped_shard_error(ShardKey stored);

// The state machine of a data group: the applied state of its shards.
//
// Owned by a DataGroup; called on its reactor. A shard exists from its OpenShard entry to its
// DropShard entry in this group's log, regardless of the routing table (invariant G2). Applying a
// batch does not parse its records; it only advances the shard's next offset by the record count.
// If a batch does not start at the shard's next offset, apply() fails with kCorrupt and the replica
// halts (invariant A1).
//
// The state is saved as these key-value pairs (shard_state_codec.h), plus those of the consumer
// groups (consumer_table.h), the tier (tier_table.h) and the dropped shards (dropped_shards.h):
//
//     "ages"                            AgeRecord
//     "compared"                        a decimal number
//     "s" + stream + shard              ShardRecord
//     "s" + stream + shard + producer   ProducerRecord
class ShardState final : public StateMachine {
 public:
  // Limit for the shards of one group. Further OpenShard commands are refused before they are
  // proposed.
  static constexpr std::size_t kShardsMax = 100'000;
  // Limit for the ranges of erased offsets in all shards of one group; each takes 16 bytes. At the
  // limit, the trimmed ranges of each shard are merged. A command that still exceeds it is ignored.
  static constexpr std::size_t kErasedRangesMax = 250'000;

  // `sessions_max` is the number of producers that each shard remembers.
  explicit ShardState(std::size_t sessions_max = ProducerTable::kSessionsMax)
      : sessions_max_(sessions_max) {}

  // The StateMachine interface. apply() applies one committed entry. take_changes() returns the
  // key-value pairs changed since its last call, and for_each() visits all pairs. reset() empties
  // the state, and restore() loads one saved pair.
  Result<void> apply(const Entry& entry) override;
  [[nodiscard]] std::vector<storage::StateWrite> take_changes() override;
  void for_each(const CopyableFunction<void(std::string_view key, std::string_view value)>& visit)
      const override;
  Result<void> restore(std::string_view key, std::string_view value) override;
  void reset() override;

  // Returns null if the shard is not open. The pointer is valid until the next apply().
  [[nodiscard]] const Shard* find(ShardKey key) const;
  [[nodiscard]] const std::map<ShardKey, Shard>& shards() const { return shards_; }
  // An estimate of the memory that the producers and content ids take. Visits every shard.
  [[nodiscard]] std::uint64_t producer_memory_bytes() const;
  // True if the shard is not open, and apply() would not open it: its drop is remembered, or the
  // tier still lists its records.
  [[nodiscard]] bool was_dropped(ShardKey key) const;
  // Returns the kUnavailable error for a request to a shard that is not open.
  [[nodiscard]] Error not_open(ShardKey key) const;
  // Returns the offset of the shard up to which the compaction in progress has copied it, or
  // nullopt if none is in progress.
  [[nodiscard]] std::optional<Offset> compaction_position(ShardKey key) const;
  [[nodiscard]] const RecordAgeTracker& ages() const { return ages_; }
  // Returns the offsets and members of the Kafka consumer groups that this group stores.
  [[nodiscard]] const ConsumerTable& consumers() const { return consumers_; }
  [[nodiscard]] const TierTable& tier() const { return tier_; }
  // Returns why apply() would ignore the publication now: kOtherHistory if it names another tier
  // version, kTooLarge at TierTable::kRangesMax, and kInvalidArgument if it is malformed, leaves
  // out offloaded records, or has records that their shard has yet to get.
  [[nodiscard]] Result<void> check_publish(const schema::PublishBundles& body) const;
  // Returns the highest `local_start` that the open shard `key` can get now; its log's start if
  // none of its local records can be offloaded.
  [[nodiscard]] Offset offloadable_until(ShardKey key) const;
  // Forced recoveries from a lost quorum are numbered, and each may lose a seal. Returns the number
  // of the last recovery after which the group has compared its sections with the cluster metadata
  // to restore such seals.
  [[nodiscard]] std::uint64_t compared() const { return compared_; }
  // Validates a TakeShard from another node. Returns the section that it opens, and the time that
  // its entry's append time must exceed. Fails with kInvalidArgument if apply() would fail.
  [[nodiscard]] Result<std::pair<ShardKey, WallTime>> check_take(Bytes payload) const;
  // Append time of the newest applied batch of any shard, or of a later change to a consumer group
  // or end of a compaction, because consumer groups and tombstones also expire. Returns nullopt if
  // there was none of these.
  [[nodiscard]] std::optional<WallTime> newest_batch() const { return newest_batch_; }

 private:
  Result<void> apply_batch(const Entry& entry);
  Result<void> apply_command(const Entry& entry);
  Result<void> apply_consumers(const schema::ConsumerCommand& command, const EntryHeader& header);
  Result<void> restore_consumers(ShardKey home, std::string_view key, std::string_view value);
  void note_age(const schema::NoteAge& body);
  void open(const schema::ShardCommand& command);
  void drop(const schema::DropShard& body, Index at);
  void trim(const schema::TrimShard& body);
  [[nodiscard]] Result<TierTable> published(const schema::PublishBundles& body, WallTime now) const;
  void offload(const schema::OffloadShard& body);
  Result<void> erase(const schema::EraseRecords& body);
  [[nodiscard]] std::size_t erased_ranges() const;
  void merge_trimmed_erasures();
  void begin_compaction(const schema::BeginCompaction& body);
  void end_compaction(const schema::EndCompaction& body, WallTime now);
  // Adds a chunk of the compacted log `log` to the compaction in progress.
  void count_compacted(ShardKey log, std::uint64_t records);
  void seal(const schema::SealShard& body, WallTime now);
  void grow(const schema::GrowStream& body, WallTime now);
  [[nodiscard]] Result<Shard> taken(const schema::TakeShard& body) const;
  Result<void> take(const schema::TakeShard& body);
  void forget_producers(ShardKey key);
  // Marks the key-value pairs of the shard and its producers as changed.
  void note_changed(ShardKey key, const Shard& shard);

  const std::size_t sessions_max_;
  std::map<ShardKey, Shard> shards_;
  ConsumerTable consumers_;
  TierTable tier_;
  RecordAgeTracker ages_;
  bool ages_changed_ = false;
  std::uint64_t compared_ = 0;
  bool compared_changed_ = false;
  std::optional<WallTime> newest_batch_;
  // Pairs changed since take_changes(); dropped ones are absent from shards_.
  std::set<ShardKey> changed_shards_;
  std::set<std::pair<ShardKey, ProducerId>> changed_producers_;
  DroppedShards dropped_;
};

}  // namespace lignum::server
