#pragma once

// Framing, ordering and flow control for the requests of one Kafka connection.
//
// The session owns no socket: its connection feeds it bytes and sends its output through the
// net::Session interface. A grant is a reservation in the node's memory pool, and an account is the
// user or client IP address that the reservation is charged to.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <span>
#include <string_view>
#include <vector>

#include "net/wire/buffers.h"
#include "net/wire/client_credentials.h"
#include "net/wire/resource_budget.h"
#include "net/wire/rpc_session.h"
#include "net/wire/session.h"
#include "net/wire/session_resources.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/kafka/broker.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/request_context.h"

namespace lignum::server::kafka {

// The server side of a Kafka connection (docs/reference/kafka.md). See net::Session.
//
// Replies are sent in request order. As in Kafka, a request starts once all earlier ones have been
// answered. Only Produce requests overlap, so that their batches share disk flushes. A decoded
// request is *waiting* until its predecessors and the rate quotas of its user allow it to start,
// and then *running* as an Exchange.
//
//     bytes ─► ReadBuffer ─► waiting ─ quotas ─► running (request_context.h) ─► SendQueue ─► bytes
//
// Each request holds a memory grant of the client's account. The session stops reading while it
// waits for a grant or has reached one of the limits below. It closes the connection if it
// cannot reply, because a request is malformed, too large or an unsupported version of Produce, and
// then logs the reason. A node that is cut off also closes it after a reply.
class KafkaSession final : public net::Session {
 public:
  // The largest Produce request, as in Kafka; franz-go sends requests up to this size.
  static constexpr std::size_t kProduceBytesMax = std::size_t{100} << 20;
  // The largest request of any other type.
  static constexpr std::size_t kRequestBytesMax = std::size_t{8} << 20;
  // Limits for the number and the total size of the open (waiting or running) requests.
  static constexpr std::size_t kOpenMax = 64;
  static constexpr std::size_t kOpenBytesMax = std::size_t{32} << 20;
  // No further request starts while this many bytes of replies have not been sent.
  static constexpr std::size_t kOutputBytesMax = std::size_t{64} << 10;

  // `broker` must stay alive while methods are called, but may be destroyed before the session.
  // `shared` has the limits and memory pools of all connections. `wake` must make the connection
  // call advance() soon, and may be called from any thread. The overridden methods are documented
  // in net/wire/session.h.
  KafkaSession(Broker& broker, std::shared_ptr<net::RpcSession::Shared> shared,
               const net::ConnectionInfo& info, MoveOnlyFunction<void()> wake);
  ~KafkaSession() override;

  [[nodiscard]] bool wants_read() const override;
  [[nodiscard]] std::span<std::byte> prepare() override { return input_.prepare(); }
  void commit(std::size_t bytes) override { input_.commit(bytes); }
  [[nodiscard]] bool holds_buffer() const override { return input_.holds_buffer(); }
  void release_idle() override;
  [[nodiscard]] bool advance() override;
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const override {
    return output_.output(buffers);
  }
  void sent(std::size_t bytes) override;
  [[nodiscard]] bool on_tick(MonotonicTime now) override;
  void drain() override;
  [[nodiscard]] bool finished() const override;
  [[nodiscard]] bool is_trusted() const override { return account_.is(net::Identity::Kind::kUser); }
  [[nodiscard]] std::size_t buffer_bytes() const override;
  [[nodiscard]] bool charge_buffers(std::size_t bytes) override {
    return account_.charge_buffers(bytes);
  }
  [[nodiscard]] std::string_view account() const override {
    return account_.identity().reactor_account();
  }
  [[nodiscard]] bool broken() const override { return broken_; }
  void close() override;

 private:
  struct Waiting {
    RequestHeader header;
    Payload body;
    net::Grant memory{};
  };
  struct Running {
    std::shared_ptr<Exchange> exchange;
    std::size_t bytes = 0;
    bool produces = false;
  };

  // Moves the next request from the input to the waiting queue. Returns false if there is none.
  [[nodiscard]] bool receive();
  // Closes the connection and returns false if the request that begins with `start` is too large.
  [[nodiscard]] bool admit_size(Bytes start, std::int32_t size);
  // Acquires memory for the request of `bytes` that begins with `start`. Returns false while
  // waiting, or after closing the connection.
  [[nodiscard]] bool reserve(Bytes start, std::size_t bytes);
  [[nodiscard]] bool is_below_limits() const;
  // Updates the client's identity. Closes the connection if the user has too many connections.
  void update_identity();
  // Starts the first request that waits. Returns false if there is none, or if it has to wait
  // longer.
  [[nodiscard]] bool start_next();
  [[nodiscard]] bool is_within_rate(const Waiting& next);
  void start(Waiting request);
  void refuse_unknown(const RequestHeader& header);
  void send_replies();
  void abort_session(std::string_view why);

  const std::shared_ptr<ConnectionState> link_;
  net::SessionResources account_;
  // Returns true when advance() has used up its time slice on the event loop. May be null.
  const CopyableFunction<bool()> turn_is_over_;
  net::ReadBuffer input_;
  std::deque<Waiting> waiting_;
  // Oldest first.
  std::deque<Running> running_;
  // The total size of the waiting and running requests.
  std::size_t open_bytes_ = 0;
  net::SendQueue output_;
  // True while the user is above its quota. Rechecked on the next tick.
  bool throttled_ = false;
  bool broken_ = false;
  // True while the connection is counted as unauthenticated.
  bool unauthenticated_ = true;
  // The number of requests received so far.
  std::uint64_t received_ = 0;
  net::RevocationTimer revocation_;
  // These two detect a client that has stalled while sending a request or reading replies.
  net::Progress reading_;
  net::Progress writing_;
};

}  // namespace lignum::server::kafka
