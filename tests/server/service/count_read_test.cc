// Tests reads that return counts of matching records instead of the records.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/client/tail/tail_query.h"
#include "net/proto/client.pb.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/service/call.h"
#include "storage/columns/search/block_field.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_batch_reader.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/query.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::count_read_test {
namespace {

using testing::append_request;
using ::testing::ElementsAre;
using ::testing::IsEmpty;
using testing::NodeTest;
using ::testing::Pair;
using testing::read_request;

constexpr TimeMs kStart = 1'700'000'000'000;

class CountReadTest : public NodeTest {
 protected:
  CountReadTest() {
    start();
    stream_ = create("app");
  }

  struct Made {
    TimeMs after = 0;  // since kStart
    std::optional<Level> level;
    std::string host;  // empty: no such field
    std::string text = "text";
  };
  void append_batch(const std::vector<Made>& records, Codec codec = Codec::kNone) {
    BatchBuilder builder;
    for (const Made& record : records) {
      std::vector<HeaderView> headers;
      if (record.level) headers.push_back(level_header(*record.level));
      if (!record.host.empty()) {
        headers.push_back({.key = "host", .value = std::as_bytes(std::span(record.host))});
      } else {
        headers.push_back({.key = "other", .value = Bytes()});
      }
      ASSERT_TRUE(builder.add({.timestamp = kStart + record.after,
                               .key = std::nullopt,
                               .value = std::as_bytes(std::span(record.text)),
                               .headers = headers}));
    }
    auto batch = builder.build(std::nullopt, codec);
    ASSERT_TRUE(batch);
    const auto answer = node->call(append_request(stream_, 0), std::move(*batch));
    ASSERT_TRUE(answer && answer->response.has_append());
  }

  [[nodiscard]] wire::Request request(std::uint64_t from, const std::string& query) const {
    auto request = read_request(stream_, 0, from);
    request.mutable_read()->set_query(query);
    return request;
  }
  // Reads to the end.
  Counts count(wire::Request request) {
    Counts all;
    while (true) {
      const auto answer = node->call(request);
      EXPECT_TRUE(answer && answer->response.has_read());
      if (!answer || !answer->response.has_read()) return all;
      const wire::ReadReply& reply = answer->response.read();
      EXPECT_EQ(reply.batches_size(), 0);
      if (reply.counts_bytes() > 0) {
        EXPECT_EQ(answer->payload.back().size(), reply.counts_bytes());
        const auto some = net::counts_of(answer->payload.back().bytes());
        EXPECT_TRUE(some);
        for (const auto& [group, records] : some->records) all.records[group] += records;
        all.other_fields.insert(some->other_fields.begin(), some->other_fields.end());
      }
      if (reply.next_offset() >= reply.watermark()) return all;
      request.mutable_read()->set_from_offset(reply.next_offset());
    }
  }
  // Computes the same counts from the records themselves.
  Counts count_returned(const CountBy& by, std::uint64_t from, std::uint64_t below,
                        const std::string& text) {
    Counts all;
    const auto wanted = query::Query::parse(text);
    auto request = read_request(stream_, 0, from);
    std::vector<FieldView> fields;
    while (true) {
      const auto answer = node->call(request);
      for (const Payload& batch : answer->payload) {
        auto reader = BatchReader::open(batch.bytes());
        while (const RecordView* const record = *reader->next()) {
          const ReadRecord seen = columns::as_read_record(*record, fields);
          if (seen.offset < Offset(from) || seen.offset >= Offset(below)) continue;
          if (!wanted->matches(seen)) continue;
          const Counts one = counts_in(by, seen);
          ++all.records[one.records.begin()->first];
          all.other_fields.insert(one.other_fields.begin(), one.other_fields.end());
        }
      }
      const wire::ReadReply& reply = answer->response.read();
      if (reply.next_offset() >= reply.watermark()) return all;
      request.mutable_read()->set_from_offset(reply.next_offset());
    }
  }

  std::uint64_t stream_ = 0;
};

TEST_F(CountReadTest, CountsInGroups) {
  append_batch({{.level = Level::kInfo, .host = "a"}, {.level = Level::kError, .host = "b"}});
  append_batch({{.after = 60'000, .level = Level::kInfo, .host = "a"}, {.after = 60'001}});
  auto wanted = request(0, "");
  wire::CountSpec& wish = *wanted.mutable_read()->mutable_count();
  EXPECT_THAT(count(wanted).records, ElementsAre(Pair(RecordGroup{}, 4U)));
  wish.set_field("host");
  const Counts hosts = count(wanted);
  EXPECT_THAT(hosts.records,
              ElementsAre(Pair(RecordGroup{}, 1U), Pair(RecordGroup{.value = "a"}, 2U),
                          Pair(RecordGroup{.value = "b"}, 1U)));
  EXPECT_THAT(hosts.other_fields, ElementsAre("other"));
  wish.clear_field();
  wish.set_level(true);
  wish.set_interval_us(1'000'000);
  EXPECT_THAT(
      count(wanted).records,
      ElementsAre(
          Pair(RecordGroup{.time = WallTime(kStart * kMillisecond), .level = Level::kInfo}, 1U),
          Pair(RecordGroup{.time = WallTime(kStart * kMillisecond), .level = Level::kError}, 1U),
          Pair(RecordGroup{.time = WallTime(kStart * kMillisecond) + kMinute}, 1U),
          Pair(
              RecordGroup{.time = WallTime(kStart * kMillisecond) + kMinute, .level = Level::kInfo},
              1U)));
}

TEST_F(CountReadTest, CountsOnlyRequestedAppendTimes) {
  append_batch({{}, {}});
  const auto answer = node->call(read_request(stream_, 0, 0));
  const WallTime appended = wall_time(answer->response.read().batches(0).append_time_us());
  auto wanted = request(0, "");
  wire::CountSpec& wish = *wanted.mutable_read()->mutable_count();
  wish.set_since_us(to_micros(appended));
  wish.set_until_us(to_micros(appended) + 1);
  EXPECT_THAT(count(wanted).records, ElementsAre(Pair(RecordGroup{}, 2U)));
  wish.set_until_us(to_micros(appended));
  EXPECT_THAT(count(wanted).records, IsEmpty());
  wish.clear_until_us();
  wish.set_since_us(to_micros(appended) + 1);
  EXPECT_THAT(count(wanted).records, IsEmpty());
}

TEST_F(CountReadTest, InvalidQueryReturnsRecords) {
  append_batch({{}, {}});
  auto wanted = request(0, "disk )");
  wanted.mutable_read()->mutable_count()->set_level(true);
  const auto answer = node->call(wanted);
  ASSERT_TRUE(answer);
  EXPECT_EQ(answer->response.read().batches_size(), 1);
  EXPECT_EQ(answer->response.read().counts_bytes(), 0U);
}

// Their counts would not fit into one message.
TEST_F(CountReadTest, OversizedCountsFallBackToRecords) {
  for (int batch = 0; batch < 2; ++batch) {
    std::vector<Made> records(batch == 0 ? 10 : 70);
    for (std::size_t i = 0; i < records.size(); ++i) {
      records[i].host = std::to_string(batch) + "/" + std::to_string(i) + std::string(90'000, 'x');
    }
    append_batch(records, Codec::kZstd);
  }
  auto wanted = request(0, "");
  wanted.mutable_read()->mutable_count()->set_field("host");
  const auto answer = node->call(wanted);
  ASSERT_TRUE(answer && answer->response.has_read());
  const wire::ReadReply& reply = answer->response.read();
  EXPECT_EQ(reply.next_offset(), 10U);
  EXPECT_EQ(net::counts_of(answer->payload.back().bytes())->records.size(), 10U);
  // The batch is returned only after it has also failed to fit into an empty state.
  wanted.mutable_read()->set_from_offset(10);
  const auto rest = node->call(wanted);
  ASSERT_TRUE(rest);
  EXPECT_EQ(rest->response.read().next_offset(), 80U);
  EXPECT_EQ(rest->response.read().batches_size(), 1);
  EXPECT_EQ(rest->response.read().counts_bytes(), 0U);
}

// Entire batches are often counted or skipped by their header or by a raw byte search, which must
// never change a result. Many timestamps fall exactly on interval and query bounds.
TEST_F(CountReadTest, MatchesClientSideCounts) {
  Random random(1, "counts");
  const std::vector<std::optional<Level>> levels = {std::nullopt, Level::kInfo, Level::kError};
  std::uint64_t end = 0;
  const auto time = [&] {
    const auto half_minute = static_cast<TimeMs>(random.below(10) * 30'000);
    return half_minute + static_cast<TimeMs>(random.below(3)) - 1;
  };
  for (int i = 0; i < 60; ++i) {
    const bool alike = random.below(2) == 0;
    std::vector<Made> records(1 + random.below(5));
    const TimeMs from = time();
    for (Made& record : records) {
      record.after = alike ? from : time();
      record.level = levels.at(alike ? 1 : random.below(3));
      record.host = random.below(2) == 0 ? "" : "web" + std::to_string(random.below(3));
      record.text = random.below(2) == 0 ? "disk is hot" : "all is well";
    }
    append_batch(records);
    end += records.size();
  }
  const std::vector<std::string> queries = {"",
                                            "level:error",
                                            "disk",
                                            "web1",
                                            "-web1 (hot OR web2)",
                                            "host:web1 or level:info",
                                            "-disk _time:<@1700000150",
                                            "_time:>=@1700000060 _time:<@1700000120",
                                            "_time:>@1700000060 _time:<=@1700000120"};
  const std::vector<CountBy> ways = {{},
                                     {.interval = kMinute},
                                     {.level = true},
                                     {.interval = 7 * kSecond, .level = true},
                                     {.field = "host"}};
  for (int i = 0; i < 400; ++i) {
    const CountBy& by = ways.at(random.below(ways.size()));
    const std::string& text = queries.at(random.below(queries.size()));
    const std::uint64_t from = random.below(end);
    const std::uint64_t below = from + random.below(end + 1 - from);
    auto wanted = request(from, text);
    wire::CountSpec& wish = *wanted.mutable_read()->mutable_count();
    wish.set_interval_us(to_micros(by.interval));
    wish.set_level(by.level);
    wish.set_field(by.field);
    wish.set_below_offset(below);
    const Counts counted = count(wanted);
    const Counts expected = count_returned(by, from, below, text);
    ASSERT_EQ(counted.records, expected.records) << text << " from " << from << " to " << below;
    ASSERT_EQ(counted.other_fields, expected.other_fields);
  }
}

class AggregateReadTest : public CountReadTest {
 protected:
  [[nodiscard]] wire::Request aggregate(std::uint64_t from, const std::string& query,
                                        const std::string& stages) const {
    auto wanted = request(from, query);
    wanted.mutable_read()->mutable_aggregate()->set_stages(stages);
    wanted.mutable_read()->mutable_aggregate()->set_stages_version(kPipelineStateVersion);
    return wanted;
  }

  // Returns the number of batches in one reply, and the cells of the rows of its state.
  std::string summary_of(const wire::Request& wanted) {
    const auto answer = node->call(wanted);
    if (!answer || !answer->response.has_read()) return "failed";
    std::string text = std::to_string(answer->response.read().batches_size()) + " batches";
    if (answer->response.read().counts_bytes() == 0) return text;
    query::PipelineExecutor executor(
        query::Pipeline::parse(wanted.read().aggregate().stages()).value(), {});
    EXPECT_TRUE(executor.add_counts(net::counts_of(answer->payload.back().bytes()).value()));
    EXPECT_TRUE(executor.finish());
    while (const auto row = executor.next().value()) {
      for (const FieldView& cell : row->fields) text += " " + std::string(cell.value);
    }
    return text;
  }
};

TEST_F(AggregateReadTest, SendsStateOfMatchingRecordsInRange) {
  append_batch({{.host = "a", .text = "n=1"}, {.host = "a", .text = "n=2"}});
  append_batch({{.host = "b", .text = "n=4"}, {.host = "a", .text = "n=8"}}, Codec::kZstd);
  append_batch({{.level = Level::kError, .host = "a", .text = "n=16"}, {.text = "n=32"}});
  const std::string stages = "| stats sum(n) by host";
  EXPECT_EQ(summary_of(aggregate(0, "host:a", stages)), "0 batches a 27");
  EXPECT_EQ(summary_of(aggregate(0, "nothing", stages)), "0 batches");
  auto range = aggregate(1, "", stages);
  range.mutable_read()->mutable_aggregate()->set_below_offset(5);
  EXPECT_EQ(summary_of(range), "0 batches a 26 b 4");
  range.mutable_read()->set_level_mask(level_bit(Level::kError));
  EXPECT_EQ(summary_of(range), "0 batches a 16");
}

TEST_F(AggregateReadTest, SendsBatchesForUnknownStagesOrVersion) {
  append_batch({{.host = "a"}});
  append_batch({{.host = "b"}});
  EXPECT_EQ(summary_of(aggregate(0, "host:a", "| future | top host")), "1 batches");
  auto newer = aggregate(0, "", "| top host");
  newer.mutable_read()->mutable_aggregate()->set_stages_version(kPipelineStateVersion + 1);
  EXPECT_EQ(summary_of(newer), "2 batches");
}

TEST_F(AggregateReadTest, SendsBatchWhoseStateExceedsReplyAndNoPartOfItsState) {
  append_batch({{.host = "small"}});
  std::vector<Made> large(40'000);
  for (std::size_t i = 0; i < large.size(); ++i)
    large[i].host = std::to_string(i) + std::string(150, 'x');
  append_batch(large, Codec::kZstd);
  EXPECT_EQ(summary_of(aggregate(0, "", "| stats count(msg) by host")), "0 batches small 1");
  EXPECT_EQ(summary_of(aggregate(1, "", "| stats count(msg) by host")), "1 batches");
}

}  // namespace
}  // namespace lignum::server::count_read_test
