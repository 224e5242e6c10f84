#pragma once

// Limits how many HTTP handlers of one account decode bodies or run ingest rules at once.
//
// The system shares the cores by thread, so one user's 128 workers would otherwise get nearly all
// of them. The accounts do not share these slots like a pool: decoding cannot be interrupted and
// may take minutes with a costly rule, so a few users could then stop the writes of all others.

#include <cstddef>
#include <map>
#include <string>

#include "net/wire/resource_budget.h"
#include "raft/base/mutex.h"

namespace lignum::server::http {

// Thread-safe.
class ParserSlots {
 public:
  // Each account gets as many slots as it could hold alone in a pool of `units`.
  explicit ParserSlots(std::size_t units) : units_(units) {}

  // Blocks until `account` has a free slot; its requests are served in order. The holder must only
  // compute, and never wait.
  [[nodiscard]] net::Grant take(const std::string& account) EXCLUDES(mutex_);

 private:
  const std::size_t units_;
  Mutex mutex_;
  // Has only the accounts that were decoding at the last take(), so at most one for each worker.
  std::map<std::string, net::Budget> pools_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server::http
