// Fuzzes the first bytes of an unauthenticated connection: plaintext or TLS, in chunks of any size.
// Half of the inputs mutate the handshake of a real client.

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/tls/cluster_keys.h"
#include "net/tls/tls_engine.h"
#include "net/tls/tls_server.h"
#include "net/tls/tls_session.h"
#include "net/wire/rpc_session.h"
#include "net/wire/server_session.h"
#include "net/wire/session.h"
#include "raft/base/check.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::first_bytes_fuzz {

namespace {

// Rejects all credentials.
class Guard final : public net::RequestHandler {
 public:
  void greet(const net::RequestContext& /*context*/, net::Reply reply) override {
    wire::Response response;
    response.mutable_failure()->set_code(30);
    reply(std::move(response), {});
  }
  void handle(const net::RequestContext& /*context*/, wire::Request /*request*/,
              Payload /*payload*/, net::Reply /*reply*/) override {
    CHECK(false);
  }
};

struct Node {
  std::shared_ptr<const net::ClusterKeys> keys = *net::ClusterKeys::derive(std::string(64, 'a'));
  net::TlsServer server{keys};
  net::TlsClient client{*keys};
  Guard guard;
  net::RpcSession::Shared shared{net::ServerSession::Options(), guard};
  net::SessionFactory sessions =
      server.sessions([this](const net::ConnectionInfo& facts, MoveOnlyFunction<void()> wake) {
        return std::make_unique<net::RpcSession>(shared, facts, std::move(wake));
      });
};

class Visit {
 public:
  explicit Visit(Node& node) : session_(node.sessions({.peer = "fuzz"}, [] {})) {}
  ~Visit() { session_->close(); }
  Visit(const Visit&) = delete;
  Visit& operator=(const Visit&) = delete;

  void send(Bytes bytes, std::size_t cut) {
    while (!bytes.empty() && session_->wants_read() && !session_->finished()) {
      const std::span<std::byte> space = session_->prepare();
      CHECK(!space.empty());
      const std::size_t count = std::min({space.size(), bytes.size(), cut});
      std::ranges::copy(bytes.first(count), space.begin());
      session_->commit(count);
      bytes = bytes.subspan(count);
      for (int turn = 0; session_->advance(); ++turn) CHECK(turn < 1000);
    }
  }

  // Passes the node's response to the client, as far as the client accepts it.
  void receive(net::TlsEngine& client) {
    std::array<Bytes, 4> buffers;
    while (session_->output(buffers) > 0 && client.wants_input()) {
      const std::span<std::byte> space = client.prepare();
      const std::size_t count = std::min(space.size(), buffers.front().size());
      // Before authentication, the node sends only certificates and errors, which are short.
      CHECK(buffers.front().size() < 4096);
      std::ranges::copy(buffers.front().first(count), space.begin());
      session_->sent(count);
      client.commit(count);
    }
  }

 private:
  std::unique_ptr<net::Session> session_;
};

}  // namespace

FUZZ_TARGET(first_bytes, bytes) {
  static Node node;
  Input input(bytes);
  const std::size_t cut = std::size_t{1} + input.take<std::uint8_t>();
  const bool as_client = input.take<std::uint8_t>() % 2 == 1;
  Visit visit(node);
  if (!as_client) return visit.send(input.rest(), cut);
  const auto client = node.client.dial();
  for (int round = 0; round < 4; ++round) {
    static_cast<void>(client->handshake());
    std::vector<std::byte> out(client->output().begin(), client->output().end());
    client->sent(out.size());
    // The input consists of pairs of a position and the mutation to apply there.
    for (int change = input.take<std::uint8_t>() % 4; change > 0 && !out.empty(); --change) {
      out[input.take<std::uint16_t>() % out.size()] ^= std::byte{input.take<std::uint8_t>()};
    }
    visit.send(out, cut);
    visit.receive(*client);
  }
}

}  // namespace lignum::fuzz::first_bytes_fuzz
