// Tests outbound peer connections over real sockets: what is sent before the peer has proved its
// key.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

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
#include "net/rpc/event_loop_pool.h"
#include "net/rpc/rpc_server.h"
#include "net/tls/tls_server.h"
#include "net/tls/tls_session.h"
#include "net/wire/message_framing.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/peer/peer_link.h"
#include "tests/net/rpc_fixture.h"
#include "tests/net/tls_fixture.h"

namespace lignum::server::peer_link_test {
namespace {

using net::eventually;
using net::keys_of;
using ::testing::HasSubstr;

constexpr NodeId kOther(2);

// Reads a node's hello and sends only `reply`, which may be empty.
class SilentSession final : public net::Session {
 public:
  explicit SilentSession(std::vector<std::byte> reply) : reply_(std::move(reply)) {}
  [[nodiscard]] bool wants_read() const override { return true; }
  [[nodiscard]] std::span<std::byte> prepare() override { return buffer_; }
  void commit(std::size_t /*bytes*/) override {}
  [[nodiscard]] bool holds_buffer() const override { return false; }
  void release_idle() override {}
  [[nodiscard]] bool advance() override { return false; }
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const override {
    if (sent_ == reply_.size()) return 0;
    buffers.front() = Bytes(reply_).subspan(sent_);
    return 1;
  }
  void sent(std::size_t bytes) override { sent_ += bytes; }
  [[nodiscard]] bool on_tick(MonotonicTime /*now*/) override { return false; }
  void drain() override {}
  [[nodiscard]] bool finished() const override { return !reply_.empty() && sent_ == reply_.size(); }
  [[nodiscard]] bool broken() const override { return false; }
  void close() override {}

 private:
  std::array<std::byte, 1024> buffer_{};
  const std::vector<std::byte> reply_;
  std::size_t sent_ = 0;
};

std::vector<std::byte> refusal() {
  wire::Response response;
  response.mutable_failure()->set_code(static_cast<std::uint32_t>(Errc::kUnauthenticated));
  response.mutable_failure()->set_message("the node did not authenticate with the token");
  return net::encode_message(response, {});
}

class PeerLinkTest : public ::testing::Test {
 protected:
  ~PeerLinkTest() override {
    if (peers_) peers_->stop();
    server_->stop();
    reactors_.finish();
  }

  // Greets a node of the cluster with the token `cluster`.
  void greet(char cluster, decltype(Peers::Options::protection) protection) {
    net::RpcServerOptions options;
    options.port = 0;
    options.tls = std::make_shared<const net::TlsServer>(keys_of(cluster));
    options.for_nodes = [this](const net::ConnectionInfo& facts,
                               const MoveOnlyFunction<void()>& /*wake*/) {
      const MutexLock lock(mutex_);
      guest_ = facts;
      const bool refuse = wants_proof_ && !facts.encrypted;
      return std::make_unique<SilentSession>(refuse ? refusal() : std::vector<std::byte>());
    };
    server_.emplace(options, reactors_.contexts(), handler_);
    ASSERT_TRUE(server_->start());
    peers_.emplace(
        Peers::Options{.hello =
                           [](NodeId) {
                             wire::Request hello;
                             hello.set_id(1);
                             hello.mutable_hello()->set_protocol_version(1);
                             hello.mutable_hello()->mutable_node()->set_node(1);
                             return hello;
                           },
                       .addresses_of =
                           [this](NodeId) {
                             return std::vector{"127.0.0.1:" + std::to_string(server_->port())};
                           },
                       .lost = [](NodeId) {},
                       .gone = [](NodeId) {},
                       .protection = std::move(protection),
                       .report =
                           [this](const std::string& text) {
                             const MutexLock lock(mutex_);
                             report_ = text;
                           }},
        reactors_.contexts());
    peers_->greet(kOther);
  }
  std::optional<net::ConnectionInfo> guest() {
    const MutexLock lock(mutex_);
    return guest_;
  }
  std::string report() {
    const MutexLock lock(mutex_);
    return report_;
  }

  net::EventLoopPool reactors_{{.count = 1}};
  net::TestHandler handler_;
  std::optional<net::RpcServer> server_;
  std::optional<Peers> peers_;
  Mutex mutex_;
  std::optional<net::ConnectionInfo> guest_ GUARDED_BY(mutex_);
  std::string report_ GUARDED_BY(mutex_);
  // Set before greet().
  bool wants_proof_ = false;
};

TEST_F(PeerLinkTest, TheHelloIsEncryptedAndTheTokenProved) {
  greet('a', [](const DialedNode& to) {
    EXPECT_EQ(to.node, kOther);
    EXPECT_TRUE(to.loopback);
    EXPECT_FALSE(to.had_other_key);
    return std::make_shared<const net::TlsClient>(*keys_of('a'));
  });
  ASSERT_TRUE(eventually([this] { return guest().has_value(); }));
  EXPECT_TRUE(guest()->encrypted);
  EXPECT_TRUE(guest()->has_token);
}

TEST_F(PeerLinkTest, ANodeOfAnotherClusterGetsNoHello) {
  greet('b',
        [](const DialedNode&) { return std::make_shared<const net::TlsClient>(*keys_of('a')); });
  ASSERT_TRUE(eventually([this] { return !report().empty(); }));
  EXPECT_THAT(report(), HasSubstr("a different token"));
  EXPECT_FALSE(guest());
}

TEST_F(PeerLinkTest, RetryKnowsAboutKeyMismatch) {
  greet('b', [](const DialedNode& to) -> std::shared_ptr<const net::TlsClient> {
    if (to.had_other_key) return nullptr;
    return std::make_shared<const net::TlsClient>(*keys_of('a'));
  });
  ASSERT_TRUE(eventually([this] { return guest().has_value(); }));
  EXPECT_FALSE(guest()->encrypted);
}

// One of them may not know yet that the cluster has users.
TEST_F(PeerLinkTest, RetriesWithTlsIfPeerRejectsPlaintext) {
  wants_proof_ = true;
  greet('a', [](const DialedNode& to) -> std::shared_ptr<const net::TlsClient> {
    if (!to.wants_proof) return nullptr;
    return std::make_shared<const net::TlsClient>(*keys_of('a'));
  });
  ASSERT_TRUE(eventually([this] { return guest() && guest()->has_token; }));
  EXPECT_EQ(report(), "");
}

TEST_F(PeerLinkTest, SendsNothingIfProtectionFails) {
  greet('a',
        [](const DialedNode&) { return fail(Errc::kPermissionDenied, "plain text is refused"); });
  ASSERT_TRUE(eventually([this] { return !report().empty(); }));
  EXPECT_THAT(report(), HasSubstr("plain text is refused"));
  EXPECT_FALSE(guest());
}

TEST_F(PeerLinkTest, UsesPlaintextWithoutProtection) {
  greet('a', [](const DialedNode&) { return nullptr; });
  ASSERT_TRUE(eventually([this] { return guest().has_value(); }));
  EXPECT_FALSE(guest()->encrypted);
}

}  // namespace
}  // namespace lignum::server::peer_link_test
