#include "server/group/meta/size_retention_messenger.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/state/meta/stream_size_retention.h"

namespace lignum::server {

MonotonicTime SizeRetentionMessenger::on_timer(const Now& now,
                                               const StreamSizeRetention::LimitOf& limit_of) {
  if (now.monotonic < next_) return next_;
  next_ = now.monotonic + kTick;
  const auto leader =
      replica_.admitting() ? std::optional(replica_.core().self()) : replica_.core().leader();
  if (leader != leader_) {
    leader_ = leader;
    limits_.clear();
    sizes_.resend_all();
  }
  if (replica_.admitting()) {
    decide(now, limit_of);
  } else if (leader && *leader != replica_.core().self()) {
    report_to(*leader, now);
  }
  return next_;
}

void SizeRetentionMessenger::decide(const Now& now, const StreamSizeRetention::LimitOf& limit_of) {
  const ReplicaId self = replica_.core().self();
  limits_.observe(self, sizes_.take_updates(now.monotonic), now.monotonic);
  for (auto& [node, streams] : limits_.decide(limit_of, now.monotonic)) {
    if (node == self) {
      sizes_.apply_decisions(streams, now.monotonic);
      continue;
    }
    net::TrimPoints cuts{.from = self, .to = node, .streams = {}};
    std::size_t parts = 0;
    for (net::StreamExcess& stream : streams) {
      parts += 1 + stream.cuts.size();
      // The remaining streams are sent once these are within their limits.
      if (parts > net::kExcessMax) break;
      cuts.streams.push_back(std::move(stream));
    }
    env_.send(
        {.group = kMetaGroup, .incarnation = replica_.incarnation(), .body = std::move(cuts)});
  }
}

void SizeRetentionMessenger::report_to(const ReplicaId& leader, const Now& now) {
  const std::vector<net::SizeReport::Shard> updates = sizes_.take_updates(now.monotonic);
  for (std::span<const net::SizeReport::Shard> rest = updates; !rest.empty();) {
    const std::size_t count = std::min(rest.size(), net::kSizedShardsMax);
    env_.send(
        {.group = kMetaGroup,
         .incarnation = replica_.incarnation(),
         .body = net::SizeReport{.from = replica_.core().self(),
                                 .to = leader,
                                 .shards = {rest.begin(), rest.begin() + std::ptrdiff_t(count)}}});
    rest = rest.subspan(count);
  }
}

void SizeRetentionMessenger::receive(const net::SizeReport& report) {
  if (replica_.admitting()) {
    limits_.observe(report.from, report.shards, env_.now().monotonic);
  }
}

void SizeRetentionMessenger::receive(const net::TrimPoints& cuts) {
  if (leader_ == cuts.from) sizes_.apply_decisions(cuts.streams, env_.now().monotonic);
}

}  // namespace lignum::server
