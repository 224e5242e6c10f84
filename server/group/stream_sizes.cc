#include "server/group/stream_sizes.h"

#include <algorithm>
#include <cstdint>
#include <span>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"

namespace lignum::server {

TimeUs StreamSizes::cut(ShardKey shard, std::uint64_t limit) const {
  const MutexLock lock(mutex_);
  TimeUs cut = 0;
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

std::uint64_t StreamSizes::retained(ShardKey shard, std::uint64_t limit) const {
  const MutexLock lock(mutex_);
  const auto excess = excess_.find(shard.stream);
  if (excess == excess_.end() || excess->second.report_data.limit != limit) return limit;
  const auto entry = shards_.find(shard);
  const std::uint64_t own = entry == shards_.end() ? 0 : entry->second.report_data.size.bytes;
  const std::uint64_t beside =
      excess->second.report_data.bytes - std::min(excess->second.report_data.bytes, own);
  return limit - std::min(limit, beside);
}

void StreamSizes::report(const net::SizeReport::Shard& shard, std::uint64_t limit,
                         std::int64_t now_us) {
  const MutexLock lock(mutex_);
  Entry& entry = shards_[shard.key];
  if (entry.report_data != shard) entry.sent_us.reset();
  entry.report_data = shard;
  entry.limit = limit;
  entry.reported_us = now_us;
}

void StreamSizes::forget(ShardKey shard) {
  const MutexLock lock(mutex_);
  shards_.erase(shard);
}

std::vector<net::SizeReport::Shard> StreamSizes::take_updates(std::int64_t now_us) {
  const MutexLock lock(mutex_);
  std::erase_if(shards_,
                [&](const auto& each) { return each.second.reported_us + kSilentUs < now_us; });
  std::erase_if(excess_,
                [&](const auto& each) { return each.second.received_us + kExcessUs < now_us; });
  std::vector<net::SizeReport::Shard> updates;
  for (auto& [key, entry] : shards_) {
    if (entry.sent_us && *entry.sent_us + kRepeatUs > now_us) continue;
    entry.sent_us = now_us;
    updates.push_back(entry.report_data);
  }
  return updates;
}

void StreamSizes::resend_all() {
  const MutexLock lock(mutex_);
  for (auto& [key, entry] : shards_) entry.sent_us.reset();
}

void StreamSizes::apply_decisions(std::span<const net::StreamExcess> streams, std::int64_t now_us) {
  const MutexLock lock(mutex_);
  for (const net::StreamExcess& stream : streams) {
    excess_.insert_or_assign(stream.stream, Excess{.report_data = stream, .received_us = now_us});
  }
}

}  // namespace lignum::server
