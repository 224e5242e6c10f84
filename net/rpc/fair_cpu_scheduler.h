#pragma once

// Shares the CPU time of one reactor fairly among the accounts whose connections it serves. An
// account is a user's name, or a client's IP address in a cluster without users. A turn is one
// uninterrupted period in which a Connection handles its input.
//
// A small request can cost milliseconds, and one user can have thousands of connections. So each
// account may work for one quantum, over all its connections, and must then wait until the reactor
// has run everything else that is ready. This is deficit round robin (Shreedhar and Varghese,
// 1995).

#include <cstddef>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::net {

// Used on its reactor only. Reads no clock: connections measure their own turns.
class FairCpuScheduler {
 public:
  using Task = MoveOnlyFunction<void()>;

  static constexpr Duration kQuantum = 2 * kMillisecond;
  // The most time that an account is charged for. A longer turn was probably preempted by the
  // system, which is not the account's fault.
  static constexpr Duration kDebtMax = 10 * kQuantum;

  // The account of the nodes' own clients (Identity::kInternalAccount), which carry the requests of
  // many users, gets as much time as this many users.
  static constexpr int kInternalWeight = 8;

  // `post` runs a task on the reactor, after those that are ready now. It must not run one after
  // the scheduler was destroyed.
  explicit FairCpuScheduler(CopyableFunction<void(Task)> post) : post_(std::move(post)) {}

  // False if a connection of the account has to wait().
  [[nodiscard]] bool may_run(std::string_view account) const;
  // Records the duration of a turn.
  void charge(std::string_view account, Duration duration);
  // Calls `turn` once the account may work again, after the account's turns that are already
  // waiting.
  void wait(std::string_view account, Task turn);

 private:
  // With more accounts, a round removes the idle ones.
  static constexpr std::size_t kIdleAccountsMax = 1024;

  struct AccountState {
    Duration used{};
    std::deque<Task> waiting;
  };

  [[nodiscard]] AccountState& account_state_of(std::string_view account);
  void post_round();
  void run_round();

  const CopyableFunction<void(Task)> post_;
  std::map<std::string, AccountState, std::less<>> account_states_;
  bool round_posted_ = false;
};

}  // namespace lignum::net
