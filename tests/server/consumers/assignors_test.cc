// Tests the assignors on examples and on random groups.

#include "server/consumers/assignors.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "raft/base/random.h"
#include "raft/base/types.h"

namespace lignum::server::assignors_test {
namespace {

// Returns the shards of each member, such as "1/0 1/1 | 2/0".
std::string text_of_assignment(const std::vector<SortedShards>& assignment) {
  std::string text;
  for (const SortedShards& shards : assignment) {
    if (&shards != assignment.data()) text += " |";
    for (const ShardKey key : shards) {
      text += " " + std::to_string(key.stream.value()) + "/" + std::to_string(key.shard.value());
    }
  }
  return text.substr(1);
}

const std::vector<StreamId> kBothStreams = {StreamId(1), StreamId(2)};
const std::vector<StreamId> kFirstStream = {StreamId(1)};

TEST(Assignors, RangeDividesEqualStreamsAlike) {
  const std::vector<AssignorMember> members(2, {.streams = kBothStreams});
  EXPECT_EQ(text_of_assignment(assign_range(members, {{StreamId(1), 3}, {StreamId(2), 3}})),
            "1/0 1/1 2/0 2/1 | 1/2 2/2");
}

TEST(Assignors, UniformBalancesAcrossStreams) {
  const std::vector<AssignorMember> members(2, {.streams = kBothStreams});
  EXPECT_EQ(text_of_assignment(assign_uniform(members, {{StreamId(1), 3}, {StreamId(2), 3}})),
            "1/0 1/2 2/1 | 1/1 2/0 2/2");
}

TEST(Assignors, UniformGivesANewMemberAPartOfEachStream) {
  const ShardCounts counts = {{StreamId(1), 2}, {StreamId(2), 2}};
  std::vector<AssignorMember> members(1, {.streams = kBothStreams});
  const SortedShards all = assign_uniform(members, counts).at(0);
  members = {{.streams = kBothStreams, .owned = all}, {.streams = kBothStreams}};
  EXPECT_EQ(text_of_assignment(assign_uniform(members, counts)), "1/0 2/0 | 1/1 2/1");
}

TEST(Assignors, UniformLeavesASharedStreamToTheMemberWithoutAlternative) {
  const std::vector<AssignorMember> members = {{.streams = kBothStreams},
                                               {.streams = kFirstStream}};
  EXPECT_EQ(text_of_assignment(assign_uniform(members, {{StreamId(1), 2}, {StreamId(2), 2}})),
            "2/0 2/1 | 1/0 1/1");
}

// Members with random subscriptions. Each shard has a random owner or none.
struct RandomGroup {
  RandomGroup(std::uint64_t seed, bool same_subscriptions) {
    Random random(seed);
    streams.resize(1 + random.below(7));
    owned.resize(streams.size());
    for (std::uint64_t id = 1; id <= 4; ++id) {
      counts[StreamId(id)] = static_cast<std::uint32_t>(1 + random.below(9));
      for (auto& each : streams) {
        if (same_subscriptions || random.chance(1, 2)) each.emplace_back(id);
      }
      for (std::uint32_t shard = 0; shard < counts[StreamId(id)]; ++shard) {
        const std::size_t owner = random.below(1 + random.below(streams.size() + 2));
        if (owner >= owned.size()) continue;
        owned[owner].push_back({.stream = StreamId(id), .shard = ShardNumber(shard)});
      }
    }
    for (std::size_t i = 0; i < streams.size(); ++i) {
      members.push_back({.streams = streams[i], .owned = owned[i]});
    }
  }
  [[nodiscard]] bool subscribes(std::size_t member, StreamId stream) const {
    return std::ranges::binary_search(streams[member], stream);
  }
  void expect_complete(const std::vector<SortedShards>& result) const {
    std::map<ShardKey, int> expected;
    std::map<ShardKey, int> given;
    for (std::size_t i = 0; i < streams.size(); ++i) {
      for (const StreamId stream : streams[i]) {
        for (std::uint32_t shard = 0; shard < counts.at(stream); ++shard) {
          expected[{.stream = stream, .shard = ShardNumber(shard)}] = 1;
        }
      }
      EXPECT_TRUE(std::ranges::is_sorted(result[i]));
      for (const ShardKey shard : result[i]) given[shard] += subscribes(i, shard.stream) ? 1 : 100;
    }
    EXPECT_TRUE(given == expected);
  }

  ShardCounts counts;
  std::vector<std::vector<StreamId>> streams;
  std::vector<SortedShards> owned;
  std::vector<AssignorMember> members;
};

TEST(Assignors, EachShardGoesToOneSubscriberAndNoMoveImprovesUniform) {
  for (std::uint64_t seed = 1; seed <= 1000 && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    const RandomGroup group(seed, seed % 2 == 0);
    group.expect_complete(assign_range(group.members, group.counts));
    const auto result = assign_uniform(group.members, group.counts);
    group.expect_complete(result);
    for (const SortedShards& shards : result) {
      for (std::size_t other = 0; other < result.size(); ++other) {
        const auto could_take = [&](ShardKey key) { return group.subscribes(other, key.stream); };
        EXPECT_TRUE(shards.size() < result[other].size() + 2 ||
                    std::ranges::none_of(shards, could_take));
      }
    }
  }
}

TEST(Assignors, UniformMovesTheFewestShards) {
  for (std::uint64_t seed = 1; seed <= 1000 && !HasFailure(); ++seed) {
    const RandomGroup group(seed, true);
    const auto result = assign_uniform(group.members, group.counts);
    std::size_t total = 0;
    std::size_t stayed = 0;
    std::vector<std::size_t> loads;
    for (std::size_t i = 0; i < result.size(); ++i) {
      total += result[i].size();
      loads.push_back(group.owned[i].size());
      for (const ShardKey shard : result[i]) {
        if (std::ranges::binary_search(group.owned[i], shard)) ++stayed;
      }
    }
    // At best, the members that own the most get the larger shares.
    std::ranges::sort(loads, std::greater());
    std::size_t best = 0;
    for (std::size_t i = 0; i < loads.size(); ++i) {
      best += std::min(loads[i], total / loads.size() + (i < total % loads.size() ? 1 : 0));
    }
    EXPECT_EQ(stayed, best) << "seed " << seed;
  }
}

}  // namespace
}  // namespace lignum::server::assignors_test
