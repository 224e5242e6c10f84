#pragma once

// One entry of a group's Raft log: a fixed-size header and a payload. One Raft group stores many
// shards, so the batches of different shards are interleaved in its log.
//
// The header is identical on all replicas: it is replicated and included in the group's hash chain,
// a running hash over all entries that is used to compare logs. The payload of a kBatch entry is a
// Kafka record batch (version 2) with its base offset filled in; it is not parsed between batch
// validation and the reader. The Raft core reads only the payloads of kMembership entries.
// docs/internals/log_format.md describes the on-disk format, and storage/format/frame_codec.h
// implements it. Invariants such as F1 are listed in docs/internals/invariants.md.

#include <cstdint>
#include <optional>

#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum {

// These numbers are stored on disk: never reuse one.
enum class EntryKind : std::uint8_t {
  kNoOp = 1,        // a leader's first entry, or one that only advances append_time (invariant F2)
  kMembership = 2,  // a Raft configuration (raft/membership.h)
  kBatch = 3,       // a record batch of one shard
  kCommand = 4,     // a state machine command (net/proto/commands.proto)
};

struct EntryHeader {
  // Identifies the group, and distinguishes it from an earlier group with the same id.
  GroupIncarnation group;
  Index index;
  Term term;
  EntryKind kind = EntryKind::kNoOp;
  // The shard of a kBatch; zero for other kinds.
  ShardKey shard;
  // First offset and number of records of a kBatch; zero for other kinds.
  Offset base_offset;
  std::uint32_t record_count = 0;
  // Set by the leader from its wall clock; strictly increasing within a group's log (invariant F1).
  WallTime append_time{};
  // Bit n (1 to 24) is set if a record has OpenTelemetry severity number (log level) n, bit 0 if a
  // record has none. Other bits are zero. kLevelMaskAll: not known.
  std::uint32_t level_mask = 0;
  // Smallest and largest event time (the producer's timestamp) of the records. INT64_MIN and
  // INT64_MAX: not known.
  TimeMs event_time_min = 0;
  TimeMs event_time_max = 0;
  // The value of the hash chain at the previous entry; zero for the first entry.
  Hash128 previous_chain;
  std::uint32_t payload_bytes = 0;
  // CRC-32C of the payload.
  std::uint32_t payload_crc = 0;
  // Set if records of this kBatch were erased after it was appended: the length and CRC of the
  // payload that the leader wrote. The hash chain covers them in place of the two fields above.
  // Such a rewritten entry is only read and copied; it is never replicated by Raft or applied (E2).
  struct Original {
    std::uint32_t payload_bytes = 0;
    std::uint32_t payload_crc = 0;
    friend bool operator==(const Original&, const Original&) = default;
  };
  std::optional<Original> original = std::nullopt;

  [[nodiscard]] LogId id() const { return {.term = term, .index = index}; }
  friend bool operator==(const EntryHeader&, const EntryHeader&) = default;
};

struct Entry {
  EntryHeader header;
  Payload payload;
};

inline constexpr std::uint32_t kLevelMaskAll = 0xFFFFFFFFU;

}  // namespace lignum
