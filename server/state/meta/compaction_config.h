#pragma once

// The topic settings that decide when the shards of a compacted stream are compacted
// (docs/concepts/compaction.md). They have Kafka's names and meanings.

#include <cstdint>
#include <optional>

#include "net/routing/routing_table.h"

namespace lignum::server {

struct CompactionConfig {
  // Younger records are not compacted: min.compaction.lag.ms.
  std::int64_t lag_min_ms = 0;
  // A record of this age causes a compaction: max.compaction.lag.ms, but at most a day.
  std::int64_t lag_max_ms = 0;
  // How long a tombstone remains after the values that it deletes: delete.retention.ms.
  std::int64_t tombstone_ms = 0;
  // Otherwise a compaction needs this share of dirty bytes, that is, of bytes that are not
  // compacted yet: min.cleanable.dirty.ratio.
  double dirty_ratio = 0;
  // The dirty records must also have this size (segment.bytes, but at most 16 MiB) or this age
  // (segment.ms), for which Kafka would seal a segment.
  std::uint64_t dirty_bytes_min = 0;
  std::int64_t dirty_ms = 0;

  // The shortest positive age above, which determines how exactly ages must be measured.
  [[nodiscard]] std::int64_t shortest_ms() const;
};

// Returns nullopt if the stream is not compacted.
[[nodiscard]] std::optional<CompactionConfig> compaction_config(const net::StreamRoute& stream);

}  // namespace lignum::server
