#pragma once

// The rule `table` of the simulator, which checks compacted streams
// (docs/design/0046-compaction.md). The table of a shard maps each key to its newest value. A
// tombstone is a record without a value, which deletes its key.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/sim/env/world.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// Knows the record at every offset of one compacted stream, and compares readers with that. The
// rule is violated if:
//
// - a reader gets a record other than the one that was written at its offset;
// - a record is missing, but is neither followed by an old enough record with its key, nor an old
//   enough tombstone;
// - a reader that took less than the retention of tombstones ends with another table than the
//   records that were written give.
class TableChecker {
 public:
  struct Options {
    std::uint32_t shards = 1;
    // min.compaction.lag.ms and delete.retention.ms.
    Duration lag{};
    Duration tombstone_retention{};
    // False if the clocks of the run drift or jump, so that nothing is known about ages.
    bool exact_clocks = true;
  };
  struct Write {
    std::string key;
    std::optional<std::string> value;
    // When the record was first sent.
    MonotonicTime invoked{};
    // Known if the client got its acknowledgement.
    std::optional<WallTime> append_time{};
    // The offset of the next record with this key.
    std::optional<std::size_t> followed_by{};
  };
  // One reader of one shard.
  struct Reader {
    // For messages, such as "a tail".
    std::string_view name;
    ShardNumber shard;
    MonotonicTime began;
    // The first offset that it has not passed.
    Offset next{};
    // True if it asks only for records with a value.
    bool skips_tombstones = false;
    std::map<std::string, std::string> table{};
  };
  struct Seen {
    Offset offset;
    std::optional<Bytes> key;
    std::optional<Bytes> value;
    WallTime append_time{};
  };

  // `world` must outlive the checker.
  TableChecker(World& world, const Options& options);

  // Adds the record that the shard's next offset will have, before it is sent.
  void add(ShardNumber shard, Write write);
  // The records with the offsets [from, to) are committed.
  void acknowledge(ShardNumber shard, Offset from, Offset to, std::optional<WallTime> append_time);
  [[nodiscard]] const std::vector<Write>& writes(ShardNumber shard) const;
  // The first offset that is not known to be committed.
  [[nodiscard]] Offset acknowledged(ShardNumber shard) const;

  // The reader got a record.
  void see(Reader& reader, const Seen& record);
  // The reader was told that no further record precedes `end`.
  void pass(Reader& reader, Offset end);
  // The reader, which began at offset 0, has passed everything that was compacted.
  void check_table(const Reader& reader);

 private:
  struct Shard {
    std::vector<Write> writes;
    std::map<std::string, std::size_t> newest;
    Offset acknowledged;
  };

  // Returns why compaction must not have removed the record, or nothing if it may have.
  [[nodiscard]] std::optional<std::string_view> why_needed(const Shard& shard,
                                                           const Write& write) const;
  void violate(const Reader& reader, const std::string& what);

  World& world_;
  const Options options_;
  std::vector<Shard> shards_;
};

}  // namespace lignum::jepsen
