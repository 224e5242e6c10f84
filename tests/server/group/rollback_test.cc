// Rolls a data directory back to an earlier copy (docs/operating/running.md) while clients keep
// running. IDs and positions from the lost history must not be valid in the new one.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "jepsen/sim/env/sim_disk.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/host/group_files.h"
#include "server/service/call.h"
#include "storage/format/record_batch.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/sim_node.h"
#include "tests/server/single_node_fixture.h"

namespace lignum::server::rollback_test {
namespace {

using testing::append_request;
using testing::code_of;
using testing::create_request;
using testing::make_batch;
using testing::read_request;

constexpr std::size_t kRollbackSegment = std::size_t{64} << 10;

class RollbackTest : public testing::SingleNodeTest {
 protected:
  RollbackTest() {
    const SegmentStoreOptions options{.segment_bytes_min = kRollbackSegment,
                                      .segment_bytes_max = kRollbackSegment,
                                      .early_flush_bytes = 1};
    cell.logs = {.make = make_segmented_log(options), .open = open_segmented_log(options)};
    start();
  }
  void start() {  // NOLINT(bugprone-derived-method-shadowing-base-method)
    cell.wall += way_back;
    SingleNodeTest::start();
  }
  void copy() {
    stop();
    copied_disk = cell.disk->clone();
    copied_store = *cell.store;
    start();
  }
  void put_back() {
    stop();
    cell.disk = copied_disk->clone();
    *cell.store = copied_store;
    start();
  }

  std::uint64_t create(const std::string& name) { return create_stream(create_request(name, 1)); }
  ProducerId new_producer() {
    const auto answer = node->call(testing::init_producer_request());
    EXPECT_TRUE(answer && answer->response.has_init_producer());
    return ProducerId(answer ? answer->response.init_producer().producer_id() : 0);
  }
  std::optional<ServiceReply> append(std::uint64_t stream, std::uint32_t records,
                                     std::optional<ProducerInfo> producer = {},
                                     const std::string& text = "record ") {
    return node->call_and_wait(append_request(stream, 0), make_batch(records, producer, text));
  }
  std::optional<ServiceReply> read(std::uint64_t stream, std::uint64_t from,
                                   std::optional<WallTime> after = {}) {
    auto request = read_request(stream, 0, from);
    if (after) request.mutable_read()->set_after_us(to_micros(*after));
    return node->call(request);
  }

  // How far the clock advances at each restart.
  Duration way_back = kSecond;
  std::unique_ptr<jepsen::SimDisk> copied_disk;
  storage::MemoryStateStore copied_store;
};

TEST_F(RollbackTest, DoesNotReuseIdsOfLostHistory) {
  way_back = Duration(1);
  new_producer();
  create("before");
  copy();
  std::set<ProducerId> producers;
  std::set<std::uint64_t> streams;
  for (int life = 0; life < 50; ++life) {
    ProducerId last(0);
    for (int i = 0; i < 5; ++i) {
      const ProducerId id = new_producer();
      EXPECT_GT(id, last) << "ids must increase";
      last = id;
      EXPECT_TRUE(producers.insert(id).second) << id.value() << " in life " << life;
      const std::uint64_t stream = create("s" + std::to_string(i));
      EXPECT_TRUE(streams.insert(stream).second) << stream << " in life " << life;
    }
    put_back();
  }
}

TEST_F(RollbackTest, AProducerOfALostHistoryIsRefused) {
  const std::uint64_t stream = create("app");
  copy();
  const auto batch = [&](ProducerId id, std::int32_t sequence) {
    return append(stream, 1, ProducerInfo{.id = id, .epoch = 0, .base_sequence = sequence});
  };
  const ProducerId lost = new_producer();
  for (int i = 0; i < 3; ++i) ASSERT_TRUE(batch(lost, i)->response.has_append());
  put_back();
  EXPECT_EQ(code_of(batch(lost, 3)), Errc::kUnknownProducer)
      << "no producer id has been allocated yet";
  const ProducerId other = new_producer();
  for (int i = 0; i < 5; ++i) {
    const auto answer = batch(other, i);
    ASSERT_TRUE(answer->response.has_append());
    EXPECT_FALSE(answer->response.append().duplicate());
  }
  EXPECT_EQ(code_of(batch(lost, 3)), Errc::kUnknownProducer);
}

TEST_F(RollbackTest, RejectsReaderOfLostHistoryAsLogGrows) {
  const std::uint64_t stream = create("app");
  const std::string text(4000, 'x');
  const auto fill = [&](int batches) {
    for (int i = 0; i < batches; ++i) {
      ASSERT_TRUE(append(stream, 3, {}, text)->response.has_append());
    }
  };
  fill(20);
  copy();
  fill(20);
  // Maps offsets to the append time that a reader holds at that position.
  std::map<std::uint64_t, WallTime> places;
  for (std::uint64_t from = 0; from < 120;) {
    const auto answer = read(stream, from);
    ASSERT_TRUE(answer && answer->response.has_read());
    for (const wire::BatchInfo& info : answer->response.read().batches()) {
      places[info.base_offset() + 1] = wall_time(info.append_time_us());
      places[info.base_offset() + 3] = wall_time(info.append_time_us());
    }
    from = answer->response.read().next_offset();
    EXPECT_EQ(wall_time(answer->response.read().next_after_us()), places.at(from));
  }
  const auto expect_refused_above = [&](std::uint64_t last_known) {
    for (const auto& [offset, time] : places) {
      const auto answer = read(stream, offset, time);
      EXPECT_EQ(code_of(answer), offset > last_known ? Errc::kOtherHistory : Errc{}) << offset;
    }
  };
  expect_refused_above(120);
  put_back();
  expect_refused_above(60);
  for (int i = 0; i < 3; ++i) {
    fill(10);
    expect_refused_above(60);
  }
  stop();
  start();
  expect_refused_above(60);
  // What was trimmed cannot be compared.
  ASSERT_TRUE(node->call(testing::trim_request(stream, 0, 90))->response.has_trim());
  EXPECT_TRUE(read(stream, 90, places.at(90))->response.has_read());
  EXPECT_EQ(code_of(read(stream, 93, places.at(93))), Errc::kOtherHistory);
}

}  // namespace
}  // namespace lignum::server::rollback_test
