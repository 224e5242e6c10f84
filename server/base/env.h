#pragma once

// The environment in which a replica of a Raft group runs: clocks, tasks, thread pools, a timer and
// the network. Each replica runs on one reactor and hands blocking work to the thread pools.

#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::server {

// One reading of both clocks. The wall clock is for the timestamps of entries and for retention,
// the monotonic clock for timeouts.
struct Now {
  WallTime wall{};
  MonotonicTime monotonic{};
};

// A function that runs once, on a reactor.
using Task = MoveOnlyFunction<void()>;
// A function that runs once, on a thread of a pool. It must not touch data that a reactor uses.
using Work = MoveOnlyFunction<Result<void>()>;
// Receives the result of a Work item, once, on the reactor that submitted it.
using WorkDone = MoveOnlyFunction<void(Result<void>)>;

// Selects the thread pool that runs a Work item.
enum class Pool : std::uint8_t {
  kFlush,       // writes and syncs of logs, terms and votes, for several groups at a time
  kRead,        // reads from disk, which thus never queue behind writes
  kBackground,  // saves state machines and reclaims log space; one thread, in order
  kPrepare,     // preallocates log files; one thread, in order. Appends may wait for it
  kIdle,        // compresses, indexes and rewrites segments; in order within each group
  kSearch,      // searches of records; one thread per concurrent search (net::Budgets::searches)
  kStore,       // downloads of offloaded records, which may hang without delaying other work
};

enum class Severity : std::uint8_t { kDebug, kInfo, kWarn, kError };

// Lets tasks and callbacks detect whether the object that created them still exists. Declare it as
// the last member, and wrap callbacks in guard(). The flag is read and cleared on the object's
// reactor.
class Lifetime {
 public:
  Lifetime() = default;
  ~Lifetime() { *alive_ = false; }
  Lifetime(const Lifetime&) = delete;
  Lifetime& operator=(const Lifetime&) = delete;

  // Returns a callback that calls `callback`, or does nothing once the object has been destroyed.
  template <class Callback>
  [[nodiscard]] auto guard(Callback callback) const {
    return [alive = flag(), inner = std::move(callback)]<class... Args>(Args&&... args) mutable {
      if (*alive) inner(std::forward<Args>(args)...);
    };
  }

  // Returns a flag that becomes false when the object is destroyed. It is for callbacks that must
  // still reply after that, or that are created on another thread.
  [[nodiscard]] std::shared_ptr<const bool> flag() const { return alive_; }

 private:
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

// The interface between a replica and everything outside its reactor: clocks, threads, a timer,
// other nodes and the operator log.
//
// A replica is deterministic: the same calls and results produce the same behavior.
// server/process/asio_env.h implements this interface with Asio and thread pools; tests and
// simulations use an event queue. A replica does not own its Env. Methods are called on the
// replica's reactor unless noted otherwise, and all callbacks run on that reactor.
class Env {
 public:
  virtual ~Env() = default;

  // May be called from any thread.
  [[nodiscard]] virtual Now now() const = 0;

  // Runs `task` on this reactor after the current task has returned. Tasks run in the order of the
  // calls. May be called from any thread.
  virtual void post(Task task) = 0;

  // Runs `work` on a pool, then `done` on this reactor. The work that one Env submits to kFlush
  // runs and completes in submission order, one item at a time, and is never refused. After a
  // failure no further work for kFlush runs (see disk_failed). The queues of the other pools are
  // bounded: if one is full, `work` does not run and `done` receives kOverloaded.
  virtual void run(Pool pool, Work work, WorkDone done) = 0;

  // Like run(), for work that a client has requested. The accounts share the pool's threads and
  // its queue (see WorkPool). An Env without threads has nothing to share, and ignores the account.
  virtual void run_for(const std::string& /*account*/, Pool pool, Work work, WorkDone done) {
    run(pool, std::move(work), std::move(done));
  }

  // Like run_for(), but passes the value that `job` returns to `done`. `done` receives an error
  // only if `job` did not run; a job that can fail makes T a Result.
  template <class T>
  void run(Pool pool, MoveOnlyFunction<T()> job, MoveOnlyFunction<void(Result<T>)> done,
           const std::string& account = {}) {
    auto value = std::make_shared<std::optional<T>>();
    run_for(
        account, pool,
        [value, compute = std::move(job)]() mutable -> Result<void> {
          value->emplace(compute());
          return {};
        },
        [value, then = std::move(done)](const Result<void>& outcome) mutable {
          if (!outcome) return then(Result<T>(std::unexpect, outcome.error()));
          then(Result<T>(std::in_place, std::move(**value)));
        });
  }

  // Sets the callback of the timer. Called once, by the replica, before the first wake_at().
  virtual void on_wake(CopyableFunction<void()> callback) = 0;
  // Calls the timer's callback once, at `monotonic` or soon after. Replaces the earlier request.
  virtual void wake_at(MonotonicTime monotonic) = 0;

  // Sends a message to another node. Never blocks or fails, but the message may be lost,
  // duplicated, delayed or reordered; it is never altered. If too many messages wait for a node,
  // further ones are dropped. May be called by several threads concurrently.
  virtual void send(net::PeerMessage message) = 0;

  // Reports that a write or sync of data that the replica depends on, such as its log, failed. In
  // production this does not return: the process stops (docs/operating/disk-failure.md). In a
  // simulation it kills the node.
  virtual void disk_failed(std::string text) = 0;

  // Logs a message for the operator. Never blocks for long; never fails.
  virtual void report(Severity severity, std::string text) = 0;

  // Reserves a period of `length` that begins at `earliest` or later, and returns its start. The
  // periods of all groups on one reactor do not overlap, so together they keep to one rate of paced
  // work (TailPacer). An Env that does not share its reactor has nothing to coordinate.
  [[nodiscard]] virtual MonotonicTime reserve_slice(MonotonicTime earliest, Duration /*length*/) {
    return earliest;
  }

  // Runs `task` in the time slice of `account` on this reactor: at once, or after the work of
  // others if the slice is used up. It is for work that can cost far more than reading its request
  // did. Thousands of such requests could otherwise hold up Raft for longer than an election
  // timeout.
  virtual void run_in_slice(const std::string& /*account*/, Task task) { task(); }

  // Returns a callback that passes its argument to `callback` in run_in_slice(). One confirmation
  // by a majority completes all requests that wait for it, so their callbacks need this.
  template <class Callback>
  [[nodiscard]] auto sliced(std::string account, Callback callback) {
    return [this, name = std::move(account), inner = std::move(callback)](auto outcome) mutable {
      run_in_slice(name, std::bind_front(std::move(inner), std::move(outcome)));
    };
  }
};

}  // namespace lignum::server
