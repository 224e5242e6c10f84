// Which scans start together, and can therefore share a read.

#include "server/alerts/scan_queue.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <memory>
#include <string>
#include <vector>

#include "net/proto/rules.pb.h"
#include "server/alerts/scan.h"

namespace lignum::server::alerts::scan_queue_test {
namespace {

Scan scan_of(const std::string& owner) {
  static const auto kInterest = std::make_shared<char>();
  const auto rule = std::make_shared<schema::AlertRule>();
  rule->set_owner(owner);
  return {.rule = rule, .interest = kInterest};
}

// Requests one scan. Returns the number of scans that start, in one read.
std::size_t request_scan(ScanQueue& queue, const std::string& owner) {
  const std::size_t started = queue.take_startable({scan_of(owner)}).size();
  if (started > 0) queue.begin_read(owner);
  return started;
}

TEST(ScanQueue, RulesAddedOneByOneShareTheirFirstReads) {
  ScanQueue queue;
  std::vector<std::size_t> scans_per_read;
  for (int rule = 1; rule <= 1000; ++rule) {
    // A read takes as long as adding 500 rules.
    if (rule % 500 == 0) queue.end_read("ada");
    if (const std::size_t started = request_scan(queue, "ada")) scans_per_read.push_back(started);
  }
  EXPECT_THAT(scans_per_read, ::testing::ElementsAre(1, 1, 498, 500));
}

TEST(ScanQueue, BusyOwnerDoesNotDelayOthers) {
  ScanQueue queue;
  for (int rule = 0; rule < 3; ++rule) request_scan(queue, "ada");
  EXPECT_EQ(request_scan(queue, "ben"), 1U);
  queue.end_read("ada");
  const std::vector<Scan> started = queue.take_startable({});
  ASSERT_EQ(started.size(), 1U);
  EXPECT_EQ(started.front().rule->owner(), "ada");
}

TEST(ScanQueue, ScanOfDeletedRuleIsDropped) {
  ScanQueue queue;
  for (int rule = 0; rule < 2; ++rule) request_scan(queue, "ada");
  Scan deleted = scan_of("ada");
  deleted.interest.reset();
  EXPECT_TRUE(queue.take_startable({deleted}).empty());
  EXPECT_FALSE(queue.has_waiting());
}

TEST(ScanQueue, ClearDropsScansButKeepsCountingReads) {
  ScanQueue queue;
  for (int rule = 0; rule < 3; ++rule) request_scan(queue, "ada");
  queue.clear();
  EXPECT_EQ(request_scan(queue, "ada"), 0U);
  queue.end_read("ada");
  EXPECT_EQ(queue.take_startable({}).size(), 1U);
}

}  // namespace
}  // namespace lignum::server::alerts::scan_queue_test
