#pragma once

// The sending end of a peer connection, independent of the socket, and its message queue.
//
// A peer connection carries Raft messages from this node to one other node. It begins with a hello,
// the message that identifies the sender. PeerLink (peer_link.h) dials it and runs it on a reactor.

#include <array>
#include <cstddef>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/wire/message_framing.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::server {

// The encoded messages that wait to be sent to one node.
//
// Votes, heartbeats and replies overtake entries and chunks of snapshots. Otherwise a follower that
// is catching up would miss heartbeats and start an election. Owned by a PeerLink; called on its
// reactor.

class PeerQueue {
 public:
  // Limit for the bytes of waiting entries and snapshot chunks.
  static constexpr std::size_t kBulkBytesMax = std::size_t{64} << 20;
  // Limit for the bytes of all other waiting messages.
  static constexpr std::size_t kUrgentBytesMax = std::size_t{16} << 20;

  // Returns false if the queue is full: the message is dropped, and earlier ones still arrive in
  // order. (If the oldest were dropped instead, all later appends would be useless.)
  [[nodiscard]] bool push(const net::PeerMessage& message);

  // Fills `buffers` with the next bytes to write, and returns the number of buffers used.
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const;
  // Removes the first `bytes` of the output, which the socket has accepted.
  void sent(std::size_t bytes);

  // True if no message is queued or partially sent.
  [[nodiscard]] bool empty() const { return leaving_.empty(); }

 private:
  struct MessageQueue {
    std::deque<std::vector<Payload>> messages;
    std::size_t bytes = 0;
  };
  // Moves the next messages to leaving_ if it has space.
  void refill();

  MessageQueue urgent_;
  MessageQueue bulk_;
  // The unsent buffers of the messages that go out next. Nothing overtakes them.
  std::deque<Payload> leaving_;
  std::size_t leaving_bytes_ = 0;
  // Bytes of the first buffer that have been sent.
  std::size_t sent_ = 0;
};

// The sending end of a connection between nodes: sends the hello, waits for the reply, then sends
// the messages in the queue. Owned by its connection; the PeerLink keeps the queue.
class OutboundSession final : public net::Session {
 public:
  static constexpr Duration kHelloDeadline = 5 * kSecond;

  // Report whether the other node has accepted the hello. One of the two is called, once.
  struct Callbacks {
    CopyableFunction<void(const wire::HelloReply&)> welcome;
    CopyableFunction<void(const Error&)> refused;
  };

  // `queue` must be valid until close().
  OutboundSession(const wire::Request& hello, PeerQueue& queue, Callbacks callbacks);

  [[nodiscard]] bool wants_read() const override { return !broken_; }
  [[nodiscard]] std::span<std::byte> prepare() override { return reader_.prepare(); }
  void commit(std::size_t bytes) override { reader_.commit(bytes); }
  [[nodiscard]] bool holds_buffer() const override { return reader_.holds_buffer(); }
  void release_idle() override;
  [[nodiscard]] bool advance() override;
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const override;
  void sent(std::size_t bytes) override;
  [[nodiscard]] bool on_tick(MonotonicTime now) override;
  void drain() override {}
  [[nodiscard]] bool finished() const override { return broken_; }
  [[nodiscard]] bool broken() const override { return broken_; }
  void close() override { queue_ = nullptr; }

 private:
  void refuse(const Error& why);

  PeerQueue* queue_;
  Callbacks callbacks_;
  std::vector<std::byte> hello_;
  // Bytes of the hello that were sent.
  std::size_t sent_ = 0;
  net::MessageReader reader_;
  bool welcome_ = false;
  bool broken_ = false;
  std::optional<MonotonicTime> opened_;
};

}  // namespace lignum::server
