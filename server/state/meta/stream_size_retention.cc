#include "server/state/meta/stream_size_retention.h"

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <ranges>
#include <set>
#include <span>
#include <tuple>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/routing/shard_moves.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

void StreamSizeRetention::observe(const ReplicaId& from,
                                  std::span<const net::SizeReport::Shard> shards,
                                  MonotonicTime now) {
  for (const net::SizeReport::Shard& shard : shards) {
    streams_[shard.key.stream].shards.insert_or_assign(
        shard.key.shard,
        ShardReport{.from = from, .received = now, .cut = shard.cut, .size = shard.size});
  }
}

StreamSizeRetention::Decisions StreamSizeRetention::decide(const LimitOf& limit_of,
                                                           MonotonicTime now) {
  Decisions decisions;
  for (auto at = streams_.begin(); at != streams_.end();) {
    Stream& stream = at->second;
    std::erase_if(stream.shards,
                  [&](const auto& each) { return each.second.received + kSilent < now; });
    const auto limit = limit_of(at->first);
    if (!limit || stream.shards.empty()) {
      at = streams_.erase(at);
      continue;
    }
    if (const auto excess = decide(at->first, stream, *limit)) {
      std::set<ReplicaId> leaders;
      for (const auto& [number, shard_report] : stream.shards) leaders.insert(shard_report.from);
      for (const ReplicaId& leader : leaders) decisions[leader].push_back(*excess);
    }
    ++at;
  }
  return decisions;
}

std::optional<net::StreamExcess> StreamSizeRetention::decide(StreamId id, Stream& stream,
                                                             std::uint64_t limit) {
  if (stream.pending) {
    const auto open = [&](const net::ShardCut& cut) {
      const auto shard = stream.shards.find(cut.shard);
      return shard != stream.shards.end() && shard->second.cut < cut.up_to;
    };
    if (stream.pending->limit == limit && std::ranges::any_of(stream.pending->cuts, open)) {
      return stream.pending;
    }
    stream.pending.reset();
  }
  std::uint64_t bytes = 0;
  for (const auto& [number, shard_report] : stream.shards) bytes += shard_report.size.bytes;
  std::vector<net::ShardCut> cuts = cuts_of_older_sections(stream);
  if (cuts.empty()) {
    if (bytes <= limit) return std::nullopt;
    cuts = choose(stream, bytes - limit);
  }
  stream.pending = {.stream = id, .limit = limit, .bytes = bytes, .cuts = std::move(cuts)};
  return stream.pending;
}

std::vector<net::ShardCut> StreamSizeRetention::cuts_of_older_sections(const Stream& stream) {
  std::vector<net::ShardCut> cuts;
  // By shard, the latest cut among the newer sections.
  std::map<ShardNumber, WallTime> latest;
  for (const auto& [number, shard_report] : stream.shards | std::views::reverse) {
    WallTime& cut = latest[net::shard_of({.stream = {}, .shard = number}).shard];
    if (shard_report.size.bytes > 0 && shard_report.cut < cut)
      cuts.push_back({.shard = number, .up_to = cut});
    cut = std::max(cut, shard_report.cut);
  }
  return cuts;
}

std::vector<net::ShardCut> StreamSizeRetention::choose(const Stream& stream, std::uint64_t excess) {
  // Up to this time the oldest records of every shard are known.
  WallTime known_until = WallTime::max();
  std::vector<std::pair<ShardNumber, net::SizeBucket>> chunks;
  for (const auto& [number, shard_report] : stream.shards) {
    std::uint64_t covered_bytes = 0;
    for (const net::SizeBucket& chunk : shard_report.size.oldest) {
      chunks.emplace_back(number, chunk);
      covered_bytes += chunk.bytes;
    }
    if (covered_bytes >= shard_report.size.bytes) continue;
    known_until = std::min(known_until, shard_report.size.oldest.empty()
                                            ? WallTime::min()
                                            : shard_report.size.oldest.back().last);
  }
  std::ranges::sort(chunks, {},
                    [](const auto& each) { return std::tuple(each.second.last, each.first); });
  std::map<ShardNumber, WallTime> cuts;
  std::uint64_t cut_bytes = 0;
  for (const auto& [number, chunk] : chunks) {
    // A chunk that is too large is reported in smaller chunks once the excess has shrunk.
    const bool fits = chunk.one_batch || cut_bytes + chunk.bytes <= excess;
    if (cut_bytes >= excess || chunk.last > known_until || !fits) break;
    cut_bytes += chunk.bytes;
    cuts[number] = chunk.last;
  }
  std::vector<net::ShardCut> chosen;
  chosen.reserve(cuts.size());
  for (const auto& [number, up_to] : cuts) chosen.push_back({.shard = number, .up_to = up_to});
  return chosen;
}

}  // namespace lignum::server
