#include "server/group/data/idle_log_maintenance.h"

#include <fmt/format.h>

#include <memory>
#include <utility>

#include "raft/base/error.h"
#include "server/base/env.h"

namespace lignum::server {

void IdleLogMaintenance::on_tick(const Now& now) {
  if (stopped_ || now.monotonic < next_poll_) return;
  // Use a slightly shorter interval, or every other tick would arrive too early.
  next_poll_ = now.monotonic + kPollInterval * 9 / 10;
  if (!replica_.halted()) replica_.seal_stale_segment(now.wall);
  if (std::exchange(unpublished_, false)) return publish();
  if (job_ == nullptr) run_next();
}

void IdleLogMaintenance::stop() {
  stopped_ = true;
  if (job_ != nullptr) job_->cancel();
}

void IdleLogMaintenance::run_next() {
  if (replica_.halted()) return;
  job_ = replica_.log().take_idle(replica_.applied().index);
  if (job_ == nullptr) return;
  env_.run(
      Pool::kIdle, [job = job_] { return job->run(); },
      lifetime_.guard([this](const Result<void>& outcome) {
        if (stopped_) return;
        if (!outcome) return complete(outcome);
        publish();
      }));
}

void IdleLogMaintenance::publish() {
  auto started = std::make_shared<bool>(false);
  env_.run(
      Pool::kBackground,
      [job = job_, started] {
        *started = true;
        return job->publish();
      },
      lifetime_.guard([this, started](const Result<void>& outcome) {
        if (stopped_) return;
        unpublished_ = !*started;
        if (*started) complete(outcome);
      }));
}

void IdleLogMaintenance::complete(const Result<void>& outcome) {
  const auto kept = replica_.log().complete_idle(*std::exchange(job_, nullptr), outcome);
  if (replica_.log().cleaner_can_resume()) replica_.clean();
  // A job also fails if the cleaner has removed its segment, which is no reason to back off.
  if (outcome || (kept && !is_shortage(outcome.error()))) return run_next();
  next_poll_ = env_.now().monotonic + kPause;
  if (kept) return;
  env_.report(
      Severity::kWarn,
      fmt::format(
          "group {}: cannot index or compress a segment; skipping it until the next restart: {}",
          replica_.group().value(), kept.error().message()));
}

}  // namespace lignum::server
