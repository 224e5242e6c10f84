#pragma once

// The server's end of a connection to a client, without the socket. Input: bytes and time. Output:
// requests and bytes.
//
// Owned by an RpcSession and called on its lane only. It never blocks, reads no clock and owns no
// socket, so tests and the simulator run the same class.
//
// Memory: before the handshake, messages are limited by MessageLimits::before_handshake(). After
// it, the number of outstanding requests, their bytes and the bytes to send are limited. At a limit
// the session stops reading, and TCP slows the client down; nothing is dropped. All sessions of a
// server share a budget. If it is used up, a large message is refused before memory is allocated
// for it, and the connection ends (kOverloaded). A large reply is replaced by kOverloaded.
//
// A client that violates the protocol gets a last Response with id 0 and the reason, and is
// disconnected. A client is also disconnected if its handshake or a message takes too long, or if
// it does not read its replies.
//
//     kHello --hello--> kGreeted --welcome()--> kServing --drain()--> kDraining --> finished
//        \                 \ turn_away()           \                      \----> broken, finished

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/buffers.h"
#include "net/wire/message.h"
#include "net/wire/moment.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net {

// A memory limit for all connections of a server together. It covers messages that are being
// received, payloads of unanswered requests, and replies that clients have not read.
//
// Each session has limits of its own (net/wire/server_session.h), but thousands of sessions at
// their limits would exceed the memory of the machine. Only large items count. The small fixed
// memory of each connection is limited by the number of connections.

// Shared by the sessions of all lanes. Safe from any thread.
class MemoryBudget {
 public:
  explicit MemoryBudget(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  // True if `bytes` more fit. Lanes that ask at the same time may all get true, so the budget can
  // be exceeded by one message for each lane.
  [[nodiscard]] bool has_room(std::size_t bytes) const {
    const std::size_t held = held_.load(std::memory_order_relaxed);
    return held <= bytes_max_ && bytes <= bytes_max_ - held;
  }
  [[nodiscard]] std::size_t held() const { return held_.load(std::memory_order_relaxed); }
  [[nodiscard]] std::size_t bytes_max() const { return bytes_max_; }

 private:
  friend class MemoryShare;
  const std::size_t bytes_max_;
  std::atomic<std::size_t> held_{0};
};

// The part of a budget that one session uses. Returned to the budget by the destructor. Used by one
// thread at a time.
class MemoryShare {
 public:
  // `budget` must outlive the share.
  explicit MemoryShare(MemoryBudget& budget) : budget_(budget) {}
  ~MemoryShare() { set(0); }
  MemoryShare(const MemoryShare&) = delete;
  MemoryShare& operator=(const MemoryShare&) = delete;

  void set(std::size_t bytes) {
    if (bytes == bytes_) return;
    // Unsigned arithmetic wraps around, so this also subtracts.
    budget_.held_.fetch_add(bytes - bytes_, std::memory_order_relaxed);
    bytes_ = bytes;
  }

 private:
  MemoryBudget& budget_;
  std::size_t bytes_ = 0;
};

class ServerSession {
 public:
  struct Options {
    MessageLimits limits;
    // The reply to a client's hello.
    wire::HelloReply hello;
    // Limit for the requests without a reply.
    std::size_t outstanding_max = 4096;
    // Limit for their headers and payloads together.
    std::size_t outstanding_bytes_max = std::size_t{32} << 20;
    // Limit for the replies that are not sent yet. Above it, the session stops reading.
    std::size_t output_bytes_max = std::size_t{32} << 20;
    // Replies to earlier requests may exceed that limit. Above this one, the connection is closed.
    std::size_t output_bytes_hard_max = std::size_t{256} << 20;
    // Limit for all sessions together.
    std::size_t memory_max = std::size_t{512} << 20;
    // Time from the first tick to the end of the handshake.
    Moment handshake_deadline = 5 * kSecond;
    // Time from the first byte of a message to its last one. Also the time in which a client must
    // read some of its replies.
    Moment stall_deadline = 60 * kSecond;
  };

  struct Incoming {
    wire::Request request;
    Payload payload;
  };

  // `options` and `budget` are shared by all sessions and must outlive them.
  ServerSession(const Options& options, MemoryBudget& budget);

  // Reading: prepare(), commit(n), then next_request() until it returns nothing. The first request
  // is the client's hello. Nothing is read after it until welcome() or turn_away() is called.
  [[nodiscard]] std::span<std::byte> prepare() { return reader_.prepare(); }
  void commit(std::size_t n) { reader_.commit(n); }
  [[nodiscard]] std::optional<Incoming> next_request();
  // False at a limit, and after an error. When it becomes true again, call next_request() even if
  // nothing was read: a complete request may be waiting.
  [[nodiscard]] bool wants_read() const;
  // Frees empty buffers.
  void release_idle();
  [[nodiscard]] bool holds_buffer() const { return reader_.holds_buffer(); }

  // Lets the client in, or ends the connection with an error.
  void welcome();
  void turn_away(Error why);
  // Sends the reply to the request `id`, which must be outstanding (CHECKed). Sets the id of the
  // response. A response whose header is over the limit is replaced by kTooLarge.
  void reply(std::uint64_t id, wire::Response response, std::vector<Payload> payload);

  // Writing: fills `pieces` from the front with the bytes to send next and returns how many it
  // filled. The views are valid until the next call of reply(), next_request() or sent().
  [[nodiscard]] std::size_t output(std::span<Bytes> pieces) const { return output_.output(pieces); }
  // The first `bytes` of the output were sent.
  void sent(std::size_t bytes);
  [[nodiscard]] std::size_t output_bytes() const { return output_.bytes(); }

  // Checks the deadlines. True if the client missed one: close the socket. broken() says which one.
  // Called when the connection opens and then regularly; a deadline is noticed at the first call
  // after it.
  [[nodiscard]] bool on_tick(Moment now);

  // Requests that are read from now on get kShuttingDown. Outstanding requests still get their
  // replies. Idempotent.
  void drain() { draining_ = true; }
  // True if nothing is left to do: the socket may be closed.
  [[nodiscard]] bool finished() const;
  [[nodiscard]] bool handshaken() const { return handshaken_; }
  [[nodiscard]] std::size_t outstanding() const { return outstanding_.size(); }
  // The reason for which the connection ends, if there is an error.
  [[nodiscard]] const std::optional<Error>& broken() const { return broken_; }

 private:
  [[nodiscard]] std::optional<Incoming> accept(ReceivedMessage message);
  // True if the request must be passed to the handler. Otherwise the reply has been sent.
  [[nodiscard]] bool admit(const wire::Request& request);
  // True if the request is a hello that this node understands.
  [[nodiscard]] bool greet(const wire::Request& request);
  void refuse(std::uint64_t id, const Error& error);
  // Ends the connection if there is no memory for the message that is arriving.
  void admit_large_message();
  // Reports the current memory use to the budget.
  void account();
  void send(const wire::Response& response, std::vector<Payload> payload);
  void break_off(Error why);

  const Options& options_;
  MemoryBudget& budget_;
  MemoryShare share_;
  MessageReader reader_;
  // Admitted size of the large message that is being received.
  std::size_t receiving_ = 0;
  // Id of the hello that nobody has decided about yet.
  std::optional<std::uint64_t> greeting_;
  bool handshaken_ = false;
  bool draining_ = false;
  std::optional<Error> broken_;
  // Request id -> bytes of its header and payload.
  std::unordered_map<std::uint64_t, std::size_t> outstanding_;
  std::size_t outstanding_bytes_ = 0;
  SendQueue output_;
  std::uint64_t messages_read_ = 0;
  std::optional<Moment> started_;
  Progress reading_;
  Progress writing_;
};

}  // namespace lignum::net
