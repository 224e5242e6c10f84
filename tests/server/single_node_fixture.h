#pragma once

// Fixture for tests on one simulated node. A subclass sets `cell.logs` and calls start().

#include <gtest/gtest.h>

#include <cstdint>
#include <memory>

#include "net/proto/client.pb.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing {

class SingleNodeTest : public ::testing::Test {
 protected:
  void start() {
    node = std::make_unique<SimNode>(cell);
    ASSERT_TRUE(node->start()) << node->error;
  }
  void stop() {
    ASSERT_TRUE(node->stop());
    node.reset();
  }
  // Stops cleanly, so that the next start loads a checkpoint and replays no log. Reads then come
  // from disk.
  void restart() {
    ASSERT_NO_FATAL_FAILURE(stop());
    start();
  }
  void restart_after_kill() {
    node.reset();
    start();
  }
  // Returns the ID of the new stream.
  std::uint64_t create_stream(const wire::Request& request) {
    const auto answer = node->call(request);
    EXPECT_TRUE(answer && answer->response.has_create_stream());
    return answer ? answer->response.create_stream().stream().id() : 0;
  }
  // The size of the log of the first data group.
  std::uint64_t log_bytes() {
    std::uint64_t found = 0;
    EXPECT_TRUE(node->host().router().on_group(
        GroupId(1), [&found](const DataGroup& group) { found = group.status().usage.bytes; }));
    node->world.run();
    return found;
  }

  Cell cell;
  std::unique_ptr<SimNode> node;
};

}  // namespace lignum::server::testing
