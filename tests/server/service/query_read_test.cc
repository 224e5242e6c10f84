// Tests reads that filter batches by a query.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/client.pb.h"
#include "tests/server/batches.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::query_read_test {
namespace {

using testing::append_request;
using ::testing::ElementsAre;
using testing::make_batch;
using testing::NodeTest;
using testing::read_request;

class QueryReadTest : public NodeTest {
 protected:
  QueryReadTest() {
    start();
    stream_ = create("app");
    for (const std::string_view text : {"disk is hot", "all is well", "disk is full", "bye"}) {
      const auto answer =
          node->call(append_request(stream_, 0), make_batch(2, {}, std::string(text)));
      EXPECT_TRUE(answer && answer->response.has_append());
    }
  }
  // Returns the base offsets of the batches, followed by the next offset.
  std::vector<std::uint64_t> read(std::uint64_t from, const std::string& query) {
    auto request = read_request(stream_, 0, from);
    request.mutable_read()->set_query(query);
    const auto answer = node->call(request);
    if (!answer || !answer->response.has_read()) return {};
    std::vector<std::uint64_t> found;
    for (const auto& batch : answer->response.read().batches()) {
      found.push_back(batch.base_offset());
    }
    found.push_back(answer->response.read().next_offset());
    return found;
  }

  std::uint64_t stream_ = 0;
};

TEST_F(QueryReadTest, OnlyBatchesWithAMatchAreSent) {
  EXPECT_THAT(read(0, "disk"), ElementsAre(0, 4, 8));
  EXPECT_THAT(read(2, "disk -hot*"), ElementsAre(4, 8));
  EXPECT_THAT(read(0, "nothing"), ElementsAre(8));
  EXPECT_THAT(read(0, "_time:<@1"), ElementsAre(8)) << "judged by the entry's header";
}

TEST_F(QueryReadTest, InvalidQueryFiltersNothing) {
  EXPECT_THAT(read(0, "disk )"), ElementsAre(0, 2, 4, 6, 8));
}

}  // namespace
}  // namespace lignum::server::query_read_test
