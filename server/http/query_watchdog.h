#pragma once

// Ends the work of an HTTP handler on a query when its client has left or its time is up.
//
// A handler matches records itself: it filters the batches that the nodes return, and runs the
// stages of LogQL. The watch interrupts that, too (storage/query/match_guard.h), and holds it to
// the user's --search-cpu. A handler that matches for more than a few milliseconds also needs a
// slot of the search pool, so that one user's handlers cannot crowd out the node's other threads.

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>

#include "net/wire/budget.h"
#include "raft/base/error.h"
#include "server/http/exchange.h"
#include "server/service/dispatch.h"
#include "storage/query/match_guard.h"

namespace lignum::server::http {

// Created, used and destroyed by the thread of one handler.
class QueryWatchdog {
 public:
  // `time_limit` is limits.query_time. It applies until the reply begins, so not to records that
  // are sent as they are found. Node and exchange must outlive the watch.
  QueryWatchdog(const ServiceContext& node, Exchange& exchange,
                std::chrono::milliseconds time_limit);
  ~QueryWatchdog();
  QueryWatchdog(const QueryWatchdog&) = delete;
  QueryWatchdog& operator=(const QueryWatchdog&) = delete;

  // The name of the account that pays for the request.
  [[nodiscard]] const std::string& account() const { return exchange_.account().name; }
  // After an error, all results of matching are arbitrary. kTimeout names limits.query_time,
  // kShuttingDown means that the client has left or the node stops, and kInvalidArgument that a
  // pattern is too expensive.
  [[nodiscard]] const Result<void>& status() const { return guard_.status(); }
  // Like status(), but looks at the clock and the connection first if that is due. Blocks while the
  // user is above its --search-cpu.
  [[nodiscard]] const Result<void>& poll();
  // Returns the slot of the search pool. Call it before anything that may block. False if the
  // handler had none.
  bool release_slot();
  // As release_slot(), but only if the reply has begun: a write to the client may block.
  void release_slot_if_sending();

 private:
  using Clock = std::chrono::steady_clock;

  [[nodiscard]] Result<void> check();
  // Fails if the client has left or the time is up.
  [[nodiscard]] Result<void> check_wanted() const;
  [[nodiscard]] Result<void> wait_for_slot();
  // Charges the CPU time since the last call, if anything was matched in it. Returns the µs for
  // which the user must wait.
  std::int64_t charge();

  const ServiceContext& node_;
  Exchange& exchange_;
  const std::chrono::milliseconds time_limit_;
  const Clock::time_point started_ = Clock::now();
  Clock::time_point poll_at_ = started_;
  // At the last charge().
  std::int64_t cpu_us_ = node_.thread_cpu_us();
  std::uint64_t work_ = 0;
  // The work at which the handler last asked for a slot.
  std::uint64_t slot_work_ = 0;
  std::optional<net::Grant> slot_;
  query::MatchGuard guard_;
};

}  // namespace lignum::server::http
