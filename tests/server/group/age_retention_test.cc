// Tests age-based retention with wrong clocks, across restarts and leader changes.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <memory>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "jepsen/sim/env/sim_disk.h"
#include "net/proto/client.pb.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/replica/append_time_clocks.h"
#include "server/service/call.h"
#include "storage/node/state_store.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::age_retention_test {
namespace {

using testing::ClusterTest;
using ::testing::Contains;
using testing::create_request;
using ::testing::HasSubstr;
using testing::kYear;
using testing::NodeTest;

wire::Request kept_for(Duration age) {
  wire::Request request = create_request("app", 1);
  request.mutable_create_stream()->set_retention_ms(to_millis(age));
  return request;
}

class NodeAge : public NodeTest {
 protected:
  void serve(Duration kept) {
    start();
    const auto made = node->call(kept_for(kept));
    ASSERT_TRUE(made && made->response.has_create_stream());
    stream = made->response.create_stream().stream().id();
  }
  void append_one() { ASSERT_TRUE(append(stream, 0, 1)->response.has_append()); }
  std::uint64_t deleted() {
    return node->call(testing::offsets_request(stream))->response.offsets().start_offset();
  }
  void pass(Duration time) { node->world.advance(time); }
  void set_clock(Duration by) { node->world.now.wall += by; }
  // Kills the node, and restarts it after `time` with the wall clock shifted by `step`.
  void restart_after(Duration time, Duration step = {}) {
    cell.wall = node->world.now.wall + time + step;
    restart_after_kill();
  }

  std::uint64_t stream = 0;
};

TEST_F(NodeAge, DeletesExpiredRecordsAndLogsReason) {
  serve(kDay);
  append_one();
  pass(kHour);
  append_one();
  pass(22 * kHour);
  EXPECT_EQ(deleted(), 0U);
  pass(kHour + 2 * kMinute);
  EXPECT_EQ(deleted(), 1U);
  EXPECT_THAT(
      node->world.reports,
      Contains(HasSubstr("deleted 1 record of app/0 (offsets 0 to 0): retention time exceeded")));
  pass(kHour);
  EXPECT_EQ(deleted(), 2U);
}

TEST_F(NodeAge, ShortRetentionIsAccurateToSeconds) {
  serve(5 * kSecond);
  for (int i = 0; i < 20; ++i) {
    append_one();
    pass(kSecond);
  }
  EXPECT_GE(deleted(), 12U);
  EXPECT_LE(deleted(), 15U);
  pass(8 * kSecond);
  EXPECT_EQ(deleted(), 20U);
}

TEST_F(NodeAge, ClockErrorUnderOneHourDeletesNothing) {
  serve(7 * kDay);
  append_one();
  pass(2 * kHour);
  for (const Duration distance : {2 * kSecond, kHour, 30 * kDay, 10 * kYear}) {
    for (const Duration lasts : {2 * kSecond, 10 * kMinute, 59 * kMinute}) {
      for (const Duration by : {distance, -distance}) {
        set_clock(by);
        pass(lasts / 2);
        append_one();
        pass(lasts / 2);
        EXPECT_EQ(deleted(), 0U);
        set_clock(-by);
        pass(kMinute);
        EXPECT_EQ(deleted(), 0U);
      }
    }
  }
}

// Without a clock battery, the time is correct only after the network is up.
TEST_F(NodeAge, ClockStepDoesNotAgeRecords) {
  cell.wall -= kYear / 2;
  serve(7 * kDay);
  append_one();
  pass(5 * kHour);
  set_clock(kYear / 2);
  pass(10 * kMinute);
  // Operators often reboot after setting the clock.
  restart_after(kMinute);
  pass(5 * kHour);
  EXPECT_EQ(deleted(), 0U);
  pass(7 * kDay);
  EXPECT_EQ(deleted(), 1U);
}

TEST_F(NodeAge, StartWithClockAheadDeletesNothing) {
  serve(7 * kDay);
  append_one();
  pass(2 * kHour);
  restart_after(kMinute, 30 * kDay);
  for (int i = 0; i < 5; ++i) {
    append_one();
    pass(50 * kMinute);
    EXPECT_EQ(deleted(), 0U);
    restart_after(kMinute);
  }
  set_clock(-30 * kDay);
  pass(5 * kHour);
  EXPECT_EQ(deleted(), 0U);
}

TEST_F(NodeAge, LongDowntimeCountsAfterOneHour) {
  serve(7 * kDay);
  append_one();
  pass(2 * kHour);
  restart_after(8 * kDay);
  append_one();
  pass(59 * kMinute);
  EXPECT_EQ(deleted(), 0U);
  pass(3 * kMinute);
  EXPECT_EQ(deleted(), 1U) << "what came after the downtime stays";
  pass(6 * kDay);
  EXPECT_EQ(deleted(), 1U);
  pass(kDay);
  EXPECT_EQ(deleted(), 2U);
}

TEST_F(NodeAge, RecordsBetweenRestartsGetMinimumAge) {
  serve(7 * kDay);
  append_one();
  pass(2 * kHour);
  restart_after(8 * kDay);
  for (int i = 0; i < 4; ++i) {
    append_one();
    pass(20 * kMinute);
    restart_after(kMinute);
    EXPECT_EQ(deleted(), 0U);
  }
  pass(2 * kHour);
  EXPECT_EQ(deleted(), 1U);
}

TEST_F(NodeAge, RecordsWithWrongAppendTimeExpireOnSchedule) {
  for (const Duration by : {kHour, 10 * kYear}) {
    for (const Duration signed_by : {by, -by}) {
      cell.disk = std::make_shared<jepsen::SimDisk>();
      cell.store = std::make_shared<storage::MemoryStateStore>();
      cell.wall = wall_time(1'700'000'000'000'000);
      serve(kDay);
      append_one();
      set_clock(signed_by);
      pass(10 * kMinute);
      append_one();
      set_clock(-signed_by);
      pass(2 * kHour);
      append_one();
      pass(21 * kHour);
      EXPECT_EQ(deleted(), 0U) << to_micros(signed_by);
      pass(kHour + 12 * kMinute);
      EXPECT_EQ(deleted(), 2U) << to_micros(signed_by);
      pass(2 * kHour);
      EXPECT_EQ(deleted(), 3U) << to_micros(signed_by);
    }
  }
}

TEST(ConfirmedClock, FollowerResetsWhenLeaderHasLostItsCount) {
  const auto at = [](std::int64_t us) { return Now{.wall = {}, .monotonic = monotonic_time(us)}; };
  ConfirmedClock clock(ConfirmedClock::kProof, at(0));
  clock.follow(Term(1), wall_time(5000), at(0));
  clock.follow(Term(2), std::nullopt, at(100));
  EXPECT_FALSE(clock.unbroken());
  EXPECT_EQ(clock.at(at(100)), WallTime());
  clock.follow(Term(2), wall_time(3000), at(200));
  // A delayed message from the same leader.
  clock.follow(Term(2), std::nullopt, at(300));
  EXPECT_TRUE(clock.unbroken());
  EXPECT_EQ(clock.at(at(300)), wall_time(3100));
}

TEST_F(NodeAge, IdleNodeWritesNothing) {
  serve(7 * kDay);
  append_one();
  pass(3 * kHour);
  const std::size_t entries = disks.at(group_of(stream, 0))->entries.size();
  pass(10 * kHour);
  EXPECT_EQ(disks.at(group_of(stream, 0))->entries.size(), entries);
}

// Confirming the clock takes ten seconds here.
class ClusterAge : public ClusterTest {
 protected:
  ClusterAge() {
    for (std::size_t i = 0; i < cluster.size(); ++i)
      cluster.cell(i).clock_stability_period = 10 * kSecond;
  }
  void begin(Duration kept) {
    const auto made = cluster.make_stream(kept_for(kept), testing::kData);
    ASSERT_TRUE(made.has_value());
    stream = *made;
    ASSERT_TRUE(append(1));
  }
  std::uint64_t deleted() {
    return cluster.call(*cluster.leader(testing::kData), testing::offsets_request(stream))
        ->response.offsets()
        .start_offset();
  }
};

TEST_F(ClusterAge, NewLeaderWithClockAheadDeletesNothing) {
  ASSERT_TRUE(cluster.start_all());
  cluster.node(0).world.now.wall += 10 * kYear;
  begin(60 * kSecond);
  for (const std::size_t next : {0U, 1U, 0U}) {
    ASSERT_TRUE(cluster.make_leader(testing::kData, next));
    ASSERT_TRUE(append(1));
    cluster.advance(15 * kSecond);
    EXPECT_EQ(deleted(), 0U);
  }
  cluster.advance(70 * kSecond);
  EXPECT_EQ(deleted(), 4U);
}

TEST_F(ClusterAge, AnIdleLeaderWhoseClockIsAheadWritesNothing) {
  ASSERT_TRUE(cluster.start_all());
  begin(kHour);
  // The preferred leader leads by then, and stays.
  cluster.advance(60 * kSecond);
  cluster.node(*cluster.leader(testing::kData)).world.now.wall += 10 * kYear;
  ASSERT_TRUE(append(1));
  cluster.advance(2 * kMinute);
  const LogId last = leading_replica().raft_log().last();
  cluster.advance(30 * kSecond);
  EXPECT_EQ(leading_replica().raft_log().last(), last);
}

TEST_F(ClusterAge, SingleWrongClockDoesNotDetermineDowntime) {
  ASSERT_TRUE(cluster.start_all());
  begin(60 * kSecond);
  cluster.advance(20 * kSecond);
  for (std::size_t i = 0; i < cluster.size(); ++i) cluster.kill(i);
  ASSERT_TRUE(cluster.start_all());
  cluster.node(0).world.now.wall += 10 * kYear;
  ASSERT_TRUE(cluster.make_leader(testing::kData, 0));
  cluster.advance(20 * kSecond);
  EXPECT_EQ(deleted(), 0U);
}

TEST_F(ClusterAge, MajorityOfClocksDeterminesDowntime) {
  ASSERT_TRUE(cluster.start_all());
  begin(60 * kSecond);
  cluster.advance(20 * kSecond);
  for (std::size_t i = 0; i < cluster.size(); ++i) cluster.kill(i);
  ASSERT_TRUE(cluster.start_all());
  for (std::size_t i = 0; i < 2; ++i) cluster.node(i).world.now.wall += 100 * kSecond;
  ASSERT_TRUE(cluster.make_leader(testing::kData, 2));
  cluster.advance(9 * kSecond);
  EXPECT_EQ(deleted(), 0U);
  cluster.advance(5 * kSecond);
  EXPECT_EQ(deleted(), 1U);
}

}  // namespace
}  // namespace lignum::server::age_retention_test
