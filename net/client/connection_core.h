#pragma once

// The state machine of one client connection, free of I/O. The *hello* is the first request on a
// connection; it authenticates the client and returns the cluster ID and the server's limits.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

// The client's connection to one address, without the socket. It connects lazily, numbers requests,
// matches responses to them, and backs off after a failure.
//
// Owned by ClientCore, the client's request router, which has one per address; called only on the
// client's thread. It never retries: if the connection is lost, outstanding requests end with
// kUnavailable and ClientCore decides what to do. It never blocks or reads a clock; it returns
// *effects* (open a socket, send, close), which the I/O layer executes, and the I/O layer reports
// what happens through the on_...() methods.
//
//     kIdle --submit--> kConnecting --on_connected--> kHandshaking --hello reply--> kReady
//       ^                    |                             |                          |
//       +-- backoff over -- kBackoff <----- any failure ---+--------------------------+
//
// If requests are outstanding and nothing has arrived for `ping_after`, the node is pinged. If
// nothing arrives for a further `ping_timeout`, the connection is considered lost. A dead node
// therefore delays a request by at most the sum of the two, even if its deadline is minutes away.
//
// The connection is also considered lost if a request misses its deadline and no complete message
// has arrived since it was sent. Partial messages do not count: after a corrupt length prefix,
// bytes could arrive forever without completing a message.
//
// The first connection attempt times out after kInitialConnectTimeout, so that a dead node does not
// delay requests that another node can serve. The timeout doubles with each attempt, up to
// `connect_timeout`. After an attempt with no reply, the backoff lasts long enough for ClientCore
// to find another node. Requests wait only for the first kInitialConnectTimeout of a repeated
// attempt, and fail during the rest of it.
//
// Idle connections are not pinged, nor are those with so many outstanding requests that the server
// has stopped reading.
//
// The connection of a node's internal client is *shared*: it carries the requests of many users,
// who choose their deadlines and sizes, so no single request may close it. A missed deadline only
// causes a ping, and the connection is lost if another deadline is missed `ping_after` plus
// `ping_timeout` later, still without a complete message. A request that exceeds the server's size
// limits ends with kTooLarge and is not sent.
//
// A request that expires or is canceled after it was sent is *abandoned*. Its caller has released
// the memory for it, but it may still be in the socket's queue. On a shared connection it therefore
// counts against its account until a reply shows that the server has read that far.
class ConnectionCore {
 public:
  struct Options {
    std::string address;      // host:port
    std::string client_name;  // for the server's logs
    std::string user;         // empty if unauthenticated
    // The user's secret key.
    std::string key;
    // If not null, returns the JWT that each new connection presents instead of a key.
    CopyableFunction<std::string()> jwt{};
    bool acts_for_others = false;  // each request names the user for whom it is sent
    Duration connect_timeout = 5 * kSecond;
    Duration ping_after = kSecond;
    Duration ping_timeout = kSecond + kSecond / 2;
    Backoff::Options backoff;
    // Seeds the random jitter of the backoff.
    std::uint64_t seed = 0;
    // Called with the cluster ID from each hello reply, before any request is sent. An error closes
    // the connection. If null, any cluster is accepted.
    CopyableFunction<Result<void>(const std::string&)> admit_cluster = nullptr;
    // Called with the address when the connection fails, but not for further attempts that fail
    // too. May be null.
    CopyableFunction<void(const std::string&)> on_unreachable = nullptr;
  };

  // The largest sizes that the server accepts, from its reply to the hello. The defaults apply
  // until then.
  struct Limits {
    std::size_t message_bytes = std::size_t{16} << 20;
    std::size_t batch_bytes = std::size_t{8} << 20;
    std::size_t record_bytes = std::size_t{1} << 20;
  };

  enum class State : std::uint8_t { kIdle, kConnecting, kHandshaking, kReady, kBackoff };

  // Effects for the I/O layer. `generation` identifies one socket of this connection. It is passed
  // back with every event, and events from earlier sockets are ignored.
  struct OpenSocket {
    std::uint64_t generation;
    std::string address;
  };
  struct SendMessage {
    std::uint64_t generation;
    wire::Request request;
    Payload payload;
  };
  struct CloseSocket {
    std::uint64_t generation;
  };
  using Effect = std::variant<OpenSocket, SendMessage, CloseSocket>;

  // A request that has ended. `token` is the ID that the caller passed to submit().
  struct Finished {
    std::uint64_t token;
    CallResult result;
  };

  // Limit for the unfinished requests of one account (net/wire/request_account.h). All accounts
  // share twice as many by the rule of Budget. Beyond that, submit() ends requests with
  // kOverloaded. The requests of an application all have the same account.
  static constexpr std::size_t kOutstandingMax = 8192;
  // With this many bytes of abandoned requests, those of the same account end with kOverloaded.
  static constexpr std::size_t kAbandonedBytesMax = std::size_t{4} << 20;
  // With this many outstanding requests the node is not pinged, because a server stops reading
  // until it has replied to some (docs/internals/wire_protocol.md).
  static constexpr std::size_t kPingOutstandingMax = 4096;
  static constexpr Duration kInitialConnectTimeout = kSecond;

  explicit ConnectionCore(Options options);

  // Sends the request, immediately or after the handshake, and produces exactly one
  // Finished{token}. During backoff the request fails immediately with kUnavailable. `token` must
  // not be that of an unfinished request.
  void submit(std::uint64_t token, wire::Request request, Payload payload, MonotonicTime deadline,
              MonotonicTime now);

  // Ends an unfinished request with kCancelled. If it was sent, asks the node to stop it.
  void cancel(std::uint64_t token);

  // True while requests have no result.
  [[nodiscard]] bool busy() const { return !waiting_.empty() || !sent_.empty(); }
  // Gives the next connection attempt the full connect_timeout.
  void use_full_connect_timeout() { attempt_timeout_ = options_.connect_timeout; }
  // Undoes use_full_connect_timeout(). An attempt in progress fails after at most `left`, which may
  // be zero.
  void limit_attempt(Duration left, MonotonicTime now);
  // Connects without a request, unless already connected or backing off.
  void probe(MonotonicTime now) {
    if (state_ == State::kIdle) open(now);
  }
  // Closes the socket and connects to another address from now on. Precondition: !busy().
  void move_to(std::string address);

  // The I/O layer calls the next four methods for the events of the socket with this generation.
  void on_connected(std::uint64_t generation, MonotonicTime now);
  // The socket could not connect, or was closed; `error` is the reason.
  void on_lost(std::uint64_t generation, const Error& error, MonotonicTime now);
  void on_message(std::uint64_t generation, wire::Response response, Payload payload,
                  MonotonicTime now);
  // A part of an incomplete message arrived.
  void on_bytes(std::uint64_t generation, MonotonicTime now);
  // Closes an established connection if Options::admit_cluster no longer accepts its node.
  void check_cluster(MonotonicTime now);
  // Ends all unfinished requests with `error`. CallResult::maybe_processed is set for those that
  // were sent.
  void abandon(const Error& error);
  // Handles deadlines, the connect timeout, the end of the backoff, and silent nodes.
  void on_tick(MonotonicTime now);
  // When on_tick() must be called next.
  [[nodiscard]] MonotonicTime next_wakeup() const;

  [[nodiscard]] State state() const { return state_; }
  // True unless the connection is backing off after a failure.
  [[nodiscard]] bool usable() const { return state_ != State::kBackoff; }
  // True from a failure until the next successful handshake, and for at least 5 s after the node
  // has stopped responding. The end of an idle connection is not a failure.
  [[nodiscard]] bool unreachable(MonotonicTime now) const { return failed_ || now < avoid_until_; }
  // When the backoff ends. Only valid while !usable().
  [[nodiscard]] MonotonicTime pause_end() const { return timer_; }
  // Why the last connection ended.
  [[nodiscard]] const std::optional<Error>& last_error() const { return last_error_; }
  [[nodiscard]] const Limits& limits() const { return limits_; }
  [[nodiscard]] const std::string& address() const { return options_.address; }

  // These two remove and return the accumulated effects and results. The owner calls both after
  // every event.
  [[nodiscard]] std::vector<Effect> take_effects() { return std::exchange(effects_, {}); }
  [[nodiscard]] std::vector<Finished> take_finished() { return std::exchange(finished_, {}); }

 private:
  struct Waiting {
    std::uint64_t token;
    wire::Request request;
    Payload payload;
    MonotonicTime deadline;
  };
  // What a request occupies until the socket has written it. Empty unless the connection is shared.
  struct Charge {
    std::string account;
    std::size_t bytes = 0;
  };
  struct Sent {
    std::uint64_t token;
    MonotonicTime deadline;
    // messages_received_ when it was sent.
    std::uint64_t received_before;
    Charge charge;
  };
  struct Unfinished {
    // One unit of slots_.
    Grant slot;
    // The key in sent_, once the request was sent.
    std::optional<std::uint64_t> id = std::nullopt;
  };

  [[nodiscard]] bool is_shared() const;
  // True if the server would accept a message of this size.
  [[nodiscard]] bool fits(const wire::Request& request, const Payload& payload) const;
  void open(MonotonicTime now);
  void transmit(Waiting waiting, MonotonicTime now);
  void handshake(MonotonicTime now);
  void on_hello(const wire::Response& response, MonotonicTime now);
  // Runs Options::admit_cluster. If that fails, closes the connection and returns false.
  bool admit_cluster(MonotonicTime now);
  // Fails all unfinished requests with kUnavailable and starts the backoff.
  void lose(const Error& error, MonotonicTime now);
  void finish(std::uint64_t token, Error error, bool maybe_processed);
  // Ends a sent request without a reply.
  void give_up(std::uint64_t id, Error error);
  // Releases the charges of the abandoned requests up to `id`.
  void release_abandoned(std::uint64_t id);
  void expire_waiting(MonotonicTime now);
  // Ends the sent requests whose deadlines have passed. Returns true if no complete message has
  // arrived since an expired request was sent.
  [[nodiscard]] bool expire_sent(MonotonicTime now);
  // Called if expire_sent() has returned true. Returns true if the connection must be closed.
  [[nodiscard]] bool on_missed_deadline(MonotonicTime now);
  // When the node must be pinged, or the connection is lost because the node is silent.
  [[nodiscard]] MonotonicTime silence_end() const;
  void ping(MonotonicTime now);

  Options options_;
  Backoff backoff_;
  State state_ = State::kIdle;
  // Time limit for connecting, and again for the handshake.
  Duration attempt_timeout_;
  // When the connection attempt, handshake or backoff ends, depending on the state.
  MonotonicTime timer_ = MonotonicTime::max();
  std::uint64_t generation_ = 0;
  std::uint64_t next_id_ = 1;
  std::uint64_t hello_id_ = 0;
  std::uint64_t messages_received_ = 0;
  // When bytes last arrived, or when the first request after them was sent.
  MonotonicTime quiet_since_;
  // When the node was pinged, if that was after quiet_since_.
  std::optional<MonotonicTime> pinged_at_;
  // For a shared connection: when the first deadline after the last complete message was missed.
  std::optional<MonotonicTime> overdue_since_;
  Limits limits_;
  // The cluster ID in the last reply to a hello.
  std::string cluster_;
  std::optional<Error> last_error_;
  // See unreachable().
  bool failed_ = false;
  MonotonicTime avoid_until_ = MonotonicTime::min();
  // When requests stop waiting for the current connection attempt.
  MonotonicTime wait_until_ = MonotonicTime::max();
  Budget slots_ = Budget({.name = "request", .units = 2 * kOutstandingMax});
  // All requests in waiting_ and sent_, by token.
  std::map<std::uint64_t, Unfinished> unfinished_;
  // Requests that wait for the handshake, in the order of submit().
  std::vector<Waiting> waiting_;
  // Outstanding requests by id.
  std::map<std::uint64_t, Sent> sent_;
  std::set<std::pair<MonotonicTime, std::uint64_t>> sent_deadlines_;
  // The abandoned requests by id, and their total size by account.
  std::map<std::uint64_t, Charge> abandoned_;
  std::map<std::string, std::size_t> abandoned_bytes_;
  // The highest id that was answered. The server has read every request up to it.
  std::uint64_t read_until_ = 0;
  std::vector<Effect> effects_;
  std::vector<Finished> finished_;
};

}  // namespace lignum::net
