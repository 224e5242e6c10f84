#pragma once

// Reads and searches the compacted part of a shard for ShardReader
// (docs/design/0046-compaction.md). That part is stored in chunks, as the entries of a hidden
// shard, the compacted log. Callers see only the batches in the chunks, with their original offsets
// and append times (the times at which the leader accepted them).

#include <memory>
#include <optional>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/requests.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_search.h"
#include "storage/log/read_plan.h"

namespace lignum::server {

// One read of a compacted range. Created on the group's reactor; runs once, on any thread.
class CompactedRead {
 public:
  // `options` has offsets of the shard, and `options.from` lies in `bounds.compacted`.
  CompactedRead(storage::LogReader& log, ShardKey shard, const ShardBounds& bounds,
                const storage::ShardReadOptions& options);

  struct Batches {
    // Each has a record at or after `options.from`, and one of the wanted levels.
    std::vector<Entry> batches;
    // The last batch that was returned or skipped for its levels. If there is neither such a batch
    // nor an error, the records up to `chunks_end` were removed, and the caller continues there.
    std::optional<storage::SearchResult::Last> last;
    Offset chunks_end;
    // Why the read ended early, with offsets of the shard.
    std::optional<storage::ReadError> error;
  };
  // Returns about `options.bytes_max` bytes, and at most kSearchBatchesMax batches.
  [[nodiscard]] Batches read();

  // Like LogReader::search_shards(). A compacted log has no search index, so every batch is
  // examined.
  [[nodiscard]] static storage::SearchPlan search(storage::LogReader& log,
                                                  storage::SearchedShard shard,
                                                  const ShardBounds& bounds,
                                                  const storage::SearchOptions& options);

 private:
  // Returns all batches of the planned chunks, and no `last`.
  [[nodiscard]] Batches unpack();
  [[nodiscard]] Offset in_shard(Offset stored) const;

  ShardKey shard_;
  storage::ShardReadOptions options_;
  // The offsets of the compacted log that correspond to `options_.from` and to the end of the
  // range.
  Offset stored_from_;
  Offset stored_below_;
  std::unique_ptr<storage::ReadPlan> plan_;
};

// The position of a time in a shard: all earlier batches are below `offset`, and all others are
// not.
struct TimePosition {
  Offset offset;
  // The append time of the first of those others, if it is known. If a search by time ends at a
  // removed record, this is only a lower bound, so that it holds on every replica.
  std::optional<WallTime> time = std::nullopt;
};

// Reads one shard, like ShardReader::read().
using ShardRead = CopyableFunction<void(const ReadRequest&, Reply<ReadOutcome>)>;

// Finds the position of `request.at` in `bounds.compacted` by a binary search with `read`, or else
// the time at `request.from`. The log's own index has only the append times of the chunks.
void find_compacted(ShardRead read, const OffsetsRequest& request, const ShardBounds& bounds,
                    Reply<TimePosition> reply);

}  // namespace lignum::server
