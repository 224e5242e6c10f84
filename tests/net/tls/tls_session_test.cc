// Tests TLS detection on a new connection, and the session wrapped by TLS. The tests drive the
// session manually, as a Connection does.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <openssl/ssl.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/tls/cluster_keys.h"
#include "net/tls/tls_engine.h"
#include "net/tls/tls_server.h"
#include "net/tls/tls_session.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "tests/net/tls_fixture.h"

namespace lignum::net::tls_session_test {
namespace {

using Buffer = std::vector<std::byte>;

Buffer bytes_of(std::string_view text) {
  const Bytes bytes = std::as_bytes(std::span(text));
  return {bytes.begin(), bytes.end()};
}

// The observable state of the inner session, which outlives the session.
struct InnerSessionState {
  std::optional<ConnectionInfo> facts;
  Buffer received;
  Buffer replies;
  bool takes_input = true;
  bool drained = false;
  // The session still owes a reply.
  bool busy = false;
  bool closed = false;
  std::optional<MonotonicTime> first_tick;
};

// An inner session that records its input and sends the replies that the test supplies.
class Recorder final : public Session {
 public:
  explicit Recorder(InnerSessionState& inside) : inside_(inside) {}

  [[nodiscard]] bool wants_read() const override { return inside_.takes_input; }
  [[nodiscard]] std::span<std::byte> prepare() override { return buffer_; }
  void commit(std::size_t bytes) override {
    const Bytes got = Bytes(buffer_).first(bytes);
    inside_.received.insert(inside_.received.end(), got.begin(), got.end());
  }
  [[nodiscard]] bool holds_buffer() const override { return false; }
  void release_idle() override {}
  [[nodiscard]] bool advance() override { return false; }
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const override {
    if (inside_.replies.empty()) return 0;
    buffers.front() = inside_.replies;
    return 1;
  }
  void sent(std::size_t bytes) override {
    inside_.replies.erase(inside_.replies.begin(),
                          inside_.replies.begin() + static_cast<std::ptrdiff_t>(bytes));
  }
  [[nodiscard]] bool on_tick(MonotonicTime now) override {
    inside_.first_tick = inside_.first_tick.value_or(now);
    return false;
  }
  void drain() override { inside_.drained = true; }
  [[nodiscard]] bool finished() const override {
    return inside_.drained && !inside_.busy && inside_.replies.empty();
  }
  [[nodiscard]] bool broken() const override { return false; }
  void close() override { inside_.closed = true; }

 private:
  InnerSessionState& inside_;
  std::array<std::byte, 100> buffer_{};
};

class TlsSessionTest : public testing::Test {
 protected:
  TlsSessionTest() { open(); }

  void open() {
    inside_ = {};
    session_ = sessions_({.connection = 1, .peer = "test"}, [] {});
    EXPECT_FALSE(session_->on_tick(MonotonicTime()));
  }

  // Feeds bytes for as long as the session reads, and returns their count.
  std::size_t feed(Bytes bytes) {
    std::size_t fed = 0;
    while (fed < bytes.size() && session_->wants_read()) {
      const std::span<std::byte> space = session_->prepare();
      const std::size_t count = std::min(space.size(), bytes.size() - fed);
      std::ranges::copy(bytes.subspan(fed, count), space.begin());
      session_->commit(count);
      fed += count;
      while (session_->advance()) {
      }
    }
    return fed;
  }
  Buffer take() {
    Buffer all;
    std::array<Bytes, 3> buffers;
    while (const std::size_t count = session_->output(buffers)) {
      for (const Bytes chunk : std::span(buffers).first(count)) {
        all.insert(all.end(), chunk.begin(), chunk.end());
        session_->sent(chunk.size());
        break;
      }
    }
    return all;
  }
  // Transfers all pending bytes between the client and the session.
  void exchange(TlsEngine& client) {
    for (int round = 0; round < 10; ++round) {
      static_cast<void>(client.handshake());
      const Buffer out(client.output().begin(), client.output().end());
      client.sent(out.size());
      EXPECT_EQ(feed(out), out.size());
      const Buffer back = take();
      for (Bytes rest = back; !rest.empty();) {
        const std::size_t count = std::min(client.prepare().size(), rest.size());
        std::ranges::copy(rest.first(count), client.prepare().begin());
        client.commit(count);
        rest = rest.subspan(count);
      }
    }
  }
  static void say(TlsEngine& client, std::string_view text) {
    const std::array<Bytes, 1> buffers = {std::as_bytes(std::span(text))};
    EXPECT_EQ(client.write(buffers), text.size());
  }

  TlsServer server_{keys_of('a')};
  const TlsClient dialler_{PeerKeys{keys_of('a')->public_key()}};
  InnerSessionState inside_;
  const SessionFactory sessions_ = server_.sessions(
      [this](const ConnectionInfo& facts, const MoveOnlyFunction<void()>& /*wake*/) {
        inside_.facts = facts;
        return std::make_unique<Recorder>(inside_);
      });
  std::unique_ptr<Session> session_;
};

TEST_F(TlsSessionTest, PlainTextPassesUnchanged) {
  EXPECT_EQ(feed(bytes_of("LGNM and so on")), 14U);
  ASSERT_TRUE(inside_.facts);
  EXPECT_FALSE(inside_.facts->encrypted);
  EXPECT_EQ(inside_.received, bytes_of("LGNM and so on"));
  EXPECT_EQ(inside_.first_tick, MonotonicTime());
  inside_.replies = bytes_of("reply");
  EXPECT_EQ(take(), bytes_of("reply"));
}

TEST_F(TlsSessionTest, InnerSessionLearnsAuthenticationState) {
  for (const bool has_token : {false, true}) {
    open();
    const auto client = has_token ? TlsClient(*keys_of('a')).dial() : dialler_.dial();
    EXPECT_FALSE(inside_.facts);
    exchange(*client);
    ASSERT_TRUE(inside_.facts);
    EXPECT_TRUE(inside_.facts->encrypted);
    EXPECT_EQ(inside_.facts->has_token, has_token);
    // The login timeout counts from when the connection was opened.
    EXPECT_EQ(inside_.first_tick, MonotonicTime());
    say(*client, "question");
    exchange(*client);
    EXPECT_EQ(inside_.received, bytes_of("question"));
  }
}

TEST_F(TlsSessionTest, KeyMismatchEndsBeforeInnerSessionExists) {
  const auto client = TlsClient(PeerKeys{keys_of('b')->public_key()}).dial();
  exchange(*client);
  EXPECT_TRUE(client->error());
  EXPECT_FALSE(inside_.facts);
  EXPECT_TRUE(session_->finished());
  EXPECT_TRUE(session_->broken());
}

TEST_F(TlsSessionTest, GarbageEndsConnection) {
  Buffer rubbish = pattern(300);
  rubbish[0] = std::byte{0x16};
  static_cast<void>(feed(rubbish));
  static_cast<void>(take());
  EXPECT_TRUE(session_->finished());
  EXPECT_FALSE(inside_.facts);
}

TEST_F(TlsSessionTest, IncompleteHandshakeTimesOut) {
  const auto client = dialler_.dial();
  static_cast<void>(client->handshake());
  const Buffer hello(client->output().begin(), client->output().end());
  for (const std::size_t sent : {std::size_t{0}, std::size_t{1}, hello.size() - 1, hello.size()}) {
    open();
    static_cast<void>(feed(Bytes(hello).first(sent)));
    static_cast<void>(take());
    EXPECT_FALSE(session_->on_tick(MonotonicTime(5 * kSecond) - Duration(1))) << sent;
    EXPECT_TRUE(session_->on_tick(MonotonicTime(5 * kSecond))) << sent;
  }
}

TEST_F(TlsSessionTest, RefusesHandshakeWithoutKeys) {
  server_.set_keys(nullptr);
  open();
  const auto client = dialler_.dial();
  exchange(*client);
  EXPECT_TRUE(client->error());
  EXPECT_TRUE(session_->finished());
  server_.set_keys(keys_of('a'));
  open();
  exchange(*dialler_.dial());
  EXPECT_TRUE(inside_.facts);
}

// All bytes sent before the close are read, and all replies are sent.
TEST_F(TlsSessionTest, AHalfClosedStreamLosesNothing) {
  const auto client = dialler_.dial();
  exchange(*client);
  const std::string much(20'000, 'x');
  say(*client, much);
  client->close();
  inside_.busy = true;
  exchange(*client);
  EXPECT_EQ(inside_.received, bytes_of(much));
  EXPECT_TRUE(inside_.drained);
  EXPECT_FALSE(client->ended());
  inside_.busy = false;
  inside_.replies = bytes_of("the reply");
  static_cast<void>(session_->advance());
  exchange(*client);
  std::array<std::byte, 100> space{};
  EXPECT_EQ(client->read(space), 9U);
  EXPECT_TRUE(client->ended());
  EXPECT_TRUE(session_->finished());
}

TEST_F(TlsSessionTest, InnerSessionAppliesBackpressure) {
  const auto client = dialler_.dial();
  exchange(*client);
  inside_.takes_input = false;
  std::size_t fed = 0;
  for (int round = 0; round < 100; ++round) {
    say(*client, std::string(10'000, 'x'));
    fed += feed(client->output());
    client->sent(client->output().size());
  }
  EXPECT_EQ(fed, 0U);
  EXPECT_TRUE(inside_.received.empty());
}

TEST_F(TlsSessionTest, UnreadOutputIsBoundedAndTimesOut) {
  exchange(*dialler_.dial());
  inside_.replies = pattern(1 << 20);
  static_cast<void>(session_->advance());
  std::array<Bytes, 1> buffers;
  ASSERT_EQ(session_->output(buffers), 1U);
  EXPECT_LT(buffers[0].size(), 2 * TlsEngine::kOutputMax);
  EXPECT_GT(inside_.replies.size(), std::size_t{900'000});
  EXPECT_FALSE(session_->on_tick(MonotonicTime(100 * kSecond)));
  EXPECT_FALSE(session_->on_tick(MonotonicTime(159 * kSecond)));
  session_->sent(1);
  EXPECT_FALSE(session_->on_tick(MonotonicTime(160 * kSecond)));
  EXPECT_FALSE(session_->on_tick(MonotonicTime(161 * kSecond)));
  EXPECT_TRUE(session_->on_tick(MonotonicTime(221 * kSecond)));
}

TEST_F(TlsSessionTest, IdleConnectionReleasesBuffers) {
  const auto client = dialler_.dial();
  exchange(*client);
  EXPECT_TRUE(session_->holds_buffer());
  session_->release_idle();
  EXPECT_FALSE(session_->holds_buffer());
  say(*client, "still there");
  exchange(*client);
  EXPECT_EQ(inside_.received, bytes_of("still there"));
}

// A third-party TLS client, which sends a server name and presents no certificate.
class ForeignClient {
 public:
  ForeignClient(int newest_version, const std::string& name)
      : context_(SSL_CTX_new(TLS_client_method()), SSL_CTX_free) {
    SSL_CTX_set_min_proto_version(context_.get(), 0);
    SSL_CTX_set_max_proto_version(context_.get(), newest_version);
    // Debian allows TLS 1.1 only with this.
    SSL_CTX_set_cipher_list(context_.get(), "ALL:@SECLEVEL=0");
    ssl_.reset(SSL_new(context_.get()), SSL_free);
    SSL_set_connect_state(ssl_.get());
    SSL_set_bio(ssl_.get(), BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    if (!name.empty()) {
      SSL_ctrl(ssl_.get(), SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name,
               std::string(name).data());
    }
  }

  Buffer turn(Bytes received) {
    if (!received.empty()) {
      BIO_write(SSL_get_rbio(ssl_.get()), received.data(), static_cast<int>(received.size()));
    }
    done = SSL_do_handshake(ssl_.get()) == 1;
    const char* data = nullptr;
    const auto size = static_cast<std::size_t>(BIO_get_mem_data(SSL_get_wbio(ssl_.get()), &data));
    Buffer out = bytes_of({data, size});
    static_cast<void>(BIO_reset(SSL_get_wbio(ssl_.get())));
    return out;
  }
  [[nodiscard]] SSL* ssl() const { return ssl_.get(); }

  bool done = false;

 private:
  std::shared_ptr<SSL_CTX> context_;
  std::shared_ptr<SSL> ssl_;
};

TEST_F(TlsSessionTest, ThirdPartyClientsGetServerCertificate) {
  const auto visit = [this](int newest_version, const std::string& name) {
    open();
    ForeignClient foreign(newest_version, name);
    Buffer back;
    for (int round = 0; round < 5; ++round) {
      static_cast<void>(feed(foreign.turn(back)));
      back = take();
    }
    if (foreign.done) {
      EXPECT_EQ(public_key_of(*SSL_get0_peer_certificate(foreign.ssl())), "");
      EXPECT_TRUE(inside_.facts && inside_.facts->encrypted && !inside_.facts->has_token);
    }
    return foreign.done;
  };
  EXPECT_FALSE(visit(TLS1_3_VERSION, "node-1"));
  const auto certificate = keys_of('a')->sign_certificate({"node-1"}, 1'800'000'000'000);
  ASSERT_TRUE(certificate);
  ASSERT_TRUE(server_.set_certificate(*certificate));
  EXPECT_TRUE(visit(TLS1_3_VERSION, "node-1"));
  EXPECT_TRUE(visit(TLS1_3_VERSION, ""));
  EXPECT_TRUE(visit(TLS1_2_VERSION, "node-1"));
  EXPECT_FALSE(visit(TLS1_1_VERSION, "node-1"));
  // Nodes use TLS 1.3 only.
  EXPECT_FALSE(visit(TLS1_2_VERSION, "lignum"));
  // Lignum's own clients still get the cluster key.
  open();
  const auto client = dialler_.dial();
  exchange(*client);
  EXPECT_FALSE(client->error());
  EXPECT_TRUE(inside_.facts);
}

TEST_F(TlsSessionTest, RejectsInvalidCertificate) {
  const auto one = keys_of('a')->sign_certificate({"one"}, 1'800'000'000'000);
  const auto two = keys_of('a')->sign_certificate({"two"}, 1'800'000'000'000);
  ASSERT_TRUE(one && two);
  EXPECT_TRUE(server_.set_certificate(*one));
  for (const ClusterKeys::Certificate& wrong :
       {ClusterKeys::Certificate{.chain = "rubbish", .key = one->key},
        ClusterKeys::Certificate{.chain = one->chain, .key = "rubbish"},
        ClusterKeys::Certificate{.chain = one->chain, .key = two->key}}) {
    const auto set = server_.set_certificate(wrong);
    ASSERT_FALSE(set);
    EXPECT_EQ(set.error().code(), Errc::kInvalidArgument);
  }
}

}  // namespace
}  // namespace lignum::net::tls_session_test
