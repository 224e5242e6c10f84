// Tests Produce, Fetch and ListOffsets over a socket to a running node.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/protocol/topic_messages.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_batch_reader.h"
#include "tests/server/batches.h"
#include "tests/server/kafka/node_fixture.h"
#include "tests/server/kafka/test_client.h"
#include "tests/server/kafka/wire.h"

namespace lignum::server::kafka::record_test {
namespace {

using ::testing::ElementsAre;
using testing::make_batch;
using Batch = std::vector<std::byte>;

Bytes bytes_in(std::string_view text) { return std::as_bytes(std::span(text)); }

Batch batch_with(const RecordInput& record, Codec codec = Codec::kNone) {
  BatchBuilder builder({.record_bytes_max = 2 * kRecordBytesMax});
  EXPECT_TRUE(builder.add(record));
  return builder.build(std::nullopt, codec).value();
}

Batch batch_of_size(std::size_t bytes, Codec codec = Codec::kNone) {
  return batch_with(
      {.timestamp = 1, .key = {}, .value = bytes_in(std::string(bytes, 'x')), .headers = {}},
      codec);
}

// Overwrites a header field and recomputes the checksum.
template <class Number>
Batch patched(Batch batch, std::size_t at, Number value) {
  store_be<Number>(batch, at, value);
  store_be<std::uint32_t>(batch, 17, crc32c(Bytes(batch).subspan(21)));
  return batch;
}

// Returns the base offsets of the batches in a response.
std::vector<std::int64_t> bases_in(const Fetch::Response::Partition& fetched) {
  const std::string all = joined(fetched.records.buffers);
  std::vector<std::int64_t> bases;
  for (Bytes rest = bytes_in(all); !rest.empty();
       rest = rest.subspan(12 + load_be<std::uint32_t>(rest, 8))) {
    bases.push_back(load_be<std::int64_t>(rest));
  }
  return bases;
}

TimeMs wall_ms() {
  return std::chrono::duration_cast<std::chrono::milliseconds>(
             std::chrono::system_clock::now().time_since_epoch())
      .count();
}

class KafkaRecords : public KafkaNode {
 protected:
  Produce::Response::Partition produce(Batch batch, std::int32_t partition = 0) {
    return first_of(client->call(produce_of(std::move(batch), partition)));
  }
  std::int64_t end() { return first_of(client->call(offset_at(ListOffsets::kLatest))).offset; }
  ProducerInfo new_producer() {
    const auto made = client->call(InitProducerId());
    EXPECT_EQ(made.error, Code::kNone);
    return {.id = ProducerId(made.producer), .epoch = made.epoch};
  }
  // Reads the next record with the native client. The result is valid until the next call.
  ReadRecord read_natively() {
    if (!tail) {
      TailOptions options;
      options.streams = {kTopic};
      options.start.kind = TailStart::Kind::kEarliest;
      tail = native->tail(options).value();
    }
    return std::get<ReadRecord>(tail->next(std::chrono::seconds(30)).value());
  }

  std::unique_ptr<Tail> tail;
};

TEST_F(KafkaRecords, NativeClientsReadWhatKafkaClientsWrite) {
  const std::vector<HeaderView> headers = {{.key = "level", .value = bytes_in("warn")},
                                           {.key = "host", .value = bytes_in("web1")},
                                           {.key = "level", .value = bytes_in("error")}};
  Batch batch = batch_with(
      {.timestamp = 77, .key = bytes_in("k"), .value = bytes_in("hot"), .headers = headers});
  // Base offset, leader epoch and producer epoch, as some clients fill them in.
  batch = patched(patched(patched(batch, 0, std::int64_t{9}), 12, std::int32_t{0}), 51,
                  std::int16_t{0});
  ASSERT_EQ(produce(batch).base_offset, 0);
  const HeaderView odd{.key = "level", .value = bytes_in("loud")};
  ASSERT_EQ(produce(batch_with({.timestamp = 78, .key = {}, .value = {}, .headers = {&odd, 1}}))
                .base_offset,
            1);

  ReadRecord record = read_natively();
  EXPECT_EQ(record.event_time, 77);
  EXPECT_THAT(record.value, ::testing::ElementsAreArray(to_bytes("hot")));
  EXPECT_EQ(record.level, Level::kWarn);
  ASSERT_EQ(record.fields.size(), 2U);
  EXPECT_EQ(record.fields[0].value, "web1");
  EXPECT_EQ(record.fields[1].name, "level_");
  record = read_natively();
  EXPECT_EQ(record.level, std::nullopt);
  ASSERT_EQ(record.fields.size(), 1U);
  EXPECT_EQ(record.fields[0].value, "loud");
}

TEST_F(KafkaRecords, KafkaClientsReadWhatNativeClientsWrite) {
  const Record record{
      .time = 77, .key = {}, .value = to_bytes("hot"), .level = Level::kError, .fields = {}};
  ASSERT_TRUE(native->append_expecting(kTopic, ShardNumber(0), Offset(0), {record}));
  for (std::int16_t version = 4; version <= 11; ++version) {
    const auto fetched = first_of(client->call(fetch_of({0}), version));
    EXPECT_EQ(fetched.watermark, 1);
    EXPECT_EQ(fetched.stable_offset, 1);
    BatchReader reader = BatchReader::open(fetched.records.buffers.at(0).bytes()).value();
    const RecordView& read = *reader.next().value();
    EXPECT_EQ(read.timestamp, 77);
    EXPECT_EQ(read.level(), Level::kError);
    EXPECT_THAT(read.value.value(), ::testing::ElementsAreArray(record.value));
  }
}

TEST_F(KafkaRecords, MovedPartitionIsReadableFromStart) {
  const Batch batch =
      batch_with({.timestamp = 77, .key = {}, .value = bytes_in("hot"), .headers = {}});
  std::uint32_t group = native->describe_stream(kTopic).value().shards.at(0).group.value();
  for (std::int64_t offset = 0; offset < 2; ++offset) {
    ASSERT_EQ(produce(batch).base_offset, offset);
    group = 3 - group;
    ASSERT_TRUE(native->move_shard(kTopic, ShardNumber(0), GroupId(group)).value().moved);
  }
  ASSERT_EQ(produce(batch).base_offset, 2);
  for (std::int64_t offset = 0; offset < 3; ++offset) {
    Fetch fetch = fetch_of({offset});
    fetch.wait_ms = 50'000;
    const auto fetched = first_of(client->call(fetch));
    EXPECT_EQ(fetched.watermark, 3);
    EXPECT_EQ(parse_batch_header(fetched.records.buffers.at(0).bytes()).value().base_offset,
              offset);
  }
  ASSERT_TRUE(native->trim(kTopic, ShardNumber(0), Offset(1)));
  EXPECT_EQ(first_of(client->call(fetch_of({0}))).error, Code::kOffsetOutOfRange);
  // librdkafka resumes at the log start offset that a fetch reports, so it must never be too low.
  for (const std::int64_t offset : {0, 1, 2}) {
    EXPECT_EQ(first_of(client->call(fetch_of({offset}))).start_offset, -1);
  }
}

TEST_F(KafkaRecords, RecordWithoutTimestampGetsNodeTime) {
  const TimeMs before = wall_ms();
  ASSERT_EQ(produce(batch_with({.timestamp = -1, .key = {}, .value = {}, .headers = {}})).error,
            Code::kNone);
  const TimeMs time = read_natively().event_time;
  EXPECT_GE(time, before);
  EXPECT_LE(time, wall_ms());
}

TEST_F(KafkaRecords, CompressedBatchesAreFetchedAsSent) {
  std::int64_t offset = 0;
  for (const Codec codec : {Codec::kGzip, Codec::kSnappy, Codec::kLz4, Codec::kZstd}) {
    const Batch batch = batch_of_size(1000, codec);
    ASSERT_EQ(produce(batch).base_offset, offset);
    EXPECT_EQ(joined(first_of(client->call(fetch_of({offset}))).records.buffers),
              joined({Payload(patched(batch, 0, offset))}));
    ++offset;
  }
  EXPECT_THAT(bases_in(first_of(client->call(fetch_of({0}), 9))), ElementsAre(0, 1, 2));
  EXPECT_EQ(first_of(client->call(fetch_of({3}), 9)).error, Code::kUnsupportedCompressionType);
}

TEST_F(KafkaRecords, PipelinedRequestsKeepTheirOrder) {
  constexpr int kRounds = 300;
  std::string requests;
  for (int i = 0; i < kRounds; ++i) {
    // Compressed batches make the connection yield, and the two shards reply in any order.
    requests += client->frame(produce_of(batch_of_size(1000, Codec::kLz4)));
    requests += client->frame(produce_of(make_batch(1, std::nullopt), 1));
    if (i % 100 == 0) requests += client->frame(offset_at(ListOffsets::kLatest));
  }
  client->write(requests);
  for (int i = 0; i < kRounds; ++i) {
    ASSERT_EQ(first_of(client->receive<Produce>()).base_offset, i);
    ASSERT_EQ(first_of(client->receive<Produce>()).base_offset, i);
    if (i % 100 == 0) ASSERT_EQ(first_of(client->receive<ListOffsets>()).offset, i + 1);
  }
}

TEST_F(KafkaRecords, AcksZeroLosesNothingOnImmediateClose) {
  std::int64_t sent = 0;
  for (const int batches : {1, 5, 63, 64, 65, 129, 1000}) {
    for (const Codec codec : {Codec::kNone, Codec::kLz4}) {
      Produce request = produce_of(batch_of_size(200, codec));
      request.acks = 0;
      std::string requests;
      for (int i = 0; i < batches; ++i) requests += client->frame(request);
      connect()->write(requests);
      sent += batches;
      ASSERT_TRUE(eventually([&] { return end() == sent; })) << end() << " of " << sent;
    }
  }
}

TEST_F(KafkaRecords, AcksZeroErrorClosesConnection) {
  Produce request = produce_of(make_batch(1, std::nullopt), 2);
  request.acks = 0;
  client->send(request);
  EXPECT_EQ(client->next_frame(), std::nullopt);
}

TEST_F(KafkaRecords, RetriedBatchIsStoredOnce) {
  ProducerInfo producer_info = new_producer();
  const Batch first = make_batch(3, producer_info);
  ASSERT_EQ(produce(first).base_offset, 0);
  producer_info.base_sequence = 3;
  ASSERT_EQ(produce(make_batch(2, producer_info)).base_offset, 3);
  ASSERT_NO_FATAL_FAILURE(restart());
  Produce::Response::Partition again;
  ASSERT_TRUE(eventually([&] { return (again = produce(first)).error == Code::kNone; }));
  EXPECT_EQ(again.base_offset, 0);
  EXPECT_EQ(end(), 5);
}

TEST_F(KafkaRecords, ReportsSequenceAndEpochErrors) {
  const ProducerId id = new_producer().id;
  const auto send = [&](std::int16_t epoch, std::int32_t sequence) {
    return produce(
        make_batch(1, ProducerInfo{.id = id, .epoch = epoch, .base_sequence = sequence}));
  };
  const auto unknown = send(0, 7);
  EXPECT_EQ(unknown.error, Code::kUnknownProducerId);
  EXPECT_EQ(unknown.start_offset, 0);
  EXPECT_EQ(send(1, 0).error, Code::kNone);
  EXPECT_EQ(send(1, 2).error, Code::kOutOfOrderSequenceNumber);
  EXPECT_EQ(send(0, 1).error, Code::kInvalidProducerEpoch);
  EXPECT_EQ(end(), 1);
}

TEST_F(KafkaRecords, BatchesAfterRejectedOneAreNotOutOfSequence) {
  ProducerInfo producer_info = new_producer();
  std::vector<Batch> batches;
  for (; producer_info.base_sequence < 6; ++producer_info.base_sequence)
    batches.push_back(make_batch(1, producer_info));
  ASSERT_EQ(produce(batches[0]).error, Code::kNone);
  Batch corrupt = batches[1];
  corrupt.back() ^= std::byte{1};
  EXPECT_EQ(produce(corrupt).error, Code::kCorruptMessage);
  EXPECT_EQ(produce(batches[2]).error, Code::kCorruptMessage);
  EXPECT_EQ(produce(batches[1]).base_offset, 1);
  EXPECT_EQ(produce(batches[2]).base_offset, 2);
  EXPECT_EQ(produce(batches[5]).error, Code::kOutOfOrderSequenceNumber);
}

TEST_F(KafkaRecords, InvalidBatchesAreRejectedWithoutDisconnect) {
  const Batch good = make_batch(1, std::nullopt);
  EXPECT_EQ(produce(batch_of_size(kRecordBytesMax + 1)).error, Code::kMessageTooLarge);
  EXPECT_EQ(produce(patched(good, 21, kBatchTransactionalBit)).error, Code::kInvalidRecord);
  EXPECT_EQ(produce(patched(good, 57, std::int32_t{2})).error, Code::kInvalidRecord);
  EXPECT_EQ(produce({}).error, Code::kInvalidRecord);
  EXPECT_EQ(produce(patched(good, 16, std::int8_t{1})).error, Code::kUnsupportedForMessageFormat);
  EXPECT_EQ(first_of(client->call(produce_of(good), 2)).error, Code::kUnsupportedForMessageFormat);
  EXPECT_EQ(produce(good, 2).error, Code::kUnknownTopicOrPartition);
  EXPECT_EQ(produce(good, -1).error, Code::kUnknownTopicOrPartition);
  Produce request = produce_of(good);
  request.acks = 2;
  EXPECT_EQ(first_of(client->call(request)).error, Code::kInvalidRequiredAcks);
  EXPECT_EQ(produce(good).base_offset, 0);
}

TEST_F(KafkaRecords, WaitingFetchReturnsOnFirstRecord) {
  Fetch request = fetch_of({0, 0});
  // This exceeds the test client's timeout.
  request.wait_ms = 60'000;
  const auto reader = connect();
  reader->send(request);
  ASSERT_EQ(produce(make_batch(1, std::nullopt), 1).error, Code::kNone);
  EXPECT_THAT(bases_in(reader->receive<Fetch>().topics.at(0).partitions.at(1)), ElementsAre(0));
}

TEST_F(KafkaRecords, FetchHonorsByteLimitsButReturnsAtLeastOneBatch) {
  const Batch batch = batch_of_size(1000);
  const auto size = static_cast<std::int32_t>(batch.size());
  for (int i = 0; i < 6; ++i) ASSERT_EQ(produce(batch, i % 2).error, Code::kNone);
  const auto counts = [&](std::int32_t in_all, std::int32_t in_each) {
    Fetch request = fetch_of({0, 0});
    request.bytes_max = in_all;
    for (Fetch::Partition& each : request.topics[0].partitions) each.bytes_max = in_each;
    const auto got = client->call(request).topics.at(0).partitions;
    return std::vector{bases_in(got.at(0)).size(), bases_in(got.at(1)).size()};
  };
  EXPECT_THAT(counts(6 * size, 3 * size), ElementsAre(3, 3));
  EXPECT_THAT(counts(6 * size, 3 * size - 1), ElementsAre(2, 2));
  EXPECT_THAT(counts(5 * size - 1, 3 * size), ElementsAre(3, 1));
  EXPECT_THAT(counts(1, 3 * size), ElementsAre(1, 0));
  EXPECT_THAT(counts(0, 0), ElementsAre(1, 0));
  EXPECT_THAT(counts(6 * size, 1), ElementsAre(1, 1));
}

TEST_F(KafkaRecords, OffsetsOutsideOfTheLogAreOutOfRange) {
  for (int i = 0; i < 2; ++i) ASSERT_EQ(produce(make_batch(3, std::nullopt)).error, Code::kNone);
  const auto trim = [this](std::int64_t offset) {
    return first_of(client->call(
        DeleteRecords{.topics = in_topic<DeleteRecords::Partition>({{.offset = offset}})}));
  };
  EXPECT_EQ(trim(7).error, Code::kOffsetOutOfRange);
  EXPECT_EQ(trim(4).start_offset, 4);
  for (const std::int64_t offset : {-1, 3, 7}) {
    EXPECT_EQ(first_of(client->call(fetch_of({offset}))).error, Code::kOffsetOutOfRange) << offset;
  }
  const auto fetched = first_of(client->call(fetch_of({5})));
  EXPECT_THAT(bases_in(fetched), ElementsAre(3));
  EXPECT_EQ(fetched.start_offset, 4);
  EXPECT_EQ(first_of(client->call(fetch_of({6}))).error, Code::kNone);
  EXPECT_EQ(first_of(client->call(offset_at(ListOffsets::kEarliest))).offset, 4);
  EXPECT_EQ(trim(-1).start_offset, 6);
}

TEST_F(KafkaRecords, ProduceReportsTheLogStartOffset) {
  EXPECT_EQ(produce(make_batch(3, std::nullopt)).start_offset, 0);
  ASSERT_TRUE(native->trim(kTopic, ShardNumber(0), Offset(2)));
  const Batch repeated = make_batch(1, new_producer());
  EXPECT_EQ(produce(repeated).start_offset, 2);
  EXPECT_EQ(produce(repeated).start_offset, 2);
  EXPECT_EQ(first_of(client->call(fetch_of({2}))).start_offset, 2);
}

class KafkaTimes : public KafkaRecords {
 protected:
  void add(const std::vector<TimeMs>& batch, Codec codec = Codec::kNone, std::size_t bytes = 10) {
    BatchBuilder builder({.batch_bytes_max = kBatchBytesMax});
    const std::string value(bytes, 'x');
    for (const TimeMs time : batch) {
      ASSERT_TRUE(
          builder.add({.timestamp = time, .key = {}, .value = bytes_in(value), .headers = {}}));
      times.push_back(time);
    }
    ASSERT_EQ(produce(builder.build(std::nullopt, codec).value()).error, Code::kNone);
  }
  // Compares ListOffsets with a scan of `times` from offset `start`, at and around each timestamp.
  void expect_first_matches(std::ptrdiff_t start) {
    std::set<TimeMs> wanted = {0, INT64_MAX};
    for (const TimeMs time : times) wanted.insert({time - 1, time, time + 1});
    for (const TimeMs time : wanted) {
      const auto first = std::find_if(times.begin() + start, times.end(),
                                      [time](TimeMs each) { return each >= time; });
      const auto found = first_of(client->call(offset_at(time)));
      ASSERT_EQ(found.error, Code::kNone) << time;
      ASSERT_EQ(found.offset, first == times.end() ? -1 : first - times.begin()) << time;
      ASSERT_EQ(found.time_ms, first == times.end() ? -1 : *first) << time;
    }
  }

  static constexpr TimeMs kThen = 1'700'000'000'000;
  // Record timestamps, indexed by offset.
  std::vector<TimeMs> times;
};

TEST_F(KafkaTimes, SearchUsesRecordTimestampsInEveryCodecAndSection) {
  expect_first_matches(0);
  std::uint32_t group = native->describe_stream(kTopic).value().shards.at(0).group.value();
  TimeMs base = kThen;
  for (const Codec codec :
       {Codec::kNone, Codec::kGzip, Codec::kSnappy, Codec::kLz4, Codec::kZstd}) {
    add({base + 7, base + 3, base + 999, base + 5}, codec);
    add({5, base + 1000, base - 500}, codec);
    base += 1001;
    if (codec != Codec::kGzip && codec != Codec::kLz4) continue;
    group = 3 - group;
    ASSERT_TRUE(native->move_shard(kTopic, ShardNumber(0), GroupId(group)).value().moved);
  }
  // These are beyond the range of times that a query can represent exactly.
  add({kThen * 100});
  add({kThen * 100 + 1});
  expect_first_matches(0);
  // Trims inside a batch of the first section, and then of the second.
  for (const std::int64_t start : {3, 17}) {
    ASSERT_TRUE(native->trim(kTopic, ShardNumber(0), Offset(static_cast<std::uint64_t>(start))));
    expect_first_matches(start);
  }
}

TEST_F(KafkaTimes, SearchContinuesBeyondOneStepAndAfterARestart) {
  for (TimeMs time = kThen; time < kThen + 12; ++time) {
    add(std::vector(4, time), Codec::kNone, 1'000'000);
  }
  expect_first_matches(0);
  ASSERT_NO_FATAL_FAILURE(restart());
  expect_first_matches(0);
}

TEST_F(KafkaTimes, OneRequestSearchesManyPartitionsButNoneTwice) {
  ASSERT_EQ(client->call(creation_of("wide", 11)).topics.at(0).error, Code::kNone);
  ListOffsets request{.topics = {{.name = "wide"}}};
  for (std::int32_t partition = 0; partition < 11; ++partition) {
    Produce batch = produce_of(make_batch(20, std::nullopt), partition);
    batch.topics.at(0).name = "wide";
    ASSERT_EQ(first_of(client->call(batch)).error, Code::kNone);
    request.topics[0].partitions.push_back({.partition = partition, .time_ms = kThen + partition});
  }
  request.topics[0].partitions.push_back({.partition = 10, .time_ms = 0});
  const auto reply = client->call(request);
  for (const auto& found : reply.topics.at(0).partitions) {
    EXPECT_EQ(found.error, found.partition == 10 ? Code::kInvalidRequest : Code::kNone);
    EXPECT_EQ(found.offset, found.partition == 10 ? -1 : found.partition);
  }
}

}  // namespace
}  // namespace lignum::server::kafka::record_test
