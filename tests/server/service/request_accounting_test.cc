// Tests the memory and the work that a node spends on forwarded, abandoned and expensive reads.

#include <gtest/gtest.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/host/hosted_group.h"
#include "server/group/router.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/forward.h"
#include "server/service/search.h"
#include "storage/format/compression.h"
#include "storage/format/record_batch_builder.h"
#include "storage/query/count_types.h"
#include "tests/server/manual_env.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::request_accounting_test {
namespace {

class RequestAccounting : public testing::NodeTest {
 protected:
  void SetUp() override {
    start();
    context = std::make_unique<ServiceContext>(
        ServiceContext{.router = node->host().router(),
                       .resources = node->host().resources(),
                       .info = {},
                       .address_of = [](NodeId) { return std::string("peer:1"); }});
    context->budgets.memory = pool;
  }

  net::Budget pool = net::Budget({.name = "memory", .units = std::size_t{4} << 20});
  std::unique_ptr<ServiceContext> context;
};

TEST_F(RequestAccounting, ForwardedRecordsAreChargedWhenTheyArrive) {
  static constexpr std::size_t kBytes = std::size_t{3} << 20;
  node->host().router().set_internal_client([](const net::Call& call, Duration /*limit*/) {
    net::CallResult result;
    result.payload = Payload(std::vector<std::byte>(kBytes));
    call.done(std::move(result));
  });
  std::vector<std::shared_ptr<net::Grant>> grants;
  for (const Errc expected : {Errc{}, Errc::kOverloaded}) {
    grants.push_back(std::make_shared<net::Grant>(pool.try_acquire({.name = "eve"}, 0).value()));
    Call call{.request = testing::read_request(1, 0, 0), .payload = {}, .memory = grants.back()};
    call.request.set_forward_to("peer:1");
    std::optional<ServiceReply> reply;
    forward_request(*context, std::move(call), [&](ServiceReply got) { reply = std::move(got); });
    EXPECT_EQ(testing::code_of(reply), expected);
    EXPECT_EQ(pool.usage().held, kBytes);
  }
}

TEST_F(RequestAccounting, BatchesThatWaitForOneGroupLeaveMemoryForOtherGroups) {
  net::Budgets budgets = net::unlimited_budgets();
  budgets.internal_memory = net::Budget({.name = "internal memory", .units = 1'000'000});
  const ServiceContext small{
      .router = context->router, .resources = context->resources, .budgets = budgets};
  const std::uint64_t slow = create("slow");
  std::uint64_t other = slow;
  while (group_of(other, 0) == group_of(slow, 0)) other = create("app" + std::to_string(other));
  std::vector<Errc> codes;
  const auto send = [&](std::uint64_t stream, std::size_t bytes, const char* account = "") {
    const std::vector<std::byte> value(bytes);
    BatchBuilder builder;
    ASSERT_TRUE(builder.add({.timestamp = 1, .value = Bytes(value)}));
    Call call{.request = testing::append_request(stream, 0),
              .payload = Payload(builder.build(std::nullopt, Codec::kNone).value()),
              .caller = Caller::node()};
    call.request.set_account(account);
    dispatch(small, std::move(call),
             [&](const ServiceReply& reply) { codes.push_back(testing::code_of(reply)); });
  };
  // No group makes progress until the world runs.
  for (int i = 0; i < 3; ++i) send(slow, 100'000);
  EXPECT_EQ(std::exchange(codes, {}), std::vector{Errc::kOverloaded});
  send(other, 100'000);
  send(slow, 100'000, "eve");
  node->world.run();
  EXPECT_EQ(std::exchange(codes, {}), std::vector<Errc>(4));
  // The shares were returned, and a batch may be larger than all of them.
  send(slow, 600'000);
  node->world.run();
  EXPECT_EQ(codes, std::vector<Errc>(1));
}

TEST_F(RequestAccounting, PatternOfAnInternalSearchIsChargedToItsUser) {
  Call call{.request = testing::read_request(1, 0, 0), .payload = {}, .caller = Caller::node()};
  call.request.set_account("eve");
  call.request.mutable_read()->set_query(R"(path:~"a.b")");
  Search search(*context, call);
  ASSERT_TRUE(search.query().has_value());
  EXPECT_EQ(pool.usage(1).largest.at(0).account.name, "eve");
  net::Grant rest = pool.try_acquire({.name = "ada"}, 0).value();
  rest.overdraw(pool.options().units);
  EXPECT_FALSE(Search(*context, call).query().has_value());
}

TEST_F(RequestAccounting, PatternsOfAnAggregationAreChargedToItsJob) {
  Call call{.request = testing::read_request(1, 0, 0), .payload = {}, .caller = Caller::node()};
  auto& spec = *call.request.mutable_read()->mutable_aggregate();
  spec.set_stages(R"(| where path:~"a.b" | stats count() by host)");
  spec.set_stages_version(kPipelineStateVersion);
  net::Grant grant = pool.try_acquire({.name = "eve"}, 0).value();
  net::MemoryMeter memory(grant, {});
  EXPECT_TRUE(Search(*context, call).sinks(memory));
  EXPECT_GE(memory.used(), std::size_t{512} << 10);
}

TEST_F(RequestAccounting, QueuedReadIsDroppedIfItsClientHasLeft) {
  const std::uint64_t stream = create("app");
  append(stream, 0, 2);
  // A batch with erased records is always read on a read thread.
  ASSERT_TRUE(node->call(testing::erase_request(stream, 0, 1)).value().response.has_erase());
  for (const bool closed : {false, true}) {
    std::optional<ServiceReply> reply;
    dispatch(*context,
             {.request = testing::read_request(stream, 0, 0),
              .payload = {},
              .caller = Caller::node(),
              .closed = std::make_shared<std::atomic<bool>>(closed)},
             [&](ServiceReply got) { reply = std::move(got); });
    node->world.run();
    EXPECT_EQ(reply.value().payload.size(), closed ? 0U : 1U);
    EXPECT_EQ(testing::code_of(reply), closed ? Errc::kCancelled : Errc{});
  }
}

TEST_F(RequestAccounting, CostlyRequestsRunInTheTimeSliceOfTheirUser) {
  const StreamId stream(create("app"));
  const Router& router = node->host().router();
  const GroupId data_group = router.table()->find(stream)->shards.front();
  wire::Request request;
  request.set_account("eve");
  const auto account_on = [&](GroupId group) {
    auto& env = dynamic_cast<testing::ManualEnv&>(router.hosted_group(group)->env());
    env.take_sliced_account();
    node->send_as(Caller::node(), request);
    node->world.run();
    return env.take_sliced_account();
  };
  request.mutable_list_streams();
  EXPECT_EQ(account_on(kMetaGroup), "eve");
  request.mutable_resolve()->set_linearizable(true);
  EXPECT_EQ(account_on(kMetaGroup), "eve");
  request.mutable_consumers()->mutable_list();
  EXPECT_EQ(account_on(kMetaGroup), "eve");
  request.mutable_describe_stream()->set_name("app");
  EXPECT_EQ(account_on(data_group), "eve");
  request.mutable_watch()->set_group(data_group.value());
  EXPECT_EQ(account_on(data_group), "eve");
  request.mutable_stat();
  EXPECT_EQ(account_on(data_group), "eve");
}

TEST_F(RequestAccounting, ReadEndsOnceItHasRewrittenFourMebibytes) {
  const std::uint64_t stream = create("app");
  const std::vector<std::byte> value(800'000);
  for (std::uint64_t first = 0; first < 9; first += 3) {
    BatchBuilder builder;
    for (int i = 0; i < 3; ++i) {
      ASSERT_TRUE(
          builder.add({.timestamp = 1, .key = std::nullopt, .value = Bytes(value), .headers = {}}));
    }
    node->call(testing::append_request(stream, 0),
               builder.build(std::nullopt, Codec::kZstd).value());
    ASSERT_TRUE(node->call(testing::erase_request(stream, first, 1)).value().response.has_erase());
  }
  const auto next_offset = [&](std::uint64_t from) {
    return node->call(testing::read_request(stream, 0, from)).value().response.read().next_offset();
  };
  EXPECT_EQ(next_offset(0), 6U);
  EXPECT_EQ(next_offset(6), 9U);
}

}  // namespace
}  // namespace lignum::server::request_accounting_test
