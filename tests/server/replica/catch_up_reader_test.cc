// Tests for the log reads with which a leader catches up a lagging follower.

#include "server/replica/catch_up_reader.h"

#include <gtest/gtest.h>

#include <array>
#include <cstdint>
#include <memory>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/output.h"
#include "tests/server/manual_env.h"
#include "tests/server/memory_log.h"

namespace lignum::server::catch_up_reader_test {
namespace {

// Tests that a rejected catch-up read is retried, unless its entries were truncated.
TEST(CatchUpReader, AbandonsReadOfTruncatedEntries) {
  testing::ManualWorld world;
  const auto env = world.make_env();
  testing::MemoryLog log(std::make_shared<testing::MemoryDisk>());
  for (std::uint64_t i = 1; i <= 5; ++i) {
    Entry entry;
    entry.header.index = Index(i);
    entry.header.term = Term(1);
    entry.header.previous_chain = log.position().chain;
    log.append(std::array{entry});
  }
  const RecentEntries none;
  CatchUpReader catch_up(*env, log, none, [](const raft::Fetch&, Result<std::vector<Entry>>) {});
  world.refuse_reads(true);
  catch_up.fetch({.first = Index(4), .last = Index(5), .bytes_max = 1000});
  world.run();
  EXPECT_TRUE(catch_up.reading());
  ASSERT_TRUE(log.truncate_after(Index(3)));
  catch_up.retry();
  world.run();
  EXPECT_FALSE(catch_up.reading());
}

}  // namespace
}  // namespace lignum::server::catch_up_reader_test
