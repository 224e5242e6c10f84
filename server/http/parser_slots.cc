#include "server/http/parser_slots.h"

#include <future>
#include <iterator>
#include <memory>
#include <string>

#include "net/wire/resource_budget.h"
#include "raft/base/mutex.h"

namespace lignum::server::http {

net::Grant ParserSlots::take(const std::string& account) {
  const auto granted = std::make_shared<std::promise<void>>();
  const std::future<void> ready = granted->get_future();
  net::Grant slot;
  {
    const MutexLock lock(mutex_);
    const net::Budget& pool =
        pools_.try_emplace(account, net::Budget::Options{.name = "parser", .units = units_})
            .first->second;
    // Every pool has capacity for one unit.
    slot = pool.acquire({.name = account}, 1, [granted] { granted->set_value(); }).value();
    for (auto at = pools_.begin(); at != pools_.end();) {
      at = at->second.usage().held == 0 ? pools_.erase(at) : std::next(at);
    }
  }
  if (!slot.ready()) ready.wait();
  return slot;
}

}  // namespace lignum::server::http
