#include "net/wire/resource_budget.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"

namespace lignum::net {

// Guarded by the pool's mutex.
struct Grant::AccountState {
  struct Waiter {
    std::size_t units = 0;
    Budget::Wake wake;
  };

  Account account;
  std::size_t held = 0;
  // Grants that point here.
  std::size_t grants = 0;
  // By ticket, which is the order of arrival.
  std::map<std::uint64_t, Waiter> waiters;
};

class Budget::Pool {
 public:
  using AccountState = Grant::AccountState;
  using Wakes = std::vector<Wake>;

  explicit Pool(Options pool_options) : options(std::move(pool_options)) {}

  [[nodiscard]] std::size_t largest_grant() const { return options.units - options.units / 8; }

  [[nodiscard]] AccountState& open(const Account& account) REQUIRES(mutex) {
    auto found = account_states.find(account);
    if (found == account_states.end()) {
      found = account_states.emplace(account, AccountState{.account = account}).first;
    }
    if (idle == &found->second) idle = nullptr;
    ++found->second.grants;
    return found->second;
  }

  // Ends a grant that has returned its units.
  void close(AccountState& account_state) REQUIRES(mutex) {
    if (--account_state.grants > 0) return;
    if (idle != nullptr) account_states.erase(account_states.find(idle->account));
    idle = &account_state;
  }

  // The most that a grant which holds `own` units may add now.
  [[nodiscard]] std::size_t allowance(const AccountState& account_state, std::size_t own) const
      REQUIRES(mutex) {
    const auto minus = [](std::size_t a, std::size_t b) { return a - std::min(a, b); };
    const std::size_t fair = minus(minus(options.units, held), account_state.held) / 2;
    return account_state.held == own ? std::max(fair, minus(largest_grant(), held)) : fair;
  }

  void take(AccountState& account_state, std::size_t units) REQUIRES(mutex) {
    account_state.held += units;
    held += units;
    peak = std::max(peak, held);
  }

  // Returns units, and hands them to waiting grants. The caller runs the result without the lock.
  [[nodiscard]] Wakes give_back(AccountState& account_state, std::size_t units) REQUIRES(mutex) {
    account_state.held -= units;
    held -= units;
    Wakes wakes;
    while (AccountState* const next = next_to_serve()) {
      auto waiter = next->waiters.extract(next->waiters.begin());
      take(*next, waiter.mapped().units);
      wakes.push_back(std::move(waiter.mapped().wake));
      if (next->waiters.empty()) std::erase(queued, next);
    }
    return wakes;
  }

  [[nodiscard]] Error too_large(std::size_t units) const {
    return {Errc::kTooLarge,
            fmt::format("the request needs at least {} of this node's {} pool, but one request may "
                        "use at most {}; make it smaller{}",
                        amount(units), options.name, amount(largest_grant()), advice())};
  }

  [[nodiscard]] Error exhausted() const {
    return {Errc::kOverloaded,
            fmt::format("your share of this node's {} pool ({} in all) is in use; retry later{}",
                        options.name, amount(options.units), advice())};
  }

  const Options options;
  mutable Mutex mutex;
  std::map<Account, AccountState> account_states GUARDED_BY(mutex);
  // The only account that is kept without grants, or null. A client with one request at a time
  // would otherwise have its account created and deleted for each of them.
  AccountState* idle GUARDED_BY(mutex) = nullptr;
  // The accounts that have waiting grants.
  std::vector<AccountState*> queued GUARDED_BY(mutex);
  std::size_t held GUARDED_BY(mutex) = 0;
  std::size_t peak GUARDED_BY(mutex) = 0;
  // Also the last ticket.
  std::uint64_t waits GUARDED_BY(mutex) = 0;
  std::uint64_t refusals GUARDED_BY(mutex) = 0;

 private:
  // An account whose first waiter does not fit does not hold up other accounts.
  [[nodiscard]] AccountState* next_to_serve() const REQUIRES(mutex) {
    const auto rank = [](const AccountState& account_state) {
      return std::pair(account_state.held, account_state.waiters.begin()->first);
    };
    AccountState* best = nullptr;
    for (AccountState* const account_state : queued) {
      if (account_state->waiters.begin()->second.units > allowance(*account_state, 0)) continue;
      if (best == nullptr || rank(*account_state) < rank(*best)) best = account_state;
    }
    return best;
  }

  [[nodiscard]] std::string amount(std::size_t units) const {
    constexpr double kMebibyte = 1 << 20;
    if (!options.bytes) return fmt::to_string(units);
    return fmt::format("{:.1f} MiB", static_cast<double>(units) / kMebibyte);
  }

  [[nodiscard]] std::string advice() const {
    return options.setting.empty() ? "" : ", or raise " + options.setting;
  }
};

Budget::Budget(Options options) : pool_(std::make_shared<Pool>(std::move(options))) {}

Result<Grant> Budget::acquire(const Account& account, std::size_t units, Wake wake) const {
  Pool& pool = *pool_;
  Grant grant;
  const MutexLock lock(pool.mutex);
  if (units > pool.largest_grant()) {
    ++pool.refusals;
    return std::unexpected(pool.too_large(units));
  }
  Grant::AccountState& account_state = pool.open(account);
  grant.pool_ = pool_;
  grant.account_state_ = &account_state;
  grant.units_ = units;
  if (account_state.waiters.empty() && units <= pool.allowance(account_state, 0)) {
    pool.take(account_state, units);
    return grant;
  }
  if (account_state.waiters.empty()) pool.queued.push_back(&account_state);
  grant.ticket_ = ++pool.waits;
  account_state.waiters.emplace(
      grant.ticket_, Grant::AccountState::Waiter{.units = units, .wake = std::move(wake)});
  return grant;
}

Result<Grant> Budget::try_acquire(const Account& account, std::size_t units) const {
  Grant grant;
  grant.pool_ = pool_;
  {
    const MutexLock lock(pool_->mutex);
    grant.account_state_ = &pool_->open(account);
  }
  if (Result<void> grown = grant.grow(units); !grown) return std::unexpected(grown.error());
  return grant;
}

Error Budget::exhausted() const {
  const MutexLock lock(pool_->mutex);
  ++pool_->refusals;
  return pool_->exhausted();
}

const Budget::Options& Budget::options() const { return pool_->options; }

std::size_t Budget::largest_grant() const { return pool_->largest_grant(); }

Budget::Usage Budget::usage(std::size_t accounts) const {
  const Pool& pool = *pool_;
  const MutexLock lock(pool.mutex);
  Usage usage{.held = pool.held, .waits = pool.waits, .refusals = pool.refusals};
  for (const Grant::AccountState* const account_state : pool.queued)
    usage.waiting += account_state->waiters.size();
  if (accounts == 0) return usage;
  for (const auto& [account, account_state] : pool.account_states) {
    if (account_state.held > 0)
      usage.largest.push_back({.account = account, .held = account_state.held});
  }
  std::ranges::sort(usage.largest, std::greater(), &AccountUsage::held);
  if (usage.largest.size() > accounts) usage.largest.resize(accounts);
  return usage;
}

Budgets unlimited_budgets() {
  const auto pool = [](const char* name) { return Budget({.name = name, .units = SIZE_MAX / 2}); };
  return {.memory = pool("memory"),
          .internal_memory = pool("internal memory"),
          .http_workers = pool("HTTP worker"),
          .live_tails = pool("live tail"),
          .searches = pool("search"),
          .connections = pool("connection")};
}

std::size_t Budget::take_peak() const {
  Pool& pool = *pool_;
  const MutexLock lock(pool.mutex);
  return std::exchange(pool.peak, pool.held);
}

Grant::Grant() = default;

Grant::~Grant() {
  if (pool_) release();
}

Grant::Grant(Grant&& other) noexcept { *this = std::move(other); }

Grant& Grant::operator=(Grant&& other) noexcept {
  if (this == &other) return *this;
  if (pool_) release();
  pool_ = std::move(other.pool_);
  account_state_ = std::exchange(other.account_state_, nullptr);
  units_ = std::exchange(other.units_, 0);
  ticket_ = std::exchange(other.ticket_, 0);
  return *this;
}

bool Grant::ready() const {
  if (ticket_ == 0) return true;
  const MutexLock lock(pool_->mutex);
  if (!account_state_->waiters.contains(ticket_)) ticket_ = 0;
  return ticket_ == 0;
}

Result<void> Grant::grow(std::size_t units) {
  CHECK(ready());
  if (pool_ && units > 0) {
    Budget::Pool& pool = *pool_;
    const MutexLock lock(pool.mutex);
    if (units > pool.allowance(*account_state_, units_)) {
      ++pool.refusals;
      const std::size_t total = std::max(units, units_ + units);
      return std::unexpected(total > pool.largest_grant() ? pool.too_large(total)
                                                          : pool.exhausted());
    }
    pool.take(*account_state_, units);
  }
  units_ += units;
  return {};
}

std::size_t Grant::grow_up_to(std::size_t units) {
  CHECK(ready());
  if (pool_) {
    Budget::Pool& pool = *pool_;
    const MutexLock lock(pool.mutex);
    units = std::min(units, pool.allowance(*account_state_, units_));
    pool.take(*account_state_, units);
  }
  units_ += units;
  return units;
}

void Grant::overdraw(std::size_t units) {
  CHECK(ready());
  if (pool_) {
    Budget::Pool& pool = *pool_;
    const MutexLock lock(pool.mutex);
    pool.take(*account_state_, units);
  }
  units_ += units;
}

void Grant::shrink(std::size_t units) {
  CHECK(ready() && units <= units_);
  units_ -= units;
  if (!pool_ || units == 0) return;
  Budget::Pool& pool = *pool_;
  Budget::Pool::Wakes wakes;
  {
    const MutexLock lock(pool.mutex);
    wakes = pool.give_back(*account_state_, units);
  }
  for (Budget::Wake& wake : wakes) wake();
}

void Grant::release() {
  const std::shared_ptr<Budget::Pool> owner = std::move(pool_);
  Budget::Pool& pool = *owner;
  // Both are destroyed without the lock, because they may own other grants.
  Budget::Pool::Wakes wakes;
  decltype(AccountState::waiters)::node_type cancelled;
  {
    const MutexLock lock(pool.mutex);
    cancelled = account_state_->waiters.extract(ticket_);
    if (cancelled && account_state_->waiters.empty()) std::erase(pool.queued, account_state_);
    // A cancelled grant returns no units, but may have blocked the waiters after it.
    wakes = pool.give_back(*account_state_, cancelled ? 0 : units_);
    pool.close(*account_state_);
  }
  for (Budget::Wake& wake : wakes) wake();
}

}  // namespace lignum::net
