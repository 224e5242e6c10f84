#pragma once

// Notifies readers of many shards which shards of a group have changed, so that they need no long
// poll per shard (docs/design/0029-many-streams.md).
//
// A group's closed time is the append time (the leader's timestamp) of its last applied entry; all
// later entries have later times. A watch is one long poll for changes after such a time.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/read/closed_time_proposer.h"
#include "server/group/data/read/tail_pacer.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"

namespace lignum::server {

struct WatchRequest {
  // A closed time that the reader got from this group, on any replica.
  WallTime since{};
  // Selects the streams whose changes are reported. Called on the group's reactor.
  CopyableFunction<bool(StreamId)> wanted;
  // Also replies once the closed time has reached this; the leader commits an entry just to advance
  // the closed time if necessary.
  std::optional<WallTime> close;
  // Waits for a change until this time. Does not wait if it is in the past.
  MonotonicTime deadline{};
  // The name of the account whose share of the group's waiting watches this watch occupies.
  std::string account{};
  // The caller sets this flag to end the wait within about a second. May be null.
  std::shared_ptr<const std::atomic<bool>> canceled{};

  [[nodiscard]] bool is_canceled() const { return canceled && *canceled; }
};

struct WatchOutcome {
  WallTime closed_time{};
  // The shards that were appended to, trimmed, sealed or dropped after `since` and up to
  // `closed_time`, in ascending order. Sealed means that the shard has moved to another group. The
  // keys have the shard numbers that clients use, not the numbers under which a group stores a
  // moved shard.
  std::vector<ShardKey> changed;
  // The journal does not contain `since`, so any shard may have changed. `changed` is empty.
  bool reset = false;
};

// A journal of the last applied entries of a data group, and the watches that wait on it.
//
// Owned by a data group; called on its reactor. It keeps no state for a reader between requests:
// the position in the journal is an append time, which is the same on all replicas. A time that is
// not in the journal is too old or belongs to another history of the log; both give a reset.
class ShardChangeNotifier {
 public:
  // Maximum journal length, at 32 bytes per entry. Older entries are dropped.
  static constexpr std::size_t kEntriesMax = 8192;
  // A watch is paced only if it is behind by at most this many entries, and only for as many more.
  // If its position left the journal, its reader would have to read all its shards again.
  static constexpr std::size_t kHeldEntriesMax = kEntriesMax * 3 / 8;
  // Maximum number of waiting watches of one account. All accounts share twice as many places by
  // the rule of net::Budget. A watch that gets no place is answered immediately.
  static constexpr std::size_t kWatchesMax = 1024;
  // The journal is freed when it has not been used for this long.
  static constexpr Duration kRetain = 60 * kSecond;

  // The arguments must outlive the feed.
  ShardChangeNotifier(Replica& replica, Env& env, ClosedTimeProposer& closed_time, TailPacer& pacer)
      : replica_(replica), env_(env), closed_time_(closed_time), pacer_(pacer) {}

  // Returns the closed time, and starts the journal so that a watch can continue from there.
  WallTime position();
  // Replies when a wanted shard has changed, `close` is reached, or at the deadline. Fails with
  // kNotLeader, kHalted (the replica is corrupt) or kSkew (`close` is too far in the future).
  void watch(WatchRequest request, Reply<WatchOutcome> reply);

  // An entry was applied. `changed` is the shard that it affects, if any, under the key by which
  // this group stores it (net/routing/shard_moves.h).
  void on_applied(WallTime append_time, std::optional<ShardKey> changed);
  // A snapshot has replaced the state. All watches get a reset.
  void on_restored();
  // Replies to watches that are canceled or past their deadline. Returns when to call it next.
  std::optional<MonotonicTime> on_timer(const Now& now);
  // Replies to all watches.
  void stop();
  // The number of waiting watches, without those that the pacer holds.
  [[nodiscard]] std::size_t parked() const { return parked_.size(); }

 private:
  struct Change {
    WallTime append_time{};
    std::optional<ShardKey> shard;
  };
  struct Parked {
    WatchRequest request;
    Reply<WatchOutcome> reply;
    // One unit of slots_.
    net::Grant slot;
    MonotonicTime arrival{};
  };

  [[nodiscard]] WatchOutcome changes(const WatchRequest& request);
  // True if the group has applied entries since `request.since`, but the watch has to wait for its
  // turn before it may look at them.
  [[nodiscard]] bool must_hold(const WatchRequest& request);
  // Passes a watch to the group's TailPacer.
  void hold(Parked watch);
  // Implements watch() without pacing.
  void evaluate(WatchRequest request, Reply<WatchOutcome> reply);
  // Posts wake(), unless it is posted already.
  void schedule_wake();
  // Repeats all parked watches. Those that must still wait are parked again.
  void wake();

  Replica& replica_;
  Env& env_;
  ClosedTimeProposer& closed_time_;
  TailPacer& pacer_;
  // Consecutive entries up to the last applied one. Empty while the feed is not used.
  std::deque<Change> journal_;
  MonotonicTime retain_until_;
  net::Budget slots_ = net::Budget({.name = "watch", .units = 2 * kWatchesMax});
  std::vector<Parked> parked_;
  // A lower bound for the deadlines of parked_.
  MonotonicTime earliest_deadline_;
  MonotonicTime next_cancel_scan_;
  bool wake_posted_ = false;
  bool stopping_ = false;
  // The entries that were applied since wake() last resumed all held watches.
  std::uint32_t entries_since_resume_ = 0;
  Lifetime lifetime_;
};

}  // namespace lignum::server
