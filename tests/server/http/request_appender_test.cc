#include "server/http/ingest/request_appender.h"

#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <span>
#include <thread>
#include <vector>

#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "storage/format/decoded_record.h"

namespace lignum::server::http::request_appender_test {
namespace {

TEST(RequestAppenderTest, StuckRecordsOfOneUserLeaveSpaceForOthers) {
  // No node listens there, so the records stay in the buffer until the client is canceled.
  ClientOptions options{.endpoints = {"127.0.0.1:1"}, .connect_later = true};
  options.buffer_bytes_max = std::size_t{1} << 20;
  net::AsioClient client(options, "");
  ASSERT_TRUE(client.start());
  const net::Budget buffer({.name = "append buffer", .units = options.buffer_bytes_max});
  Record record;
  record.value.resize(10'000);
  RequestAppender eve(client, buffer, "eve");
  std::thread flood([&] {
    for (int i = 0; i < 200; ++i) eve.add("stuck", record);
  });
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
  while (buffer.usage().refusals == 0 && std::chrono::steady_clock::now() < deadline)
    std::this_thread::yield();
  RequestAppender ada(client, buffer, "ada");
  ada.add("app", record);
  EXPECT_EQ(buffer.usage(2).largest.size(), 2U);
  client.cancel();
  flood.join();
  EXPECT_NE(ada.wait().error.value().code(), Errc::kOverloaded);
  // The records beyond the share have waited for it instead of being refused.
  const RequestAppender::Outcome flooded = eve.wait();
  EXPECT_NE(flooded.error.value().code(), Errc::kTooLarge);
  EXPECT_EQ(flooded.appended, 0U);
  EXPECT_EQ(buffer.usage().held, 0U);
}

TEST(RequestAppenderTest, RefusedRecordIsNotChargedAndDoesNotStopItsGroup) {
  net::AsioClient client({.endpoints = {"127.0.0.1:1"}, .connect_later = true}, "");
  ASSERT_TRUE(client.start());
  const net::Budget buffer({.name = "append buffer", .units = std::size_t{8} << 20});
  const std::vector<std::byte> value(100'000);
  const std::vector<FieldView> reserved = {{.name = "level", .value = "x"}};
  std::vector<BorrowedRecord> records(5, {.value = value});
  records[1].fields = reserved;
  RequestAppender appender(client, buffer, "ada");
  appender.add("app", std::span(records).subspan(1, 1));
  EXPECT_EQ(appender.wait().error.value().code(), Errc::kInvalidArgument);
  appender.add("app", records);
  EXPECT_EQ(buffer.usage().held / value.size(), 4U);
  client.cancel();
  // The other four need a retry, which the earlier rejection must not hide.
  EXPECT_NE(appender.wait().error.value().code(), Errc::kInvalidArgument);
  EXPECT_EQ(buffer.usage().held, 0U);
}

}  // namespace
}  // namespace lignum::server::http::request_appender_test
