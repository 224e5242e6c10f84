#pragma once

// A pool of units (bytes, threads, connections) that is shared fairly among callers who do not
// trust each other. See docs/design/0031-budgets.md.
//
// A Budget is one such pool; the servers of a node use budgets for admission control. A Grant is a
// reservation of units that one operation holds. Destroying the grant returns the units to the
// pool. Each grant belongs to an account, normally one user's reads or writes, and one rule decides
// what an account gets:
//
//     An account may take units if, afterwards, it holds no more than remains free.
//
// So one greedy account gets half of the pool, two converge on a third each, and a newcomer finds
// free capacity. As an exception for large requests, the only grant of an account may take all but
// an eighth of the pool.
//
// Nothing here blocks, reads a clock or starts a thread, so the simulator runs the same code.

#include <compare>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "net/wire/login_slots.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::net {

// The party that is charged. Reads and writes are separate accounts, so a user's waiting appends do
// not block the same user's queries.
struct Account {
  // kConnection is for the buffers of open connections, which outlast requests. kSearch is for the
  // working memory of searches.
  enum class Direction : std::uint8_t { kRead, kWrite, kConnection, kSearch };

  // The user's name. In a cluster without users, the client's IP address.
  std::string name;
  Direction direction = Direction::kRead;

  friend auto operator<=>(const Account&, const Account&) = default;
};

class Grant;

// A handle to a pool: copies refer to the same pool, which lives as long as any handle or grant.
// Safe from any thread.
class Budget {
 public:
  struct Options {
    // Names the pool in errors and metrics, for example "memory".
    std::string name;
    // The size of the pool.
    std::size_t units = 0;
    // True if the units are bytes. Only affects the text of errors.
    bool bytes = false;
    // The name of the configuration setting that enlarges the pool, for error messages. Empty if
    // there is none.
    std::string setting;
  };

  struct AccountUsage {
    Account account;
    std::size_t held = 0;
  };

  struct Usage {
    std::size_t held = 0;
    // Grants that are waiting now.
    std::size_t waiting = 0;
    // Totals since the start: grants that had to wait, and requests that were refused.
    std::uint64_t waits = 0;
    std::uint64_t refusals = 0;
    // The accounts that hold most, largest first.
    std::vector<AccountUsage> largest;
  };

  // Called once, when a waiting grant has received its units. It runs without the pool's lock, on
  // the thread that freed the units, and possibly after the grant was destroyed. So it should only
  // post a task or notify a condition variable, through a shared or weak pointer.
  using Wake = MoveOnlyFunction<void()>;

  explicit Budget(Options options);

  // Takes `units` as soon as the rule allows it. If the returned grant is not ready(), `wake` is
  // called when it becomes ready. Destroying the grant cancels the wait; that is how callers
  // implement deadlines. Among waiting grants, those of the account that holds least are served
  // first, and the grants of one account in order of arrival. Never wait while holding another
  // grant of the same pool: holders would deadlock. Errors: kTooLarge if `units` exceeds
  // largest_grant().
  [[nodiscard]] Result<Grant> acquire(const Account& account, std::size_t units, Wake wake) const;

  // Takes `units` now, or fails as Grant::grow() does. Always succeeds for 0 units.
  [[nodiscard]] Result<Grant> try_acquire(const Account& account, std::size_t units) const;

  // The error for a caller whose deadline passed while it waited: kOverloaded, naming the pool.
  [[nodiscard]] Error exhausted() const;

  [[nodiscard]] const Options& options() const;
  // The most that one grant can ever hold: all but an eighth of the pool.
  [[nodiscard]] std::size_t largest_grant() const;
  // Returns the current usage, with at most `accounts` entries in Usage::largest.
  [[nodiscard]] Usage usage(std::size_t accounts = 0) const;
  // Returns the most units that were held at once since the previous call.
  [[nodiscard]] std::size_t take_peak() const;

 private:
  friend class Grant;
  class Pool;
  std::shared_ptr<Pool> pool_;
};

// Units that one operation holds or waits for. Used by one thread at a time, and may move between
// threads. A default-constructed grant belongs to no pool and has no limit; it is for code that
// also runs outside a node, and for tests.
class Grant {
 public:
  Grant();
  ~Grant();
  Grant(Grant&& other) noexcept;
  Grant& operator=(Grant&& other) noexcept;
  Grant(const Grant&) = delete;
  Grant& operator=(const Grant&) = delete;

  // False while the grant waits for its units. grow(), grow_up_to(), overdraw() and shrink()
  // require a ready grant (CHECKed).
  [[nodiscard]] bool ready() const;
  [[nodiscard]] std::size_t units() const { return units_; }

  // Takes more units. Never waits. Errors, which name the pool and leave the grant unchanged:
  // kTooLarge if the total could never fit, kOverloaded if it does not fit now.
  [[nodiscard]] Result<void> grow(std::size_t units);
  // Takes as many units as the rule allows now, at most `units`, and returns their number.
  [[nodiscard]] std::size_t grow_up_to(std::size_t units);
  // Adds `units` to the grant even if that breaks the rule, because they are in use already. Only
  // for small amounts that another limit bounds.
  void overdraw(std::size_t units);
  // Gives `units`, which must not exceed units(), back to the pool.
  void shrink(std::size_t units);

 private:
  friend class Budget;
  // Requires a pool. The callers check that, because most grants end by being moved from.
  void release();

  std::shared_ptr<Budget::Pool> pool_;
  // The pool's record of the account. Valid while this grant exists.
  struct AccountState;
  AccountState* account_state_ = nullptr;
  std::size_t units_ = 0;
  // Position in the account's queue, or 0 once the grant is known to be ready.
  mutable std::uint64_t ticket_ = 0;
};

// The pools of a node. docs/reference/limits.md lists their sizes.
struct Budgets {
  // Bytes of requests and replies, including the data that they decompress and collect.
  Budget memory;
  // Bytes of the requests that the node's own front ends, such as HTTP, send on behalf of users who
  // were already charged in `memory`.
  Budget internal_memory;
  // Running HTTP handlers.
  Budget http_workers;
  // HTTP requests that keep waiting for new records, like `tail -f`.
  Budget live_tails;
  // Running searches (reads that query or count records). Each read of one shard takes one unit.
  Budget searches;
  // Authenticated connections.
  Budget connections;
  // Connections that have not authenticated yet.
  LoginSlots logins{};
};

// Pools that are never exhausted, for tests and for servers outside a node.
[[nodiscard]] Budgets unlimited_budgets();

}  // namespace lignum::net
