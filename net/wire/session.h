#pragma once

// The interface for the protocol state of one connection, without the socket. Each protocol
// implements it. A session consumes received bytes and the time, and produces bytes to send. A
// session reads no clock and never blocks, so the simulator runs the same sessions as a node.
//
// A SessionFactory creates a session for each connection. The connection owns the session and calls
// it only on its reactor, in a loop: read if wants_read(), commit(), advance(), write output(). A
// session that reaches a limit stops reading, and TCP applies backpressure to the peer.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

// Counters of a listener since its start.
struct ConnectionCounters {
  std::atomic<std::uint64_t> connections_open{0};
  std::atomic<std::uint64_t> connections_accepted{0};
  std::atomic<std::uint64_t> connections_refused{0};  // over a limit
  std::atomic<std::uint64_t> connections_broken{0};   // violated the protocol
  std::atomic<std::uint64_t> connections_stalled{0};  // missed a deadline
  std::atomic<std::uint64_t> bytes_received{0};
  std::atomic<std::uint64_t> bytes_sent{0};
};

class Session {
 public:
  Session() = default;
  virtual ~Session() = default;
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  // False while the session accepts no input, so that the connection must not read.
  [[nodiscard]] virtual bool wants_read() const = 0;
  // Returns space for at least one byte. commit() says that its first `bytes` were filled.
  [[nodiscard]] virtual std::span<std::byte> prepare() = 0;
  virtual void commit(std::size_t bytes) = 0;
  // True while the session has a buffer for reading. release_idle() frees it if it is empty.
  [[nodiscard]] virtual bool holds_buffer() const = 0;
  virtual void release_idle() = 0;

  // Handles received bytes and replies from other threads. Called after commit(), after drain(),
  // and after the session has called `wake` (see SessionFactory). True if it stopped early to let
  // other connections have their turn: call it again.
  [[nodiscard]] virtual bool advance() = 0;

  // Fills `buffers` from the front with the bytes to send next and returns how many it filled. The
  // views are valid until the next call of advance() or sent().
  [[nodiscard]] virtual std::size_t output(std::span<Bytes> buffers) const = 0;
  // The first `bytes` of the output were sent.
  virtual void sent(std::size_t bytes) = 0;

  // True if the peer missed a deadline: close the connection. Called when the connection opens and
  // then regularly; a deadline is noticed at the first call after it.
  [[nodiscard]] virtual bool on_tick(MonotonicTime now) = 0;
  // The node is stopping: finish outstanding work, accept nothing new.
  virtual void drain() = 0;
  // The peer has closed its end while wants_read() is false. The session should end the requests
  // that only wait, so that it can read the rest of the input. Called at each tick until it does.
  virtual void on_peer_closed() {}
  // True if nothing is left to do: close the connection when the output has been sent.
  [[nodiscard]] virtual bool finished() const = 0;
  // True if the peer has proved that it belongs to the cluster, or has logged in with a valid key.
  // It then no longer counts against the limits for unauthenticated connections
  // (login_slots.h), and may stay connected above the connection limit.
  [[nodiscard]] virtual bool is_trusted() const { return false; }
  // The memory of the connection that no request or reply is charged for.
  [[nodiscard]] virtual std::size_t buffer_bytes() const { return 0; }
  // Charges the client for `bytes`, which is buffer_bytes() of the outermost session (sessions can
  // be nested, as for TLS). False if the bytes exceed the client's share of the node's memory:
  // close the connection.
  [[nodiscard]] virtual bool charge_buffers(std::size_t /*bytes*/) { return true; }
  // The name of the account, normally the user, that is charged for the reactor time used by
  // advance(). Empty if there is no limit. The view is valid until the next call of a non-const
  // method.
  [[nodiscard]] virtual std::string_view account() const { return {}; }
  // True if the peer violated the protocol or missed a deadline.
  [[nodiscard]] virtual bool broken() const = 0;
  // Nothing will be sent any more. `wake` must not be called after this returns. Idempotent.
  virtual void close() = 0;
};

// Describes the connection of a session. Cheap to copy; may outlive the connection.
struct ConnectionInfo {
  // Sequence number of the connection within its listener.
  std::uint64_t connection = 0;
  // host:port
  std::string peer;
  // The address of this machine that the peer has connected to, without the port.
  std::string reached_at{};
  // The peer runs on this machine.
  bool local = false;
  bool encrypted = false;
  // The peer has proved that it has the cluster token, the shared secret that grants full access:
  // it is a node or a machine administrator.
  bool has_token = false;
  // Accepted above a connection limit: closed within two seconds unless Session::is_trusted().
  bool provisional = false;
  // Accepted on the external address of the listener. `local` is then false.
  bool external = false;
  std::size_t reactor = 0;
  // Becomes true when the connection closes: work for it may be dropped.
  std::shared_ptr<const std::atomic<bool>> closed;
  // For advance() only: true if the time slice is used up and it should yield. May be empty.
  CopyableFunction<bool()> turn_is_over{};
  // For advance() only: runs `task` in the time slice of `account` instead of the connection's. If
  // that slice is used up, the task runs later on the reactor, or never if the connection closes.
  // The tasks of one account keep their order. May be empty.
  using RunFor = CopyableFunction<void(const std::string& account, MoveOnlyFunction<void()> task)>;
  RunFor run_for{};
};

// `wake` makes the connection call advance() soon. It may be called from any thread.
using SessionFactory = CopyableFunction<std::unique_ptr<Session>(const ConnectionInfo& info,
                                                                 MoveOnlyFunction<void()> wake)>;

}  // namespace lignum::net
