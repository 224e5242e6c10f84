#include "server/process/cpu_controller.h"

#include <algorithm>

#include "raft/base/time.h"

namespace lignum::server {

namespace {

// Without delays, the limit would rise from zero to all cores in this time.
constexpr Duration kLimitRiseTime = 10 * kSecond;
// A delay of 1 % of a window sets the limit 2 % below what the threads have used. Rise and fall
// then balance at a delay of 0.5 % with all cores in use, and of 2 % at the floor.
constexpr double kUsageCutPerDelay = 2;
// The usage may have been low only because there was little work. The same delay therefore takes at
// most 10 % off the previous limit, and no delay more than half.
constexpr double kLimitCutPerDelay = 10;
constexpr double kLimitCutMax = 0.5;

double fraction_of(Duration part, Duration whole) {
  return static_cast<double>(part.count()) / static_cast<double>(whole.count());
}

}  // namespace

void CpuController::update(const CpuSample& sample) {
  quiet_ = sample.flushed ? Duration::zero() : quiet_ + sample.elapsed;
  paced_ = sample.paced;
  const double floor = update_floor(sample);
  const double used = fraction_of(sample.used, sample.elapsed);
  const double delay = fraction_of(sample.delay, sample.elapsed);

  const double lowered = std::max(std::min(limit_, used) * (1 - kUsageCutPerDelay * delay),
                                  limit_ * (1 - std::min(kLimitCutMax, kLimitCutPerDelay * delay)));
  const double rise = cores_ * fraction_of(sample.elapsed, kLimitRiseTime);
  limit_ = active() ? std::clamp(lowered + rise, floor, cores_) : cores_;
}

double CpuController::update_floor(const CpuSample& sample) {
  const double floor = kFloorShare * cores_;
  if (limit_ < floor) {
    deferred_ += sample.elapsed;
  } else if (sample.delay == Duration::zero()) {
    deferred_ = std::max(deferred_ - sample.elapsed, Duration::zero());
  }
  return sample.searched || deferred_ >= kDeferralMax ? floor : kDeferredCores;
}

}  // namespace lignum::server
