#include "server/consumers/assignors.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <span>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/types.h"

namespace lignum::server {

namespace {

// Bounds the work for overlapping subscriptions. Identical subscriptions need one pass.
constexpr int kBalancingPassesMax = 8;

// Positions in the list of members, in ascending order.
using Subscribers = std::vector<std::size_t>;

std::map<StreamId, Subscribers> subscribers_by_stream(std::span<const AssignorMember> members) {
  std::map<StreamId, Subscribers> subscribers;
  for (std::size_t i = 0; i < members.size(); ++i) {
    for (const StreamId stream : members[i].streams) subscribers[stream].push_back(i);
  }
  return subscribers;
}

class UniformAssignor {
 public:
  UniformAssignor(std::span<const AssignorMember> members, const ShardCounts& counts)
      : loads_(members.size()) {
    for (std::size_t i = 0; i < members.size(); ++i) {
      claim(members[i].streams, members[i].owned, {.member = i, .only_planned = false});
    }
    for (std::size_t i = 0; i < members.size(); ++i) {
      claim(members[i].streams, members[i].planned, {.member = i, .only_planned = true});
    }
    std::map<Subscribers, std::vector<StreamId>> streams;
    for (auto& [stream, subscribers] : subscribers_by_stream(members)) {
      streams[std::move(subscribers)].push_back(stream);
    }
    for (const auto& [subscribers, ids] : streams) add_pool(subscribers, ids, counts);
    // The shards with the fewest candidates are placed first.
    std::ranges::sort(pools_, [](const Pool& left, const Pool& right) {
      return left.members.size() != right.members.size()
                 ? left.members.size() < right.members.size()
                 : left.members < right.members;
    });
  }

  std::vector<SortedShards> assign() {
    for (Pool& pool : pools_) place_unclaimed(pool);
    bool moved = true;
    for (int pass = 0; moved && pass < kBalancingPassesMax; ++pass) {
      moved = false;
      for (Pool& pool : pools_) moved = balance(pool) || moved;
    }
    std::vector<SortedShards> result(loads_.size());
    for (const Pool& pool : pools_) {
      for (std::size_t i = 0; i < pool.members.size(); ++i) {
        SortedShards& shards = result[pool.members[i]];
        shards.insert(shards.end(), pool.held[i].begin(), pool.held[i].end());
      }
    }
    for (SortedShards& shards : result) std::ranges::sort(shards);
    return result;
  }

 private:
  struct Claim {
    std::size_t member = 0;
    bool only_planned = false;
  };
  // The shards of the streams that have the same subscribers. They are interchangeable.
  struct Pool {
    Subscribers members;
    // For each of `members`. The last shard is the first to move.
    std::vector<std::vector<ShardKey>> held;
    std::vector<ShardKey> unclaimed{};
  };
  // Pairs of a member's load and its position in Pool::members.
  using ByLoad = std::set<std::pair<std::size_t, std::size_t>>;

  void claim(std::span<const StreamId> streams, std::span<const ShardKey> shards, Claim by) {
    for (const ShardKey shard : shards) {
      if (std::ranges::binary_search(streams, shard.stream)) claims_.try_emplace(shard, by);
    }
  }

  void add_pool(const Subscribers& members, std::span<const StreamId> streams,
                const ShardCounts& counts) {
    Pool pool{.members = members, .held = std::vector<std::vector<ShardKey>>(members.size())};
    // Sorting by shard number before stream spreads each stream when shards move.
    std::vector<std::tuple<bool, ShardNumber, StreamId, std::size_t>> claimed;
    for (const StreamId stream : streams) {
      for (std::uint32_t number = 0; number < counts.at(stream); ++number) {
        const ShardKey shard{.stream = stream, .shard = ShardNumber(number)};
        if (const auto by = claims_.find(shard); by != claims_.end()) {
          claimed.emplace_back(by->second.only_planned, shard.shard, stream, by->second.member);
        } else {
          pool.unclaimed.push_back(shard);
        }
      }
    }
    std::ranges::sort(claimed);
    for (const auto& [only_planned, number, stream, member] : claimed) {
      const auto at = std::ranges::lower_bound(members, member) - members.begin();
      pool.held[static_cast<std::size_t>(at)].push_back({.stream = stream, .shard = number});
      ++loads_[member];
    }
    pools_.push_back(std::move(pool));
  }

  [[nodiscard]] ByLoad by_load(const Pool& pool) const {
    ByLoad members;
    for (std::size_t i = 0; i < pool.members.size(); ++i) {
      members.emplace(loads_[pool.members[i]], i);
    }
    return members;
  }

  // Gives `shard` to the first of `candidates`, and keeps them sorted.
  void give(Pool& pool, ByLoad& candidates, ShardKey shard) {
    const std::size_t to = candidates.begin()->second;
    candidates.erase(candidates.begin());
    pool.held[to].push_back(shard);
    candidates.emplace(++loads_[pool.members[to]], to);
  }

  void place_unclaimed(Pool& pool) {
    ByLoad candidates = by_load(pool);
    for (const ShardKey shard : pool.unclaimed) give(pool, candidates, shard);
  }

  // Moves shards from the most to the least loaded member while their loads differ by two or more.
  // Returns true if a shard has moved.
  bool balance(Pool& pool) {
    ByLoad candidates = by_load(pool);
    // A member that receives a shard here stays within one of the lowest load, so it never gives.
    ByLoad donors = candidates;
    bool moved = false;
    while (!donors.empty() && donors.rbegin()->first >= candidates.begin()->first + 2) {
      const auto [load, from] = *donors.rbegin();
      donors.erase({load, from});
      if (pool.held[from].empty()) continue;
      const ShardKey shard = pool.held[from].back();
      pool.held[from].pop_back();
      candidates.erase({load, from});
      candidates.emplace(--loads_[pool.members[from]], from);
      donors.emplace(load - 1, from);
      give(pool, candidates, shard);
      moved = true;
    }
    return moved;
  }

  // The total number of shards of each member.
  std::vector<std::size_t> loads_;
  // The member with which a shard stays, unless balancing moves it.
  std::map<ShardKey, Claim> claims_;
  std::vector<Pool> pools_;
};

}  // namespace

std::vector<SortedShards> assign_uniform(std::span<const AssignorMember> members,
                                         const ShardCounts& counts) {
  return UniformAssignor(members, counts).assign();
}

std::vector<SortedShards> assign_range(std::span<const AssignorMember> members,
                                       const ShardCounts& counts) {
  std::vector<SortedShards> result(members.size());
  for (const auto& [stream, subscribers] : subscribers_by_stream(members)) {
    const std::size_t count = counts.at(stream);
    std::uint32_t next = 0;
    for (std::size_t i = 0; i < subscribers.size(); ++i) {
      const std::size_t share =
          count / subscribers.size() + (i < count % subscribers.size() ? 1 : 0);
      for (std::size_t n = 0; n < share; ++n) {
        result[subscribers[i]].push_back({.stream = stream, .shard = ShardNumber(next++)});
      }
    }
  }
  return result;
}

}  // namespace lignum::server
