// Tests the server side of a connection with manually fed input: handshake, limits, deadlines and
// protocol violations.

#include "net/wire/server_session.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/login_slots.h"
#include "net/wire/message_framing.h"
#include "net/wire/resource_budget.h"
#include "net/wire/session_resources.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"

namespace lignum::net::server_session_test {
namespace {

using Buffer = std::vector<std::byte>;

wire::Request hello(std::uint32_t version = kProtocolVersion) {
  wire::Request request;
  request.set_id(1);
  request.mutable_hello()->set_protocol_version(version);
  request.mutable_hello()->set_client_name("test 1.0");
  return request;
}

wire::Request stat(std::uint64_t id) {
  wire::Request request;
  request.set_id(id);
  request.mutable_stat();
  return request;
}

class ServerSessionTest : public testing::Test {
 protected:
  explicit ServerSessionTest(std::size_t memory = std::size_t{1} << 30) {
    options_.budgets.memory = Budget({.name = "memory", .units = memory});
    options_.budgets.internal_memory = Budget({.name = "internal memory", .units = memory});
  }

  struct SentMessage {
    wire::Response response;
    Payload payload;
  };

  void SetUp() override { options_.hello.set_node_id(7); }

  ServerSession& session() {
    if (!session_) session_.emplace(options_, [this] { ++wakes_; });
    return *session_;
  }

  void put(Bytes bytes) {
    while (!bytes.empty()) {
      const std::span<std::byte> space = session().prepare();
      const std::size_t n = std::min(space.size(), bytes.size());
      std::ranges::copy(bytes.first(n), space.begin());
      session().commit(n);
      bytes = bytes.subspan(n);
      while (auto incoming = session().next_request()) {
        if (session().handshaken()) {
          taken_.push_back(std::move(*incoming));
        } else {
          session().accept_client();
        }
      }
      if (!session().wants_read()) return;
    }
  }
  void put(const wire::Request& request, std::size_t payload_bytes = 0) {
    const Payload payload(Buffer(payload_bytes, std::byte{0x5A}));
    Buffer bytes = encode_message(request, std::span(&payload, 1));
    bytes.insert(bytes.end(), payload.bytes().begin(), payload.bytes().end());
    put(bytes);
  }
  void handshake() {
    put(hello());
    ASSERT_EQ(sent_messages().size(), 1U);
    ASSERT_TRUE(session().handshaken());
  }
  void answer(std::uint64_t id, std::vector<Payload> payload = {}) {
    wire::Response response;
    response.mutable_stat();
    session().reply(id, std::move(response), std::move(payload), memory_of(id));
  }
  std::shared_ptr<Grant> memory_of(std::uint64_t id) {
    for (ServerSession::Incoming& each : taken_) {
      if (each.request.id() == id && each.memory) return std::move(each.memory);
    }
    // The test has taken the request itself.
    return std::make_shared<Grant>();
  }
  [[nodiscard]] std::size_t held() const { return options_.budgets.memory.usage().held; }

  // Returns all pending replies, sending at most `bite` bytes at a time.
  std::vector<SentMessage> sent_messages(std::size_t bite = SIZE_MAX) {
    std::vector<SentMessage> all;
    std::array<Bytes, 4> buffers;
    while (const std::size_t count = session().output(buffers)) {
      std::size_t sent = 0;
      for (const Bytes& chunk : std::span(buffers).first(count)) {
        const std::size_t n = std::min(chunk.size(), bite - sent);
        for (Bytes rest = chunk.first(n); !rest.empty();) {
          const auto space = client_.prepare();
          const std::size_t part = std::min(space.size(), rest.size());
          std::ranges::copy(rest.first(part), space.begin());
          client_.commit(part);
          rest = rest.subspan(part);
          collect(all);
        }
        sent += n;
      }
      session().sent(sent);
    }
    return all;
  }

  void collect(std::vector<SentMessage>& all) {
    while (true) {
      auto message = client_.next();
      ASSERT_TRUE(message.has_value());
      if (!*message) return;
      SentMessage& one = all.emplace_back();
      ASSERT_TRUE(one.response.ParseFromArray((*message)->header.data(),
                                              static_cast<int>((*message)->header.size())));
      one.payload = std::move((*message)->payload);
    }
  }

  void expect_broken(Errc code) {
    ASSERT_TRUE(session().broken().has_value());
    EXPECT_EQ(session().broken()->code(), code) << session().broken()->describe();
    EXPECT_FALSE(session().wants_read());
    const auto last = sent_messages();
    ASSERT_FALSE(last.empty());
    EXPECT_EQ(last.back().response.id(), 0U);
    EXPECT_EQ(last.back().response.failure().code(), static_cast<std::uint32_t>(code));
    EXPECT_TRUE(session().finished());
  }

  ServerSession::Options options_;
  int wakes_ = 0;
  std::optional<ServerSession> session_;
  std::vector<ServerSession::Incoming> taken_;
  MessageReader client_{MessageLimits{.message_bytes_max = std::size_t{64} << 20}};
};

TEST_F(ServerSessionTest, RepliesToHello) {
  put(hello());
  const auto replies = sent_messages();
  ASSERT_EQ(replies.size(), 1U);
  EXPECT_EQ(replies[0].response.id(), 1U);
  EXPECT_EQ(replies[0].response.hello().node_id(), 7U);
}

// Authentication may take a while, for example to fetch the latest users.
TEST_F(ServerSessionTest, ReadsNothingUntilHelloIsAcceptedOrRejected) {
  const std::vector<std::byte> bytes = encode_message(hello(), {});
  std::ranges::copy(bytes, session().prepare().begin());
  session().commit(bytes.size());
  ASSERT_TRUE(session().next_request().has_value());
  EXPECT_FALSE(session().wants_read());
  EXPECT_FALSE(session().next_request().has_value());
  session().reject_client(Error(Errc::kUnauthenticated, "the login is wrong"));
  expect_broken(Errc::kUnauthenticated);
}

TEST_F(ServerSessionTest, AnythingBeforeTheHelloIsRefused) {
  put(stat(1));
  EXPECT_TRUE(taken_.empty());
  expect_broken(Errc::kProtocol);
}

TEST_F(ServerSessionTest, RefusesOtherProtocolVersionWithMessage) {
  put(hello(kProtocolVersion + 1));
  expect_broken(Errc::kUnsupported);
  EXPECT_THAT(session().broken()->message(), testing::HasSubstr("protocol version 2"));
}

TEST_F(ServerSessionTest, RefusesSecondHello) {
  handshake();
  wire::Request again = hello();
  again.set_id(9);
  put(again);
  const auto replies = sent_messages();
  ASSERT_EQ(replies.size(), 1U);
  EXPECT_EQ(replies[0].response.id(), 9U);
  EXPECT_EQ(replies[0].response.failure().code(),
            static_cast<std::uint32_t>(Errc::kInvalidArgument));
  EXPECT_FALSE(session().broken().has_value());
}

TEST_F(ServerSessionTest, RepliesToPingItself) {
  handshake();
  wire::Request ping;
  ping.set_id(9);
  ping.mutable_ping();
  put(ping);
  const auto replies = sent_messages();
  ASSERT_EQ(replies.size(), 1U);
  EXPECT_EQ(replies[0].response.id(), 9U);
  EXPECT_TRUE(replies[0].response.has_ping());
  EXPECT_EQ(session().outstanding(), 0U);
}

TEST_F(ServerSessionTest, RefusesUnknownRequestType) {
  handshake();
  wire::Request request;
  request.set_id(3);
  put(request);
  const auto replies = sent_messages();
  ASSERT_EQ(replies.size(), 1U);
  EXPECT_EQ(replies[0].response.failure().code(), static_cast<std::uint32_t>(Errc::kUnsupported));
}

// Adds field 1000, as a newer client might, to an otherwise known request.
TEST_F(ServerSessionTest, UnknownFieldsAreIgnored) {
  handshake();
  wire::Request request = stat(4);
  std::string header;
  request.SerializeToString(&header);
  header += std::string("\xC2\x3E\x03", 3) + "abc";
  wire::Request with_unknown;
  ASSERT_TRUE(with_unknown.ParseFromString(header));
  put(with_unknown);
  ASSERT_EQ(taken_.size(), 1U);
  EXPECT_EQ(taken_[0].request.id(), 4U);
}

TEST_F(ServerSessionTest, ALargeMessageBeforeTheHandshakeIsRefused) {
  put(hello(), kUnauthenticatedBytesMax);
  expect_broken(Errc::kTooLarge);
}

struct ServerSessionMemory : ServerSessionTest {
  ServerSessionMemory() : ServerSessionTest(1'000'000) {}

  Grant hold(const Account& account, std::size_t bytes) {
    return options_.budgets.memory.try_acquire(account, bytes).value();
  }
  void expect_refused(std::uint64_t id) {
    const auto replies = sent_messages();
    ASSERT_EQ(replies.size(), 1U);
    EXPECT_EQ(replies[0].response.id(), id);
    EXPECT_EQ(replies[0].response.failure().code(), static_cast<std::uint32_t>(Errc::kOverloaded));
    EXPECT_TRUE(session().wants_read());
  }
};

TEST_F(ServerSessionMemory, MessageWaitsForMemoryAndIsThenReceived) {
  handshake();
  Grant other = hold({.name = "other"}, 800'000);
  const Payload payload(Buffer(90'000));
  put(encode_message(stat(2), std::span(&payload, 1)));
  EXPECT_FALSE(session().wants_read());
  other = Grant();
  EXPECT_EQ(wakes_, 1);
  EXPECT_FALSE(session().next_request().has_value());
  ASSERT_TRUE(session().wants_read());
  put(payload.bytes());
  EXPECT_EQ(taken_.size(), 1U);
}

TEST_F(ServerSessionMemory, WaitForMemoryHasADeadline) {
  handshake();
  const Grant other = hold({.name = "other"}, 800'000);
  put(stat(2), 90'000);
  EXPECT_FALSE(session().on_tick(MonotonicTime()));
  EXPECT_TRUE(session().on_tick(MonotonicTime(options_.stall_deadline)));
}

TEST_F(ServerSessionMemory, MessageThatCanNeverFitFailsWithPoolName) {
  handshake();
  put(stat(2), 300'000);
  expect_broken(Errc::kTooLarge);
  EXPECT_THAT(session().broken()->message(), testing::HasSubstr("memory pool"));
}

TEST_F(ServerSessionMemory, GrantOutlivesTheConnection) {
  handshake();
  put(stat(2), 80'000);
  session_.reset();
  EXPECT_GE(held(), 240'000U);
  taken_.clear();
  EXPECT_EQ(held(), 0U);
}

TEST_F(ServerSessionMemory, LargeReplyHoldsMemoryUntilItIsSentOrIsRefused) {
  handshake();
  put(stat(2));
  answer(2, {Payload(Buffer(90'000))});
  EXPECT_GT(held(), 90'000U);
  EXPECT_EQ(sent_messages().size(), 1U);
  EXPECT_EQ(held(), 0U);
  const Grant other = hold({.name = "other"}, 870'000);
  put(stat(3));
  answer(3, {Payload(Buffer(90'000))});
  expect_refused(3);
}

TEST_F(ServerSessionMemory, InternalConnectionRefusesOneUserAndServesTheNext) {
  options_.outstanding_max = 1;
  handshake();
  session().set_identity({.kind = Identity::Kind::kInternal});
  for (const std::uint64_t id : {2U, 3U, 4U}) {
    wire::Request request = stat(id);
    request.set_acts_for(id < 4 ? "eve" : "ada");
    put(request, id < 4 ? 300'000 : 70'000);
  }
  expect_refused(3);
  EXPECT_EQ(taken_.size(), 2U);
  EXPECT_EQ(held(), 0U);
}

TEST_F(ServerSessionMemory, ClientWithoutLoginMaySendOnlySmallMessages) {
  handshake();
  session().set_identity({.kind = Identity::Kind::kUnauthenticated});
  put(stat(2), 1000);
  EXPECT_EQ(taken_.size(), 1U);
  put(stat(3), kUnauthenticatedBytesMax);
  expect_broken(Errc::kUnauthenticated);
}

TEST_F(ServerSessionMemory, UserBeyondItsShareOfConnectionsIsRefused) {
  options_.budgets.connections = Budget({.name = "connection", .units = 2});
  const Identity eve{.kind = Identity::Kind::kUser, .name = "eve"};
  ServerSession first(options_, [] {});
  first.set_identity(eve);
  EXPECT_FALSE(first.broken().has_value());
  session().set_identity(eve);
  expect_broken(Errc::kOverloaded);
}

// A header over the limit would break the connection at the client.
TEST_F(ServerSessionTest, OversizedReplyFailsOnlyItsRequest) {
  handshake();
  for (const std::uint64_t id : {2U, 3U}) put(stat(id));
  wire::Response large;
  large.mutable_stat()->set_version(std::string(options_.limits.header_bytes_max, 'x'));
  session().reply(2, std::move(large), {Payload(Buffer(5000, std::byte{1}))}, memory_of(2));
  answer(3);
  const auto replies = sent_messages();
  ASSERT_EQ(replies.size(), 2U);
  EXPECT_EQ(replies[0].response.id(), 2U);
  EXPECT_EQ(replies[0].response.failure().code(), static_cast<std::uint32_t>(Errc::kTooLarge));
  EXPECT_THAT(replies[0].response.failure().message(), testing::HasSubstr("at most 262144"));
  EXPECT_EQ(replies[0].payload.size(), 0U);
  EXPECT_EQ(replies[1].response.id(), 3U);
  EXPECT_TRUE(replies[1].response.has_stat());
  EXPECT_FALSE(session().broken().has_value());
}

TEST_F(ServerSessionTest, RefusesIdOfOutstandingRequest) {
  handshake();
  put(stat(5));
  answer(5);
  put(stat(5));
  EXPECT_EQ(taken_.size(), 2U);
  put(stat(5));
  EXPECT_EQ(taken_.size(), 2U);
  expect_broken(Errc::kProtocol);
}

TEST_F(ServerSessionTest, GarbageIsRefused) {
  put(Buffer(1000, std::byte{0xAA}));
  expect_broken(Errc::kProtocol);
}

TEST_F(ServerSessionTest, RefusesUnparsableHeader) {
  handshake();
  Buffer bytes = encode_message(stat(2), {});
  bytes[kPrefixBytes] = std::byte{0xFF};
  constexpr std::size_t kCrcAt = 16;
  const std::uint32_t prefix = crc32c(Bytes(bytes).first(kCrcAt));
  store_le<std::uint32_t>(bytes, kCrcAt, crc32c(Bytes(bytes).subspan(kPrefixBytes), prefix));
  put(bytes);
  EXPECT_THAT(session().broken()->message(), testing::HasSubstr("not a Request"));
  expect_broken(Errc::kProtocol);
}

TEST_F(ServerSessionTest, OutOfOrderRepliesArriveIntact) {
  handshake();
  for (std::uint64_t id = 1; id <= 50; ++id) put(stat(id));
  ASSERT_EQ(taken_.size(), 50U);
  // Sizes on both sides of the threshold between copying and sending in place.
  const std::array<std::size_t, 5> sizes = {0, 10, 1024, 1025, 70'000};
  for (std::uint64_t id = 50; id >= 1; --id) {
    const Payload payload(Buffer(sizes[id % 5], static_cast<std::byte>(id)));
    answer(id, {payload, Payload(), payload});
  }
  for (const std::size_t bite : {std::size_t{999}}) {
    const auto replies = sent_messages(bite);
    ASSERT_EQ(replies.size(), 50U);
    for (std::uint64_t i = 0; i < 50; ++i) {
      const std::uint64_t id = 50 - i;
      EXPECT_EQ(replies[i].response.id(), id);
      const Bytes bytes = replies[i].payload.bytes();
      EXPECT_EQ(bytes.size(), 2 * sizes[id % 5]);
      EXPECT_TRUE(
          std::ranges::all_of(bytes, [&](std::byte b) { return b == static_cast<std::byte>(id); }));
    }
  }
  EXPECT_EQ(session().output_bytes(), 0U);
}

TEST_F(ServerSessionTest, StopsReadingAtOutstandingRequestLimit) {
  options_.outstanding_max = 3;
  handshake();
  Buffer stream;
  for (std::uint64_t id = 1; id <= 5; ++id) {
    const Buffer bytes = encode_message(stat(id), {});
    stream.insert(stream.end(), bytes.begin(), bytes.end());
  }
  put(stream);
  EXPECT_EQ(taken_.size(), 3U);
  EXPECT_FALSE(session().wants_read());
  answer(2);
  EXPECT_TRUE(session().wants_read());
  // Buffered requests are served without another read.
  const auto fourth = session().next_request();
  ASSERT_TRUE(fourth.has_value());
  EXPECT_EQ(fourth->request.id(), 4U);
  EXPECT_FALSE(session().next_request().has_value());
}

TEST_F(ServerSessionTest, StopsReadingAtOutstandingByteLimit) {
  options_.outstanding_bytes_max = 1000;
  handshake();
  put(stat(1), 600);
  EXPECT_TRUE(session().wants_read());
  put(stat(2), 600);
  EXPECT_FALSE(session().wants_read());
  answer(1);
  EXPECT_TRUE(session().wants_read());
}

TEST_F(ServerSessionTest, HeadersCountTowardOutstandingByteLimit) {
  options_.outstanding_bytes_max = 1000;
  handshake();
  for (const std::uint64_t id : {1U, 2U}) {
    EXPECT_TRUE(session().wants_read());
    wire::Request request;
    request.set_id(id);
    request.mutable_list_streams()->set_after(std::string(600, 'x'));
    put(request);
  }
  EXPECT_FALSE(session().wants_read());
  answer(1);
  EXPECT_TRUE(session().wants_read());
}

TEST_F(ServerSessionTest, UnreadRepliesPauseReadingThenCloseSession) {
  options_.output_bytes_max = 10'000;
  options_.output_bytes_hard_max = 30'000;
  handshake();
  for (std::uint64_t id = 1; id <= 4; ++id) put(stat(id));
  const Payload large(Buffer(10'000));
  answer(1, {large});
  EXPECT_FALSE(session().wants_read());
  EXPECT_FALSE(session().finished());
  answer(2, {large});
  EXPECT_FALSE(session().broken().has_value());
  answer(3, {large});
  ASSERT_TRUE(session().broken().has_value());
  EXPECT_EQ(session().broken()->code(), Errc::kOverloaded);
  EXPECT_TRUE(session().finished());
  // Late replies are discarded.
  answer(4);
  EXPECT_EQ(session().output_bytes(), 0U);
}

TEST_F(ServerSessionTest, TheHandshakeHasADeadline) {
  EXPECT_FALSE(session().on_tick(MonotonicTime(100 * kSecond)));
  put(Bytes(encode_message(hello(), {})).first(10));
  EXPECT_FALSE(session().on_tick(MonotonicTime(105 * kSecond) - Duration(1)));
  EXPECT_TRUE(session().on_tick(MonotonicTime(105 * kSecond)));
  EXPECT_EQ(session().broken()->code(), Errc::kTimeout);
}

TEST_F(ServerSessionTest, IdleConnectionNeverTimesOutAfterHandshake) {
  EXPECT_FALSE(session().on_tick(MonotonicTime()));
  handshake();
  EXPECT_FALSE(session().on_tick(MonotonicTime(10 * kSecond)));
  EXPECT_FALSE(session().on_tick(MonotonicTime(1'000'000 * kSecond)));
  session().release_idle();
  EXPECT_FALSE(session().holds_buffer());
}

// A Slowloris attack after the handshake: one byte every 10 s.
TEST_F(ServerSessionTest, AMessageHasADeadline) {
  EXPECT_FALSE(session().on_tick(MonotonicTime()));
  handshake();
  const Buffer bytes = encode_message(stat(1), {});
  MonotonicTime now;
  for (std::size_t i = 0; i + 1 < bytes.size() && now < MonotonicTime(80 * kSecond); ++i) {
    put(Bytes(bytes).subspan(i, 1));
    now += 10 * kSecond;
    const bool late = session().on_tick(now);
    ASSERT_EQ(late, now >= MonotonicTime(70 * kSecond)) << to_micros(now);
    if (late) return;
  }
  FAIL();
}

TEST_F(ServerSessionTest, ReadingRepliesHasADeadline) {
  EXPECT_FALSE(session().on_tick(MonotonicTime()));
  handshake();
  put(stat(1));
  answer(1, {Payload(Buffer(100'000))});
  EXPECT_FALSE(session().on_tick(MonotonicTime(10 * kSecond)));
  EXPECT_FALSE(session().on_tick(MonotonicTime(69 * kSecond)));
  // Any progress resets the deadline.
  session().sent(1);
  EXPECT_FALSE(session().on_tick(MonotonicTime(70 * kSecond)));
  EXPECT_FALSE(session().on_tick(MonotonicTime(129 * kSecond)));
  EXPECT_TRUE(session().on_tick(MonotonicTime(130 * kSecond)));
}

TEST_F(ServerSessionTest, DrainCompletesOutstandingAndRefusesNewRequests) {
  handshake();
  put(stat(1));
  session().drain();
  EXPECT_FALSE(session().finished());
  put(stat(2));
  EXPECT_EQ(taken_.size(), 1U);
  auto replies = sent_messages();
  ASSERT_EQ(replies.size(), 1U);
  EXPECT_EQ(replies[0].response.id(), 2U);
  EXPECT_EQ(replies[0].response.failure().code(), static_cast<std::uint32_t>(Errc::kShuttingDown));
  answer(1);
  EXPECT_FALSE(session().finished());
  replies = sent_messages();
  ASSERT_EQ(replies.size(), 1U);
  EXPECT_TRUE(replies[0].response.has_stat());
  EXPECT_TRUE(session().finished());
}

}  // namespace
}  // namespace lignum::net::server_session_test
