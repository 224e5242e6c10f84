#include "net/rpc/turn_scheduler.h"

#include <algorithm>
#include <cstddef>
#include <iterator>
#include <string>
#include <string_view>
#include <utility>

#include "net/wire/session_account.h"
#include "raft/base/monotonic_time.h"

namespace lignum::net {

bool TurnScheduler::may_run(std::string_view account) const {
  const auto found = ledgers_.find(account);
  return found == ledgers_.end() ||
         (found->second.used < kQuantum && found->second.waiting.empty());
}

TurnScheduler::Ledger& TurnScheduler::ledger_of(std::string_view account) {
  const auto found = ledgers_.find(account);
  return found != ledgers_.end() ? found->second : ledgers_[std::string(account)];
}

void TurnScheduler::charge(std::string_view account, Moment duration) {
  if (account == Identity::kInternalAccount) duration /= kInternalWeight;
  Ledger& ledger = ledger_of(account);
  ledger.used = std::min(ledger.used + duration, kDebtMax);
  if (ledger.used >= kQuantum || ledgers_.size() > kIdleAccountsMax) post_round();
}

void TurnScheduler::wait(std::string_view account, Task turn) {
  ledger_of(account).waiting.push_back(std::move(turn));
  post_round();
}

void TurnScheduler::post_round() {
  if (!std::exchange(round_posted_, true)) post_([this] { run_round(); });
}

void TurnScheduler::run_round() {
  round_posted_ = false;
  for (auto next = ledgers_.begin(); next != ledgers_.end();) {
    Ledger& ledger = next->second;
    ledger.used -= std::min(ledger.used, kQuantum);
    // A turn that waits again is left to the next round.
    for (std::size_t left = ledger.waiting.size(); left > 0 && ledger.used < kQuantum; --left) {
      Task turn = std::move(ledger.waiting.front());
      ledger.waiting.pop_front();
      turn();
    }
    if (ledger.used >= kQuantum || !ledger.waiting.empty()) post_round();
    next = ledger.used == 0 && ledger.waiting.empty() ? ledgers_.erase(next) : std::next(next);
  }
}

}  // namespace lignum::net
