// Tests lignum::ConsumerCursor against a real node.

#include "net/client/consumer_cursor.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <semaphore>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::cluster::consumer_cursor_test {
namespace {

using testing::HasSubstr;

class ConsumerCursorTest : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(node_.start()) << node_.errors();
    client_ = Client::connect(
                  {.endpoints = {node_.endpoint()}, .request_timeout = std::chrono::seconds(60)})
                  .value();
    app_ = create("app", 2);
  }

  // Returns the ID of the stream.
  std::string create(const std::string& name, std::uint32_t shards) {
    return std::to_string(client_->create_stream(name, {.shards = shards}).value().id.value());
  }
  std::string in_app(const std::string& positions) const { return "v2:" + app_ + ":" + positions; }
  std::optional<std::string> stored(const std::vector<std::string>& streams = {"app"}) {
    return ConsumerCursor(*client_, "g").load(streams).value();
  }
  WallTime last_commit() { return client_->list_consumers("g").value().groups.at(0).active; }

  Node node_;
  std::unique_ptr<Client> client_;
  std::string app_;
};

TEST_F(ConsumerCursorTest, LoadsCommittedPositionsOfRequestedStreams) {
  const std::string web = create("web", 1);
  EXPECT_EQ(stored(), std::nullopt);
  const std::string both = in_app("0=7@1766400000000000,1=0") + ";" + web + ":0=3";
  ASSERT_TRUE(ConsumerCursor(*client_, "g").commit(both));
  EXPECT_EQ(stored({"app", "web"}), both);
  EXPECT_EQ(stored(), in_app("0=7@1766400000000000,1=0"));
  EXPECT_EQ(stored({"other"}), std::nullopt);
  // Another reader of the group leaves the offsets in other shards alone.
  ASSERT_TRUE(ConsumerCursor(*client_, "g").commit(in_app("0=8")));
  EXPECT_EQ(stored({"app", "web"}), in_app("0=8,1=0") + ";" + web + ":0=3");
}

TEST_F(ConsumerCursorTest, CursorStaysAtStartUntilTailIsRead) {
  const std::string shard = "v2:" + create("web", 1) + ":0=";
  ASSERT_TRUE(client_->append_wait("web", {}));
  const auto replies = std::make_shared<std::counting_semaphore<>>(0);
  const auto tail = client_->tail({.streams = {"web"},
                                   .start = {.kind = TailStart::Kind::kEarliest},
                                   .query = "absent",
                                   .on_search = [replies](const auto&) { replies->release(); }});
  ASSERT_TRUE(tail);
  ASSERT_TRUE(replies->try_acquire_for(std::chrono::seconds(60)));
  EXPECT_EQ((*tail)->cursor(), shard + "0");
  ASSERT_TRUE((*tail)->next(std::chrono::seconds(60)));
  EXPECT_THAT((*tail)->cursor(), HasSubstr(shard + "1"));
}

TEST_F(ConsumerCursorTest, UnchangedCursorIsCommittedOnlyToRenewIt) {
  for (const bool renews : {false, true}) {
    ConsumerCursor cursor(*client_, "g", std::chrono::hours(renews ? 0 : 1));
    ASSERT_TRUE(cursor.commit(in_app("0=1")));
    const WallTime first = last_commit();
    ASSERT_TRUE(cursor.commit(in_app("0=1")));
    EXPECT_EQ(last_commit() > first, renews);
  }
}

TEST_F(ConsumerCursorTest, RefusesCommitOnlyIfOffsetLeftItsOwnRange) {
  // An offset from 10 to 20 may be the reader's own, from an attempt whose reply was lost.
  for (const auto& [moved, accepted] :
       {std::pair(9, false), {10, true}, {15, true}, {20, true}, {21, false}}) {
    SCOPED_TRACE(moved);
    ConsumerCursor cursor(*client_, "g");
    ASSERT_TRUE(cursor.commit(in_app("0=10")));
    const std::string other = in_app("0=" + std::to_string(moved));
    ASSERT_TRUE(ConsumerCursor(*client_, "g").commit(other));
    const Result<void> committed = cursor.commit(in_app("0=20"));
    ASSERT_EQ(committed.has_value(), accepted);
    EXPECT_EQ(stored(), accepted ? in_app("0=20") : other);
    if (accepted) continue;
    EXPECT_EQ(committed.error().code(), Errc::kOffsetMismatch);
    EXPECT_FALSE(cursor.commit(in_app("0=20")));
    ASSERT_TRUE(cursor.load({}));
    EXPECT_TRUE(cursor.commit(in_app("0=30")));
  }
}

TEST_F(ConsumerCursorTest, DoesNotRecreateDeletedConsumerGroup) {
  ConsumerCursor cursor(*client_, "g");
  ASSERT_TRUE(cursor.commit(in_app("0=1,1=1")));
  ASSERT_TRUE(client_->forget_consumers("g"));
  const Result<void> committed = cursor.commit(in_app("0=2,1=1"));
  ASSERT_FALSE(committed);
  EXPECT_THAT(committed.error().message(), HasSubstr("app/0 was deleted"));
  EXPECT_EQ(stored(), std::nullopt);
}

TEST_F(ConsumerCursorTest, SkipsShardsThatDoNotExist) {
  const std::string web = create("web", 1);
  ConsumerCursor cursor(*client_, "g");
  ASSERT_TRUE(cursor.commit(in_app("0=1,2=0") + ";" + web + ":0=1"));
  EXPECT_EQ(cursor.committed_shards(), 2U);
  ASSERT_TRUE(client_->request_deletion("web", {.now = true}));
  ASSERT_TRUE(cursor.commit(in_app("0=2,2=0") + ";" + web + ":0=2"));
  EXPECT_EQ(cursor.committed_shards(), 1U);
  EXPECT_EQ(stored(), in_app("0=2"));
}

TEST_F(ConsumerCursorTest, CommitsMorePositionsThanFitIntoOneRequest) {
  std::vector<std::string> streams;
  std::string text;
  for (int number = 0; number < 10; ++number) {
    streams.push_back("wide-" + std::to_string(number));
    text += (number == 0 ? "v2:" : ";") + create(streams.back(), 1000) + ":";
    for (int shard = 0; shard < 1000; ++shard) {
      text += (shard == 0 ? "" : ",") + std::to_string(shard) + "=9000000000@1766400000000000";
    }
  }
  const Result<void> committed = ConsumerCursor(*client_, "g").commit(text);
  ASSERT_TRUE(committed) << committed.error().describe();
  EXPECT_TRUE(stored(streams) == text);
}

}  // namespace
}  // namespace lignum::cluster::consumer_cursor_test
