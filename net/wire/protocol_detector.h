#pragma once

// Protocol detection, which lets clients, nodes and Kafka clients share one port. A session
// (net/wire/session.h) is the protocol state of one connection, without the socket.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "net/wire/session.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

// The initial session of a connection. Reads the first bytes, creates the session for the protocol
// that they indicate, and then delegates to that session.
class ProtocolDetector final : public Session {
 public:
  // Creates the session for a connection that begins with these bytes, at least one. Returns null
  // if more are needed to decide; with kFirstReadBytes it must decide. Not called again after that.
  using Decide = MoveOnlyFunction<std::unique_ptr<Session>(Bytes first)>;

  // A hello, the first message of the native protocol, is below 200 bytes, and requests may follow
  // it in the same read.
  static constexpr std::size_t kFirstReadBytes = 1024;

  explicit ProtocolDetector(Decide decide) : decide_(std::move(decide)) {}

  enum class PeerKind : std::uint8_t { kUnknown, kClient, kNode, kKafka };
  // Classifies a connection by its first bytes; returns kUnknown if more are needed. Anything that
  // is neither a node's hello nor a Kafka request is treated as a client, whose session reports the
  // error.
  [[nodiscard]] static PeerKind detect_peer(Bytes first);

  [[nodiscard]] bool wants_read() const override { return !inner_ || inner_->wants_read(); }
  [[nodiscard]] std::span<std::byte> prepare() override;
  void commit(std::size_t bytes) override;
  [[nodiscard]] bool holds_buffer() const override { return inner_ && inner_->holds_buffer(); }
  void release_idle() override;
  [[nodiscard]] bool advance() override { return inner_ && inner_->advance(); }
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const override {
    return inner_ ? inner_->output(buffers) : 0;
  }
  void sent(std::size_t bytes) override { inner_->sent(bytes); }
  [[nodiscard]] bool on_tick(MonotonicTime now) override;
  void drain() override;
  void on_peer_closed() override {
    if (inner_) inner_->on_peer_closed();
  }
  [[nodiscard]] bool finished() const override;
  [[nodiscard]] bool is_trusted() const override { return inner_ && inner_->is_trusted(); }
  [[nodiscard]] std::size_t buffer_bytes() const override {
    return inner_ ? inner_->buffer_bytes() : first_.size();
  }
  [[nodiscard]] bool charge_buffers(std::size_t bytes) override {
    return !inner_ || inner_->charge_buffers(bytes);
  }
  [[nodiscard]] std::string_view account() const override {
    return inner_ ? inner_->account() : std::string_view();
  }
  [[nodiscard]] bool broken() const override { return inner_ ? inner_->broken() : late_; }
  void close() override;

 private:
  static constexpr Duration kHelloDeadline = 5 * kSecond;

  // Passes the bytes that were already read to the inner session.
  void forward_first_bytes(Bytes first);

  Decide decide_;
  std::unique_ptr<Session> inner_;
  std::vector<std::byte> first_;
  std::size_t filled_ = 0;
  std::optional<MonotonicTime> opened_;
  bool draining_ = false;
  bool late_ = false;
};

}  // namespace lignum::net
