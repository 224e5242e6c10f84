#pragma once

// Queues of requests that wait for an entry to be applied, for a read index, or for a metadata
// change. Each queue is used on one reactor, that of its Raft group. A waiter is a callback with a
// deadline. The queues have no timers: the owner calls expire() when earliest_deadline() is
// reached. To end a waiter is to call its callback and remove it.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/output.h"

namespace lignum::server {

// The outcome of a proposed entry.
//   kApplied: the entry with this term and index was applied.
//   kLost:    another entry has this index, or the entry was truncated. It never takes effect.
//   kUnknown: leadership ended, the deadline passed, or the replica stopped before the outcome.
enum class ProposalOutcome : std::uint8_t { kApplied, kLost, kUnknown };

// Callers that wait for the outcome of an entry that they proposed.
//
// A waiter waits for a (term, index), not for an index alone, because after a change of leadership
// another entry may have the same index. Each callback is called exactly once, never during add().
//
// Owned by a replica; called on its reactor.
class Waiters {
 public:
  using Callback = MoveOnlyFunction<void(ProposalOutcome)>;
  static constexpr std::size_t kWaitersMax = std::size_t{1} << 16;

  [[nodiscard]] bool full() const { return waiters_.size() >= kWaitersMax; }
  [[nodiscard]] bool empty() const { return waiters_.empty(); }
  [[nodiscard]] std::size_t size() const { return waiters_.size(); }

  // Precondition: !full(). Several waiters may share one entry: a retried append waits for the
  // entry of its first attempt.
  void add(LogId id, MonotonicTime deadline, Callback callback);

  // The entry `id` was applied. Its waiters end with kApplied, and all others at or below its index
  // end with kLost.
  void applied(LogId id);
  // A snapshot replaced the log up to `index`. Waiters up to there end with kUnknown.
  void skipped_to(Index index);
  // Leadership ended or the replica stops. All waiters end with kUnknown.
  void fail_all();
  // Waiters whose deadline is at or before `monotonic` end with kUnknown.
  void expire(MonotonicTime monotonic);
  // A lower bound for all deadlines. Returns nullopt if there are no waiters.
  [[nodiscard]] std::optional<MonotonicTime> earliest_deadline() const;

 private:
  struct Waiter {
    LogId id;
    MonotonicTime deadline{};
    Callback callback;
  };
  // Ordered by index. Almost every waiter is added at the back.
  std::deque<Waiter> waiters_;
  // A lower bound, recomputed by expire().
  MonotonicTime earliest_;
};

// Pending linearizable reads. A read first waits until the Raft algorithm (raft::Core) confirms
// that this replica still leads (Raft thesis 6.4), and then until the state is applied up to the
// confirmed index.
//
// The leader keeps only raft::Options::reads_max read index requests for the whole group. So that
// one client cannot occupy them all, a replica has at most kRequestsMax of them in flight. Further
// reads share the next request, which is correct because it begins after they have arrived.
//
// Owned by a replica; called on its reactor. Holds at most kReadWaitersMax reads. Each callback is
// called exactly once: with success if the read may be served from the applied state, otherwise
// with kNotLeader (leadership changed; retry), kTimeout, or the error that was passed to
// on_requested() or fail_all().
class ReadWaiters {
 public:
  using Callback = MoveOnlyFunction<void(Result<void>)>;
  static constexpr std::size_t kReadWaitersMax = std::size_t{1} << 16;
  static constexpr std::size_t kRequestsMax = 64;

  [[nodiscard]] bool full() const { return size() >= kReadWaitersMax; }
  [[nodiscard]] std::size_t size() const {
    return unrequested_.size() + unconfirmed_.size() + ready_.size();
  }

  // Adds a read, which waits for the next read index request. Precondition: !full().
  void add(MonotonicTime deadline, Callback callback);
  // True if the owner should now request a read index from Raft, and call on_requested().
  [[nodiscard]] bool needs_request() const {
    return !unrequested_.empty() && requests_ < kRequestsMax;
  }
  // Assigns the request `id`, which comes back in raft::ReadState, to all reads that have none. If
  // Raft has refused the request, they end with its error.
  void on_requested(const Result<std::uint64_t>& id);
  // Called when Raft has confirmed the leadership for a read, or has reported that the leadership
  // is lost. `applied` is the last applied index.
  void on_read_ready(const raft::ReadState& read, Index applied);
  // Reports that the state is applied up to `index`, which ends the confirmed reads up to there.
  void applied(Index index);
  // Reads whose deadline is at or before `monotonic` end with kTimeout.
  void expire(MonotonicTime monotonic);
  // All reads end with `error`.
  void fail_all(const Error& error);
  // A lower bound for all deadlines. Returns nullopt if no read waits.
  [[nodiscard]] std::optional<MonotonicTime> earliest_deadline() const;

 private:
  struct Waiter {
    MonotonicTime deadline{};
    Callback callback;
  };
  // The key is 0 until on_requested() moves a read to unconfirmed_.
  std::multimap<std::uint64_t, Waiter> unrequested_;
  std::multimap<std::uint64_t, Waiter> unconfirmed_;
  // The requests that Raft has not answered, including those whose reads have expired.
  std::size_t requests_ = 0;
  std::multimap<Index, Waiter> ready_;
  // A lower bound, recomputed by expire().
  MonotonicTime earliest_ = MonotonicTime::max();
};

// Clients that wait for newer cluster metadata: the long poll behind `logctl cluster watch`.
//
// Owned by the metadata group, called on its reactor. Each waiter ends exactly once: when the
// metadata epoch (the version of the cluster metadata) is above the one that the client knows, at
// its deadline, or when the group stops.
class EpochWaiters {
 public:
  // The limit for one account. All accounts share twice as many places by the rule of net::Budget.
  static constexpr std::size_t kEpochWaitersMax = 1000;

  struct Waiter {
    // The epoch that the client knows.
    Epoch above;
    MonotonicTime deadline{};
    // Becomes true when the client disconnects or cancels the request. Null if that is not known.
    std::shared_ptr<const std::atomic<bool>> closed;
    // Receives success even if nothing has changed, or kOverloaded if there are too many waiters.
    MoveOnlyFunction<void(Result<void>)> callback;
    // The name of the account whose share the waiter occupies. Empty for the node itself.
    std::string account{};
    // The waiter's place, set by add().
    net::Grant slot{};
  };

  // Adds a waiter; after stop(), ends it immediately. If its account has no place left, the
  // waiters that are `closed` end first.
  void add(Waiter waiter);
  // Reports a new metadata epoch, and ends the waiters whose `above` is less than `epoch`.
  void reached(Epoch epoch);
  // Ends the waiters that are `closed`, or whose deadline is at or before `monotonic`.
  void expire(MonotonicTime monotonic);
  // Ends all waiters.
  void stop();
  // Returns nullopt if there are no waiters.
  [[nodiscard]] std::optional<MonotonicTime> earliest_deadline() const;

 private:
  net::Budget slots_ = net::Budget({.name = "cluster watch", .units = 2 * kEpochWaitersMax});
  std::vector<Waiter> waiters_;
  bool stopped_ = false;
};

}  // namespace lignum::server
