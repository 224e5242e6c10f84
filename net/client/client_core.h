#pragma once

// Request routing, retries and connection management for the client, free of I/O. An endpoint is
// the address of a node to which the client may send any request: one from Options::endpoints, or
// one learned from the cluster. The routing cache tells which node leads each shard.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/connection_core.h"
#include "net/client/routing_cache.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// The logic of the client, without sockets, threads or a clock. It keeps one ConnectionCore (the
// protocol state of a connection) for each address, sends each call to the leader of its shard or
// to any endpoint, retries calls until their deadline, and refreshes the routing cache. A call is
// one request together with its retries (call.h). If the connection to a leader has failed, and
// another node has since named the same leader, an endpoint forwards the calls to it
// (Request.forward_to) until a probe succeeds.
//
// The owner, AsioClient or a simulator, performs the I/O and calls this object from one thread.
// Every call ends exactly once and is then returned by take_ended(). The owner runs the handlers,
// so a handler may start the next call. If the server may have processed a request, the request is
// repeated only if its call is marked Retry::kIdempotent.
//
// After every event, and at next_wakeup(), the owner:
//   1. passes the event to this object (a call, a socket event, on_tick);
//   2. executes take_effects() in order: open, send, close;
//   3. runs the handlers of take_ended(), and continues with step 2 if they made calls.
class ClientCore {
 public:
  struct Options {
    // Node addresses as host:port, in order of preference. There must be at least one.
    std::vector<std::string> endpoints;
    // The name by which the client introduces itself in the handshake.
    std::string client_name;
    // The user name and the secret key with which the client logs in. Both are empty for an
    // unauthenticated client.
    std::string user;
    std::string key;
    // If not null, returns the JWT that each new connection presents instead of a key.
    CopyableFunction<std::string()> jwt{};
    // If not empty, the client is a proxy: each request names the user for whom it is sent
    // (HelloRequest.acts_for_others). Requests that the client itself originates, such as routing
    // refreshes, name this user.
    std::string own_name;
    // Send requests only to `endpoints`, never to other nodes.
    bool only_endpoints = false;
    // If not empty, the host:port of a node to which the endpoints forward every request.
    std::string forward_to{};
    Duration connect_timeout = 5 * kSecond;
    // The delays between retries.
    Backoff::Options backoff;
    // Seed for the backoff jitter.
    std::uint64_t seed = 0;
  };

  using ConnectionId = std::uint32_t;
  // A socket operation that the owner must perform: open, send or close.
  struct Effect {
    ConnectionId connection;
    ConnectionCore::Effect what;
  };
  // A finished call. The owner passes `result` to `done`.
  struct Ended {
    CallHandler done;
    CallResult result;
  };

  // Maximum number of endpoints tracked at a time, even in a larger cluster.
  static constexpr std::size_t kEndpointsMax = 64;
  // How often the client refreshes the cluster membership.
  static constexpr Duration kRefreshEvery = 10 * kSecond;
  // How often the client checks whether callers have canceled their calls (Call::cancelled).
  static constexpr Duration kCancelPollEvery = 200 * kMillisecond;

  // Largest number of unfinished calls of one account (net/wire/request_account.h). All accounts
  // share twice as many by the rule of Budget. Further calls fail with kOverloaded.
  static constexpr std::size_t kCallsMax = 65536;
  // Once this many connections exist, a connection to a new address replaces an idle one that does
  // not lead to an endpoint. If there is none, an endpoint forwards the calls for that address.
  static constexpr std::size_t kConnectionsMax = 256;

  explicit ClientCore(Options options);

  // Must be called first, once. Dials the endpoints in order, the next one after 250 ms or when one
  // fails, as in RFC 8305, and calls `done` without an error when the first one responds. If none
  // does, the error is kUnavailable and names the problem of each endpoint.
  void start(CopyableFunction<void(std::optional<Error>)> done, MonotonicTime now);

  // Starts a call. Its result is returned by take_ended().
  void call(Call call, MonotonicTime now);
  // Routes the calls for a shard that no response has listed.
  void suggest_group(ShardKey shard, GroupId group) { routing_.suggest_group(shard, group); }

  // Ends all calls with `error`. The result of a call that had already been sent has
  // maybe_processed set, because the server may have executed it.
  void stop(const Error& error);

  // Socket events. `generation` comes from the effect that opened the socket; events of earlier
  // sockets of the connection are ignored.
  void on_connected(ConnectionId connection, std::uint64_t generation, MonotonicTime now);
  void on_lost(ConnectionId connection, std::uint64_t generation, const Error& error,
               MonotonicTime now);
  // A part of an incomplete message arrived.
  void on_bytes(ConnectionId connection, std::uint64_t generation, MonotonicTime now);
  void on_message(ConnectionId connection, std::uint64_t generation, wire::Response response,
                  Payload payload, MonotonicTime now);
  // Handles timeouts and due retries. The owner calls on_tick() at the time next_wakeup().
  void on_tick(MonotonicTime now);
  [[nodiscard]] MonotonicTime next_wakeup() const;

  [[nodiscard]] std::vector<Effect> take_effects() { return std::exchange(effects_, {}); }
  [[nodiscard]] std::vector<Ended> take_ended() { return std::exchange(ended_, {}); }

  // The limits that a server announced in the latest handshake, or the defaults before the first
  // one.
  [[nodiscard]] const ConnectionCore::Limits& limits() const { return limits_; }

 private:
  struct Pending {
    Call call;
    // When the backoff ends; MonotonicTime::max() while an attempt is in progress.
    MonotonicTime retry_at = MonotonicTime::max();
    Backoff backoff;
    // An attempt was sent and got no reply.
    bool maybe_processed = false;
    // Why the last attempt failed.
    std::optional<Error> error;
    // Value of current_endpoint_ at the last attempt.
    std::size_t endpoint_index = 0;
    // The number of this call's connections that a node refused (is_refusal()).
    std::size_t refused = 0;
    // The connection of the last attempt.
    std::optional<ConnectionId> connection{};
    // If that attempt was forwarded: the failed connection that it bypassed.
    std::optional<ConnectionId> bypassed{};
    // One unit of slots_. The client's own routing refresh needs none.
    Grant slot{};
  };
  struct Route {
    // nullopt if every candidate is backing off.
    std::optional<ConnectionId> connection;
    // If set, the host:port to which the connected node must forward the request.
    std::string_view forward_to{};
    // As in Pending.
    std::optional<ConnectionId> bypassed{};
  };
  struct Starting {
    CopyableFunction<void(std::optional<Error>)> done;
    // The distinct endpoints. The first `dialed` ones have been sent a request.
    std::vector<std::string> addresses{};
    std::size_t dialed = 0;
    MonotonicTime dial_at = MonotonicTime::max();
    // By index into `addresses`.
    std::map<std::size_t, Error> errors{};
  };

  // The view in the result is valid until the routing cache changes.
  [[nodiscard]] Route route_for(const Call& call, MonotonicTime now);
  // Returns the index of the first usable endpoint from `first` on, wrapping around. Prefers those
  // that are not known to be unreachable, and probes those that it skips.
  [[nodiscard]] std::optional<std::size_t> choose_endpoint(std::size_t first, MonotonicTime now);
  [[nodiscard]] std::optional<ConnectionId> any_connection(MonotonicTime now);
  [[nodiscard]] ConnectionCore& endpoint(std::size_t index);
  [[nodiscard]] ConnectionCore& endpoint(std::string_view address);
  // Returns nullopt if the connection limit is reached and none can be reused.
  [[nodiscard]] std::optional<ConnectionId> connection_to(std::string_view address);
  // An idle connection that is not to an endpoint.
  [[nodiscard]] std::optional<ConnectionId> spare_connection() const;
  [[nodiscard]] bool is_endpoint(std::string_view address) const;
  // `token` is the key of a call in pending_.
  void attempt(std::uint64_t token, Pending& pending, MonotonicTime now);
  // Delays the next attempt of a call until `until`.
  void park(std::uint64_t token, Pending& pending, MonotonicTime until);
  void on_result(std::uint64_t token, CallResult result, MonotonicTime now);
  [[nodiscard]] bool should_retry(const Pending& pending, const CallResult& result) const;
  // True if no connection was accepted, and another node may accept one.
  [[nodiscard]] bool should_try_another_node(Pending& pending, const CallResult& result) const;
  // Returns why no endpoint is usable. Transient errors take precedence over refusals, except for
  // rejected credentials, which every node would reject.
  [[nodiscard]] std::optional<Error> common_error();
  void end(std::uint64_t token, CallResult result);
  void expire(std::uint64_t token, const Pending& pending);
  void end_cancelled_calls(MonotonicTime now);
  void learn(const Pending& pending, const CallResult& result, MonotonicTime now);
  // Makes later calls use another endpoint and forwarder than the last attempt of this one.
  void leave_route(const Pending& pending);
  // Makes the next endpoint in the list the current one.
  void leave_endpoint();
  void refresh_routing(MonotonicTime now);
  // Collects the results of all connections and retries calls that failed on them.
  void drain(MonotonicTime now);
  void dial_next_endpoint(MonotonicTime now);
  void on_start_result(const std::string& address, CallResult result, MonotonicTime now);
  void end_start(std::optional<Error> error);
  [[nodiscard]] std::uint64_t next_seed() { return seed_ += 0x9E3779B97F4A7C15ULL; }

  // Updates the cached cluster state from a reply.
  void observe(const wire::Response& response, MonotonicTime now);

  const Options options_;
  std::uint64_t seed_;
  // The configured endpoints, followed by the nodes in the newest routing table.
  std::vector<std::string> endpoints_;
  RoutingCache routing_;
  std::vector<std::unique_ptr<ConnectionCore>> connections_;
  std::map<std::string, ConnectionId, std::less<>> by_address_;
  // Index into endpoints_.
  std::size_t current_endpoint_ = 0;
  // For each bypassed connection, the index of the endpoint that forwards instead, modulo the
  // number of endpoints. It changes only when forwarding fails, so that batches keep their order.
  std::map<ConnectionId, std::size_t> forwarders_;
  ConnectionCore::Limits limits_;
  std::optional<Starting> starting_;
  bool refreshing_ = false;
  // True once a node has redirected to the very address used to reach it. Addresses then resolve
  // differently from here, as with the local port of a tunnel, so every call names its target node.
  bool addresses_differ_ = false;
  // When to refresh the cluster membership.
  MonotonicTime refresh_at_ = MonotonicTime::max();
  bool stopped_ = false;
  std::uint64_t next_token_ = 1;
  Budget slots_ = Budget({.name = "call", .units = 2 * kCallsMax});
  std::map<std::uint64_t, Pending> pending_;
  // Calls that are backing off, ordered by retry time.
  std::set<std::pair<MonotonicTime, std::uint64_t>> parked_;
  // The calls with Call::cancelled, and when to read it next.
  std::set<std::uint64_t> cancellable_;
  MonotonicTime cancel_poll_at_ = MonotonicTime::max();
  std::vector<Effect> effects_;
  std::vector<Ended> ended_;
};

}  // namespace lignum::net
