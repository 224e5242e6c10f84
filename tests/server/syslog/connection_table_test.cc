// Tests how syslog senders share connections and their buffers.

#include "server/syslog/connection_table.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <memory>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"

namespace lignum::server::syslog::connection_table_test {
namespace {

class SyslogConnections : public ::testing::Test {
 protected:
  using Leases = std::vector<std::unique_ptr<ConnectionTable::Lease>>;

  std::unique_ptr<ConnectionTable::Lease> connect(const std::string& sender) {
    return table_.admit(sender, [this] { ++evictions_; });
  }
  Leases connect_until_refused(const std::string& sender) {
    Leases leases;
    while (auto lease = connect(sender)) leases.push_back(std::move(lease));
    return leases;
  }

  // The input gets half of each pool.
  net::Budget connections_{{.name = "connection", .units = 20}};
  net::Budget memory_{{.name = "memory", .units = 2000}};
  ConnectionTable table_{connections_, memory_};
  std::size_t evictions_ = 0;
};

TEST_F(SyslogConnections, SecondSenderTakesTheIdleHalf) {
  const Leases first = connect_until_refused("a");
  ASSERT_EQ(first.size(), 10U);
  first[0]->touch();
  const net::Grant user = connections_.try_acquire({.name = "ada"}, 5).value();
  const Leases second = connect_until_refused("b");
  EXPECT_EQ(second.size(), 5U);
  for (std::size_t i = 0; i < first.size(); ++i)
    EXPECT_EQ(first[i]->charge_buffers(1), i == 0 || i > 5) << i;
  EXPECT_EQ(connect("a"), nullptr);
  EXPECT_EQ(connections_.usage().held, 15U);
}

TEST_F(SyslogConnections, NewSendersAreAdmittedAsEvictedConnectionsClose) {
  Leases leases;
  for (int i = 0; i < 100; ++i) leases.push_back(connect(std::to_string(i)));
  EXPECT_EQ(evictions_, ConnectionTable::kClosingMax);
  EXPECT_EQ(leases.back(), nullptr);
  leases.front().reset();
  EXPECT_NE(connect("b"), nullptr);
}

TEST_F(SyslogConnections, SendersOnSeveralThreadsEvictEachOtherAndReturnEverything) {
  // Idle connections fill the share, so that the others have to evict from the start.
  Leases idle = connect_until_refused("idle");
  std::vector<std::thread> threads;
  for (const char* const sender : {"a", "b", "c", "d"}) {
    threads.emplace_back([this, sender] {
      for (int round = 0; round < 200; ++round) {
        Leases leases;
        for (int i = 0; i < 5; ++i) {
          auto lease = connect(sender);
          if (!lease || !lease->charge_buffers(300)) continue;
          lease->touch();
          leases.push_back(std::move(lease));
        }
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  idle.clear();
  EXPECT_GT(evictions_, 0U);
  EXPECT_EQ(connections_.usage().held, 0U);
  EXPECT_EQ(memory_.usage().held, 0U);
  EXPECT_EQ(connect_until_refused("e").size(), 10U);
}

TEST_F(SyslogConnections, SenderWithMostBuffersLosesItsLargest) {
  const auto small = connect("a");
  const auto large = connect("a");
  const auto other = connect("b");
  ASSERT_TRUE(small->charge_buffers(290) && large->charge_buffers(700) &&
              other->charge_buffers(10));
  EXPECT_FALSE(small->charge_buffers(300));
  EXPECT_TRUE(other->charge_buffers(100));
  EXPECT_TRUE(large->is_evicted());
  EXPECT_EQ(memory_.usage().held, 390U);
}

}  // namespace
}  // namespace lignum::server::syslog::connection_table_test
