#pragma once

// The only place that proposes trims, which delete the records of a shard below an offset. Each
// trim has a cause (invariant E8), under which it is counted and reported once it is applied.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/retention/offload_lease.h"
#include "server/group/metadata_cache.h"
#include "server/group/node_resources.h"
#include "server/group/trim_cause.h"
#include "server/state/shard/retention.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server {

// The error for a trim or an erasure of a compacted shard. The node that took the request may not
// know yet that the stream is compacted.
[[nodiscard]] inline Error deleted_only_by_compaction() {
  return {Errc::kInvalidArgument, "the shard is compacted, so only compaction deletes its records"};
}

// Fails with kOffsetOutOfRange if a client's trim would end beyond the shard.
[[nodiscard]] Result<void> check_trim_offset(const Shard& shard, Offset before);

// Proposes the trims of a data group, and tells the operator what they have deleted.
//
// The first deletion of each cause is logged at the next tick. Retention and eviction delete small
// amounts continuously, so later ones are summarized in at most kShardsMax + 1 lines per cause and
// hour. The command does not contain the cause, so only the proposing node reports a trim, and the
// report is lost if that node crashes first.
//
// Owned by a DataGroup; called on its reactor.
class Trimmer {
 public:
  // Number of shards that get a line of their own in a summary. One more line covers the rest.
  static constexpr std::size_t kShardsMax = 8;
  static constexpr Duration kReportInterval = kHour;

  // The references must outlive the trimmer.
  struct Deps {
    GroupId group;
    Env& env;
    const MetadataCache& metadata;
    NodeResources& resources;
    const ShardState& state;
    OffloadLease& lease;
    // Proposes a command that frees space.
    CopyableFunction<Result<LogId>(Payload)> propose;
    // Returns the name of a stream.
    CopyableFunction<std::string(StreamId)> name_of;
  };
  explicit Trimmer(Deps deps);

  // Proposes to delete the records below `start` from a section that is open in this group. Fails
  // like Deps::propose, or with kInvalidArgument for an eviction of offloaded records.
  // `last_trimmed` is the append time of the last of them, if it is known.
  [[nodiscard]] Result<LogId> trim(ShardKey key, Offset start, TrimCause cause,
                                   std::optional<WallTime> last_trimmed = std::nullopt);
  // Returns true if the group has the lease, and otherwise asks for it.
  [[nodiscard]] bool may_offload() const { return deps_.lease.acquire(); }
  // Proposes to offload records. That deletes none, so it has no cause and is not reported.
  // Fails with kUnavailable without the lease (invariant E14).
  [[nodiscard]] Result<LogId> offload(ShardKey key, const OffloadPoint& point) const;
  // Call this after every applied entry.
  void on_applied(LogId id);
  // Writes the reports that are due.
  void on_tick(const Now& now);
  // Reports everything that was not reported yet.
  void flush();
  // Reports that due trims are waiting for the cluster metadata (invariant E9).
  void warn_retention_paused() const;

 private:
  struct Proposal {
    LogId id;
    ShardKey key;
    // The start of the section before the trim. It is kept current only for the first proposal.
    Offset from;
    TrimCause cause;
  };
  // What one cause has deleted from a shard. Other causes may have deleted parts of [from, to).
  struct Deletion {
    std::string shard_name{};
    Offset from{};
    Offset to{};
    std::uint64_t records = 0;
    // That of the latest trim.
    std::string evidence{};
  };
  struct Summary {
    std::map<ShardKey, Deletion> shards;
    // The total of the shards beyond kShardsMax.
    Deletion others;
    MonotonicTime due;
  };

  void record(const Proposal& applied, Offset to);
  void report(TrimCause::Kind kind, Summary& summary) const;

  const Deps deps_;
  std::map<Index, Proposal> proposals_;
  std::map<TrimCause::Kind, Summary> summaries_;
};

}  // namespace lignum::server
