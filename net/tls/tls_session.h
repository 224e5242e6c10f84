#pragma once

// A TLS wrapper for any Session, and the client-side TLS configuration. A session
// (net/wire/session.h) is the protocol state of one connection, without the socket.

#include <openssl/types.h>

#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string_view>

#include "net/tls/cluster_keys.h"
#include "net/tls/tls_engine.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

// Encrypts a connection; the inner session reads and writes plaintext. The inner session is created
// after the handshake, because only then is the peer's identity known.
//
// If the peer sends close_notify, the inner session is drained: requests that were already received
// still get their replies.
class TlsSession final : public Session {
 public:
  // Creates the inner session. `has_token` is true if the peer has proved in the handshake that it
  // has the cluster token (the shared secret that grants full access).
  using MakeSession = MoveOnlyFunction<std::unique_ptr<Session>(bool has_token)>;

  // `on_error`, which may be empty, is called at most once, when the handshake has failed.
  TlsSession(std::unique_ptr<TlsEngine> engine, MakeSession make,
             MoveOnlyFunction<void(const Error&)> on_error = {});

  [[nodiscard]] bool wants_read() const override;
  [[nodiscard]] std::span<std::byte> prepare() override { return engine_->prepare(); }
  void commit(std::size_t bytes) override { engine_->commit(bytes); }
  [[nodiscard]] bool holds_buffer() const override;
  void release_idle() override;
  [[nodiscard]] bool advance() override;
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const override;
  void sent(std::size_t bytes) override;
  [[nodiscard]] bool on_tick(MonotonicTime now) override;
  void drain() override;
  void on_peer_closed() override {
    if (inner_) inner_->on_peer_closed();
  }
  [[nodiscard]] bool finished() const override;
  [[nodiscard]] bool is_trusted() const override { return inner_ && inner_->is_trusted(); }
  [[nodiscard]] std::size_t buffer_bytes() const override {
    return engine_->buffer_bytes() + (inner_ ? inner_->buffer_bytes() : 0);
  }
  [[nodiscard]] std::string_view account() const override {
    return inner_ ? inner_->account() : std::string_view();
  }
  [[nodiscard]] bool charge_buffers(std::size_t bytes) override {
    return !inner_ || inner_->charge_buffers(bytes);
  }
  [[nodiscard]] bool broken() const override;
  void close() override;

 private:
  static constexpr Duration kHandshakeDeadline = 5 * kSecond;
  // Time within which the peer must read some output. The inner session cannot see this stall.
  static constexpr Duration kStallDeadline = 60 * kSecond;
  // Number of the inner session's output buffers that are encrypted together.
  static constexpr std::size_t kGatherMax = 64;

  // False while the handshake is not complete.
  [[nodiscard]] bool handshake();
  // Passes decrypted input to the inner session while it accepts more.
  void decrypt();
  void encrypt();

  const std::unique_ptr<TlsEngine> engine_;
  MakeSession make_;
  MoveOnlyFunction<void(const Error&)> on_error_;
  std::unique_ptr<Session> inner_;
  std::optional<MonotonicTime> opened_;
  // The time since which output has been pending.
  std::optional<MonotonicTime> waiting_;
  bool made_progress_ = false;
  // The inner session has more to do at once.
  bool more_ = false;
  bool draining_ = false;
  // The last byte has been encrypted.
  bool over_ = false;
  bool late_ = false;
};

// Client-side TLS configuration: the keys expected from a node, and the key presented to it.
// Immutable and thread-safe.
//
// Only the handshake is sent to a node that does not have an expected key.
class TlsClient {
 public:
  // Accepts nodes with one of these public keys, and presents no client certificate.
  explicit TlsClient(PeerKeys node_keys);
  // Accepts nodes of this cluster, and proves to them that this side has the cluster's token.
  explicit TlsClient(const ClusterKeys& keys);

  // Returns the engine of a new connection. `output_max` limits its unsent encrypted bytes.
  [[nodiscard]] std::unique_ptr<TlsEngine> dial(
      std::size_t output_max = TlsEngine::kOutputMax) const;

  // Returns a factory for outgoing connections; it calls `inner` after the handshake. `on_error`
  // is called if the handshake fails, and says why. This object may be destroyed before the
  // sessions.
  [[nodiscard]] SessionFactory sessions(SessionFactory inner,
                                        CopyableFunction<void(const Error&)> on_error) const;

 private:
  const std::shared_ptr<SSL_CTX> context_;
  const PeerKeys node_keys_;
};

}  // namespace lignum::net
