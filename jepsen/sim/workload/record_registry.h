#pragma once

// Encodes the values that simulated clients write, and keeps a registry of all appended records. A
// Value is a pair of client number and sequence number that identifies a record within a run.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "jepsen/check/history.h"
#include "net/client/client.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// A record's payload starts with its Value: the client as u32, then the sequence number as u64,
// both little-endian.
inline constexpr std::size_t kValueBytesMin = 12;

// Returns a payload that encodes `value`. Its size is `bytes`, but at least kValueBytesMin.
[[nodiscard]] std::vector<std::byte> record_bytes(Value value, std::size_t bytes);
// Decodes a payload. Returns Value::unreadable() for bytes that record_bytes() did not make.
[[nodiscard]] Value value_of(Bytes bytes);

// The records that the users of a run have appended, and those that were acknowledged. What readers
// get is compared with them.
//
// Owned by a Workload; one thread.
class RecordRegistry {
 public:
  // Remembers a record before it is appended.
  void note(Value value, const Record& record);
  // Remembers the acknowledgement of `count` records.
  void note(const AppendAck& ack, std::uint32_t count);

  // True if the record's key, severity level and fields are the ones that were appended with this
  // value.
  [[nodiscard]] bool matches(Value value, const ReadRecord& record) const;
  // For each shard, the offset after its last acknowledged record.
  [[nodiscard]] const std::map<ShardKey, Offset>& ends() const { return ends_; }
  // Returns the append time (the leader-assigned timestamp) of a random record, plus or minus a
  // microsecond. Empty before the first acknowledgement.
  [[nodiscard]] std::optional<WallTime> draw_time(Random& random) const;

 private:
  static constexpr std::size_t kTimesMax = 4096;

  // By value: a hash of the rest of the record.
  std::map<Value, std::uint64_t> metadata_hashes_;
  std::map<ShardKey, Offset> ends_;
  // The newest append times, unordered.
  std::vector<WallTime> times_;
  std::size_t next_time_ = 0;
};

}  // namespace lignum::jepsen
