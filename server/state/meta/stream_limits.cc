#include "server/state/meta/stream_limits.h"

#include <algorithm>
#include <cstdint>
#include <limits>
#include <map>
#include <optional>
#include <ranges>
#include <set>
#include <span>
#include <tuple>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/routing/sections.h"
#include "raft/base/types.h"

namespace lignum::server {

void StreamLimits::hear(const ReplicaId& from, std::span<const net::SizeReport::Shard> shards,
                        std::int64_t now_us) {
  for (const net::SizeReport::Shard& shard : shards) {
    streams_[shard.key.stream].shards.insert_or_assign(
        shard.key.shard,
        Heard{.from = from, .heard_us = now_us, .cut = shard.cut, .size = shard.size});
  }
}

StreamLimits::Orders StreamLimits::decide(const LimitOf& limit_of, std::int64_t now_us) {
  Orders orders;
  for (auto at = streams_.begin(); at != streams_.end();) {
    Stream& stream = at->second;
    std::erase_if(stream.shards,
                  [&](const auto& each) { return each.second.heard_us + kSilentUs < now_us; });
    const auto limit = limit_of(at->first);
    if (!limit || stream.shards.empty()) {
      at = streams_.erase(at);
      continue;
    }
    if (const auto excess = decide(at->first, stream, *limit)) {
      std::set<ReplicaId> leaders;
      for (const auto& [number, heard] : stream.shards) leaders.insert(heard.from);
      for (const ReplicaId& leader : leaders) orders[leader].push_back(*excess);
    }
    ++at;
  }
  return orders;
}

std::optional<net::StreamExcess> StreamLimits::decide(StreamId id, Stream& stream,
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
  for (const auto& [number, heard] : stream.shards) bytes += heard.size.bytes;
  std::vector<net::ShardCut> cuts = cuts_of_older_sections(stream);
  if (cuts.empty()) {
    if (bytes <= limit) return std::nullopt;
    cuts = choose(stream, bytes - limit);
  }
  stream.pending = {.stream = id, .limit = limit, .bytes = bytes, .cuts = std::move(cuts)};
  return stream.pending;
}

std::vector<net::ShardCut> StreamLimits::cuts_of_older_sections(const Stream& stream) {
  std::vector<net::ShardCut> cuts;
  // By shard, the latest cut among the newer sections.
  std::map<ShardNumber, TimeUs> latest;
  for (const auto& [number, heard] : stream.shards | std::views::reverse) {
    TimeUs& cut = latest[net::shard_of({.stream = {}, .shard = number}).shard];
    if (heard.size.bytes > 0 && heard.cut < cut) cuts.push_back({.shard = number, .up_to = cut});
    cut = std::max(cut, heard.cut);
  }
  return cuts;
}

std::vector<net::ShardCut> StreamLimits::choose(const Stream& stream, std::uint64_t excess) {
  // Up to this time the oldest records of every shard are known.
  TimeUs known = std::numeric_limits<TimeUs>::max();
  std::vector<std::pair<ShardNumber, net::OldPiece>> pieces;
  for (const auto& [number, heard] : stream.shards) {
    std::uint64_t told = 0;
    for (const net::OldPiece& piece : heard.size.oldest) {
      pieces.emplace_back(number, piece);
      told += piece.bytes;
    }
    if (told >= heard.size.bytes) continue;
    known = std::min(known, heard.size.oldest.empty() ? std::numeric_limits<TimeUs>::min()
                                                      : heard.size.oldest.back().last);
  }
  std::ranges::sort(pieces, {},
                    [](const auto& each) { return std::tuple(each.second.last, each.first); });
  std::map<ShardNumber, TimeUs> cuts;
  std::uint64_t gone = 0;
  for (const auto& [number, piece] : pieces) {
    // A piece that is too large is reported in smaller ones once the excess is smaller.
    const bool fits = piece.one_batch || gone + piece.bytes <= excess;
    if (gone >= excess || piece.last > known || !fits) break;
    gone += piece.bytes;
    cuts[number] = piece.last;
  }
  std::vector<net::ShardCut> chosen;
  chosen.reserve(cuts.size());
  for (const auto& [number, up_to] : cuts) chosen.push_back({.shard = number, .up_to = up_to});
  return chosen;
}

}  // namespace lignum::server
