#pragma once

// Answers two questions for a data group: where is a record of a shard, and may this replica serve
// it? Take offset 5,000:
//
//     const auto shard = store.open(key);   // fails if this replica may not serve the shard
//     if (shard && shard->state().start <= Offset(5000) && Offset(5000) < shard->state().next)
//       shard->layout().source_of(Offset(5000));   // kTier, kCompactedLog or kLog
//
//             start                      log_start                next
//     deleted   |  tier, or compacted log   |   the group's log     |   uncommitted
//
// Any replica, leader or follower, may serve the offsets [start, next) of a shard that open()
// accepts, because both bounds come from applied entries (invariant C3). Its answer may be stale,
// but it is never wrong. An offset above `next` may exist on another replica, so only a confirmed
// leader reports it as out of range. Erased records keep their offsets, and are served as
// placeholders. Compaction changes records that were already readable, so ShardReader, which
// fetches the records, has one more rule: a replica serves a compacted stream only if it was up to
// date a second ago.
//
// A shard that has moved consists of sections, one in each group that has stored it
// (net/routing/shard_moves.h). The services find the section of an offset first. A key here names
// one section, and the offsets below its `start` may belong to an older one.

#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <optional>
#include <string>
#include <variant>

#include "net/peer/peer_message.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/read/compacted_log_reader.h"
#include "server/group/data/read/tier_reader.h"
#include "server/group/footer_loader.h"
#include "server/group/node_resources.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

class ShardStore;

// Returns the range of offsets that `shard` holds.
[[nodiscard]] ShardBounds bounds_of(const Shard& shard);

// A shard that this replica may serve, with the lookups between its offsets and append times. The
// log alone would take its first local record for the shard's first one, and retention would then
// delete all offloaded ones (invariant E13). tests/tidy therefore lists the files that may ask it.
//
// A view is valid until the current task of the reactor ends: open it again after every wait. No
// lookup waits. One that needs the footer of a sealed segment fails with NeedsFooter, and the
// caller repeats it after FooterLoader has added that footer to `footers`.
class ShardView {
 public:
  [[nodiscard]] ShardKey key() const { return key_; }
  [[nodiscard]] const Shard& state() const { return *shard_; }
  [[nodiscard]] ShardLayout layout() const { return shard_->layout(); }

  // Returns the offset of the first retained record that was appended after `time`, or `next` if
  // there is none. The result is never too high, so it is safe to trim up to it. It may be too low
  // if a footer is unreadable, and among offloaded records. There, repeated calls catch up within
  // 1% of the age of `time`, or an hour if that is less. Compacted records do not count.
  [[nodiscard]] storage::Lookup<Offset> first_after(WallTime time,
                                                    storage::FooterSet& footers) const;
  // Returns the append time of a record, or nullopt if it is unknown. Of the offloaded records, it
  // knows the last one of each sublist and of the shard, and usually those on both sides of the
  // result of first_after().
  [[nodiscard]] storage::Lookup<std::optional<WallTime>> append_time_at(
      Offset offset, storage::FooterSet& footers) const;
  // Returns false if the record before `from` was not appended at `after`, which means that the log
  // was rolled back since the reader saw it. An offloaded record may pass unseen.
  [[nodiscard]] storage::Lookup<bool> continues(Offset from, WallTime after,
                                                storage::FooterSet& footers) const;

  struct Remainder {
    // The first offset that remains.
    Offset start;
    net::ShardSize size;
  };
  // Measures the shard as if the records that were appended up to `cut` were deleted; 0 deletes
  // none. `retained` is as for measure_shard().
  [[nodiscard]] storage::Lookup<Remainder> measure_after(WallTime cut, std::uint64_t retained,
                                                         storage::FooterSet& footers) const;

 private:
  friend class ShardStore;
  ShardView(ShardStore& store, ShardKey key, const Shard& shard)
      : store_(&store), key_(key), shard_(&shard) {}

  // These return an inexact result if they leave `footers` incomplete.
  [[nodiscard]] std::optional<Offset> find_time(WallTime time, storage::FooterSet& footers) const;
  [[nodiscard]] std::optional<Offset> find_time_in_log(WallTime time,
                                                       storage::FooterSet& footers) const;
  [[nodiscard]] std::optional<WallTime> time_at(Offset offset, storage::FooterSet& footers) const;

  ShardStore* store_;
  ShardKey key_;
  const Shard* shard_;
};

// Owned by a DataGroup; called on its reactor. Only find() waits for the tier, so an outage of the
// object store cannot hold up the retention or the bulk requests of other shards.
class ShardStore {
 public:
  // The references must outlive the store.
  struct Deps {
    Replica& replica;
    Env& env;
    const ShardState& state;
    const Router& router;
    const NodeResources& resources;
    // Reads compacted records, whose append times are in no index.
    ShardRead read;
  };
  explicit ShardStore(Deps deps);

  // Fails with kUnavailable if this replica must not serve the shard: it has yet to open it, it has
  // dropped it, or its log has both deleted and new records at the same offsets, because the shard
  // was reopened after a rollback (docs/design/0010-ids-after-a-rollback.md).
  [[nodiscard]] std::expected<ShardView, Refusal> open(ShardKey key);
  // Returns nullopt if open() fails.
  [[nodiscard]] std::optional<ShardBounds> bounds(ShardKey key);
  // Returns a shard's offset range, size and other statistics. Fails like open(), but with
  // kNotFound if the shard was dropped, even if it was then reopened.
  [[nodiscard]] std::expected<ShardStatusOutcome, Refusal> status(ShardKey key);
  // True if the leader must not open the section, because the group has dropped it (invariant G2).
  [[nodiscard]] bool stays_closed(ShardKey key) const;
  // True if the log has a batch under this key, even a deleted or uncommitted one, that was
  // appended at or after `time`.
  [[nodiscard]] bool has_batches_since(ShardKey key, WallTime time) const;

  // Replies with the shard's bounds, and with the record that the request selects. Uses the applied
  // state as it is, regardless of `request.linearizable`. Fails like open(), FooterLoader,
  // TierReader or ShardReader::read(), or refers to the leader if this replica may lack the record.
  void find(const OffsetsRequest& request, Reply<OffsetsOutcome> reply,
            storage::FooterSet footers = {});
  struct Many {
    std::size_t count = 0;
    // Returns the request with this index, or nullopt to skip it. It is called again after a wait.
    CopyableFunction<std::optional<OffsetsRequest>(std::size_t index)> request;
    // Receives what find() would reply, in the same task.
    CopyableFunction<void(std::size_t index, const OffsetsOutcome&)> found;
    std::string account;
  };
  // Like find() for one shard after the other, but waits only for footers. It skips a shard that
  // would fail, or need a read. Calls `done` as FooterLoader::for_each() does.
  void find_many(Many requests, WorkDone done);

  [[nodiscard]] const ShardState& state() const { return deps_.state; }
  [[nodiscard]] const FooterLoader& footer_loader() const { return footer_loader_; }
  [[nodiscard]] TierReader& tier() { return tier_; }
  [[nodiscard]] const TierReader& tier() const { return tier_; }

  // Called when a command for the shard has been applied.
  void on_command(ShardKey key);
  // Fails the operations that wait for the tier. No request may begin to wait afterwards.
  void stop();
  [[nodiscard]] bool stopped() const { return stopped_; }

 private:
  friend class ShardView;

  // The last lookup by time among the offloaded records of a shard.
  struct TierLookup {
    // All retained records below `found` were appended before `at`.
    WallTime at{};
    TierReader::Position found{};
    // When the last attempt began, unless there was none.
    MonotonicTime started = MonotonicTime::min();
    bool succeeded = false;
  };
  // The request selects a record that only a read of the tier or the compacted log can find.
  struct NeedsRead {
    ShardView shard;
    ShardSource source;
  };
  using Attempt = std::variant<OffsetsOutcome, Refusal, storage::NeedsFooter, NeedsRead>;

  // Answers from memory, or says what the lookup must wait for.
  [[nodiscard]] Attempt try_find(const OffsetsRequest& request, storage::FooterSet& footers);
  // Returns the parts of the outcome that do not depend on the selected record. The splits begin
  // at `from`.
  [[nodiscard]] OffsetsOutcome describe(const ShardView& shard, const OffsetsRequest& request,
                                        std::optional<Offset> from) const;
  // A lookup by time is exact, or fails as TierReader does. A lookup by offset never fails: if the
  // object store does not supply the record's time promptly, a later time takes its place, so that
  // a consumer's lag is a lower bound.
  void find_offloaded(const Shard& shard, const OffsetsRequest& request,
                      Reply<TierReader::Position> reply);
  // Repeats the lookup for `time` if its result could differ, and the last one is old enough.
  void refresh(const ShardView& shard, WallTime time);
  // The estimated size of a shard's local records, including those in its compacted log.
  [[nodiscard]] std::uint64_t local_bytes(ShardKey key, const Shard& shard) const;

  const Deps deps_;
  FooterLoader footer_loader_{deps_.replica, deps_.env};
  TierReader tier_;
  std::map<ShardKey, TierLookup> tier_lookups_;
  bool stopped_ = false;
};

}  // namespace lignum::server
