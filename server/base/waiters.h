#pragma once

// Queues of requests that wait for an entry to be applied, for a read index, or for a metadata
// change. Each queue is used on one reactor (event-loop thread), that of its Raft group.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "raft/base/error.h"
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
  using Callback = std::move_only_function<void(ProposalOutcome)>;
  static constexpr std::size_t kWaitersMax = std::size_t{1} << 16;

  [[nodiscard]] bool full() const { return waiters_.size() >= kWaitersMax; }
  [[nodiscard]] bool empty() const { return waiters_.empty(); }
  [[nodiscard]] std::size_t size() const { return waiters_.size(); }

  // Precondition: !full(). Several waiters may share one entry: a retried append waits for the
  // entry of its first attempt.
  void add(LogId id, MonotonicTime deadline, Callback callback);

  // The entry `id` was applied. Ends every waiter at or below its index.
  void applied(LogId id);
  // A snapshot replaced the log up to `index`. Waiters up to there end with kUnknown.
  void skipped_to(Index index);
  // Leadership ended or the replica stops. All waiters end with kUnknown.
  void fail_all();
  // Waiters whose deadline is at or before `monotonic` end with kUnknown.
  void expire(MonotonicTime monotonic);
  // A lower bound for all deadlines. Empty if there are no waiters.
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

// Pending linearizable reads. A read first waits until the Raft core confirms that this replica
// still leads (Raft thesis 6.4), and then until the state is applied up to the confirmed index.
//
// Owned by a replica; called on its reactor. Holds at most kReadWaitersMax reads;
// raft::Options::reads_max limits the unconfirmed ones. Each callback is called exactly once: with
// success if the read may be served from the applied state, otherwise with kNotLeader (leadership
// changed; retry), kTimeout or the error of fail_all().
class ReadWaiters {
 public:
  using Callback = std::move_only_function<void(Result<void>)>;
  static constexpr std::size_t kReadWaitersMax = std::size_t{1} << 16;

  [[nodiscard]] bool full() const { return size() >= kReadWaitersMax; }
  [[nodiscard]] std::size_t size() const { return unconfirmed_.size() + ready_.size(); }

  // Precondition: !full(); `id` is new.
  void add(std::uint64_t id, MonotonicTime deadline, Callback callback);
  // The core has confirmed the leadership for a read, or reported its loss.
  void on_read_ready(const raft::ReadState& read, Index applied);
  // The state has been applied up to this index.
  void applied(Index index);
  void expire(MonotonicTime monotonic);
  void fail_all(const Error& error);
  // A lower bound for all deadlines. Empty if no read waits.
  [[nodiscard]] std::optional<MonotonicTime> earliest_deadline() const;

 private:
  struct Waiter {
    MonotonicTime deadline{};
    Callback callback;
  };
  std::map<std::uint64_t, Waiter> unconfirmed_;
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
  static constexpr std::size_t kEpochWaitersMax = 1000;

  struct Waiter {
    // The epoch that the client knows.
    Epoch above;
    MonotonicTime deadline{};
    // Becomes true when the client's connection closes. Null if that is not known.
    std::shared_ptr<const std::atomic<bool>> closed;
    // Receives success even if nothing has changed, or kOverloaded if there are too many waiters.
    std::move_only_function<void(Result<void>)> callback;
  };

  // After stop() the waiter completes immediately. Waiters whose connection has closed are evicted
  // to make space.
  void add(Waiter waiter);
  // Completes the waiters that are satisfied by the new metadata epoch.
  void reached(Epoch epoch);
  // Ends the waiters whose deadline is at or before `monotonic`.
  void expire(MonotonicTime monotonic);
  // Ends all waiters.
  void stop();
  // Empty if there are no waiters.
  [[nodiscard]] std::optional<MonotonicTime> earliest_deadline() const;

 private:
  std::vector<Waiter> waiters_;
  bool stopped_ = false;
};

}  // namespace lignum::server
