#pragma once

// The request and reply types that the services (the request handlers) exchange with a Raft group.
//
// A group's closed time is the append time (the leader's timestamp) of its last applied entry; all
// later entries have later times. A shard's hash chain is a running hash over its batches, used to
// compare logs.

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/routing/shard_moves.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/tier_usage.h"
#include "server/state/shard/compaction_state.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/shard_layout.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_batch.h"
#include "storage/log/log_reader.h"

namespace lignum::server {

class SearchJob;

// The records a shard holds: [start, next).
struct ShardBounds {
  Offset start;
  Offset next;  // the watermark: first offset not yet committed
  // Append time of the record before `next`, if there ever was one.
  std::optional<WallTime> last_append = std::nullopt;
  // Append time of the record before `start`. Set only if that record is the last one of the
  // previous section and its time was passed on when the shard moved.
  std::optional<WallTime> before_start = std::nullopt;
  // The next section of the shard. Set if the bounds belong to a sealed section.
  std::optional<net::Section> successor = std::nullopt;
  // In shard 0 of a stream that has grown: the stream's number of shards. Otherwise 0.
  std::uint32_t stream_shards = 0;
  // The most by which a record's event time (the producer's timestamp) has been ahead of its append
  // time in this shard.
  Duration event_time_lead{};
  // The offsets of erased records.
  OffsetSet erased{};
  // The records that are read from the shard's compacted log. Set once a compaction has begun.
  std::optional<CompactedRange> compacted = std::nullopt;
  // Append time of the record before `start`; 0 if there is none, or it is unknown.
  WallTime last_trimmed{};
  ShardLayout layout{};

  // Returns the closed time of the shard, given that of its group. For a sealed section it is at
  // most the time at which the next section begins.
  [[nodiscard]] WallTime closed_time(WallTime of_group) const {
    return successor ? std::min(of_group, successor->after) : of_group;
  }
};

// An error, with the shard's bounds or the leader if they help the caller to continue.
struct Refusal {
  Error error;
  std::optional<ShardBounds> bounds = std::nullopt;
  // For kNotLeader: the node to contact instead, if known.
  std::optional<NodeId> leader = std::nullopt;
  // If a read begins at records that cannot be read: the first offset after them.
  std::optional<Offset> readable_from = std::nullopt;
  // For kUnavailable: offloaded records have not arrived in time, but nothing has failed yet.
  bool awaits_store = false;
  // For kUnavailable: the store works, but an object is missing, corrupt, archived, or encrypted
  // with a key that this node lacks.
  bool bad_object = false;
};

[[nodiscard]] inline std::unexpected<Refusal> refuse(Error error) {
  return std::unexpected<Refusal>(Refusal{.error = std::move(error)});
}
[[nodiscard]] inline std::unexpected<Refusal> refuse(Errc code, std::string message) {
  return refuse(Error(code, std::move(message)));
}

// The reply to a request that succeeded and returns no data.
struct Done {};

// The callback that receives the result of a request. The group calls it exactly once, on the
// group's reactor, possibly before the method that was given the callback returns.
template <class T>
using Reply = MoveOnlyFunction<void(std::expected<T, Refusal>)>;

struct AppendRequest {
  ShardKey shard;
  // One Kafka record batch (format v2). Its bytes must not be shared, because the group fills in
  // its base offset.
  Payload batch;
  // The result of batch validation.
  BatchSummary summary;
  // If set, the append fails with kOffsetMismatch unless this is the shard's next offset.
  std::optional<Offset> expected_offset;
  // The batch gets a later append time than this.
  WallTime after{};
  MonotonicTime deadline{};
  // How the producer continues after the shard has evicted the producer's sequence numbers: with a
  // new producer ID or, as Kafka clients do, with a new epoch.
  EvictionRecovery eviction_recovery = EvictionRecovery::kNewId;
  // For a shard that has moved: the records below this offset are known to be deleted. A batch that
  // is deduplicated by its content may be appended again if its first copy lies below this offset.
  Offset retained_from{};
  // Set for clients without sequence numbers, whose batches would be reordered if one were refused
  // and retried. Instead of failing, the append then waits while its shard is being opened or
  // sealed or the leader changes, and follows a moved shard to its next group on this node.
  bool keeps_order = false;
  // Once the caller sets this flag, the append is dropped if it is still queued. May be null.
  std::shared_ptr<const std::atomic<bool>> abandoned = {};
  // The authenticated user or the client that sent the append. Queued appends are served fairly
  // across accounts. The appends of one account keep their order.
  std::string account{};
  // The append waits until this time, because its user has exceeded the write quota.
  // These times never decrease for one user, so the order of its appends is preserved.
  MonotonicTime not_before{};
};

struct AppendOutcome {
  Offset base_offset;
  WallTime append_time{};
  // The shard's hash chain after the batch.
  Hash128 shard_chain;
  // True if the batch was already in the log, so the outcome is that of the first append.
  bool duplicate = false;
  // The first offset that the shard keeps. It is nullopt if that offset may lie in an older
  // section.
  std::optional<Offset> start = std::nullopt;
};

struct ReadRequest {
  ShardKey shard;
  Offset from;
  // Append time of the record before `from`, if the reader knows it. The group compares it with its
  // own record, to detect that the shard's history differs from what the reader has seen.
  std::optional<WallTime> after = std::nullopt;
  // The size limit for the batches of the reply.
  std::size_t bytes_max = 0;
  // If no committed record exists at `from` yet, the read waits for one until this time. A time in
  // the past means no waiting.
  MonotonicTime deadline{};
  // One bit per log severity. Batches without a record of these severities are skipped.
  std::uint32_t level_mask = kLevelMaskAll;
  // A search that selects the batches to return. Null for a plain read.
  std::shared_ptr<SearchJob> search = {};
  // A search ends before the first batch that begins at or after this offset.
  std::optional<Offset> stop = std::nullopt;
  // A count ignores the records from this offset on.
  Offset ignored_from{UINT64_MAX};
  // If set, a waiting read also ends, even without records, once the group's closed time has
  // reached this time.
  std::optional<WallTime> close;
  // If not 0, a waiting read also ends once ShardBounds::stream_shards is larger than this.
  std::uint32_t known_shards = 0;
  // If true, the reply reflects every append that was acknowledged before the request, on any node.
  // The read fails with kTimeout if a majority has not confirmed the leader by `confirm_by`.
  bool linearizable = false;
  MonotonicTime confirm_by{};
  // If true, the reply carries no batches. Its bounds show whether there are records to read.
  bool bounds_only = false;
  // The caller sets this flag to end the wait early: within about a second, or immediately if it
  // also calls DataGroup::wake_reads(). May be null.
  std::shared_ptr<const std::atomic<bool>> canceled = {};
  // The request's memory reservation. It is grown for the batches of the reply, on the group's
  // reactor. If memory is short, the reply has fewer batches, or the read fails with kOverloaded.
  // May be null.
  std::shared_ptr<net::Grant> memory = {};
  // The name of the account whose share of the waiting reads and of the read threads is used.
  std::string account{};
  // Once the caller sets this flag, the read fails if it is still queued for a read thread. May be
  // null.
  std::shared_ptr<const std::atomic<bool>> abandoned = {};
  // A read of offloaded records waits for the store at most until this time.
  MonotonicTime store_deadline = MonotonicTime::max();
};

struct ReadOutcome {
  std::vector<Entry> batches;
  // The values for ReadRequest::from and ReadRequest::after that continue this read.
  Offset next;
  std::optional<WallTime> next_after;
  ShardBounds bounds;
  WallTime closed_time{};
  // From a search of offloaded records: a lower bound for the append time of the record at `next`.
  std::optional<WallTime> next_time = std::nullopt;
};

// One job of a search, for distinct shards of a group. It does not wait for records.
struct SearchRequest {
  struct Part {
    // The group lowers `below` to the watermark, and sets `erased`.
    storage::SearchedShard shard;
    // As in ReadRequest.
    std::optional<WallTime> after = std::nullopt;
  };
  std::shared_ptr<SearchJob> job;
  std::vector<Part> parts = {};
  storage::SearchOptions options = {};
  // As in ReadRequest.
  std::shared_ptr<net::Grant> memory = {};
  std::string account{};
};

// One element for each part. If the job has postponed it, ReadOutcome::next is the offset at which
// it began. It is nullopt if the part cannot be searched; a plain read then tells why. The job has
// counted nothing of either kind.
using SearchOutcome = std::vector<std::optional<ReadOutcome>>;

// Asks for the bounds of a shard and, optionally, for one offset in it.
struct OffsetsRequest {
  ShardKey shard;
  // Finds the first retained record that was appended at or after this time.
  std::optional<WallTime> at;
  // If true, the reply reflects every append that was acknowledged before the request. The request
  // fails with kTimeout if a majority has not confirmed the leader by `confirm_by`.
  bool linearizable = false;
  MonotonicTime confirm_by{};
  // Alternative to `at`: find the first retained record at or after this offset.
  std::optional<Offset> from = std::nullopt;
  // If true, the reply includes the size of the shard (OffsetsOutcome::bytes).
  bool with_bytes = false;
  // If true, the reply includes OffsetsOutcome::splits.
  bool with_splits = false;
  // As in ReadRequest.
  std::string account{};
};

// An offset at which a batch begins, so that one search can end there and another one begin.
struct SearchSplit {
  Offset offset;
  // The value for ReadRequest::after.
  WallTime after{};
};

struct OffsetsOutcome {
  ShardBounds bounds;
  // The offset that `at` or `from` selects, or nullopt if there is no such record.
  std::optional<Offset> offset;
  WallTime closed_time{};
  // Append time of the record at `offset`, if known.
  std::optional<WallTime> offset_time = std::nullopt;
  // The size of the shard. 0 if it was not requested or is currently unknown.
  std::uint64_t bytes = 0;
  // Divide the records from `offset`, or from the start, into ranges of similar size. Ascending.
  std::vector<SearchSplit> splits = {};
  // Set along with `bytes` if the shard is tiered. `bytes` has only its local records.
  std::optional<TierUsage> tier = std::nullopt;
};

// The reply to a trim: `start` is the first offset that the shard now keeps.
struct TrimOutcome {
  Offset start;
};

// Asks to replace records by placeholders (docs/design/0039-erasing.md).
struct EraseRequest {
  ShardKey shard;
  // Not empty.
  OffsetSet offsets;
  // The append time of the last of these records, if the client has read it from this section.
  std::optional<WallTime> last_append = std::nullopt;
  MonotonicTime deadline{};
  // The sender's account. If it is a user's name, that user's share of the erased ranges applies.
  std::string account{};
  // The request's memory reservation, which pays for each batch while it is checked. May be null.
  std::shared_ptr<net::Grant> memory = {};
};

// The state of one shard. `last_append` is the append time of its last batch, and `chain` is its
// hash chain after that batch.
struct ShardStatusOutcome {
  ShardBounds bounds;
  std::uint64_t bytes = 0;  // also 0 if the size is currently unknown
  WallTime last_append{};
  Hash128 chain;
  // The number of producers whose sequence state the shard keeps.
  std::uint32_t producers = 0;
  // Only with `bounds.compacted`: the part of `bytes` that is not compacted, and when the last
  // compaction ended (0: none has).
  std::uint64_t dirty_bytes = 0;
  WallTime compaction_finished{};
  // The offsets that the compaction in progress has yet to copy.
  std::optional<OffsetRange> compacting = std::nullopt;
  // As in OffsetsOutcome.
  std::optional<TierUsage> tier = std::nullopt;
};

}  // namespace lignum::server
