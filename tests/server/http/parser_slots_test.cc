// Tests the limit on the HTTP handlers of one account that decode at once.

#include "server/http/parser_slots.h"

#include <gtest/gtest.h>

#include <chrono>
#include <future>
#include <string>
#include <vector>

#include "net/wire/resource_budget.h"

namespace lignum::server::http::parser_slots_test {
namespace {

TEST(ParserSlots, AccountWaitsOnlyForItsOwnRequests) {
  ParserSlots slots(8);
  std::vector<net::Grant> held(40);
  int taken = 0;
  for (net::Grant& slot : held) slot = slots.take("user" + std::to_string(taken++ / 4));
  auto fifth = std::async(std::launch::async, [&slots] { return slots.take("user0"); });
  held.pop_back();
  EXPECT_TRUE(slots.take("ada").ready());
  EXPECT_EQ(fifth.wait_for(std::chrono::milliseconds(20)), std::future_status::timeout);
  held.front() = {};
  EXPECT_TRUE(fifth.get().ready());
}

}  // namespace
}  // namespace lignum::server::http::parser_slots_test
