#pragma once

// Encodes the values that simulated clients write, and keeps a registry of all appended records.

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

// Client u32, sequence u64 (little-endian).
inline constexpr std::size_t kValueBytesMin = 12;

// Returns `bytes` bytes, but at least kValueBytesMin.
[[nodiscard]] std::vector<std::byte> record_bytes(Value value, std::size_t bytes);
// Returns Value::unreadable() for bytes that record_bytes() did not make.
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

  // True if key, level and fields are the ones that were appended with this value.
  [[nodiscard]] bool matches(Value value, const ReadRecord& record) const;
  // The ends of the acknowledged records.
  [[nodiscard]] const std::map<ShardKey, Offset>& ends() const { return ends_; }
  // Returns the append time of a random record, plus or minus a microsecond. Empty before the first
  // acknowledgement.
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
