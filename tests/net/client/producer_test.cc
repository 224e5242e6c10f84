// Tests the producer core against the model cluster, with lost connections, delays, reordering, and
// late delivery of abandoned requests.

#include "net/client/producer/producer.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <limits>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/producer/producer_batch.h"
#include "net/client/producer/producer_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/record_batch.h"
#include "tests/net/model_cluster.h"

namespace lignum::net::producer_test {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

Producer::Options small_options() {
  Producer::Options options;
  options.settings.batch_bytes = 400;
  options.settings.append_deadline = 3 * kSecond;
  options.settings.attempt_timeout = kSecond;
  options.settings.backoff = {.first = 10 * kMillisecond, .most = 100 * kMillisecond};
  options.buffer_bytes_max = 1 << 20;
  options.seed = 7;
  return options;
}

// A producer whose effects the test executes manually.
class Bench {
 public:
  explicit Bench(Producer::Options options = small_options()) : producer(options) {}

  void append(const std::string& value, const std::string& key = "") {
    const std::vector<std::byte> bytes = to_bytes(value);
    const std::vector<std::byte> key_bytes = to_bytes(key);
    BorrowedRecord record;
    record.value = bytes;
    if (!key.empty()) {
      record.key = key_bytes;
    }
    const auto added = producer.append(
        "app", record,
        {.listener = nullptr,
         .tag = 0,
         .callback = [this, value](Result<AppendAck> ack) { outcomes.emplace(value, ack); }},
        {.moment = now, .wall = 1000});
    ASSERT_TRUE(added.has_value()) << added.error().describe();
  }

  // Runs the producer, and replies to resolve and init requests immediately.
  void turn() {
    for (int i = 0; i < 4; ++i) {
      producer.turn(now);
      Producer::Output output = producer.take_output();
      for (const std::string& name : output.resolve) {
        wire::Request request;
        request.mutable_resolve()->add_names(name);
        const auto answer = cluster.handle(request, {});
        if (answer->response.resolve().streams().empty()) {
          producer.on_stream_failed(name, Error(Errc::kNotFound, "gone"));
        } else {
          producer.on_stream(answer->response.resolve().streams(0), {.moment = now, .wall = 1000});
        }
      }
      if (output.init_producer) {
        ++identities;
        producer.on_identity(ProducerId(identities), first_epoch);
      }
      for (SendBatch& send : output.sends) {
        sends.push_back(std::move(send));
      }
      for (const AppendOutcome& outcome : output.outcomes) {
        outcome.waiters.deliver(outcome.first);
      }
    }
  }

  // Appends a record and runs the producer.
  void submit(const std::string& value, const std::string& key = "") {
    append(value, key);
    turn();
  }

  // Returns the cluster's current description of the stream.
  wire::StreamInfo resolve() {
    wire::Request request;
    request.mutable_resolve()->add_names("app");
    return cluster.handle(request, {})->response.resolve().streams(0);
  }

  static wire::Request request_of(const SendBatch& send) {
    wire::Request request;
    request.mutable_append()->set_stream(send.shard.stream.value());
    request.mutable_append()->set_shard(send.shard.shard.value());
    if (send.expected) {
      request.mutable_append()->set_expected_offset(send.expected->value());
    }
    return request;
  }

  // Executes the oldest pending send and delivers the reply.
  void serve() {
    const SendBatch send = take_send();
    const auto answer = cluster.handle(request_of(send), send.batch.bytes());
    reply(send, {.error = failure_of(answer->response),
                 .maybe_processed = false,
                 .response = answer->response,
                 .payload = {}});
  }
  void serve_all() {
    while (!sends.empty()) serve();
  }
  void refuse(Errc code, std::uint32_t retry_ms = 0) {
    const SendBatch send = take_send();
    auto answer = ModelCluster::failure(request_of(send), code);
    if (retry_ms > 0) answer.response.mutable_failure()->set_retry_ms(retry_ms);
    reply(send, {.error = failure_of(answer.response),
                 .maybe_processed = false,
                 .response = answer.response,
                 .payload = {}});
  }
  // Breaks the connection after the request was sent. `acted` says whether the server executed it.
  void lose(bool acted) {
    const SendBatch send = take_send();
    if (acted) {
      cluster.handle(request_of(send), send.batch.bytes());
    }
    reply(send, {.error = Error(Errc::kUnavailable, "connection lost"),
                 .maybe_processed = true,
                 .response = {},
                 .payload = {}});
  }
  // Fails the oldest send because the shard's node rejected the connection.
  void reject_client(Errc code) {
    reply(take_send(), {.error = Error(code, "another key"),
                        .maybe_processed = false,
                        .response = {},
                        .payload = {}});
  }
  SendBatch take_send() {
    SendBatch send = std::move(sends.front());
    sends.pop_front();
    return send;
  }
  void reply(const SendBatch& send, const CallResult& result) {
    producer.on_reply(send.shard, send.attempt, result, now);
    turn();
  }
  void pass(Duration time) {
    now += time;
    turn();
  }
  [[nodiscard]] std::string code(const std::string& value) const {
    const auto found = outcomes.find(value);
    if (found == outcomes.end()) {
      return "open";
    }
    return found->second ? "ok" : std::string(errc_name(found->second.error().code()));
  }
  [[nodiscard]] std::vector<std::string> log() { return cluster.values(stream, 0); }

  ModelCluster cluster;
  StreamId stream = cluster.create("app", 1, 1);
  Producer producer;
  MonotonicTime now = monotonic_time(1);
  std::deque<SendBatch> sends;
  std::map<std::string, Result<AppendAck>> outcomes;
  std::int64_t identities = 0;
  std::int16_t first_epoch = 0;
};

TEST(ProducerTest, SingleAppendIsSentImmediately) {
  Bench bench;
  bench.submit("a");
  ASSERT_EQ(bench.sends.size(), 1U);
  bench.serve();
  EXPECT_EQ(bench.code("a"), "ok");
  EXPECT_EQ(bench.producer.buffered_bytes(), 0U);
}

// A producer that avoids the shards in `dead`. Its stream has three, and keyless records begin in
// shard 0.
class AvoidingBench : public Bench {
 public:
  AvoidingBench() {
    producer.avoid_shards([this](ShardKey key) { return dead.contains(key.shard.value()); });
    submit("first");
    CallResult grown;
    grown.response.mutable_append()->set_stream_shards(3);
    reply(take_send(), grown);
  }

  // Appends a record, and returns the shard to which it is sent.
  std::uint32_t shard_of(const std::string& value, const std::string& key = "") {
    submit(value, key);
    return sends.at(sends.size() - 1).shard.shard.value();
  }

  std::set<std::uint32_t> dead;
};

TEST(ProducerTest, OnlyKeylessRecordsAvoidADeadShard) {
  const std::uint32_t of_key = AvoidingBench().shard_of("a", "key");
  AvoidingBench bench;
  bench.dead = {0, of_key};
  EXPECT_FALSE(bench.dead.contains(bench.shard_of("a")));
  EXPECT_EQ(bench.shard_of("b", "key"), of_key);
  bench.pass(kSecond);
  EXPECT_EQ(bench.code("a"), "open");
  EXPECT_EQ(bench.code("b"), "open");
}

TEST(ProducerTest, RecordsPendingOnADeadShardEndWithoutBeingResent) {
  AvoidingBench bench;
  EXPECT_EQ(bench.shard_of("sent"), 0U);
  EXPECT_LT(bench.producer.next_wakeup(), bench.now + kSecond);
  bench.lose(false);
  bench.append("queued");
  bench.dead = {0};
  bench.pass(kSecond);
  EXPECT_EQ(bench.code("sent"), "unknown-outcome");
  EXPECT_EQ(bench.code("queued"), "unavailable");
  EXPECT_TRUE(bench.sends.empty());
  EXPECT_EQ(bench.shard_of("later"), 1U);
}

TEST(ProducerTest, RecordsWaitIfAllShardsAreDead) {
  AvoidingBench bench;
  bench.dead = {0, 1, 2};
  EXPECT_EQ(bench.shard_of("a"), 0U);
  bench.pass(kSecond);
  EXPECT_EQ(bench.code("a"), "open");
}

// Acknowledges a batch in a stream that has grown to `shards`.
CallResult ack_with_shards(std::uint32_t shards, std::int64_t append_time_us) {
  CallResult result{.error = {}, .response = {}, .payload = {}};
  result.response.mutable_append()->set_stream_shards(shards);
  result.response.mutable_append()->set_append_time_us(append_time_us);
  return result;
}

TEST(ProducerTest, KeysMoveToAddedShardsAfterEarlierRecords) {
  Bench bench;
  for (const char* value : {"a", "b"}) {
    bench.submit(value, "key");
  }
  bench.reply(bench.take_send(), ack_with_shards(1000, 70));
  bench.submit("c", "key");
  ASSERT_EQ(bench.sends.size(), 1U);
  bench.reply(bench.take_send(), ack_with_shards(1000, 80));
  ASSERT_EQ(bench.sends.size(), 1U);
  EXPECT_NE(bench.sends.front().shard.shard, ShardNumber(0));
  EXPECT_EQ(bench.sends.front().after, wall_time(80));
}

TEST(ProducerTest, RecordsWithoutKeyKeepTheirShardAndDoNotWait) {
  Bench bench;
  for (const char* value : {"a", "b"}) {
    bench.submit(value);
  }
  bench.reply(bench.take_send(), ack_with_shards(1000, 70));
  bench.submit("c");
  ASSERT_EQ(bench.sends.size(), 2U);
  EXPECT_EQ(bench.sends.back().shard.shard, ShardNumber(0));
}

TEST(ProducerTest, BurstIsBatchedWhileRequestsAreInFlight) {
  Bench bench;
  bench.submit("0");
  bench.submit("1");
  ASSERT_EQ(bench.sends.size(), ProducerShard::kEagerMax);
  for (int i = 2; i < 9; ++i) {
    bench.submit(std::to_string(i));
  }
  EXPECT_EQ(bench.sends.size(), ProducerShard::kEagerMax);
  bench.serve();
  ASSERT_EQ(bench.sends.size(), 2U);
  EXPECT_EQ(parse_batch_header(bench.sends.back().batch.bytes())->record_count, 7);
}

TEST(ProducerTest, AtMostFiveBatchesAreInFlight) {
  Bench bench;
  for (int i = 0; i < 40; ++i) {
    bench.submit(std::string(300, static_cast<char>('a' + i % 26)) + std::to_string(i));
  }
  EXPECT_EQ(bench.sends.size(), ProducerShard::kUnacknowledgedMax);
}

TEST(ProducerTest, LingerDelaysOpenBatch) {
  auto options = small_options();
  options.settings.linger = 5 * kMillisecond;
  Bench bench(options);
  bench.submit("first");
  EXPECT_THAT(bench.sends, IsEmpty());
  EXPECT_LE(bench.producer.next_wakeup(), bench.now + 5 * kMillisecond);
  bench.pass(5 * kMillisecond);
  EXPECT_EQ(bench.sends.size(), 1U);
}

TEST(ProducerTest, LostReplyIsRetriedWithSameBytes) {
  Bench bench;
  bench.submit("a");
  const Payload first = bench.sends.front().batch;
  bench.lose(true);
  EXPECT_EQ(bench.code("a"), "open");
  bench.pass(kSecond);
  ASSERT_EQ(bench.sends.size(), 1U);
  EXPECT_TRUE(std::ranges::equal(bench.sends.front().batch.bytes(), first.bytes()));
  bench.serve();
  EXPECT_EQ(bench.code("a"), "ok");
  EXPECT_THAT(bench.log(), ElementsAre("a"));
}

TEST(ProducerTest, RetryBlocksLaterBatches) {
  Bench bench;
  bench.submit("a");
  bench.submit("b");
  ASSERT_EQ(bench.sends.size(), 2U);
  bench.refuse(Errc::kNotLeader);
  bench.append("c");
  bench.pass(kSecond / 2);
  ASSERT_EQ(bench.sends.size(), 1U);  // b is still in flight
  bench.serve();                      // out of sequence: a was not admitted
  bench.pass(kSecond / 2);
  bench.serve_all();
  EXPECT_THAT(bench.log(), ElementsAre("a", "b", "c"));
  EXPECT_EQ(bench.identities, 1);
}

TEST(ProducerTest, SentBatchTimesOutAsUnknownAndBumpsEpoch) {
  Bench bench;
  bench.submit("a");
  const SendBatch limbo = bench.sends.front();
  bench.lose(false);
  for (int i = 0; i < 40 && bench.code("a") == "open"; ++i) {
    bench.pass(100 * kMillisecond);
    while (!bench.sends.empty()) {
      bench.lose(false);
    }
  }
  EXPECT_EQ(bench.code("a"), "unknown-outcome");
  bench.submit("b");
  ASSERT_EQ(bench.sends.size(), 1U);
  bench.serve();
  EXPECT_EQ(bench.code("b"), "ok");
  EXPECT_EQ(bench.identities, 1);
  // If the lost request arrives after all, it is not stored after the later batch.
  bench.cluster.handle(Bench::request_of(limbo), limbo.batch.bytes());
  EXPECT_THAT(bench.log(), ElementsAre("b"));
}

TEST(ProducerTest, AbandonedBatchArrivingBeforeNewEpochIsStored) {
  Bench bench;
  bench.submit("a");
  const SendBatch limbo = bench.take_send();
  bench.pass(10 * kSecond);
  EXPECT_EQ(bench.code("a"), "unknown-outcome");
  bench.cluster.handle(Bench::request_of(limbo), limbo.batch.bytes());
  for (const char* value : {"b", "c"}) {
    bench.submit(value);
    bench.serve();
    EXPECT_EQ(bench.code(value), "ok");
  }
  EXPECT_THAT(bench.log(), ElementsAre("a", "b", "c"));
  EXPECT_EQ(bench.identities, 1);
}

// The very first batch is delayed, so the shard has no state for the producer when the next one
// arrives.
TEST(ProducerTest, AbandonedFirstBatchIsNotStoredAfterNext) {
  Bench bench;
  bench.submit("a");
  const SendBatch limbo = bench.take_send();
  bench.pass(kSecond / 2);
  bench.submit("b");
  while (bench.code("a") == "open") {
    while (!bench.sends.empty()) bench.refuse(Errc::kOverloaded);
    bench.pass(100 * kMillisecond);
  }
  EXPECT_EQ(bench.code("a"), "unknown-outcome");
  for (int i = 0; i < 20 && bench.code("b") == "open"; ++i) {
    bench.serve_all();
    bench.pass(100 * kMillisecond);
  }
  EXPECT_EQ(bench.code("b"), "ok");
  bench.cluster.handle(Bench::request_of(limbo), limbo.batch.bytes());
  EXPECT_THAT(bench.log(), ElementsAre("b"));
  EXPECT_EQ(bench.identities, 1);
}

// An epoch is 16 bits wide.
TEST(ProducerTest, EpochExhaustionSwitchesToNewProducerId) {
  Bench bench;
  bench.first_epoch = std::numeric_limits<std::int16_t>::max() - 1;
  for (const char* value : {"a", "b", "c"}) {
    bench.submit(value);
    ASSERT_EQ(bench.sends.size(), 1U) << value;
    bench.sends.clear();
    bench.pass(10 * kSecond);
    EXPECT_EQ(bench.code(value), "unknown-outcome");
  }
  EXPECT_EQ(bench.identities, 2);
}

TEST(ProducerTest, DeadlineOfAnUnsentBatchIsATimeout) {
  Bench bench;
  bench.submit("a");
  bench.submit("b");
  bench.submit("c");
  bench.pass(10 * kSecond);
  EXPECT_EQ(bench.code("c"), "timeout");
  EXPECT_EQ(bench.code("a"), "unknown-outcome");
}

// Records appended during an outage share a batch, which expires with its first record.
TEST(ProducerTest, ARecordDoesNotInheritTheDeadlineOfAnOlderOne) {
  Bench bench;
  const auto refuse_until = [&](MonotonicTime time) {
    while (bench.now < time) {
      while (!bench.sends.empty()) bench.refuse(Errc::kOverloaded);
      bench.pass(100 * kMillisecond);
    }
  };
  for (const char* const value : {"first", "second"}) {
    bench.submit(value);
  }
  ASSERT_EQ(bench.sends.size(), ProducerShard::kEagerMax);
  refuse_until(MonotonicTime(kSecond));
  bench.append("old");
  refuse_until(MonotonicTime(2800 * kMillisecond));
  bench.append("young");
  refuse_until(MonotonicTime(4200 * kMillisecond));
  EXPECT_EQ(bench.code("old"), "timeout");
  EXPECT_EQ(bench.code("young"), "open");
  for (int i = 0; i < 10 && bench.code("young") == "open"; ++i) {
    bench.serve_all();
    bench.pass(100 * kMillisecond);
  }
  EXPECT_EQ(bench.code("young"), "ok");
  EXPECT_THAT(bench.log(), ElementsAre("young"));
}

TEST(ProducerTest, ResolveTimeoutFailsOnlyExpiredRecords) {
  Producer producer(small_options());
  const auto append = [&](MonotonicTime now) {
    const auto added =
        producer.append("app", {}, {.listener = nullptr, .tag = 0, .callback = [](const auto&) {}},
                        {.moment = now, .wall = 1});
    ASSERT_TRUE(added.has_value());
  };
  append(MonotonicTime());
  producer.turn(MonotonicTime());
  EXPECT_THAT(producer.take_output().resolve, ElementsAre("app"));
  append(MonotonicTime(2 * kSecond));
  producer.on_stream_failed("app", Error(Errc::kTimeout, "no answer"));
  producer.turn(MonotonicTime(3 * kSecond));
  const Producer::Output output = producer.take_output();
  EXPECT_EQ(output.outcomes.size(), 1U);
  EXPECT_THAT(output.resolve, ElementsAre("app"));
  EXPECT_FALSE(producer.idle());
}

// The server remembers five batches. A batch whose reply was lost must still be among them when it
// is resent, however quickly later batches were acknowledged.
TEST(ProducerTest, UnacknowledgedBatchStaysInDeduplicationWindow) {
  Bench bench;
  bench.submit("0");
  const SendBatch hanging = bench.take_send();
  bench.cluster.handle(Bench::request_of(hanging), hanging.batch.bytes());
  std::vector<std::string> values = {"0"};
  for (int i = 1; i < 10; ++i) {
    values.push_back(std::to_string(i));
    bench.submit(values.back());
    bench.serve_all();
  }
  bench.reply(hanging, {.error = Error(Errc::kUnavailable, "connection lost"),
                        .maybe_processed = true,
                        .response = {},
                        .payload = {}});
  for (int i = 0; i < 10 && !bench.producer.idle(); ++i) {
    bench.pass(100 * kMillisecond);
    bench.serve_all();
  }
  for (const std::string& value : values) EXPECT_EQ(bench.code(value), "ok") << value;
  EXPECT_EQ(bench.log(), values);
}

TEST(ProducerTest, AlwaysRefusedBatchFailsWithTimeout) {
  Bench bench;
  bench.submit("a");
  for (int i = 0; i < 100 && bench.code("a") == "open"; ++i) {
    while (!bench.sends.empty()) {
      bench.refuse(Errc::kOverloaded);
    }
    bench.pass(100 * kMillisecond);
  }
  EXPECT_EQ(bench.code("a"), "timeout");
  bench.submit("b");
  bench.serve();
  EXPECT_THAT(bench.log(), ElementsAre("b"));
  EXPECT_EQ(bench.identities, 1);  // its sequence numbers were never used
}

TEST(ProducerTest, HonorsRetryDelayFromServer) {
  Bench bench;
  bench.submit("a");
  bench.refuse(Errc::kOverloaded, 700);
  bench.pass(699 * kMillisecond);
  EXPECT_TRUE(bench.sends.empty());
  bench.pass(kMillisecond);
  EXPECT_EQ(bench.sends.size(), 1U);
}

TEST(ProducerTest, EvictedProducerDoesNotResendAmbiguousBatch) {
  Bench bench;
  bench.submit("a");
  bench.lose(true);
  bench.cluster.evict(bench.stream, 0);
  bench.pass(kSecond);
  bench.serve();
  EXPECT_EQ(bench.code("a"), "unknown-outcome");
  bench.append("b");
  bench.pass(kSecond);
  bench.serve();
  EXPECT_EQ(bench.code("b"), "ok");
  EXPECT_THAT(bench.log(), ElementsAre("a", "b"));
}

TEST(ProducerTest, EvictedProducerResendsRefusedBatch) {
  Bench bench;
  bench.submit("a");
  bench.serve();
  bench.cluster.evict(bench.stream, 0);
  bench.submit("b");
  bench.serve();
  // The shard refuses the next epoch too, but accepts a new producer ID.
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(bench.code("b"), "open");
    bench.pass(kSecond);
    bench.serve();
  }
  EXPECT_EQ(bench.identities, 2);
  EXPECT_EQ(bench.code("b"), "ok");
  EXPECT_THAT(bench.log(), ElementsAre("a", "b"));
}

// The shard has evicted a newer producer, so it cannot distinguish this new producer from an
// evicted one.
TEST(ProducerTest, ReplacesIdOlderThanEvictedProducer) {
  Bench bench;
  bench.append("first");
  bench.submit("second");
  bench.submit("third");
  bench.append("fourth");
  ASSERT_EQ(bench.sends.size(), 2U);
  bench.cluster.shard(bench.stream, 0).evicted = ProducerId(1);
  bench.serve();
  // The connection breaks after the refusal. The batch in flight cannot have been accepted either.
  bench.lose(true);
  EXPECT_EQ(bench.code("first"), "open");
  for (int i = 0; i < 20 && bench.code("fourth") == "open"; ++i) {
    bench.pass(100 * kMillisecond);
    bench.serve_all();
  }
  for (const char* const value : {"first", "second", "third", "fourth"}) {
    EXPECT_EQ(bench.code(value), "ok") << value;
  }
  EXPECT_THAT(bench.log(), ElementsAre("first", "second", "third", "fourth"));
  EXPECT_EQ(bench.identities, 2);
}

// The retry of a first batch must neither start new producer state nor be sent under another ID.
TEST(ProducerTest, EvictedFirstBatchIsUnknownAndNotDuplicated) {
  Bench bench;
  bench.submit("a");
  bench.submit("b");
  ASSERT_EQ(bench.sends.size(), 2U);
  bench.lose(true);
  bench.lose(true);
  bench.cluster.evict(bench.stream, 0);
  for (int i = 0; i < 20 && bench.code("b") == "open"; ++i) {
    bench.pass(100 * kMillisecond);
    bench.serve_all();
  }
  EXPECT_EQ(bench.code("a"), "unknown-outcome");
  EXPECT_EQ(bench.code("b"), "unknown-outcome");
  EXPECT_THAT(bench.log(), ElementsAre("a", "b"));
}

// The routing may be stale, so a few retries are worthwhile.
TEST(ProducerTest, RejectedConnectionFailsBeforeDeadline) {
  Bench bench;
  bench.submit("a");
  bench.reject_client(Errc::kPermissionDenied);
  bench.pass(100 * kMillisecond);
  bench.serve();
  EXPECT_EQ(bench.code("a"), "ok");
  bench.submit("b");
  while (bench.code("b") == "open") {
    while (!bench.sends.empty()) bench.reject_client(Errc::kPermissionDenied);
    bench.pass(100 * kMillisecond);
  }
  EXPECT_EQ(bench.code("b"), "permission-denied");
}

TEST(ProducerTest, PermanentErrorFailsOnlyItsBatch) {
  Bench bench;
  bench.submit("a");
  bench.submit("b");
  bench.refuse(Errc::kTooLarge);
  EXPECT_EQ(bench.code("a"), "too-large");
  for (int i = 0; i < 20 && bench.code("b") == "open"; ++i) {
    bench.serve_all();
    bench.pass(100 * kMillisecond);
  }
  EXPECT_EQ(bench.code("b"), "ok");
  EXPECT_THAT(bench.log(), ElementsAre("b"));
}

// Otherwise, records appended after a long outage would be stored after a gap.
TEST(ProducerTest, StopAtFailureCancelsLaterAppends) {
  Producer::Options options = small_options();
  options.settings.stop_at_failure = true;
  Bench bench(options);
  for (const std::string value : {"a", "b", "c", "d"}) {
    bench.submit(value);
  }
  bench.serve();
  bench.refuse(Errc::kInvalidArgument);
  bench.turn();
  EXPECT_EQ(bench.code("a"), "ok");
  EXPECT_EQ(bench.code("b"), "invalid-argument");
  EXPECT_EQ(bench.code("c"), "canceled");
  EXPECT_EQ(bench.code("d"), "canceled");
  bench.submit("e");
  EXPECT_EQ(bench.code("e"), "canceled");
  bench.serve_all();
  EXPECT_THAT(bench.log(), ElementsAre("a"));
}

// A halted group accepts nothing until an operator intervenes, so the producer does not wait for
// it. A batch that was corrupted in transit is resent.
TEST(ProducerTest, RetriesCorruptBatchButFailsOnHaltedGroup) {
  Bench bench;
  bench.submit("a");
  bench.refuse(Errc::kCorrupt);
  EXPECT_EQ(bench.code("a"), "open");
  bench.pass(kSecond);
  ASSERT_EQ(bench.sends.size(), 1U);
  bench.refuse(Errc::kHalted);
  EXPECT_EQ(bench.code("a"), "halted");
  bench.pass(kSecond);
  EXPECT_TRUE(bench.sends.empty());
}

TEST(ProducerTest, RejectedBatchFailsDefinitelyAfterStopRetrying) {
  for (const Errc rejection : {Errc::kHalted, Errc::kNoSpace}) {
    auto options = small_options();
    options.settings.wait_while_halted = true;
    Bench bench(options);
    bench.submit("a");
    EXPECT_FALSE(bench.producer.retrying_rejected_batch());
    bench.refuse(rejection);
    bench.pass(200 * kMillisecond);
    ASSERT_EQ(bench.sends.size(), 1U);

    bench.producer.stop_retrying();
    EXPECT_TRUE(bench.producer.retrying_rejected_batch());
    bench.refuse(rejection);
    EXPECT_FALSE(bench.producer.retrying_rejected_batch());
    bench.pass(200 * kMillisecond);
    EXPECT_THAT(bench.sends, IsEmpty());

    bench.producer.stop();
    bench.turn();
    EXPECT_EQ(bench.code("a"), "canceled");
  }
}

TEST(ProducerTest, DoesNotReuseSequenceOfBatchInFlight) {
  Bench bench;
  bench.submit("a");
  bench.submit("b");
  bench.refuse(Errc::kTooLarge);
  const SendBatch limbo = bench.take_send();  // b with its first sequence number, in flight
  bench.pass(kSecond);
  ASSERT_EQ(bench.sends.size(), 1U);
  bench.serve();
  EXPECT_EQ(bench.code("b"), "ok");
  bench.cluster.handle(Bench::request_of(limbo), limbo.batch.bytes());
  EXPECT_THAT(bench.log(), ElementsAre("b"));
}

TEST(ProducerTest, DeletedStreamFailsItsRecords) {
  Bench bench;
  bench.submit("a");
  bench.cluster.remove("app");
  bench.serve();
  EXPECT_EQ(bench.code("a"), "not-found");
  bench.submit("b");
  EXPECT_EQ(bench.code("b"), "not-found");
  EXPECT_TRUE(bench.producer.idle());
}

// A node's cluster metadata may be stale.
TEST(ProducerTest, StaleMetadataDoesNotReviveDeletedStream) {
  Bench bench;
  bench.submit("a");
  bench.serve();
  const wire::StreamInfo old = bench.resolve();
  bench.cluster.remove("app");
  bench.stream = bench.cluster.create("app", 1, 1);
  bench.producer.on_stream(bench.resolve(), {.moment = bench.now, .wall = 1000});
  bench.producer.on_stream(old, {.moment = bench.now, .wall = 1000});
  bench.submit("b");
  bench.serve();
  EXPECT_EQ(bench.code("b"), "ok");
  EXPECT_THAT(bench.log(), ElementsAre("b"));
}

TEST(ProducerTest, ConditionalAppendIsSentAloneAndReportsMismatch) {
  Bench bench;
  bench.submit("a");
  std::optional<Result<AppendAck>> first;
  const auto expect = [&](std::uint64_t offset, const std::string& value) {
    ASSERT_TRUE(
        bench.producer
            .append_expecting("app", ShardNumber(0), Offset(offset), {{.value = to_bytes(value)}},
                              {.listener = nullptr,
                               .tag = 0,
                               .callback = [&](Result<AppendAck> ack) { first = std::move(ack); }},
                              {.moment = bench.now, .wall = 0})
            .has_value());
  };
  expect(1, "x");
  bench.submit("b");
  ASSERT_EQ(bench.sends.size(), 1U);
  bench.serve();
  ASSERT_EQ(bench.sends.size(), 1U);
  bench.serve();
  ASSERT_TRUE(first && *first);
  EXPECT_EQ((*first)->offset, Offset(1));
  expect(1, "y");
  bench.serve();
  bench.turn();
  bench.serve();
  ASSERT_TRUE(first && !*first);
  EXPECT_EQ(first->error().code(), Errc::kOffsetMismatch);
  EXPECT_THAT(bench.log(), ElementsAre("a", "x", "b"));
  EXPECT_EQ(bench.identities, 1);
}

TEST(ProducerTest, ConditionalAppendKeepsOrderWhileAwaitingId) {
  Bench bench;
  bench.append("a");
  // The stream is resolved, but there is no producer ID yet.
  bench.producer.on_stream(bench.resolve(), {.moment = bench.now, .wall = 1000});
  const auto added = bench.producer.append_expecting(
      "app", ShardNumber(0), Offset(1), {{.value = to_bytes("x")}},
      {.listener = nullptr, .tag = 0, .callback = [](const auto&) {}},
      {.moment = bench.now, .wall = 1000});
  ASSERT_TRUE(added.has_value());
  bench.submit("b");
  bench.serve_all();
  EXPECT_THAT(bench.log(), ElementsAre("a", "x", "b"));
  EXPECT_TRUE(bench.producer.idle());
}

TEST(ProducerTest, FullBufferRefuses) {
  auto options = small_options();
  options.buffer_bytes_max = 200;
  Bench bench(options);
  bench.append("a");
  const std::vector<std::byte> value(100);
  BorrowedRecord record;
  record.value = value;
  const auto second =
      bench.producer.append("app", record, {}, {.moment = monotonic_time(1), .wall = 1});
  ASSERT_FALSE(second);
  EXPECT_EQ(second.error().code(), Errc::kOverloaded);
}

TEST(ProducerTest, OnlyAppendedStreamsCountTowardLimit) {
  Producer producer(small_options());
  const Producer::Now now{.moment = monotonic_time(1), .wall = 1};
  const auto append = [&](const std::string& name) {
    return producer.append(name, {},
                           {.listener = nullptr, .tag = 0, .callback = [](const auto&) {}}, now);
  };
  wire::StreamInfo created;
  created.add_shards();
  for (std::size_t i = 0; i < Producer::kStreamsMax; ++i) {
    created.set_id(i + 1);
    created.set_name("created " + std::to_string(i));
    producer.on_stream_changed(created, now);
    const std::string missing = "missing " + std::to_string(i);
    ASSERT_TRUE(append(missing).has_value()) << i;
    producer.on_stream_failed(missing, Error(Errc::kNotFound, "gone"));
    ASSERT_EQ(producer.take_output().outcomes.size(), 1U);
  }
  EXPECT_TRUE(append("app").has_value());
}

TEST(ProducerTest, StopCompletesAllAppends) {
  Bench bench;
  bench.submit("a");
  for (const char* const value : {"b", "c"}) {
    bench.submit(value);
  }
  bench.producer.stop();
  bench.turn();
  EXPECT_EQ(bench.code("a"), "unknown-outcome");
  EXPECT_EQ(bench.code("c"), "canceled");
  EXPECT_TRUE(bench.producer.idle());
}

TEST(ProducerTest, StopDeliversOutcomesInAppendOrder) {
  Producer producer(small_options());
  std::vector<int> reported;
  std::vector<int> asked;
  for (int i = 0; i < 20; ++i) {
    asked.push_back(i);
    const auto added =
        producer.append("stream " + std::to_string(i), {},
                        {.listener = nullptr,
                         .tag = 0,
                         .callback = [&reported, i](const auto&) { reported.push_back(i); }},
                        {.moment = monotonic_time(1), .wall = 1});
    ASSERT_TRUE(added.has_value());
  }
  producer.stop();
  for (const AppendOutcome& outcome : producer.take_output().outcomes) {
    outcome.waiters.deliver(outcome.first);
  }
  EXPECT_EQ(reported, asked);
}

// The node is slow, so an attempt that starts shortly before the deadline gets no reply.
TEST(Producer, ReportsFullDiskInsteadOfLastAttemptTimeout) {
  Bench bench;
  const MonotonicTime deadline = bench.now + small_options().settings.append_deadline;
  bench.append("a");
  for (bench.turn(); bench.outcomes.empty(); bench.turn()) {
    if (!bench.sends.empty() && deadline - bench.now > 500 * kMillisecond)
      bench.refuse(Errc::kNoSpace);
    bench.now += 10 * kMillisecond;
  }
  EXPECT_EQ(bench.outcomes.at("a").error().code(), Errc::kNoSpace);
}

TEST(Producer, TimeoutAwaitingProducerIdReportsCause) {
  Bench bench;
  bench.append("a");
  bench.producer.turn(bench.now);
  ASSERT_TRUE(bench.producer.take_output().init_producer);
  const Error full(Errc::kNoSpace, "the disk is full");
  bench.producer.on_setup_retry(full);
  EXPECT_TRUE(bench.producer.error().has_value());
  bench.now += small_options().settings.append_deadline;
  bench.turn();
  EXPECT_EQ(bench.outcomes.at("a").error().code(), Errc::kNoSpace);
}

TEST(Producer, LostProducerStateFailsAppendIfConfigured) {
  Producer::Options options = small_options();
  options.settings.stop_at_lost_session = true;
  Bench bench(options);
  bench.submit("a");
  bench.serve();
  bench.submit("b");
  bench.refuse(Errc::kOutOfSequence);
  bench.turn();
  EXPECT_EQ(bench.outcomes.at("b").error().code(), Errc::kOutOfSequence);
}

TEST(Producer, AnErrorMentionsTheDeadlineOnce) {
  const Error inner = deadline_error("the deadline passed", Error(Errc::kNotLeader, "no leader"));
  EXPECT_EQ(inner.message(),
            "the deadline passed; the last attempt ended with not-leader: no leader");
  EXPECT_EQ(deadline_error("the deadline passed", inner).message(), inner.message());
}

}  // namespace
}  // namespace lignum::net::producer_test
