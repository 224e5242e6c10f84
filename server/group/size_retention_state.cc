#include "server/group/size_retention_state.h"

#include <algorithm>
#include <cstdint>
#include <span>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

WallTime SizeRetentionState::cut(ShardKey shard, std::uint64_t limit) const {
  const MutexLock lock(mutex_);
  WallTime cut;
  // A decision made for a different limit is obsolete.
  const auto entry = shards_.find(shard);
  if (entry != shards_.end() && entry->second.limit == limit) cut = entry->second.report_data.cut;
  const auto excess = excess_.find(shard.stream);
  if (excess == excess_.end() || excess->second.report_data.limit != limit) return cut;
  for (const net::ShardCut& decided : excess->second.report_data.cuts) {
    if (decided.shard == shard.shard) cut = std::max(cut, decided.up_to);
  }
  return cut;
}

std::uint64_t SizeRetentionState::retained(ShardKey shard, std::uint64_t limit) const {
  const MutexLock lock(mutex_);
  const auto excess = excess_.find(shard.stream);
  if (excess == excess_.end() || excess->second.report_data.limit != limit) return limit;
  const auto entry = shards_.find(shard);
  const std::uint64_t own_bytes = entry == shards_.end() ? 0 : entry->second.report_data.size.bytes;
  const std::uint64_t beside =
      excess->second.report_data.bytes - std::min(excess->second.report_data.bytes, own_bytes);
  return limit - std::min(limit, beside);
}

void SizeRetentionState::report(const net::SizeReport::Shard& shard, std::uint64_t limit,
                                MonotonicTime now) {
  const MutexLock lock(mutex_);
  Entry& entry = shards_[shard.key];
  if (entry.report_data != shard) entry.sent_at.reset();
  entry.report_data = shard;
  entry.limit = limit;
  entry.reported_at = now;
}

void SizeRetentionState::forget(ShardKey shard) {
  const MutexLock lock(mutex_);
  shards_.erase(shard);
}

std::vector<net::SizeReport::Shard> SizeRetentionState::take_updates(MonotonicTime now) {
  const MutexLock lock(mutex_);
  std::erase_if(shards_, [&](const auto& each) { return each.second.reported_at + kSilent < now; });
  std::erase_if(excess_, [&](const auto& each) { return each.second.received_at + kExcess < now; });
  std::vector<net::SizeReport::Shard> updates;
  for (auto& [key, entry] : shards_) {
    if (entry.sent_at && *entry.sent_at + kRepeat > now) continue;
    entry.sent_at = now;
    updates.push_back(entry.report_data);
  }
  return updates;
}

void SizeRetentionState::resend_all() {
  const MutexLock lock(mutex_);
  for (auto& [key, entry] : shards_) entry.sent_at.reset();
}

void SizeRetentionState::apply_decisions(std::span<const net::StreamExcess> streams,
                                         MonotonicTime now) {
  const MutexLock lock(mutex_);
  for (const net::StreamExcess& stream : streams) {
    excess_.insert_or_assign(stream.stream, Excess{.report_data = stream, .received_at = now});
  }
}

}  // namespace lignum::server
