#include "server/http/query_watchdog.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <future>
#include <memory>
#include <optional>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/exchange.h"
#include "server/service/dispatch.h"
#include "server/service/quota.h"
#include "storage/io/sleep.h"
#include "storage/query/match_cancellation.h"
#include "storage/text/units.h"

namespace lignum::server::http {

namespace {

constexpr std::chrono::milliseconds kQueryPollEvery{100};

}  // namespace

QueryWatchdog::QueryWatchdog(const ServiceContext& node, Exchange& exchange,
                             std::chrono::milliseconds time_limit)
    : node_(node),
      exchange_(exchange),
      time_limit_(time_limit),
      guard_([this] { return check(); }) {}

// NOLINTNEXTLINE(bugprone-exception-escape): only a failed allocation could throw here
QueryWatchdog::~QueryWatchdog() {
  if (guard_.work() > work_) charge();
}

const Result<void>& QueryWatchdog::poll() {
  const Clock::time_point now = Clock::now();
  if (now < poll_at_) return guard_.status();
  poll_at_ = now + kQueryPollEvery;
  return guard_.poll();
}

Result<void> QueryWatchdog::pace_listing(std::size_t streams) {
  // This many take a few milliseconds.
  constexpr std::size_t kStreamsPerCheck = 256;
  if (streams % kStreamsPerCheck != 0) return {};
  TRY(check_wanted());
  return slot_ ? Result<void>() : wait_for_slot();
}

Duration QueryWatchdog::charge() {
  const Duration before = std::exchange(cpu_time_, node_.thread_cpu_time());
  if (std::exchange(work_, guard_.work()) == guard_.work()) return Duration::zero();
  return charge_search_cpu(node_, account(), cpu_time_ - before);
}

bool QueryWatchdog::release_slot() { return std::exchange(slot_, std::nullopt).has_value(); }

void QueryWatchdog::release_slot_if_sending() {
  if (slot_ && exchange_.has_started()) release_slot();
}

Result<void> QueryWatchdog::check_wanted() const {
  if (!exchange_.is_open()) {
    return fail(Errc::kShuttingDown,
                "the node stopped before the query completed; retry on another node");
  }
  const auto taken = std::chrono::floor<std::chrono::milliseconds>(Clock::now() - started_);
  if (exchange_.has_started() || taken < time_limit_) return {};
  return fail(Errc::kTimeout,
              fmt::format("the query took longer than limits.query_timeout ({}); choose a shorter "
                          "time range or a simpler query",
                          exact_period(time_limit_)));
}

Result<void> QueryWatchdog::wait_for_slot() {
  const auto granted = std::make_shared<std::promise<void>>();
  const std::future<void> ready = granted->get_future();
  TRY_ASSIGN(slot, node_.budgets.searches.acquire({.name = account()}, 1,
                                                  [granted] { granted->set_value(); }));
  while (!slot.ready()) {
    if (ready.wait_for(kQueryPollEvery) == std::future_status::timeout) TRY(check_wanted());
  }
  slot_ = std::move(slot);
  return {};
}

Result<void> QueryWatchdog::check() {
  release_slot();
  const Clock::time_point resume_at = Clock::now() + charge();
  TRY(check_wanted());
  for (Clock::time_point now = Clock::now(); now < resume_at; now = Clock::now()) {
    interruptible_sleep(
        std::min(kQueryPollEvery, std::chrono::ceil<std::chrono::milliseconds>(resume_at - now)));
    TRY(check_wanted());
  }
  if (work_ - slot_work_ < query::MatchGuard::kWorkPerCheck) return {};
  slot_work_ = work_;
  return wait_for_slot();
}

}  // namespace lignum::server::http
