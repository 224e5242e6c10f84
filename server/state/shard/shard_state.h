#pragma once

// The commands and the replicated state machine of a data group, a Raft group that stores shards of
// many streams. The records stay in the log; this state holds each shard's offsets, retention and
// producers.
//
// A section is the contiguous offset range of a shard that one Raft group stores; moving the shard
// to another group seals the section and starts a new one. The old group applies SealShard, and the
// new one TakeShard. An append time is the time at which the leader accepted an entry. A shard's
// hash chain is a running hash over its batches.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/routing/sections.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/state_machine.h"
#include "server/state/shard/append_ages.h"
#include "server/state/shard/consumer_table.h"
#include "server/state/shard/producer_table.h"
#include "storage/node/state_store.h"

namespace lignum::schema {
class NoteAge;
class SealShard;
class ShardCommand;
class TakeShard;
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

// The applied state of one shard, or of one section of a shard that has moved.
struct Shard {
  Offset start;  // first offset kept
  Offset next;   // offset of the next record (the watermark)
  Hash128 chain;
  WallTime last_append{};
  std::int64_t retention_ms = -1;
  std::int64_t retention_bytes = -1;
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
  // Set once this section is sealed. The successor begins at `next`, unless a forced recovery from
  // a lost quorum has lost the records in between.
  std::optional<net::Section> successor{};
  friend bool operator==(const Shard&, const Shard&) = default;
};

// Payloads of kCommand entries.
[[nodiscard]] Payload encode_open_shard(const ShardSettings& settings);
[[nodiscard]] Payload encode_drop_shard(ShardKey shard);
[[nodiscard]] Payload encode_trim_shard(ShardKey shard, Offset start);
[[nodiscard]] Payload encode_seal_shard(ShardKey shard, GroupId to);
[[nodiscard]] Payload encode_seal_shard(ShardKey shard, const net::Section& known_successor);
// Opens `shard` where the sealed section `before` ends, with that section's retention and
// producers. `after` is the append time of the seal. The payload has at most 3 MB.
[[nodiscard]] Payload encode_take_shard(ShardKey shard, const Shard& before, WallTime after);
// Deletes the producers of a sealed section, once the next section has taken them over.
[[nodiscard]] Payload encode_forget_producers(ShardKey shard);
// Sets ShardState::compared().
[[nodiscard]] Payload encode_compared(std::uint64_t recovery);
// These update AppendAges, which tracks the age of records for retention. They record, in this
// order: how old the records so far are, that the group had an outage, and how long the outage was.
[[nodiscard]] Payload encode_note_age(const AgeNote& note, Duration wall_ahead);
[[nodiscard]] Payload encode_note_gap(const AgeNote& note);
[[nodiscard]] Payload encode_close_gap(Duration wall_ahead);
// The lowest command version (net::kCommandVersion) of a replica that understands the command.
[[nodiscard]] std::uint32_t version_of_shard_command(Bytes payload);
// Returns the shard that this payload trims, drops, seals or takes. Empty for other commands.
[[nodiscard]] std::optional<ShardKey> shard_of_command(Bytes payload);

// The state machine of a data group: the applied state of its shards.
//
// Owned by a DataGroup; called on its reactor (event-loop thread). A shard exists from its
// OpenShard entry to its DropShard entry in this group's log, regardless of the routing table
// (invariant G2). Applying a batch does not parse its records; it only advances the shard's next
// offset by the record count. If a batch does not start at the shard's next offset, apply() fails
// with kCorrupt and the replica halts (invariant A1).
//
// Key-value pairs (server/base/state_machine.h): "ages" -> AgeRecord, "compared" -> decimal number,
// "s" stream shard -> ShardRecord, "s" stream shard producer -> ProducerRecord
// (shard_state_codec.h), and those of consumer_table.h.
class ShardState final : public StateMachine {
 public:
  // Limit for the shards of one group. Further OpenShard commands are refused before they are
  // proposed.
  static constexpr std::size_t kShardsMax = 100'000;

  // `sessions_max` is the number of producers that each shard remembers.
  explicit ShardState(std::size_t sessions_max = ProducerTable::kSessionsMax)
      : sessions_max_(sessions_max) {}

  Result<void> apply(const Entry& entry) override;
  [[nodiscard]] std::vector<storage::StateWrite> take_changes() override;
  void for_each(const std::function<void(std::string_view key, std::string_view value)>& visit)
      const override;
  Result<void> restore(std::string_view key, std::string_view value) override;
  void reset() override;

  // Returns null if the shard is not open. The pointer is valid until the next apply().
  [[nodiscard]] const Shard* find(ShardKey key) const;
  [[nodiscard]] const std::map<ShardKey, Shard>& shards() const { return shards_; }
  [[nodiscard]] const AppendAges& ages() const { return ages_; }
  [[nodiscard]] const ConsumerTable& consumers() const { return consumers_; }
  // The number of the last lost-quorum recovery after which the group has compared its sections
  // with the cluster metadata.
  [[nodiscard]] std::uint64_t compared() const { return compared_; }
  // Validates a TakeShard from another node. Returns the section that it opens, and the time that
  // its entry's append time must exceed. Fails with kInvalidArgument if apply() would fail.
  [[nodiscard]] Result<std::pair<ShardKey, WallTime>> check_take(Bytes payload) const;
  // Append time of the newest applied batch of any shard, or of a later change to a consumer group,
  // because those also expire. Empty if there was none.
  [[nodiscard]] std::optional<WallTime> newest_batch() const { return newest_batch_; }

 private:
  Result<void> apply_batch(const Entry& entry);
  Result<void> apply_command(const Entry& entry);
  Result<void> apply_consumers(const schema::ConsumerCommand& command, const EntryHeader& header);
  Result<void> restore_consumers(ShardKey home, std::string_view key, std::string_view value);
  void note_age(const schema::NoteAge& body);
  void open(const schema::ShardCommand& command);
  void drop(ShardKey key);
  void seal(const schema::SealShard& body, WallTime now);
  [[nodiscard]] Result<Shard> taken(const schema::TakeShard& body) const;
  Result<void> take(const schema::TakeShard& body);
  void forget_producers(ShardKey key);
  // Marks the key-value pairs of the shard and its producers as changed.
  void note_changed(ShardKey key, const Shard& shard);

  const std::size_t sessions_max_;
  std::map<ShardKey, Shard> shards_;
  ConsumerTable consumers_;
  AppendAges ages_;
  bool ages_changed_ = false;
  std::uint64_t compared_ = 0;
  bool compared_changed_ = false;
  std::optional<WallTime> newest_batch_;
  // Pairs changed since take_changes(); dropped ones are absent from shards_.
  std::set<ShardKey> changed_shards_;
  std::set<std::pair<ShardKey, ProducerId>> changed_producers_;
};

}  // namespace lignum::server
