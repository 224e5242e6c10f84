// Tests a node that runs out of disk space or file descriptors. It rejects what it cannot do,
// serves the rest, and recovers automatically. Exhaustion is never mistaken for a disk failure.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/group/host/group_files.h"
#include "tests/server/batches.h"
#include "tests/server/sim_node.h"
#include "tests/server/single_node_fixture.h"

namespace lignum::server::resource_exhaustion_test {
namespace {

using testing::append_request;
using testing::code_of;
using testing::create_request;
using testing::make_batch;
using testing::read_request;

constexpr std::size_t kSegment = std::size_t{64} << 10;

class ResourceExhaustionTest : public testing::SingleNodeTest {
 protected:
  void SetUp() override {
    const SegmentStoreOptions options{.segment_bytes_min = kSegment, .segment_bytes_max = kSegment};
    cell.logs = {.make = make_segmented_log(options), .open = open_segmented_log(options)};
    cell.groups = 1;
    cell.reserve_bytes = std::uint64_t{256} << 10;
    start();
    stream = create_stream(create_request("app", 1));
  }
  // Another program writes until nothing is left.
  void take_the_rest() { cell.disk->set_capacity(cell.disk->used_bytes()); }
  // Returns the error code, or nullopt if the append was acknowledged.
  std::optional<Errc> append() {
    const auto answer =
        node->call_and_wait(append_request(stream, 0), make_batch(1, {}, std::string(8000, 'x')));
    if (!answer || !answer->response.has_append()) return code_of(answer);
    next = answer->response.append().base_offset() + 1;
    return std::nullopt;
  }
  std::optional<Errc> append_until_refused() {
    std::optional<Errc> refused;
    for (int i = 0; i < 1000 && !refused; ++i) refused = append();
    return refused;
  }
  // Reads to the end; returns where that is.
  std::uint64_t read_all(std::uint64_t from) {
    while (true) {
      const auto answer = node->call(read_request(stream, 0, from));
      if (!answer || !answer->response.has_read()) return 0;
      const auto& read = answer->response.read();
      if (read.next_offset() >= read.watermark()) return read.next_offset();
      from = read.next_offset();
    }
  }
  bool trim(std::uint64_t before) {
    const auto answer = node->call(testing::trim_request(stream, 0, before));
    return answer && answer->response.has_trim();
  }

  std::uint64_t stream = 0;
  // The offset that the next record is given.
  std::uint64_t next = 0;
};

// Another program consumes every byte as soon as it is freed.
TEST_F(ResourceExhaustionTest, RestartsOnFullDiskAndTrimFreesSpace) {
  std::uint64_t first = 0;
  for (int round = 0; round < 8; ++round) {
    SCOPED_TRACE(round);
    // A segment is prepared only where 16 MiB stay free beside it.
    cell.disk->set_capacity(cell.disk->used_bytes() + (std::uint64_t{17} << 20));
    node->world.advance(2 * kSecond);
    ASSERT_EQ(append_until_refused(), Errc::kNoSpace);
    take_the_rest();
    node.reset();
    take_the_rest();
    ASSERT_NO_FATAL_FAILURE(start());
    EXPECT_EQ(read_all(first), next);
    const std::uint64_t before = log_bytes();
    first = next - 1;
    ASSERT_TRUE(trim(first));
    for (int second = 0; second < 30; ++second) {
      take_the_rest();
      node->world.advance(kSecond);
    }
    ASSERT_FALSE(node->world.dead) << node->world.death;
    EXPECT_LT(log_bytes(), before / 2);
    EXPECT_EQ(read_all(first), next);
  }
}

// Each change takes an entry in group 0 and in the data group. Together they exceed the reserve.
TEST_F(ResourceExhaustionTest, FloodOfRetentionChangesLeavesRoomForTrims) {
  node.reset();
  cell.reserve_bytes = std::uint64_t{1} << 20;
  ASSERT_NO_FATAL_FAILURE(start());
  for (int i = 0; i < 30; ++i) ASSERT_EQ(append(), std::nullopt);
  take_the_rest();
  ASSERT_EQ(append_until_refused(), Errc::kNoSpace);
  const auto eventually = [this](const auto& succeeds) {
    for (int i = 0; i < 10; ++i) {
      if (succeeds()) return true;
      node->world.advance(kSecond / 2);
    }
    return false;
  };
  wire::Request request = testing::change_request("app");
  for (int i = 0; i < 3000; ++i) {
    request.mutable_change_stream()->set_retention_ms(to_millis(kDay) + i);
    std::string error;
    ASSERT_TRUE(eventually([&] {
      const auto answer = node->call(request);
      error = answer ? answer->response.failure().message() : "no reply";
      return answer && answer->response.has_change_stream();
    })) << i
        << ": " << error;
    // A record would keep its borrowed segment from being freed.
    if (i % 50 == 0) ASSERT_EQ(append(), Errc::kNoSpace) << i;
  }
  EXPECT_TRUE(eventually([&] { return trim(20); }));
  ASSERT_NO_FATAL_FAILURE(restart_after_kill());
  EXPECT_EQ(read_all(20), next);
}

TEST_F(ResourceExhaustionTest, RejectsAppendsWhileOutOfFileDescriptors) {
  for (int round = 0; round < 3; ++round) {
    SCOPED_TRACE(round);
    for (int i = 0; i < 30; ++i) ASSERT_EQ(append(), std::nullopt);
    // Restart, so that old records are only on disk.
    ASSERT_NO_FATAL_FAILURE(restart_after_kill());
    cell.disk->set_files_max(0);
    ASSERT_EQ(append_until_refused(), Errc::kTooManyFiles);
    // Reads from disk fail.
    EXPECT_EQ(code_of(node->call(read_request(stream, 0, 0))), Errc::kTooManyFiles);
    EXPECT_EQ(read_all(next - 1), next);
    node->world.advance(20 * kSecond);
    ASSERT_FALSE(node->world.dead) << node->world.death;
    cell.disk->set_files_max(1000);
    node->world.advance(2 * kSecond);
    ASSERT_EQ(append(), std::nullopt);
    EXPECT_EQ(read_all(0), next);
  }
}

}  // namespace
}  // namespace lignum::server::resource_exhaustion_test
