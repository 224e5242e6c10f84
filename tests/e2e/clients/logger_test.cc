// Tests that lignum::Logger loses no records when its node is killed, and that readers see its
// levels and fields.

#include "net/client/logger/logger.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <string>

#include "jepsen/live/logd_process.h"

namespace lignum::cluster::logger_test {
namespace {

using testing::HasSubstr;

TEST(LoggerOnANode, LosesNothingWhenNodeIsKilled) {
  Node node;
  ASSERT_TRUE(node.start()) << node.errors();
  std::string all;
  {
    const Logger log({.stream = "app",
                      .endpoints = {node.endpoint()},
                      .new_stream = {.shards = 1},
                      .flush_timeout = std::chrono::seconds(60)});
    auto log_some = [&, next = 0]() mutable {
      for (const int end = next + 2000; next < end; ++next) {
        log.info(std::to_string(next));
        all += std::to_string(next) + "\n";
      }
    };
    log_some();
    EXPECT_TRUE(log.flush());
    log_some();
    node.kill();
    log_some();
    ASSERT_TRUE(node.start()) << node.errors();
    log_some();
    log.warn("disk is hot", {{.name = "host", .value = "web1"}});
  }
  EXPECT_EQ(node.logctl({"read", "app", "-o", "cat"}).out, all + "disk is hot\n");
  EXPECT_THAT(node.logctl({"tail", "app", "-n", "1"}).out,
              HasSubstr("app warn  disk is hot host=web1\n"));
}

}  // namespace
}  // namespace lignum::cluster::logger_test
