#pragma once

// Cancels an HTTP handler's query when its client disconnects or its time limit expires.
//
// A handler matches records itself: it filters the batches that the nodes return, and runs LogQL
// stages. Interruption is cooperative: the matching code reports its work to the watchdog's
// MatchGuard (storage/query/match_cancellation.h), which calls check() on the handler's thread
// after every MatchGuard::kWorkPerCheck units (a few milliseconds). Once a check has failed, all
// matching on that thread returns at once and status() has the reason. A regular expression match
// that has already started runs to its end. One unit of work is about one byte examined; a regular
// expression counts each byte once per instruction of its compiled pattern.
//
// check() also enforces the user's --search-cpu quota, and acquires search pool slots, so that one
// user's handlers cannot starve the node's other threads. The handler never acquires a slot itself.
// Each check releases the current slot, and waits for a new one if kWorkPerCheck units were done
// since the last request for one. A short query therefore needs no slot.
//
// The search pool is the node's fixed number of slots for CPU-heavy matching. An exchange is one
// HTTP request and its connection.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/exchange.h"
#include "server/service/dispatch.h"
#include "storage/query/match_cancellation.h"

namespace lignum::server::http {

// Created, used and destroyed by the thread of one handler.
class QueryWatchdog {
 public:
  // `time_limit` is limits.query_timeout. It applies until the reply begins, so streamed results
  // are exempt. `node` and `exchange` must outlive the watchdog.
  QueryWatchdog(const ServiceContext& node, Exchange& exchange,
                std::chrono::milliseconds time_limit);
  ~QueryWatchdog();
  QueryWatchdog(const QueryWatchdog&) = delete;
  QueryWatchdog& operator=(const QueryWatchdog&) = delete;

  // The name of the account that pays for the request.
  [[nodiscard]] const std::string& account() const { return exchange_.account().name; }
  // Returns the reason why the query was canceled, if it was; all match results are then undefined.
  // kTimeout means that limits.query_timeout has expired, kShuttingDown that the client has
  // disconnected or the node is stopping, and kInvalidArgument that a pattern is too expensive.
  [[nodiscard]] const Result<void>& status() const { return guard_.status(); }
  // Like status(), but first checks the clock and the connection if a check is due. Blocks while
  // the user is above its --search-cpu quota, or while waiting for a slot.
  [[nodiscard]] const Result<void>& poll();
  // Call this for each stream of a listing, with the number of streams so far. A long listing waits
  // for a slot, which the caller must release, and fails like poll().
  [[nodiscard]] Result<void> pace_listing(std::size_t streams);
  // Releases the search pool slot. Call it before anything that may block; a later check acquires a
  // new one if matching continues. Returns false if the handler held none.
  bool release_slot();
  // As release_slot(), but only if the reply has begun: a write to the client may block.
  void release_slot_if_sending();

 private:
  using Clock = std::chrono::steady_clock;

  [[nodiscard]] Result<void> check();
  // Fails if the client has disconnected or the time limit has expired.
  [[nodiscard]] Result<void> check_wanted() const;
  [[nodiscard]] Result<void> wait_for_slot();
  // Charges the CPU time since the last call, if anything was matched in it. Returns how long
  // the user must wait.
  Duration charge();

  const ServiceContext& node_;
  Exchange& exchange_;
  const std::chrono::milliseconds time_limit_;
  const Clock::time_point started_ = Clock::now();
  Clock::time_point poll_at_ = started_;
  // The thread's CPU time and guard_.work(), in units of work, at the last charge().
  Duration cpu_time_ = node_.thread_cpu_time();
  std::uint64_t work_ = 0;
  // The value of work_ at the last request for a slot.
  std::uint64_t slot_work_ = 0;
  std::optional<net::Grant> slot_;
  query::MatchGuard guard_;
};

}  // namespace lignum::server::http
