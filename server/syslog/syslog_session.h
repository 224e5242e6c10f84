#pragma once

// One TCP or TLS connection of a syslog sender.

#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "net/wire/resource_budget.h"
#include "net/wire/session.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/settings/options.h"
#include "server/syslog/connection_table.h"
#include "server/syslog/framer.h"
#include "server/syslog/message_decoder.h"
#include "server/syslog/receiver_context.h"

namespace lignum::server::syslog {

// Decodes messages into the queue, and stops reading while the sender's share of it is in use.
// Syslog has no replies, so the session sends nothing. See net::Session for the methods.
class SyslogSession final : public net::Session {
 public:
  // `context` must outlive the call of close().
  SyslogSession(const ReceiverContext& context, const net::ConnectionInfo& info,
                MoveOnlyFunction<void()> wake);
  ~SyslogSession() override { close(); }
  SyslogSession(const SyslogSession&) = delete;
  SyslogSession& operator=(const SyslogSession&) = delete;

  // True if the sender is not allowed, or there are too many connections. The session then reads
  // nothing, and ends at its first tick.
  [[nodiscard]] bool is_refused() const { return refused_; }
  [[nodiscard]] const HostPort& sender() const { return sender_; }

  [[nodiscard]] bool wants_read() const override { return !refused_ && !reservation_; }
  [[nodiscard]] std::span<std::byte> prepare() override;
  void commit(std::size_t bytes) override;
  [[nodiscard]] bool holds_buffer() const override { return !input_.empty(); }
  void release_idle() override;
  [[nodiscard]] bool advance() override;
  [[nodiscard]] std::size_t output(std::span<Bytes> /*buffers*/) const override { return 0; }
  void sent(std::size_t /*bytes*/) override {}
  [[nodiscard]] bool on_tick(MonotonicTime now) override;
  // The session goes on reading until the sender pauses, because unread messages would be lost.
  // An earlier pause does not count: a message may be on its way.
  void drain() override {
    draining_ = received_ = true;
    quiet_ = false;
  }
  [[nodiscard]] bool finished() const override { return draining_ && quiet_ && !reservation_; }
  [[nodiscard]] std::size_t buffer_bytes() const override;
  [[nodiscard]] bool charge_buffers(std::size_t bytes) override;
  [[nodiscard]] bool broken() const override { return false; }
  // Queues everything that was received, including an incomplete message.
  void close() override;

 private:
  static constexpr std::size_t kReadBytes = std::size_t{16} << 10;
  // Decoding pauses when a chunk has this size, because short messages expand a hundredfold.
  static constexpr std::size_t kChunkBytes = std::size_t{64} << 10;
  // Some devices send no delimiter after a message. It is complete after this much silence.
  static constexpr Duration kDelimiterWait = 5 * kSecond;

  // The queue may call back on another thread, after the session has ended.
  class Waker;

  // Decodes frames into chunk_. Returns false if there are none.
  [[nodiscard]] bool fill_chunk();

  const ReceiverContext& context_;
  const HostPort sender_;
  const net::Account account_;
  const std::shared_ptr<Waker> waker_;
  // Null if the session is refused or closed.
  std::unique_ptr<ConnectionTable::Lease> lease_;
  bool refused_ = false;
  // The socket may be reading into this buffer at any time, so the framer has its own.
  std::vector<std::byte> input_;
  Framer framer_;
  MessageDecoder decoder_;
  Chunk chunk_;
  // Set while chunk_ waits for space in the queue.
  std::optional<net::Grant> reservation_;
  // Input arrived since the last tick, or during the interval before it.
  bool received_ = true;
  bool quiet_ = false;
  MonotonicTime quiet_since_;
  // The incomplete message is to be treated as complete.
  bool flushes_ = false;
  bool draining_ = false;
  bool closed_ = false;
};

}  // namespace lignum::server::syslog
