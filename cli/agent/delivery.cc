#include "cli/agent/delivery.h"

#include <cstdint>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"

namespace lignum::cli {

void Delivery::start() {
  const MutexLock lock(mutex_);
  ++state_.in_flight_count;
}

void Delivery::withdraw() {
  const MutexLock lock(mutex_);
  --state_.in_flight_count;
}

void Delivery::finish(const Sent& sent, const Result<AppendAck>& outcome) {
  const MutexLock lock(mutex_);
  --state_.in_flight_count;
  if (!outcome) {
    if (!state_.failure) state_.failure = outcome.error();
    return;
  }
  ++state_.acknowledged;
  state_.last = *outcome;
  positions_[sent.file] = sent.position;
  for (const auto& [file, position] : sent.earlier) positions_[file] = position;
  ++state_.advances;
  pass_skipped();
  // Only the record itself stores how far it extends past the position, so `next` must not pass it.
  if (sent.is_ahead) return;
  state_.next = {.shard = outcome->shard.value(), .offset = outcome->offset.value() + 1};
}

void Delivery::skip(const Sent& dropped) {
  const MutexLock lock(mutex_);
  const std::uint64_t after = state_.acknowledged + state_.in_flight_count;
  skipped_[{after, dropped.file}] = dropped.position;
  for (const auto& [file, position] : dropped.earlier) skipped_[{after, file}] = position;
  pass_skipped();
}

void Delivery::pass_skipped() {
  // A record that has failed is no longer in flight, but must be read again.
  if (state_.failure) return;
  while (!skipped_.empty() && skipped_.begin()->first.first <= state_.acknowledged) {
    positions_[skipped_.begin()->first.second] = skipped_.begin()->second;
    ++state_.advances;
    skipped_.erase(skipped_.begin());
  }
}

Delivery::State Delivery::state() {
  const MutexLock lock(mutex_);
  return state_;
}

Delivery::Positions Delivery::positions() {
  const MutexLock lock(mutex_);
  return positions_;
}

void Delivery::forget(std::uint32_t file) {
  const MutexLock lock(mutex_);
  positions_.erase(file);
}

void Delivery::restart() {
  const MutexLock lock(mutex_);
  state_ = {.acknowledged = state_.acknowledged, .advances = state_.advances};
  skipped_.clear();
  positions_.clear();
}

}  // namespace lignum::cli
