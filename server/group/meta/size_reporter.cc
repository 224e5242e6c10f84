#include "server/group/meta/size_reporter.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/state/meta/stream_limits.h"

namespace lignum::server {

std::int64_t SizeKeeper::on_timer(const Now& now, const StreamLimits::LimitOf& limit_of) {
  if (now.monotonic_us < next_) return next_;
  next_ = now.monotonic_us + kTickUs;
  const auto leader =
      replica_.admitting() ? std::optional(replica_.core().self()) : replica_.core().leader();
  if (leader != leader_) {
    leader_ = leader;
    limits_.clear();
    sizes_.repeat_all();
  }
  if (replica_.admitting()) {
    decide(now, limit_of);
  } else if (leader && *leader != replica_.core().self()) {
    report_to(*leader, now);
  }
  return next_;
}

void SizeKeeper::decide(const Now& now, const StreamLimits::LimitOf& limit_of) {
  const ReplicaId self = replica_.core().self();
  limits_.hear(self, sizes_.take_news(now.monotonic_us), now.monotonic_us);
  for (auto& [node, streams] : limits_.decide(limit_of, now.monotonic_us)) {
    if (node == self) {
      sizes_.obey(streams, now.monotonic_us);
      continue;
    }
    net::SizeCuts cuts{.from = self, .to = node, .streams = {}};
    std::size_t parts = 0;
    for (net::StreamExcess& stream : streams) {
      parts += 1 + stream.cuts.size();
      // The others are sent once these keep within their limits.
      if (parts > net::kExcessMax) break;
      cuts.streams.push_back(std::move(stream));
    }
    ports_.send(
        {.group = kMetaGroup, .incarnation = replica_.incarnation(), .body = std::move(cuts)});
  }
}

void SizeKeeper::report_to(const ReplicaId& leader, const Now& now) {
  const std::vector<net::SizeReport::Shard> news = sizes_.take_news(now.monotonic_us);
  for (std::span<const net::SizeReport::Shard> rest = news; !rest.empty();) {
    const std::size_t count = std::min(rest.size(), net::kSizedShardsMax);
    ports_.send(
        {.group = kMetaGroup,
         .incarnation = replica_.incarnation(),
         .body = net::SizeReport{.from = replica_.core().self(),
                                 .to = leader,
                                 .shards = {rest.begin(), rest.begin() + std::ptrdiff_t(count)}}});
    rest = rest.subspan(count);
  }
}

void SizeKeeper::receive(const net::SizeReport& report) {
  if (replica_.admitting()) {
    limits_.hear(report.from, report.shards, ports_.now().monotonic_us);
  }
}

void SizeKeeper::receive(const net::SizeCuts& cuts) {
  if (leader_ == cuts.from) sizes_.obey(cuts.streams, ports_.now().monotonic_us);
}

}  // namespace lignum::server
