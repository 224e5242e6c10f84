#include "net/tls/tls_session.h"

#include <openssl/ssl.h>

#include <array>
#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <utility>

#include "net/tls/cluster_keys.h"
#include "net/tls/tls_engine.h"
#include "net/wire/session.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

namespace {

// The unsent encrypted bytes of a connection to another node. A producer's full batch of 256 KiB
// fits with its headers, so it is replicated with one system call instead of four or five.
constexpr std::size_t kLinkOutputMax = std::size_t{320} << 10;

}  // namespace

TlsSession::TlsSession(std::unique_ptr<TlsEngine> engine, MakeSession make,
                       MoveOnlyFunction<void(const Error&)> on_error)
    : engine_(std::move(engine)), make_(std::move(make)), on_error_(std::move(on_error)) {}

bool TlsSession::wants_read() const {
  if (over_ || engine_->error() || !engine_->wants_input()) return false;
  // After the end of the peer's stream, reading only shows when the connection is closed.
  return !inner_ || engine_->ended() || inner_->wants_read();
}

bool TlsSession::holds_buffer() const {
  return engine_->holds_buffer() || (inner_ && inner_->holds_buffer());
}

void TlsSession::release_idle() {
  engine_->release_idle();
  if (inner_) inner_->release_idle();
}

bool TlsSession::advance() {
  if (over_ || !handshake()) return false;
  decrypt();
  more_ = inner_->advance() || (engine_->readable() && inner_->wants_read());
  encrypt();
  return more_ && !over_;
}

bool TlsSession::handshake() {
  if (inner_) return true;
  if (!engine_->handshake()) {
    if (const auto& error = engine_->error(); error && on_error_) {
      std::exchange(on_error_, nullptr)(*error);
    }
    return false;
  }
  inner_ = std::exchange(make_, nullptr)(engine_->peer_has_key());
  // Its deadline for the login includes the handshake.
  if (opened_) static_cast<void>(inner_->on_tick(*opened_));
  if (draining_) inner_->drain();
  return true;
}

void TlsSession::decrypt() {
  // Only as much as the inner session can accept; advance() is called again for the rest.
  if (engine_->readable() && inner_->wants_read()) {
    const std::size_t bytes = engine_->read(inner_->prepare());
    if (bytes > 0) inner_->commit(bytes);
  }
  if (engine_->ended() && !std::exchange(draining_, true)) inner_->drain();
}

void TlsSession::encrypt() {
  std::array<Bytes, kGatherMax> buffers;
  while (!over_ && engine_->wants_output()) {
    if (const std::size_t count = inner_->output(buffers); count > 0) {
      inner_->sent(engine_->write(std::span(buffers).first(count)));
    } else if (!more_ && inner_->finished()) {
      engine_->close();
      over_ = true;
    } else {
      return;
    }
  }
}

std::size_t TlsSession::output(std::span<Bytes> buffers) const {
  if (buffers.empty() || engine_->output().empty()) return 0;
  buffers.front() = engine_->output();
  return 1;
}

void TlsSession::sent(std::size_t bytes) {
  made_progress_ = made_progress_ || bytes > 0;
  engine_->sent(bytes);
  if (inner_ && engine_->output().empty()) encrypt();
}

bool TlsSession::on_tick(MonotonicTime now) {
  if (!opened_) opened_ = now;
  if (engine_->output().empty() || std::exchange(made_progress_, false)) {
    waiting_.reset();
  } else if (!waiting_) {
    waiting_ = now;
  }
  late_ = (!inner_ && now - *opened_ >= kHandshakeDeadline) ||
          (waiting_ && now - *waiting_ >= kStallDeadline);
  return late_ || (inner_ && inner_->on_tick(now));
}

void TlsSession::drain() {
  draining_ = true;
  if (inner_) inner_->drain();
}

bool TlsSession::finished() const {
  if (!engine_->output().empty()) return false;
  return over_ || engine_->error() || (!inner_ && draining_);
}

bool TlsSession::broken() const {
  return late_ || engine_->error() || (inner_ && inner_->broken());
}

void TlsSession::close() {
  make_ = nullptr;
  on_error_ = nullptr;
  if (inner_) inner_->close();
}

TlsClient::TlsClient(PeerKeys node_keys)
    : context_(make_node_context()), node_keys_(std::move(node_keys)) {}

TlsClient::TlsClient(const ClusterKeys& keys) : TlsClient(PeerKeys{keys.public_key()}) {
  CHECK(SSL_CTX_use_certificate(context_.get(), &keys.node_certificate()) == 1);
  CHECK(SSL_CTX_use_PrivateKey(context_.get(), &keys.node_key()) == 1);
}

std::unique_ptr<TlsEngine> TlsClient::dial(std::size_t output_max) const {
  return std::make_unique<TlsEngine>(context_, TlsEngine::Role::kClient, node_keys_, output_max);
}

SessionFactory TlsClient::sessions(SessionFactory inner,
                                   CopyableFunction<void(const Error&)> on_error) const {
  return [engine_of = *this, make = std::move(inner), report = std::move(on_error)](
             const ConnectionInfo& about, MoveOnlyFunction<void()> to_wake) {
    // The client sends the first message.
    to_wake();
    return std::make_unique<TlsSession>(
        engine_of.dial(kLinkOutputMax),
        [make, info = about, wake = std::move(to_wake)](bool has_token) mutable {
          info.encrypted = true;
          info.has_token = has_token;
          return make(info, std::move(wake));
        },
        report);
  };
}

}  // namespace lignum::net
