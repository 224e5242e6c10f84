#include "net/rpc/fair_cpu_scheduler.h"

#include <algorithm>
#include <cstddef>
#include <iterator>
#include <string>
#include <string_view>
#include <utility>

#include "net/wire/session_resources.h"
#include "raft/base/time.h"

namespace lignum::net {

bool FairCpuScheduler::may_run(std::string_view account) const {
  const auto found = account_states_.find(account);
  return found == account_states_.end() ||
         (found->second.used < kQuantum && found->second.waiting.empty());
}

FairCpuScheduler::AccountState& FairCpuScheduler::account_state_of(std::string_view account) {
  const auto found = account_states_.find(account);
  return found != account_states_.end() ? found->second : account_states_[std::string(account)];
}

void FairCpuScheduler::charge(std::string_view account, Duration duration) {
  if (account == Identity::kInternalAccount) duration /= kInternalWeight;
  AccountState& account_state = account_state_of(account);
  account_state.used = std::min(account_state.used + duration, kDebtMax);
  if (account_state.used >= kQuantum || account_states_.size() > kIdleAccountsMax) post_round();
}

void FairCpuScheduler::wait(std::string_view account, Task turn) {
  account_state_of(account).waiting.push_back(std::move(turn));
  post_round();
}

void FairCpuScheduler::post_round() {
  if (!std::exchange(round_posted_, true)) post_([this] { run_round(); });
}

void FairCpuScheduler::run_round() {
  round_posted_ = false;
  for (auto next = account_states_.begin(); next != account_states_.end();) {
    AccountState& account_state = next->second;
    account_state.used -= std::min(account_state.used, kQuantum);
    // A turn that waits again is left to the next round.
    for (std::size_t left = account_state.waiting.size(); left > 0 && account_state.used < kQuantum;
         --left) {
      Task turn = std::move(account_state.waiting.front());
      account_state.waiting.pop_front();
      turn();
    }
    if (account_state.used >= kQuantum || !account_state.waiting.empty()) post_round();
    next = account_state.used == Duration::zero() && account_state.waiting.empty()
               ? account_states_.erase(next)
               : std::next(next);
  }
}

}  // namespace lignum::net
