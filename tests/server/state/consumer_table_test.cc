// Consumer groups and Kafka's producers in the replicated state of a data group.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/group_backup_reader.h"
#include "server/state/shard/consumer_table.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/shard_state.h"
#include "tests/server/entries.h"

namespace lignum::server::consumer_table_test {
namespace {

ShardKey shard_key(std::uint64_t stream, std::uint32_t shard) {
  return {.stream = StreamId(stream), .shard = ShardNumber(shard)};
}
ConsumerKey named(std::string name, std::uint32_t home = 0) {
  return {.home = shard_key(9, home), .name = std::move(name)};
}
// Offsets that count as exactly `bytes`.
CommittedOffsets offsets_of_size(std::size_t bytes, std::uint32_t shard = 0) {
  return {{shard_key(1, shard),
           {.offset = 1, .text = std::string(bytes - ConsumerTable::kOffsetBytes, 'x')}}};
}

class ConsumerTableTest : public ::testing::Test {
 protected:
  ConsumerTableTest() {
    for (const std::uint32_t home : {0U, 1U}) {
      apply(encode_open_shard({.key = shard_key(9, home), .start = {}, .chain = {}}));
    }
  }
  // Returns whether the command has fitted.
  bool apply(Payload command) {
    EXPECT_TRUE(state.apply(testing::command_entry(testing::at(++index), std::move(command))));
    return state.consumers().last_fitted();
  }
  [[nodiscard]] WallTime append_time() const {
    return WallTime(static_cast<std::int64_t>(index) * kMillisecond);
  }
  [[nodiscard]] const StoredConsumers* find(const ConsumerKey& key) const {
    return state.consumers().find(key);
  }
  // Restores from the checkpoint, which must equal the contents of a snapshot file.
  void restart() {
    testing::save_changes(state, checkpoint);
    EXPECT_TRUE(checkpoint == testing::pairs_of(state));
    const ConsumerTable::Groups before = state.consumers().groups();
    state.reset();
    EXPECT_TRUE(testing::restore_all(state, checkpoint));
    EXPECT_TRUE(state.consumers().groups() == before);
  }

  const CommittedOffsets some = {
      {shard_key(1, 0), {.offset = 5, .text = "five", .leader_epoch = 0}},
      {shard_key(2, 3), {.offset = -7}}};
  ShardState state;
  std::uint64_t index = 0;
  testing::Pairs checkpoint;
};

TEST_F(ConsumerTableTest, OffsetsAndMembersSurviveARestart) {
  // With the second name, the key is as long as that of a producer.
  for (const std::string& name : {std::string("\0\xFF", 2), std::string("12345678")}) {
    apply(encode_commit_offsets(named(name), some));
    apply(encode_set_members(named(name), "members"));
    restart();
    apply(encode_commit_offsets(named(name), {{shard_key(1, 0), {.offset = 4}}}));
    restart();
    ASSERT_NE(find(named(name)), nullptr);
    EXPECT_EQ(find(named(name))->offsets, (CommittedOffsets{{shard_key(1, 0), {.offset = 4}},
                                                            {shard_key(2, 3), {.offset = -7}}}));
    EXPECT_EQ(find(named(name))->members, "members");
    EXPECT_EQ(find(named(name))->active, append_time());
  }
}

TEST_F(ConsumerTableTest, DeletedOffsetsStayDeletedAndOthersKeepTheirEpoch) {
  apply(encode_commit_offsets(named("g"), some));
  apply(encode_forget_shards(named("g"), {shard_key(2, 3), shard_key(1, 1)}));
  restart();
  ASSERT_NE(find(named("g")), nullptr);
  EXPECT_EQ(find(named("g"))->offsets, (CommittedOffsets{*some.begin()}));
}

TEST_F(ConsumerTableTest, NothingIsKeptOfAGroupWithoutOffsetsAndMembers) {
  apply(encode_set_members(named("g"), "members"));
  restart();
  apply(encode_set_members(named("g"), ""));
  restart();
  EXPECT_TRUE(state.consumers().groups().empty());
}

TEST_F(ConsumerTableTest, ACommandAboveTheLimitOfAGroupChangesNothing) {
  constexpr std::size_t kMax = ConsumerTable::kPartBytesMax;
  EXPECT_FALSE(apply(encode_commit_offsets(named("g"), offsets_of_size(kMax + 1))));
  EXPECT_EQ(find(named("g")), nullptr);
  EXPECT_TRUE(apply(encode_commit_offsets(named("g"), offsets_of_size(kMax))));
  const StoredConsumers before = *find(named("g"));
  EXPECT_FALSE(apply(encode_commit_offsets(named("g"), offsets_of_size(100, 1))));
  EXPECT_FALSE(apply(encode_set_members(named("g"), std::string(kMax + 1, 'm'))));
  EXPECT_TRUE(*find(named("g")) == before);
  EXPECT_TRUE(apply(encode_commit_offsets(named("g"), offsets_of_size(kMax))));
}

TEST_F(ConsumerTableTest, ACreatorHoldsNoMoreThanRemainsFree) {
  const CommittedOffsets large = offsets_of_size(ConsumerTable::kShardBytesMax / 8 - 364);
  for (const char* name : {"a", "b", "c", "d"})
    EXPECT_TRUE(apply(encode_commit_offsets(named(name), large, "eve")));
  // A replica that has restarted must decide in the same way.
  for (int life = 0; life < 2; ++life) {
    EXPECT_FALSE(apply(encode_commit_offsets(named("e"), some, "eve")));
    EXPECT_FALSE(apply(encode_set_members(named("a"), std::string(300, 'm'), "ben")));
    EXPECT_TRUE(apply(encode_commit_offsets(named("a"), large, "eve")));
    EXPECT_TRUE(apply(encode_commit_offsets(named("e", 1), large, "eve")));
    restart();
  }
  EXPECT_TRUE(apply(encode_commit_offsets(named("bens"), large, "ben")));
  // Commits that do not grow succeed above the share, too.
  EXPECT_TRUE(apply(encode_commit_offsets(named("a"), large, "eve")));
  for (const char* name : {"a", "b"}) apply(encode_forget_consumers(named(name), std::nullopt));
  EXPECT_TRUE(apply(encode_commit_offsets(named("e"), large, "eve")));
}

TEST_F(ConsumerTableTest, TheFirstUserBecomesTheCreatorAndABackupKeepsIt) {
  apply(encode_commit_offsets(named("g"), some));
  apply(encode_set_members(named("g"), "members", "ben"));
  apply(encode_commit_offsets(named("g"), some, "eve"));
  ConsumerTable restored;
  state.consumers().for_each([&](std::string_view key, std::string_view value) {
    EXPECT_TRUE(restored.restore(key, ConsumerTable::without_members(value).value_or("")));
  });
  ASSERT_NE(restored.find(named("g")), nullptr);
  EXPECT_EQ(restored.find(named("g"))->creator, "ben");
}

TEST_F(ConsumerTableTest, FullShardAcceptsOnlyCommandsThatDoNotGrow) {
  const CommittedOffsets large = offsets_of_size(ConsumerTable::kShardBytesMax / 4 - 364);
  for (const char* name : {"a", "b", "c", "d"})
    EXPECT_TRUE(apply(encode_commit_offsets(named(name), large)));
  // A replica that has restarted must decide in the same way.
  for (int life = 0; life < 2; ++life) {
    EXPECT_FALSE(apply(encode_commit_offsets(named("e"), some)));
    EXPECT_FALSE(apply(encode_set_members(named("a"), std::string(300, 'm'))));
    EXPECT_TRUE(apply(encode_commit_offsets(named("a"), large)));
    EXPECT_TRUE(apply(encode_commit_offsets(named("e", 1), some)));
    restart();
  }
  apply(encode_forget_consumers(named("a"), std::nullopt));
  EXPECT_TRUE(apply(encode_commit_offsets(named("e"), large)));
}

TEST_F(ConsumerTableTest, AppliesTheLimitInTheCommandAndCountsTheOverheadOfOffsets) {
  constexpr std::size_t kLimit = 100'000;
  const auto commit = [&](std::uint32_t first, std::uint32_t count, std::size_t limit) {
    CommittedOffsets offsets;
    for (std::uint32_t i = 0; i < count; ++i) offsets[shard_key(1, first + i)] = {.offset = 1};
    return apply(encode_commit_offsets(named("g"), offsets, "", limit));
  };
  EXPECT_FALSE(commit(0, 900, kLimit));
  EXPECT_TRUE(commit(0, 800, kLimit));
  restart();
  EXPECT_EQ(state.consumers().bytes(), 256 + 1 + 800 * 112U);
  EXPECT_FALSE(commit(800, 100, kLimit));
  EXPECT_FALSE(apply(encode_set_members(named("g"), std::string(20'000, 'm'), "", kLimit)));
  // A new leader may have less memory. Existing offsets can still be committed.
  EXPECT_TRUE(commit(0, 800, kLimit / 2));
  EXPECT_TRUE(commit(800, 100, 2 * kLimit));
}

TEST_F(ConsumerTableTest, DroppingShardRemovesItsConsumerGroups) {
  apply(encode_commit_offsets(named("g", 0), some));
  apply(encode_commit_offsets(named("g", 1), some));
  restart();
  apply(encode_drop_shard(shard_key(9, 0)));
  apply(encode_commit_offsets(named("late", 0), some));
  restart();
  EXPECT_EQ(state.consumers().groups().size(), 1U);
  EXPECT_NE(find(named("g", 1)), nullptr);
}

TEST_F(ConsumerTableTest, AGroupThatWasActiveMeanwhileIsNotForgotten) {
  apply(encode_commit_offsets(named("g"), some));
  const WallTime active = append_time();
  apply(encode_forget_consumers(named("g"), active - Duration(1)));
  restart();
  ASSERT_NE(find(named("g")), nullptr);
  apply(encode_forget_consumers(named("g"), active));
  restart();
  EXPECT_EQ(find(named("g")), nullptr);
}

TEST_F(ConsumerTableTest, OffsetsOfOneStreamAreForgotten) {
  apply(encode_commit_offsets(named("g"), some));
  const WallTime active = append_time();
  apply(encode_forget_streams(named("g"), {StreamId(1)}));
  restart();
  ASSERT_NE(find(named("g")), nullptr);
  EXPECT_EQ(find(named("g"))->offsets, (CommittedOffsets{{shard_key(2, 3), {.offset = -7}}}));
  EXPECT_EQ(find(named("g"))->active, active);
}

TEST_F(ConsumerTableTest, ABackupHasOffsetsButNoMembers) {
  apply(encode_commit_offsets(named("g"), some));
  apply(encode_set_members(named("g"), "members"));
  apply(encode_set_members(named("only members"), "members"));
  ConsumerTable restored;
  for (const auto& [key, value] : testing::pairs_of(state)) {
    const auto kept = backup_value(key, value);
    if (kept && ConsumerTable::home_of(key)) EXPECT_TRUE(restored.restore(key, *kept));
  }
  ASSERT_EQ(restored.groups().size(), 1U);
  EXPECT_EQ(restored.find(named("g"))->offsets, some);
  EXPECT_EQ(restored.find(named("g"))->members, "");
}

TEST_F(ConsumerTableTest, InvalidPairsAreRefused) {
  apply(encode_commit_offsets(named("g"), some));
  const auto [key, value] = *testing::pairs_of(state).rbegin();
  EXPECT_FALSE(state.restore(key, value)) << "twice";
  EXPECT_FALSE(state.restore(key + "2", "\xFF"));
  EXPECT_FALSE(ShardState().restore(key, value)) << "without its shard";
}

TEST(KafkaProducer, EvictedProducerReturnsWithNewEpoch) {
  const auto judge = [](std::int16_t epoch, std::int32_t sequence,
                        EvictionRecovery eviction_recovery) {
    const ProducerVerdict verdict = check_producer_batch(
        nullptr, ProducerId(10), {.id = ProducerId(7), .epoch = epoch, .base_sequence = sequence},
        1, eviction_recovery);
    const auto* const error = std::get_if<Error>(&verdict);
    return error == nullptr ? std::nullopt : std::optional(error->code());
  };
  EXPECT_EQ(judge(1, 0, EvictionRecovery::kNewEpoch), std::nullopt);
  // This may be the repetition of a batch that is stored.
  EXPECT_EQ(judge(0, 0, EvictionRecovery::kNewEpoch), Errc::kUnknownProducer);
  EXPECT_EQ(judge(1, 5, EvictionRecovery::kNewEpoch), Errc::kUnknownProducer);
  EXPECT_EQ(judge(1, 0, EvictionRecovery::kNewId), Errc::kUnknownProducer);
}

TEST(KafkaProducer, KnownProducerIsCheckedAgainstItsState) {
  const ProducerState session{.epoch = 2, .batches = {ProducedBatch()}};
  const auto judge = [&session](std::int16_t epoch) {
    return check_producer_batch(&session, ProducerId(10), {.id = ProducerId(7), .epoch = epoch}, 1,
                                EvictionRecovery::kNewEpoch);
  };
  EXPECT_EQ(std::get<Error>(judge(1)).code(), Errc::kProducerFenced);
  EXPECT_TRUE(std::holds_alternative<ProducerDuplicate>(judge(2)));
  EXPECT_TRUE(std::holds_alternative<ProducerAccepts>(judge(3)));
}

}  // namespace
}  // namespace lignum::server::consumer_table_test
