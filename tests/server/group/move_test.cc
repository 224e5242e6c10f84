// Tests manual and automatic shard moves between groups on simulated nodes.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "server/access/caller.h"
#include "server/group/data/data_group.h"
#include "server/group/meta/meta_group.h"
#include "server/service/call.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/record_batch.h"
#include "tests/server/batches.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::move_test {
namespace {

using testing::code_of;
using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

class Moves : public ::testing::Test {
 protected:
  explicit Moves(std::size_t nodes = 3) : cluster(nodes) {}

  void serve(std::uint32_t shards = 1, std::uint32_t groups = 2) {
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).groups = groups;
    ASSERT_TRUE(cluster.start_all());
    stream = cluster.make_stream(testing::create_request("app", shards), GroupId(2)).value_or(0);
    ASSERT_NE(stream, 0U);
    testing::greet(cluster);
    // The preferred leaders lead by then, and stay.
    cluster.advance(40 * kSecond);
    first = group();
    other = GroupId(3 - first.value());
    clients.emplace(cluster);
  }
  testing::InternalClients& inner() {
    return clients.value();
  }  // NOLINT(bugprone-unchecked-optional-access)
  std::size_t leader(GroupId of) { return cluster.leader(of).value_or(0); }
  net::StreamRoute route() {
    return *cluster.node(leader(kMetaGroup)).host().router().table()->find("app");
  }
  GroupId group(std::uint32_t shard = 0) { return route().shards.at(shard); }
  ServiceReply ask(wire::Request request) {
    return inner().call(leader(kMetaGroup), std::move(request));
  }
  ServiceReply move(GroupId to) { return ask(testing::move_request("app", 0, to)); }
  void bounce() {
    const ServiceReply answer = move(GroupId(3 - group().value()));
    ASSERT_TRUE(answer.response.shards().move().moved()) << answer.response.failure().message();
    inner().advance(kSecond / 10);
  }
  ServiceReply append_in(GroupId to, std::uint32_t records,
                         std::optional<ProducerInfo> producer = {}) {
    return inner().call(leader(to), testing::append_request(stream, 0),
                        testing::make_batch(records, producer));
  }
  wire::AppendReply append(std::uint32_t records, std::optional<ProducerInfo> producer = {}) {
    const ServiceReply answer = append_in(group(), records, producer);
    EXPECT_TRUE(answer.response.has_append()) << answer.response.failure().message();
    return answer.response.append();
  }
  // The offsets of the batches from `from` on, as a reader with a cursor gets them.
  std::vector<std::uint64_t> bases(std::size_t node, std::uint64_t from = 0) {
    std::vector<std::uint64_t> found;
    wire::Request request = testing::read_request(stream, 0, from);
    request.mutable_read()->set_linearizable(true);
    while (true) {
      const ServiceReply answer = inner().call(node, request);
      const wire::ReadReply& reply = answer.response.read();
      EXPECT_FALSE(answer.response.has_failure()) << answer.response.failure().message();
      for (const wire::BatchInfo& batch : reply.batches()) found.push_back(batch.base_offset());
      if (reply.next_offset() == reply.watermark()) return found;
      request.mutable_read()->set_from_offset(reply.next_offset());
      request.mutable_read()->set_after_us(reply.next_after_us());
    }
  }
  wire::OffsetsReply offsets(std::optional<WallTime> at = {}) {
    wire::Request request = testing::offsets_request(stream);
    request.mutable_offsets()->set_linearizable(true);
    if (at) request.mutable_offsets()->set_at_us(to_micros(*at));
    const ServiceReply answer = ask(request);
    EXPECT_FALSE(answer.response.has_failure()) << answer.response.failure().message();
    return answer.response.offsets();
  }
  ServiceReply trim(std::uint64_t before) { return ask(testing::trim_request(stream, 0, before)); }
  [[nodiscard]] ShardKey section_key(std::uint32_t number) const {
    return net::stored_key({.stream = StreamId(stream), .shard = ShardNumber(0)}, number);
  }
  // A section of shard 0 in the leader's state, or null. It is valid until the cluster runs again.
  const Shard* section(GroupId of, std::uint32_t number) {
    const Shard* found = nullptr;
    EXPECT_TRUE(cluster.node(leader(of)).host().router().on_group(of, [&](DataGroup& data) {
      found = data.state().find(section_key(number));
    }));
    cluster.run();
    return found;
  }
  // Delivers a late copy of the command that opened section 1.
  void repeat_handover() {
    const Shard& sealed = *section(first, 0);
    const Payload command = encode_take_shard(section_key(1), sealed, sealed.successor->after);
    wire::Request request;
    request.set_group(other.value());
    request.mutable_section()->set_command(true);
    const testing::Pending reply =
        cluster.node(leader(other))
            .send_as(Caller::node(), request, {command.bytes().begin(), command.bytes().end()});
    inner().advance(kSecond);
    EXPECT_TRUE(reply->has_value());
    EXPECT_EQ(code_of(*reply), Errc{});
  }
  // Starts a move, and keeps its seal from the followers until the next cluster.on_deliver().
  void move_until_seal_is_proposed() {
    cluster.on_deliver([this](const net::PeerMessage& message) {
      const auto* const sent = testing::raft_body<raft::AppendEntries>(message);
      if (message.group != first || sent == nullptr || sent->entries.empty()) return true;
      sealing = sealing || sent->entries.back().header.kind == EntryKind::kCommand;
      return !sealing;
    });
    cluster.node(leader(kMetaGroup)).send(testing::move_request("app", 0, other));
    for (int i = 0; i < 500 && !sealing; ++i) inner().advance(10 * kMillisecond);
    ASSERT_TRUE(sealing);
  }
  // Appends with a clock that is ahead of the other group's, and returns the append time.
  std::int64_t append_with_clock_ahead() {
    EXPECT_NE(leader(first), leader(other));
    cluster.node(leader(first)).world.now.wall += 450 * kMillisecond;
    return append(1).append_time_us();
  }

  testing::SimCluster cluster;
  std::optional<testing::InternalClients> clients;
  std::uint64_t stream = 0;
  GroupId first, other;
  bool sealing = false;
};

TEST_F(Moves, ShardMovedAwayAndBackIsReadAsOneSequence) {
  ASSERT_NO_FATAL_FAILURE(serve());
  const WallTime early = wall_time(append(3).append_time_us());
  const wire::MoveShardReply done = move(other).response.shards().move();
  EXPECT_TRUE(done.moved());
  EXPECT_EQ(done.first_offset(), 3U);
  EXPECT_EQ(group(), other);
  const WallTime middle = wall_time(append(2).append_time_us());
  ASSERT_NO_FATAL_FAILURE(bounce());
  EXPECT_EQ(append(4).base_offset(), 5U);

  for (std::size_t node = 0; node < cluster.size(); ++node)
    EXPECT_THAT(bases(node), ElementsAre(0, 3, 5));
  EXPECT_EQ(offsets().start_offset(), 0U);
  EXPECT_EQ(offsets().watermark(), 9U);
  EXPECT_EQ(offsets(early).offset(), 0U);
  EXPECT_EQ(offsets(early + Duration(1)).offset(), 3U);
  EXPECT_EQ(offsets(middle + Duration(1)).offset(), 5U);
  EXPECT_FALSE(move(first).response.shards().move().moved());
}

TEST_F(Moves, ACursorOfAnotherHistoryIsRefusedAtTheBeginningOfASection) {
  ASSERT_NO_FATAL_FAILURE(serve());
  const WallTime time = wall_time(append(3).append_time_us());
  ASSERT_NO_FATAL_FAILURE(bounce());
  append(2);
  wire::Request request = testing::read_request(stream, 0, 3);
  request.mutable_read()->set_after_us(to_micros(time));
  EXPECT_EQ(inner().call(leader(other), request).response.read().batches_size(), 1);
  request.mutable_read()->set_after_us(to_micros(time) - 1);
  EXPECT_EQ(code_of(inner().call(leader(other), request)), Errc::kOtherHistory);
}

TEST_F(Moves, OldGroupRedirectsClientsToNewGroup) {
  ASSERT_NO_FATAL_FAILURE(serve());
  ASSERT_NE(leader(first), leader(other));
  ASSERT_NO_FATAL_FAILURE(bounce());
  const wire::Failure refusal = append_in(first, 1).response.failure();
  EXPECT_EQ(static_cast<Errc>(refusal.code()), Errc::kNotFound);
  EXPECT_EQ(refusal.group(), other.value());
  EXPECT_EQ(refusal.group_leader(), "sim:" + std::to_string(leader(other) + 1));
  EXPECT_FALSE(refusal.has_leader());
}

TEST_F(Moves, NewGroupDetectsDuplicateBatch) {
  ASSERT_NO_FATAL_FAILURE(serve());
  const ProducerId id(ask(testing::init_producer_request()).response.init_producer().producer_id());
  inner().advance(kSecond / 10);
  const ProducerInfo content{.id = kContentIds, .epoch = 0, .base_sequence = 0};
  const wire::AppendReply original =
      append(3, ProducerInfo{.id = id, .epoch = 0, .base_sequence = 0});
  append(1, content);
  ASSERT_NO_FATAL_FAILURE(bounce());

  const wire::AppendReply again = append(3, ProducerInfo{.id = id, .epoch = 0, .base_sequence = 0});
  EXPECT_TRUE(again.duplicate());
  EXPECT_EQ(again.append_time_us(), original.append_time_us());
  EXPECT_TRUE(append(1, content).duplicate());
  EXPECT_EQ(append(1, ProducerInfo{.id = id, .epoch = 0, .base_sequence = 3}).base_offset(), 4U);
}

TEST_F(Moves, TheSealWakesAWaitingReader) {
  ASSERT_NO_FATAL_FAILURE(serve());
  wire::Request request = testing::read_request(stream, 0, 0);
  request.mutable_read()->set_wait_ms(20'000);
  const testing::Pending waiting = cluster.node(leader(first)).send(request);
  ASSERT_NO_FATAL_FAILURE(bounce());
  EXPECT_EQ(waiting->value_or(ServiceReply()).response.failure().group(), other.value());
}

TEST_F(Moves, AppendsContinueBeforeMetadataIsUpdated) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(2);
  inner().loses = [](const wire::Request& request) { return request.group() == 0; };
  EXPECT_EQ(code_of(move(other)), Errc::kUnknownOutcome);
  EXPECT_EQ(group(), first);
  EXPECT_EQ(append_in(other, 1).response.append().base_offset(), 2U);
  EXPECT_THAT(bases(leader(first)), ElementsAre(0, 2));

  // It is too late to withdraw it.
  EXPECT_TRUE(move(first).response.shards().move().withdrawn());
  inner().loses = [](const wire::Request&) { return false; };
  inner().advance(3 * kSecond);
  EXPECT_EQ(group(), other);
}

TEST_F(Moves, NeitherGroupAcceptsRecordsWhileTheSealIsUncommitted) {
  ASSERT_NO_FATAL_FAILURE(serve());
  ASSERT_NO_FATAL_FAILURE(move_until_seal_is_proposed());
  const testing::Pending late =
      cluster.node(leader(first))
          .send(testing::append_request(stream, 0), testing::make_batch(1, std::nullopt));
  inner().advance(kSecond / 10);
  EXPECT_EQ(section(other, 1), nullptr);
  cluster.on_deliver(nullptr);
  inner().advance(3 * kSecond);
  EXPECT_NE(code_of(*late), Errc{});
  EXPECT_EQ(append_in(other, 1).response.append().base_offset(), 0U);
  EXPECT_THAT(bases(0), ElementsAre(0));
}

TEST_F(Moves, ReconcilerKeepsSectionThatMetadataDoesNotListYet) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(2);
  inner().loses = [](const wire::Request& request) { return request.group() == 0; };
  ASSERT_EQ(code_of(move(other)), Errc::kUnknownOutcome);
  ASSERT_EQ(append_in(other, 1).response.append().base_offset(), 2U);
  cluster.node(leader(other)).host().router().on_meta([](MetaGroup& meta) {
    meta.reconcile_soon();
  });
  inner().advance(2 * kSecond);
  EXPECT_EQ(append_in(other, 1).response.append().base_offset(), 3U);
}

TEST_F(Moves, LateHandoverDoesNotResetSection) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(3);
  ASSERT_NO_FATAL_FAILURE(bounce());
  append(2);
  repeat_handover();
  EXPECT_EQ(append(1).base_offset(), 5U);
}

TEST_F(Moves, EmptySectionIsKeptSoThatLateHandoverCannotReopenIt) {
  ASSERT_NO_FATAL_FAILURE(serve());
  for (int i = 0; i < 2; ++i) {
    append(2);
    ASSERT_NO_FATAL_FAILURE(bounce());
  }
  trim(4);
  inner().advance(5 * kSecond);
  ASSERT_EQ(route().oldest(ShardNumber(0)).number, 2U);
  ASSERT_NE(section(first, 0), nullptr);
  ASSERT_NE(section(other, 1), nullptr);
  repeat_handover();
  EXPECT_TRUE(section(other, 1)->successor);
  EXPECT_EQ(section(other, 1)->next, Offset(4));
}

TEST_F(Moves, RetentionLeavesNoHoleWhileTheOlderGroupIsDown) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(2);
  ASSERT_NO_FATAL_FAILURE(bounce());
  append(2);
  cluster.on_deliver([this](const net::PeerMessage& message) { return message.group != first; });
  wire::Request request = testing::change_request("app");
  request.mutable_change_stream()->set_retention_ms(1000);
  request.mutable_change_stream()->set_now(true);
  ask(request);
  inner().advance(30 * kSecond);
  EXPECT_EQ(section(other, 1)->start.value(), 2U);
  cluster.on_deliver(nullptr);
  inner().advance(30 * kSecond);
  EXPECT_EQ(offsets().start_offset(), 4U);
}

TEST_F(Moves, AppendTimesIncreaseAlthoughTheNewGroupsClockIsBehind) {
  ASSERT_NO_FATAL_FAILURE(serve());
  const std::int64_t before = append_with_clock_ahead();
  ASSERT_TRUE(move(other).response.shards().move().moved());
  EXPECT_GT(append(1).append_time_us(), before);
}

// Otherwise a merged tail would reorder the records of a key that moves to the added shard.
TEST_F(Moves, AddedShardBeginsAfterTheRecordsOfShardZero) {
  ASSERT_NO_FATAL_FAILURE(serve());
  const std::int64_t before = append_with_clock_ahead();
  wire::Request request = testing::change_request("app");
  request.mutable_change_stream()->set_shards(2);
  ASSERT_EQ(code_of(ask(request)), Errc{});
  inner().advance(kSecond / 10);
  ASSERT_EQ(group(1), other);
  const ServiceReply added = inner().call(leader(other), testing::append_request(stream, 1),
                                          testing::make_batch(1, std::nullopt));
  EXPECT_GT(added.response.append().append_time_us(), before);
}

TEST_F(Moves, TrimSpansSectionsAndAllowsFurtherMoves) {
  ASSERT_NO_FATAL_FAILURE(serve());
  for (int i = 0; i < 8; ++i) {
    append(2);
    ASSERT_NO_FATAL_FAILURE(bounce());
  }
  EXPECT_THAT(move(other).response.failure().message(), HasSubstr("below offset 2"));
  EXPECT_EQ(code_of(trim(17)), Errc::kOffsetOutOfRange);
  EXPECT_EQ(offsets().start_offset(), 0U);

  EXPECT_EQ(trim(5).response.trim().start_offset(), 5U);
  EXPECT_EQ(offsets().start_offset(), 5U);
  EXPECT_EQ(trim(1).response.trim().start_offset(), 5U);
  inner().advance(4 * kSecond);
  EXPECT_EQ(route().oldest(ShardNumber(0)).number, 2U);
  EXPECT_EQ(ask(testing::read_request(stream, 0, 0)).response.failure().start_offset(), 5U);
  ASSERT_NO_FATAL_FAILURE(bounce());
  EXPECT_THAT(bases(0, 5), ElementsAre(4, 6, 8, 10, 12, 14));
}

TEST_F(Moves, RejectsInvalidMovesWithExplanation) {
  ASSERT_NO_FATAL_FAILURE(serve());
  const auto why = [this](const std::string& name, std::uint32_t shard, std::uint32_t to) {
    return ask(testing::move_request(name, shard, GroupId(to))).response.failure().message();
  };
  EXPECT_THAT(why("web", 0, 1), HasSubstr("'web' does not exist"));
  EXPECT_THAT(why("app", 1, 1), HasSubstr("has the shards 0 to 0"));
  EXPECT_THAT(why("app", 0, 0), HasSubstr("there is no data group 0"));
  EXPECT_THAT(why("app", 0, 3), HasSubstr("the groups 1 to 2"));
  inner().loses = [this](const wire::Request& request) { return request.group() == other.value(); };
  EXPECT_THAT(why("app", 0, other.value()), HasSubstr("is not ready for the move"));
  EXPECT_EQ(route().plan(ShardNumber(0)), nullptr);
}

class Balance : public Moves {
 protected:
  Balance() : Moves(1) {}

  // The shards of the first group take 2 MiB/s together.
  void load_for(int seconds) {
    if (busy.empty()) {
      for (std::uint32_t shard = 0; shard < 32 && busy.size() < 4; ++shard) {
        if (group(shard) == first) busy.push_back(shard);
      }
    }
    const std::vector<std::byte> batch = testing::make_batch(1, std::nullopt);
    for (int second = 0; second < seconds; ++second) {
      for (std::size_t i = 0; i < 512; ++i) {
        cluster.node(0).send(testing::append_request(stream, busy[i % busy.size()]), batch);
      }
      cluster.node(0).balance();
      inner().advance(kSecond);
    }
  }
  wire::BalanceState state(std::optional<bool> on = {}) {
    wire::Request request;
    wire::BalancerRequest& wish = *request.mutable_shards()->mutable_balance();
    if (on) wish.set_on(*on);
    return ask(request).response.shards().balance();
  }

  std::vector<std::uint32_t> busy;
};

TEST_F(Balance, ReportsPlanThenRebalancesAndStops) {
  ASSERT_NO_FATAL_FAILURE(serve(32));
  load_for(30);
  ASSERT_EQ(busy.size(), 4U);
  EXPECT_THAT(state().warnings(), Contains(HasSubstr("has measured the load for 30s of 2m")));
  wire::Request list;
  list.mutable_shards()->mutable_load();
  const wire::ShardsReply listed = ask(list).response.shards();
  ASSERT_EQ(listed.shards_size(), 4);
  EXPECT_NEAR(listed.shards(0).rate().batches(), 128, 15);

  EXPECT_FALSE(state(false).on());
  load_for(100);
  EXPECT_EQ(state().done_size(), 0);
  EXPECT_EQ(state().next_size(), 2);
  const wire::BalanceState uneven = state();
  ASSERT_EQ(uneven.groups_size(), 2);
  for (const wire::GroupLoad& each : uneven.groups()) {
    EXPECT_EQ(each.load() > 0, GroupId(each.group()) == first);
    EXPECT_EQ(each.leader(), 1U);
    EXPECT_THAT(each.nodes(), ElementsAre(1U));
  }

  cluster.node(0).disk_use = {81, 100};
  load_for(11);
  EXPECT_THAT(state(true).warnings(), Contains(HasSubstr("node 1 is 81 % full")));
  EXPECT_EQ(state().next_size(), 0);

  cluster.node(0).disk_use = {};
  load_for(40);
  const wire::BalanceState after = state();
  ASSERT_EQ(after.done_size(), 2);
  EXPECT_THAT(after.done(0).reason(), HasSubstr("takes 2.0 times the average load"));
  EXPECT_THAT(after.warnings(), ElementsAre(HasSubstr("nothing needs to move")));
  EXPECT_EQ(
      std::ranges::count_if(busy, [this](std::uint32_t shard) { return group(shard) == other; }),
      2);
}

TEST_F(Balance, APlanOfMoreThan300MovesIsMarkedAsPartial) {
  ASSERT_NO_FATAL_FAILURE(serve(1, 16));
  // A node reports 100 shards of each group.
  std::map<std::uint32_t, std::vector<wire::Request>> appends;
  for (const char* const name : {"a", "b", "c"}) {
    const ServiceReply answer = ask(testing::create_request(name, 1024));
    ASSERT_TRUE(answer.response.has_create_stream()) << answer.response.failure().message();
    const wire::StreamInfo& created = answer.response.create_stream().stream();
    for (const wire::ShardPlacement& shard : created.shards()) {
      std::vector<wire::Request>& own = appends[shard.group()];
      if (own.size() < 100) own.push_back(testing::append_request(created.id(), shard.shard()));
    }
  }
  // Each of the three groups takes about 3 MiB/s for one measurement.
  const std::vector<std::byte> batch = testing::make_batch(1, std::nullopt);
  const auto plan_after_load = [&](std::uint32_t first_group) {
    inner().advance(12 * kSecond);
    for (int round = 0; round < 80; ++round) {
      for (std::uint32_t id = first_group; id < first_group + 3; ++id) {
        for (const wire::Request& request : appends[id]) cluster.node(0).send(request, batch);
      }
      inner().advance(kSecond / 10);
    }
    cluster.node(0).balance();
    inner().advance(kSecond);
    return state();
  };
  const std::string warning = "only the next 300 moves are listed";

  // Three groups give away 78 shards each.
  const wire::BalanceState within = plan_after_load(1);
  EXPECT_GT(within.next_size(), 200);
  EXPECT_LT(within.next_size(), 300);
  EXPECT_THAT(within.warnings(), ::testing::Not(Contains(warning)));

  // Six groups give away 55 shards each.
  const wire::BalanceState beyond = plan_after_load(4);
  EXPECT_EQ(beyond.next_size(), 300);
  EXPECT_THAT(beyond.warnings(), Contains(warning));
}

TEST_F(Balance, WithdrawsStalledMove) {
  ASSERT_NO_FATAL_FAILURE(serve());
  int offers = 0;
  inner().loses = [&offers](const wire::Request& request) {
    return request.section().has_offer_us() && ++offers > 1;
  };
  EXPECT_EQ(code_of(move(other)), Errc::kUnknownOutcome);
  EXPECT_NE(route().moved.size(), 0U);
  for (int second = 0; second < 70; ++second) {
    cluster.node(0).balance();
    inner().advance(kSecond);
  }
  EXPECT_EQ(route().moved.size(), 0U);
  EXPECT_EQ(append(1).base_offset(), 0U);
}

}  // namespace
}  // namespace lignum::server::move_test
