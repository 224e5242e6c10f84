#pragma once

// The server-side state machine of the client protocol: handshake, limits and deadlines.
//
// It serves one client connection, without the socket: it consumes bytes and the time, and produces
// requests and bytes. The handshake is the client's first request, the hello, and its reply.
//
// Owned by an RpcSession, which has the socket, and called only on the connection's reactor. It
// never blocks, reads no clock and owns no socket, so tests and the simulator run the same class.
//
// Memory: until a login, messages are limited by kUnauthenticatedBytesMax, and the read buffer
// starts at MessageLimits::before_handshake(). Each request holds a grant: a reservation in the
// node's memory pool that is charged to the client's user (resource_budget.h). The session stops
// reading while it waits for that grant, or while it has too many outstanding requests or unsent
// bytes. TCP then slows the client down; nothing is dropped. A large reply that gets no memory is
// replaced by a kOverloaded error. A user is the account that a client logs in to, and each user
// may hold only a share of a pool.
//
// An internal connection, which a node opens to send requests on behalf of users, serves many
// users, so it does not wait for any of them: a request that exceeds its user's share of the
// internal pool is refused with kOverloaded.
//
// A client that violates the protocol gets a last Response with id 0 and the reason, and is
// disconnected. A client is also disconnected if its handshake or a message takes too long, or if
// it does not read its replies.
//
//     kHello --hello--> kGreeted --accept_client()--> kServing --drain()--> kDraining --> finished
//
// The states are kHello (waiting for the hello), kGreeted (waiting for the owner to accept or
// reject the client), kServing, and kDraining (completing the outstanding requests, those without a
// reply yet). reject_client(), or an error in any state, makes the session broken() and then
// finished().

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/buffers.h"
#include "net/wire/message_framing.h"
#include "net/wire/resource_budget.h"
#include "net/wire/session_resources.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

class ServerSession {
 public:
  // Replies up to this size need no grant, so they are never replaced by kOverloaded: such a reply
  // may report a write that has already happened. They count in buffer_bytes().
  static constexpr std::size_t kUngatedReplyBytesMax = std::size_t{16} << 10;

  struct Options {
    // The maximum sizes of a message's header and payload.
    MessageLimits limits;
    // The reply to a client's hello.
    wire::HelloReply hello;
    // The maximum number of outstanding requests.
    std::size_t outstanding_max = 4096;
    // The maximum total size of the outstanding requests, headers and payloads together.
    std::size_t outstanding_bytes_max = std::size_t{32} << 20;
    // Limit for the replies that are not sent yet. Above it, the session stops reading.
    std::size_t output_bytes_max = std::size_t{32} << 20;
    // Replies to requests that were already read may exceed `output_bytes_max`. Above this limit,
    // the connection is closed.
    std::size_t output_bytes_hard_max = std::size_t{256} << 20;
    // The memory pools that all sessions share.
    Budgets budgets = unlimited_budgets();
    // The maximum time from the first on_tick() to the end of the handshake.
    Duration handshake_deadline = 5 * kSecond;
    // The maximum time from the first byte of a message to its last one. Also the time in which a
    // client must read some of its replies, and the longest wait for memory.
    Duration stall_deadline = 60 * kSecond;
  };

  // A request from the client: its protobuf header, and the raw bytes that follow the header.
  struct Incoming {
    wire::Request request;
    Payload payload;
    // The memory reserved for the request. Keep it until the request has ended, and pass it to
    // reply().
    std::shared_ptr<Grant> memory;
  };

  // `options` are shared by all sessions and must outlive them. `wake` is called on any thread,
  // possibly after the session was destroyed, when an awaited grant has become available. The owner
  // must then call next_request().
  ServerSession(const Options& options, CopyableFunction<void()> wake);

  // Sets the client's identity, which is initially anonymous. Ends the connection if the user has
  // too many connections.
  void set_identity(Identity identity);
  [[nodiscard]] const Identity& identity() const { return account_.identity(); }
  // buffer_bytes() is the connection's memory that no grant of a request or reply covers.
  // charge_buffers() charges such memory to the client, and returns false if it exceeds the
  // client's share.
  [[nodiscard]] std::size_t buffer_bytes() const;
  [[nodiscard]] bool charge_buffers(std::size_t bytes) { return account_.charge_buffers(bytes); }

  // To read, receive from the socket into the space that prepare() returns, pass the number of
  // bytes to commit(), then call next_request() until it returns nullopt. The first request is the
  // client's hello. No further request is returned until accept_client() or reject_client() is
  // called.
  [[nodiscard]] std::span<std::byte> prepare() { return reader_.prepare(); }
  void commit(std::size_t n) { reader_.commit(n); }
  [[nodiscard]] std::optional<Incoming> next_request();
  // True if the owner should read from the socket. False at a limit, and after an error. When it
  // becomes true again, call next_request() even if nothing was read: a complete request may be
  // waiting.
  [[nodiscard]] bool wants_read() const;
  // Frees empty buffers.
  void release_idle();
  // True if a read buffer is allocated.
  [[nodiscard]] bool holds_buffer() const { return reader_.holds_buffer(); }

  // The owner answers the hello with one of these. accept_client() completes the handshake, and
  // reject_client() ends the connection with the error `why`.
  void accept_client();
  void reject_client(Error why);
  // Sends the reply to the request `id`, which must be outstanding (CHECKed). Sets the id of the
  // response. A response whose header is over the limit is replaced by kTooLarge. `memory` is the
  // request's grant, which now covers the reply.
  void reply(std::uint64_t id, wire::Response response, std::vector<Payload> payload,
             std::shared_ptr<Grant> memory);

  // Fills `buffers` from the front with the bytes to send next and returns how many it filled. The
  // views are valid until the next call of reply(), next_request() or sent().
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const {
    return output_.output(buffers);
  }
  // Reports that the first `bytes` of the output were sent.
  void sent(std::size_t bytes);
  [[nodiscard]] std::size_t output_bytes() const { return output_.bytes(); }

  // Checks the deadlines. Returns true if the client has missed one; the owner must then close the
  // socket, and broken() names the deadline. Call it when the connection opens and then regularly;
  // a deadline is noticed at the first call after it.
  [[nodiscard]] bool on_tick(MonotonicTime now);

  // Begins a graceful shutdown. Requests that are read from now on fail with kShuttingDown.
  // Outstanding requests still get their replies. Idempotent.
  void drain() { draining_ = true; }
  // True if nothing is left to do: the socket may be closed.
  [[nodiscard]] bool finished() const;
  [[nodiscard]] bool handshaken() const { return handshaken_; }
  [[nodiscard]] std::size_t outstanding() const { return outstanding_.size(); }
  // Returns the error that ends the connection, or nullopt if there is none.
  [[nodiscard]] const std::optional<Error>& broken() const { return broken_; }

 private:
  [[nodiscard]] std::optional<Incoming> accept(ReceivedMessage message);
  // Closes the connection. On an internal connection, only the request fails if its id is readable.
  void reject_unparsable(Bytes header);
  // True if the request must be passed to the handler. Otherwise the reply has been sent.
  [[nodiscard]] bool admit(const wire::Request& request);
  // True if the request is a hello that this node understands.
  [[nodiscard]] bool greet(const wire::Request& request);
  void refuse(std::uint64_t id, const Error& error);
  [[nodiscard]] bool is_below_limits() const;
  // Gets the memory for the next message, once its size is known. False while it waits.
  [[nodiscard]] Result<bool> reserve_message();
  // Returns the grant for a request that was received completely.
  [[nodiscard]] Result<Grant> take_memory(const wire::Request& request, std::size_t header_bytes,
                                          std::size_t payload_bytes);
  void send(const wire::Response& response, std::vector<Payload> payload);
  void abort_session(Error why);

  const Options& options_;
  SessionResources account_;
  MessageReader reader_;
  // The client has sent login credentials in its hello.
  bool has_key_ = false;
  // Id of the hello that awaits accept_client() or reject_client().
  std::optional<std::uint64_t> pending_hello_;
  bool handshaken_ = false;
  bool draining_ = false;
  std::optional<Error> broken_;
  // Request id -> bytes of its header and payload.
  std::unordered_map<std::uint64_t, std::size_t> outstanding_;
  std::size_t outstanding_bytes_ = 0;
  SendQueue output_;
  std::uint64_t messages_read_ = 0;
  std::optional<MonotonicTime> started_;
  // When reading and writing last advanced, for `stall_deadline`.
  Progress reading_;
  Progress writing_;
};

}  // namespace lignum::net
