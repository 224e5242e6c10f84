// Tests erasing and purging on simulated nodes: readers, disks, restarts, snapshots and repair.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/client/proto_convert.h"
#include "net/proto/client.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/data/data_group.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/format/offset_set.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_reader.h"
#include "storage/format/record_erasure.h"
#include "tests/server/batches.h"
#include "tests/server/dense_batch.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing::erase_test {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr GroupId kGroup(1);
// Far longer than a purge takes.
constexpr Duration kPurge = 20 * kSecond;

class EraseTest : public ::testing::Test {
 protected:
  void serve(std::uint32_t groups = 1) {
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).groups = groups;
    ASSERT_TRUE(cluster.start_all());
    stream = cluster.make_stream(create_request("app", 1), GroupId(groups)).value_or(0);
    ASSERT_NE(stream, 0U);
    greet(cluster);
    // The preferred leaders lead by then, and stay.
    cluster.advance(40 * kSecond);
    clients = std::make_unique<InternalClients>(cluster);
  }
  void advance(Duration duration) { clients->advance(duration); }
  void start(std::size_t node) {
    static_cast<void>(cluster.start(node));
    clients = std::make_unique<InternalClients>(cluster);
  }
  GroupId group() {
    return cluster.node(leader(kMetaGroup)).host().router().table()->find("app")->shards.at(0);
  }
  std::size_t leader(GroupId of = kGroup) { return cluster.leader(of).value_or(0); }
  std::size_t follower() { return (leader() + 1) % cluster.size(); }
  ServiceReply ask(wire::Request request) {
    return clients->call(leader(group()), std::move(request));
  }

  // Appends one batch with the values "<text>0", "<text>1" ..., and returns its append time.
  std::int64_t append(std::uint32_t records, std::string_view text) {
    const ServiceReply reply = clients->call(leader(group()), append_request(stream, 0),
                                             make_batch(records, std::nullopt, text));
    EXPECT_TRUE(reply.response.has_append()) << reply.response.failure().message();
    return reply.response.append().append_time_us();
  }
  // Fills several segments.
  void fill() {
    for (int i = 0; i < 30; ++i) append(1, std::string(10'000, 'x') + fmt::format("filler{}/", i));
  }
  void erase(std::uint64_t from, std::uint64_t count = 1) {
    const ServiceReply reply = ask(erase_request(stream, from, count));
    ASSERT_TRUE(reply.response.has_erase()) << reply.response.failure().message();
  }
  void trim(std::uint64_t before) {
    ASSERT_TRUE(ask(trim_request(stream, 0, before)).response.has_trim());
  }

  struct Found {
    // Of the records in the returned batches, except those of fill().
    std::vector<std::string> values;
    std::uint64_t counted = 0;
  };
  // Reads to the end of the shard.
  Found read(std::size_t node, wire::Request request) {
    Found found;
    request.mutable_read()->set_linearizable(true);
    while (true) {
      const ServiceReply answer = clients->call(node, request);
      EXPECT_FALSE(answer.response.has_failure()) << answer.response.failure().message();
      const wire::ReadReply& reply = answer.response.read();
      for (const Payload& batch :
           std::span(answer.payload).first(static_cast<std::size_t>(reply.batches_size()))) {
        add_values(batch.bytes(), found.values);
      }
      if (reply.counts_bytes() > 0) {
        const auto counts = net::counts_of(answer.payload.back().bytes());
        for (const auto& [key, records] : counts.value().records) found.counted += records;
      }
      if (reply.next_offset() == reply.watermark()) return found;
      request.mutable_read()->set_from_offset(reply.next_offset());
    }
  }
  static void add_values(Bytes batch, std::vector<std::string>& values) {
    auto reader = BatchReader::open(batch);
    while (const RecordView* const record = reader.value().next().value()) {
      const Bytes bytes = record->value.value_or(Bytes());
      std::string value(bytes.size(), '\0');
      std::ranges::copy(bytes, std::as_writable_bytes(std::span(value)).begin());
      if (!value.contains("filler")) values.push_back(std::move(value));
    }
  }
  std::vector<std::string> values(std::size_t node, const std::string& query = "",
                                  std::uint64_t from = 0) {
    wire::Request request = read_request(stream, 0, from);
    request.mutable_read()->set_query(query);
    return read(node, request).values;
  }
  std::uint64_t count(std::size_t node, const std::string& query = "") {
    wire::Request request = read_request(stream, 0, 0);
    request.mutable_read()->set_query(query);
    request.mutable_read()->mutable_count();
    const Found found = read(node, request);
    return found.counted + found.values.size();
  }

  // Returns the files of a node that have `text`, with its position.
  std::vector<std::pair<std::string, std::uint64_t>> files_with(std::size_t node,
                                                                std::string_view text) {
    std::vector<std::pair<std::string, std::uint64_t>> found;
    const jepsen::SimDisk& disk = *cluster.cell(node).disk;
    for (const auto& file : disk.files()) {
      const std::vector<std::byte> bytes = disk.contents(file.path);
      const auto at = std::ranges::search(bytes, std::as_bytes(std::span(text)));
      if (at.empty()) continue;
      found.emplace_back(file.path, static_cast<std::uint64_t>(at.begin() - bytes.begin()));
    }
    return found;
  }
  void expect_purged(std::string_view text) {
    for (std::size_t node = 0; node < cluster.size(); ++node) {
      EXPECT_THAT(files_with(node, text), IsEmpty()) << "node " << node;
      const ReplicaStatus status = cluster.status_of(node, kGroup);
      EXPECT_EQ(status.corruption, "");
      EXPECT_EQ(status.usage.unpurged_segments, 0U);
    }
  }
  void corrupt(std::size_t node, std::string_view text) {
    for (const auto& [path, position] : files_with(node, text)) {
      if (path.ends_with(".seg")) return cluster.cell(node).disk->flip(path, position, 1);
    }
    FAIL() << text << " is in no segment of node " << node;
  }
  // Makes the node read its whole log, and repair what is corrupt.
  void repair(std::size_t node) {
    static_cast<void>(clients->call(node, read_request(stream, 0, 0)));
    advance(kPurge);
  }
  void expect_same_chains() {
    const wire::Request request = describe_request("app");
    const auto chain_on = [&](std::size_t node) {
      return clients->call(node, request).response.describe_stream().shards(0).chain();
    };
    EXPECT_FALSE(chain_on(0).empty());
    EXPECT_EQ(chain_on(1), chain_on(0));
    EXPECT_EQ(chain_on(2), chain_on(0));
  }

  SimCluster cluster{3,
                     {.segment_bytes_min = 128 << 10,
                      .segment_bytes_max = 128 << 10,
                      .search_keys = columns::key_extractor(),
                      .in_memory_index_bytes = 1}};
  std::unique_ptr<InternalClients> clients;
  std::uint64_t stream = 0;
};

TEST_F(EraseTest, FollowerAuditsEachPurgeOnceAndOnlyAfterTheBytesAreGone) {
  serve();
  append(3, "secret");
  const std::size_t node = follower();
  std::vector<std::string> events;
  cluster.node(node).host().resources().audit = [&](const auto& event) {
    events.push_back(event.action + ": " + event.detail);
    EXPECT_THAT(files_with(node, fmt::format("secret{}", events.size())), IsEmpty());
  };
  erase(1);
  advance(kPurge);
  trim(1);
  advance(kMinute);
  EXPECT_THAT(events, ElementsAre(::testing::MatchesRegex("purge records: node .* in app/0")));
  erase(2);
  advance(kPurge);
  EXPECT_EQ(events.size(), 2U);
}

TEST_F(EraseTest, ReadsSearchesAndCountsOmitErasedRecordsBeforeAndAfterThePurge) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(3, "old word");
  fill();
  append(3, "new word");
  // Both batches get a search index, one on disk and, after a search, one in memory.
  for (std::size_t node = 0; node < cluster.size(); ++node) ASSERT_EQ(count(node, "word1"), 2U);
  advance(5 * kSecond);
  ASSERT_EQ(count(0, "word1"), 2U);
  erase(1);
  erase(34);
  for (const Duration wait : {Duration::zero(), kPurge}) {
    advance(wait);
    EXPECT_EQ(files_with(leader(), "new word1").empty(), wait == kPurge);
    for (std::size_t node = 0; node < cluster.size(); ++node) {
      EXPECT_THAT(values(node), ElementsAre("old word0", "old word2", "new word0", "new word2"));
      EXPECT_THAT(values(node, "", 35), ElementsAre("new word0", "new word2"));
      EXPECT_THAT(values(node, "word2"),
                  ElementsAre("old word0", "old word2", "new word0", "new word2"));
      EXPECT_THAT(values(node, "word1"), IsEmpty());
      EXPECT_EQ(count(node), 34U);
      EXPECT_EQ(count(node, "word1"), 0U);
      EXPECT_EQ(count(node, "word2"), 2U);
    }
  }
  expect_purged("word1");
}

TEST_F(EraseTest, RefusesOffsetsThatAreNotTheRecordsThatWereRead) {
  ASSERT_NO_FATAL_FAILURE(serve());
  const std::int64_t appended = append(2, "kept");
  EXPECT_EQ(code_of(ask(erase_request(stream, 1, 2))), Errc::kOffsetOutOfRange);
  EXPECT_EQ(code_of(ask(erase_request(stream, 1, 0))), Errc::kInvalidArgument);
  wire::Request request = erase_request(stream, 0, 1);
  request.mutable_erase()->set_last_append_us(appended - 1);
  EXPECT_EQ(code_of(ask(request)), Errc::kOtherHistory);
  EXPECT_THAT(values(0), ElementsAre("kept0", "kept1"));
  request.mutable_erase()->set_last_append_us(appended);
  EXPECT_TRUE(ask(request).response.has_erase());
  EXPECT_THAT(values(0), ElementsAre("kept1"));
}

TEST_F(EraseTest, RefusesAnErasureAfterWhichItsBatchWouldNotFit) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(2, "word");
  ASSERT_EQ(code_of(clients->call(leader(), append_request(stream, 0), make_dense_batch())),
            Errc{});
  // Only the last offset of the range is in the dense batch.
  const auto refused = ask(erase_request(stream, 1, 2));
  EXPECT_EQ(code_of(refused), Errc::kTooLarge);
  // `logctl erase` recognizes this text.
  EXPECT_THAT(refused.response.failure().message(),
              ::testing::HasSubstr("cannot erase only some of the offsets"));
  EXPECT_EQ(values(leader()).size(), 2 + kDenseRecords);
  trim(3);
  EXPECT_EQ(code_of(ask(erase_request(stream, 2, 1))), Errc::kTooLarge);
  erase(2, kDenseRecords);
  EXPECT_THAT(values(leader(), "", 3), IsEmpty());
}

TEST_F(EraseTest, BatchThatCannotBeRewrittenDoesNotBlockThePurgeOfItsSegment) {
  ASSERT_NO_FATAL_FAILURE(serve());
  ASSERT_EQ(code_of(clients->call(leader(), append_request(stream, 0), make_dense_batch())),
            Errc{});
  append(1, "secret");
  // Each attempt to rewrite the batch is slow, so only one replica learns of its erased record. A
  // leader of version 1.0.0 would have accepted that erasure.
  erase(kDenseRecords);
  const std::size_t node = leader();
  ASSERT_TRUE(cluster.node(node).host().router().on_group(kGroup, [this](DataGroup& data) {
    data.replica().log_cleaning().set_erased(
        {.stream = StreamId(stream), .shard = ShardNumber(0)},
        OffsetSet::decode({0, 1, kDenseRecords - 1, 1}).value());
  }));
  advance(kPurge);
  EXPECT_THAT(files_with(node, "secret"), IsEmpty());
  EXPECT_EQ(cluster.status_of(node, kGroup).usage.unpurged_segments, 1U);
  EXPECT_THAT(cluster.node(node).world.reports, Contains(HasSubstr("erase all of its records")));
}

TEST_F(EraseTest, RequestPaysForOneBatchAtATime) {
  ASSERT_NO_FATAL_FAILURE(serve());
  for (int i = 0; i < 2; ++i) append(1, std::string(10'000, 'x'));
  for (const std::size_t bytes : {8'000U, 18'000U}) {
    const net::Budget pool({.name = "memory", .units = bytes, .bytes = true, .setting = {}});
    const EraseRequest request{
        .shard = {.stream = StreamId(stream), .shard = ShardNumber(0)},
        .offsets = OffsetSet::decode({0, 2}).value(),
        .deadline = cluster.node(leader()).world.now.monotonic + kSecond,
        .memory = std::make_shared<net::Grant>(pool.try_acquire({}, 0).value())};
    std::optional<Errc> code;
    ASSERT_TRUE(cluster.node(leader()).host().router().on_group(kGroup, [&](DataGroup& data) {
      data.erase(request,
                 [&](const auto& done) { code = done ? Errc{} : done.error().error.code(); });
    }));
    advance(2 * kSecond);
    EXPECT_EQ(code, bytes < 10'000 ? Errc::kOverloaded : Errc{});
    EXPECT_EQ(request.memory->units(), 0U);
  }
}

class EraseShareTest : public EraseTest {
 protected:
  void add_user(const std::string& name, const std::string& permission, const std::string& names) {
    wire::Request request;
    auto& user = *request.mutable_users()->mutable_add();
    user.set_name(name);
    user.add_rules()->set_permission(permission);
    user.mutable_rules(0)->set_names(names);
    ASSERT_EQ(code_of(clients->call(leader(kMetaGroup), request)), Errc{});
  }
  // Creates a stream, and returns a request that erases the most ranges from it.
  wire::Request fill_stream(const std::string& name) {
    const ServiceReply created = clients->call(leader(kMetaGroup), create_request(name, 1));
    stream = created.response.create_stream().stream().id();
    advance(kSecond);
    append(2 * kEraseRangesMax, "");
    wire::Request request = erase_request(stream, 1, 1);
    request.mutable_erase()->mutable_offsets()->Resize(2 * kEraseRangesMax, 1);
    request.set_deadline_ms(5000);
    return request;
  }
  // Sends all requests at once, and returns the messages of those that fail.
  std::vector<std::string> errors_as(const std::string& user,
                                     const std::vector<wire::Request>& requests) {
    Caller caller = Caller::node();
    caller.acts_for = user;
    std::vector<Pending> replies;
    replies.reserve(requests.size());
    for (const wire::Request& each : requests)
      replies.push_back(cluster.node(leader()).send_as(caller, each));
    advance(kSecond);
    std::vector<std::string> errors;
    for (std::size_t i = 0; i < replies.size(); ++i) {
      // A client would retry while a segment is being prepared.
      if (code_of(*replies[i]) == Errc::kOverloaded) {
        replies[i] = cluster.node(leader()).send_as(caller, requests[i]);
        advance(kSecond);
      }
      const wire::Response response = replies[i]->value_or(ServiceReply()).response;
      if (!response.has_erase()) errors.push_back(response.failure().message());
    }
    return errors;
  }
};

TEST_F(EraseShareTest, UserWithManyStreamsGetsHalfOfTheRanges) {
  ASSERT_NO_FATAL_FAILURE(serve());
  add_user("ada", "admin", "");
  add_user("ben", "manage", "ben");
  add_user("eve", "manage", "eve*");
  const wire::Request of_ben = fill_stream("ben");
  std::vector<wire::Request> of_eve(13);
  for (std::size_t i = 0; i < of_eve.size(); ++i) of_eve[i] = fill_stream(fmt::format("eve{}", i));
  EXPECT_THAT(errors_as("eve", of_eve), ElementsAre(HasSubstr("your share")));
  EXPECT_THAT(errors_as("ben", {of_ben}), IsEmpty());
  EXPECT_THAT(errors_as("ada", of_eve), IsEmpty());

  const wire::Request more = fill_stream("eve-more");
  EXPECT_THAT(errors_as("eve", {more}), ElementsAre(HasSubstr("stream 'eve")));
  // A user above the share can return ranges by joining them, and by trimming.
  EXPECT_THAT(errors_as("eve", {erase_request(of_eve[0].erase().stream(), 0, 2 * kEraseRangesMax)}),
              IsEmpty());
  for (const std::size_t i : {1U, 2U}) {
    stream = of_eve[i].erase().stream();
    trim(2 * kEraseRangesMax);
  }
  EXPECT_THAT(errors_as("eve", {more}), IsEmpty());
}

TEST_F(EraseTest, TrimInsideABatchDoesNotRevealItsErasedRecords) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(3, "word");
  erase(0);
  trim(2);
  EXPECT_THAT(values(leader(), "", 2), ElementsAre("word1", "word2"));
}

TEST_F(EraseTest, NodeThatWasDownPurgesItsOwnCopyInAnIdleGroup) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(3, "word");
  fill();
  const std::size_t away = follower();
  cluster.kill(away);
  erase(1);
  advance(kPurge);
  ASSERT_FALSE(files_with(away, "word1").empty());
  start(away);
  advance(kPurge);
  expect_purged("word1");
  EXPECT_THAT(values(away), ElementsAre("word0", "word2"));
}

TEST_F(EraseTest, FollowerPurgesWhenTheAppendTimesAreAheadOfEveryClock) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(3, "word");
  const std::size_t away = follower();
  cluster.kill(away);
  erase(1);
  advance(kPurge);
  for (std::size_t node = 0; node < cluster.size(); ++node) {
    if (node != away) cluster.node(node).world.now.wall -= 24 * kHour;
  }
  start(away);
  cluster.node(away).world.now.wall = cluster.node(leader()).world.now.wall;
  advance(kPurge);
  expect_purged("word1");
}

TEST_F(EraseTest, FailedRemovalIsReportedOnceAndRetried) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(3, "word");
  const std::size_t node = follower();
  jepsen::SimDisk& disk = *cluster.cell(node).disk;
  disk.fail({.op = jepsen::DiskOp::kRemove,
             .span = jepsen::FaultSpan::kUntilCleared,
             .path_part = ".seg"});
  erase(1);
  advance(kPurge);
  EXPECT_THAT(cluster.node(node).world.reports,
              Contains(HasSubstr("group 1: an old segment cannot be removed")).Times(1));
  EXPECT_GT(cluster.status_of(node, kGroup).usage.unpurged_segments, 0U);
  disk.clear_faults();
  advance(3 * kSecond);
  expect_purged("word1");
}

TEST_F(EraseTest, MetadataGroupRetriesAFailedRemoval) {
  ASSERT_NO_FATAL_FAILURE(serve());
  const std::size_t node = leader(kMetaGroup);
  Replica* const found = cluster.replica(node, kMetaGroup);
  ASSERT_NE(found, nullptr);
  Replica& replica = *found;
  jepsen::SimDisk& disk = *cluster.cell(node).disk;
  disk.fail({.op = jepsen::DiskOp::kRemove,
             .span = jepsen::FaultSpan::kUntilCleared,
             .path_part = ".seg"});
  // A sealed segment is removed once two snapshot files are newer.
  for (int i = 0; i < 4; ++i) {
    replica.seal_segment();
    advance(kSecond);
    ASSERT_TRUE(
        clients->call(node, create_request(fmt::format("more{}", i))).response.has_create_stream());
    replica.checkpoint();
    advance(kSecond);
  }
  ASSERT_GT(replica.log_cleaning().purge_backlog().segments, 0U);
  EXPECT_THAT(cluster.node(node).world.reports,
              Contains(HasSubstr("group 0: an old segment cannot be removed")).Times(1));
  disk.clear_faults();
  advance(3 * kSecond);
  EXPECT_EQ(replica.log_cleaning().purge_backlog().segments, 0U);
}

TEST_F(EraseTest, PurgeResumesAfterACrashAtAnyTime) {
  ASSERT_NO_FATAL_FAILURE(serve());
  for (std::uint64_t round = 0; round < 8; ++round) {
    const std::string text = fmt::format("round{}word", round);
    append(2, text);
    erase(2 * round + 1);
    advance(static_cast<std::int64_t>(round) * kSecond + 100 * kMillisecond);
    const std::size_t node = follower();
    cluster.kill(node);
    advance(kPurge);
    start(node);
    advance(kPurge);
    expect_purged(text + "1");
    EXPECT_EQ(count(node), round + 1);
  }
}

TEST_F(EraseTest, FollowerThatLacksARewrittenEntryGetsItInASnapshot) {
  ASSERT_NO_FATAL_FAILURE(serve());
  const std::size_t away = follower();
  cluster.kill(away);
  append(3, "word");
  erase(1);
  advance(kPurge);
  start(away);
  advance(kPurge);
  append(1, "later");
  EXPECT_THAT(values(away), ElementsAre("word0", "word2", "later0"));
  expect_purged("word1");
  expect_same_chains();
}

TEST_F(EraseTest, RewrittenEntryIsRepairedFromAnotherNode) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(3, "word");
  fill();
  erase(1);
  advance(kPurge);
  const std::size_t node = follower();
  ASSERT_TRUE(cluster.stop(node));
  corrupt(node, "word2");
  start(node);
  advance(kSecond);
  repair(node);
  EXPECT_THAT(values(node), ElementsAre("word0", "word2"));
  expect_purged("word1");
  expect_same_chains();
}

TEST_F(EraseTest, RepairDoesNotReplayARewrittenEntry) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(3, "word");
  append(1, "next");
  advance(kSecond);
  // Without a checkpoint, the node has to apply these entries again.
  const std::size_t node = follower();
  cluster.kill(node);
  corrupt(node, "word2");
  erase(1);
  advance(kPurge);
  start(node);
  advance(2 * kPurge);
  EXPECT_THAT(values(node), ElementsAre("word0", "word2", "next0"));
  expect_purged("word1");
  expect_same_chains();
}

TEST_F(EraseTest, TruncatedCopyOfAnErasedRecordIsPurged) {
  ASSERT_NO_FATAL_FAILURE(serve());
  append(1, std::string(20'000, 'x') + "filler");
  const std::size_t deposed = leader();
  cluster.cut_off(deposed);
  static_cast<void>(
      cluster.node(deposed).send(append_request(stream, 0), make_batch(1, std::nullopt, "secret")));
  advance(5 * kSecond);
  ASSERT_FALSE(files_with(deposed, "secret").empty());
  append(1, "secret");
  cluster.heal();
  advance(5 * kSecond);
  erase(1);
  advance(kPurge);
  expect_purged("secret");
}

TEST_F(EraseTest, ErasesInAllSectionsOfAMovedShard) {
  ASSERT_NO_FATAL_FAILURE(serve(2));
  append(3, "old");
  const ServiceReply moved =
      clients->call(leader(kMetaGroup), move_request("app", 0, GroupId(3 - group().value())));
  ASSERT_TRUE(moved.response.shards().move().moved()) << moved.response.failure().message();
  advance(kSecond);
  const std::int64_t appended = append(3, "new");
  wire::Request request = erase_request(stream, 2, 2);
  request.mutable_erase()->set_last_append_us(appended + 1);
  EXPECT_EQ(code_of(ask(request)), Errc::kOtherHistory);
  EXPECT_EQ(count(0), 6U);
  request.mutable_erase()->set_last_append_us(appended);
  ASSERT_TRUE(ask(request).response.has_erase());
  erase(0);
  advance(kSecond);
  EXPECT_THAT(values(0), ElementsAre("old1", "new1", "new2"));
  advance(kPurge);
  for (const std::string_view text : {"old0", "old2", "new0"}) expect_purged(text);
}

// ---------------------------------------------------------------- deleted records

TEST_F(EraseTest, DeletedRecordsArePurgedAfterTheInterval) {
  for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).purge_interval = kMinute;
  ASSERT_NO_FATAL_FAILURE(serve());
  append(1, "trimmed");
  fill();
  append(1, "dropped");
  trim(1);
  advance(kMinute - kSecond);
  EXPECT_FALSE(files_with(0, "trimmed").empty());
  advance(kPurge);
  expect_purged("trimmed");
  EXPECT_THAT(values(0, "", 1), ElementsAre("dropped0"));

  ASSERT_TRUE(
      clients->call(leader(kMetaGroup), delete_now_request("app")).response.has_delete_stream());
  advance(kMinute + kPurge);
  expect_purged("dropped");
}

TEST_F(EraseTest, RestartDoesNotPostponeThePurgeOfDeletedRecords) {
  for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).purge_interval = kHour;
  ASSERT_NO_FATAL_FAILURE(serve());
  append(1, "trimmed");
  append(1, "kept");
  trim(1);
  advance(kPurge);
  const std::size_t node = follower();
  ASSERT_FALSE(files_with(node, "trimmed").empty());
  ASSERT_TRUE(cluster.stop(node));
  start(node);
  advance(kPurge);
  EXPECT_THAT(files_with(node, "trimmed"), IsEmpty());
  EXPECT_THAT(values(node, "", 1), ElementsAre("kept0"));
}

}  // namespace
}  // namespace lignum::server::testing::erase_test
