#pragma once

// An Exchange is one Kafka request from decoding to reply. The connection's session (KafkaSession)
// creates it, and the handler for the request type (handlers.h) does its work through it.
//
// Everything here runs on the connection's reactor. Work that runs elsewhere posts its result back
// to the reactor, so a handler needs no lock. A handler never accesses a socket or a clock
// directly.
//
// Handlers translate Kafka requests into requests of Lignum's own (native) protocol, in which a
// topic is a stream and a partition is a shard.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "net/wire/rpc_session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/base/env.h"
#include "server/group/router.h"
#include "server/kafka/broker.h"
#include "server/kafka/protocol/codec.h"
#include "server/service/authorization.h"
#include "server/service/call.h"

namespace lignum::server::kafka {

// An error for the client. Not every response type has a field for the message.
struct KafkaError {
  Code code = Code::kNone;
  std::string message{};
};
template <class T>
using Checked = std::expected<T, KafkaError>;

[[nodiscard]] inline std::unexpected<KafkaError> kafka_error(Code code, std::string message = {}) {
  return std::unexpected(KafkaError{.code = code, .message = std::move(message)});
}

// State shared by the requests of one connection. It may outlive the session.
struct ConnectionState {
  // The progress of SASL authentication.
  enum class Login : std::uint8_t {
    kNone,
    kAwaitsRequest,  // after SaslHandshake 1
    kAwaitsToken,    // after SaslHandshake 0: the next frame is the token, without a header
    kDone,
  };
  // A batch of an idempotent producer that was refused with `error`, and may be sent again. The
  // batches behind it get the same error, because librdkafka treats an out-of-order sequence as
  // data loss.
  struct SequenceGap {
    std::int32_t sequence = 0;
    Code error = Code::kNone;
    // The number of later batches that may still be in flight.
    std::size_t followers = 0;
  };
  // The section to which a shard's in-flight batches were sent. Later batches take the same route,
  // so that they cannot overtake batches delayed by a shard move.
  struct Route {
    net::Section section;
    std::size_t batches = 0;
  };

  // The node's services and the state that all Kafka connections share.
  Broker& broker;
  // Limits and memory of all connections.
  const std::shared_ptr<net::RpcSession::Shared> shared;
  // The client's address and credentials.
  Caller caller;
  // The address of this machine that the client has connected to, without the port.
  const std::string reached_at;
  // True if the client has connected to kafka.external_listen.
  const bool external = false;
  // Becomes true when the connection closes; work for it may then be dropped.
  const std::shared_ptr<const std::atomic<bool>> closed;
  // Tasks that other threads post to run on the connection's reactor.
  net::Inbox<Task> inbox;

  Login login = Login::kNone;
  std::map<std::pair<ShardKey, ProducerId>, SequenceGap> sequence_gaps{};
  std::map<ShardKey, Route> routes{};
  // True if one of `routes` is out of date. The next Produce then waits until the running ones have
  // completed, which empties `routes`.
  bool rerouting = false;
  // The account name under which the client's use of memory and quotas is counted.
  std::string account{};
  // True if a compressed batch was validated since the last yield to the reactor.
  bool has_decompressed = false;
  // No Fetch request is served before this time. Set after a reply that was empty for lack of
  // memory.
  MonotonicTime fetch_from{};
  // True if requests must no longer wait for records, because the node is stopping, or the client
  // has closed its side.
  bool draining = false;
  // No further request is served. The connection is closed after the replies so far.
  bool closing = false;

  // Logs a warning about this client.
  void warn(std::string_view what);
};

// A request in progress. The reply is sent when the handler, and every operation that it started
// through this class, has completed, so no code path can omit the reply.
//
// Owned jointly by the session and the pending operations. Callbacks may capture it by reference.
class Exchange : public std::enable_shared_from_this<Exchange> {
 public:
  // The time limit of a request to another node, and of confirm().
  static constexpr Duration kCallTimeout = 5 * kSecond;
  // The number of partitions or consumer groups for which a handler starts work before it yields.
  static constexpr std::size_t kItemsPerTurn = 256;

  // Delivers one result from any thread to the connection's reactor. If it is destroyed without
  // being called, it delivers nullopt. That happens if the Raft group that was to reply is not on
  // this node, or has just been removed.
  template <class T>
  class Completion {
   public:
    using Then = MoveOnlyFunction<void(std::optional<T>)>;
    Completion(std::shared_ptr<Exchange> exchange, Then then)
        : exchange_(std::move(exchange)), then_(std::move(then)) {}
    Completion(Completion&&) noexcept = default;
    Completion& operator=(Completion&&) = delete;
    Completion(const Completion&) = delete;
    Completion& operator=(const Completion&) = delete;
    ~Completion() {
      if (exchange_) deliver(std::nullopt);
    }
    void operator()(T value) { deliver(std::move(value)); }

   private:
    void deliver(std::optional<T> value) {
      const std::shared_ptr<ConnectionState> link = exchange_->link_;
      link->inbox.put([exchange = std::move(exchange_), then = std::move(then_),
                       value = std::move(value)]() mutable {
        then(std::move(value));
        exchange->one_done();
      });
    }
    std::shared_ptr<Exchange> exchange_;
    Then then_;
  };

  // `link` is the state of the connection. The client needs `permission` on the streams that the
  // request names.
  Exchange(std::shared_ptr<ConnectionState> link, RequestHeader header, Permission permission)
      : link_(std::move(link)), header_(std::move(header)), permission_(permission) {}
  virtual ~Exchange() = default;
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;

  // ---- For the session.

  // Runs the handler. If the local cluster metadata would deny access or lacks a stream, calls
  // confirm() first, because the user or the stream may be new.
  void start();
  // True once the handler has dispatched the entire request, so that a later request cannot
  // overtake it.
  [[nodiscard]] bool is_dispatched() const { return started_ && !yielded_; }
  // Returns the encoded reply, or null until it is ready. The vector is empty if the client expects
  // no reply.
  [[nodiscard]] std::vector<Payload>* reply() { return reply_ ? &*reply_ : nullptr; }
  // Makes a handler that waits for new records reply now (see on_stop_waiting()).
  void stop_waiting_now();

  // The request's reservation in the node's memory pool. It is held until the request has ended,
  // even if the connection closes. A handler grows it for a large reply.
  net::Grant memory;
  // The number of array elements in the request.
  std::size_t elements = 0;

  // ---- For handlers.

  [[nodiscard]] ConnectionState& link() const { return *link_; }
  [[nodiscard]] Broker& broker() const { return link_->broker; }
  [[nodiscard]] const Router& router() const { return link_->broker.node.router; }
  [[nodiscard]] const RequestHeader& header() const { return header_; }
  [[nodiscard]] MonotonicTime now() const { return router().now().monotonic; }
  // The routing table, which lists the streams and the groups that store their shards. It changes
  // only when confirm() completes.
  [[nodiscard]] const net::RoutingTable& table() const { return *table_; }

  // False if table() or the local list of users may be stale, because the metadata group has not
  // responded.
  [[nodiscard]] bool is_current() const { return current_; }
  // Checks that the client satisfies `requirement`, and logs a refusal. If the metadata may be
  // stale, the error code is retriable.
  [[nodiscard]] Checked<void> check(const Requirement& requirement) const;
  // Like check(), but only asks, and logs nothing.
  [[nodiscard]] Result<void> permits(const Requirement& requirement) const {
    return check_requirement(router(), broker().node.access, link_->caller, requirement);
  }
  // Returns a filter for the names on which the client has `permission`.
  [[nodiscard]] StreamFilter visible(Permission permission = Permission::kAnyPermission) const {
    return visible_streams(router(), broker().node.access, link_->caller, permission);
  }
  // Returns the stream if the client has this request's permission on it.
  [[nodiscard]] Checked<const net::StreamRoute*> find_stream(const std::string& name) const;
  // Returns the name of the topic with this ID. A topic on which the client has no permission at
  // all is unknown too, because IDs are easy to guess.
  [[nodiscard]] Checked<std::string> topic_name(Uuid id) const;
  // The milliseconds for which the client should pause, because its user is above its byte rate
  // quota for the direction `flow`.
  [[nodiscard]] std::int32_t throttle_ms(RateLimits::Flow flow) const;

  // Charges `bytes` of a response whose size does not follow from the size of the request. The
  // first 256 KiB are free, so that a client whose fetches fill its share can still look up its
  // topics.
  [[nodiscard]] Checked<void> charge_response(std::size_t bytes);
  // Logs `why`, and closes the connection instead of replying. For a response without an error
  // code, which the client would take for a complete one.
  void disconnect(std::string_view why);

  // Starts a pending operation. Returns a callback for any thread, which passes its argument to
  // `then` on the reactor and thereby completes the operation.
  template <class T>
  [[nodiscard]] Completion<T> back(Completion<T>::Then then) {
    ++open_;
    return Completion<T>(shared_from_this(), std::move(then));
  }
  // Calls `next`, instead of replying, once all operations started so far have completed.
  void then(Task next) { next_ = std::move(next); }
  // Lets the reactor run other work, and then calls `rest`. Later requests of the connection do not
  // start before that call.
  void yield(Task rest);
  // Calls `visit` with each index from `first` up to `end`, and yields after each kItemsPerTurn.
  // For lists whose length the client chooses. The calls count as a pending operation.
  void for_each_index(std::size_t end, MoveOnlyFunction<void(std::size_t)> visit,
                      std::size_t first = 0);
  // Sets the callback that stop_waiting_now() calls, at most once.
  void on_stop_waiting(Task end_wait) { end_wait_ = std::move(end_wait); }
  // Sends these encoded bytes as the reply, instead of encoding Job::response.
  void reply_with(std::vector<Payload> buffers) { own_reply_ = std::move(buffers); }

  // Serves a native protocol request on this node, with the client's permissions. If `section` is
  // set, an append goes to that section instead of the shard's newest one.
  void call_node(wire::Request request, Payload payload,
                 MoveOnlyFunction<void(const wire::Response&)> then,
                 std::optional<net::Section> section = std::nullopt);
  // Sends a native request to the node that can serve it, and retries as `call` specifies. The
  // request has the permissions of the client's user, unless its `acts_for` is set, for example to
  // Caller::kNode for the permissions of the node itself.
  void call_cluster(net::Call call, Duration time_limit,
                    MoveOnlyFunction<void(Result<wire::Response>)> then);
  // Checks with the metadata group that the local copy of the streams and users is current, and
  // then updates table() and is_current().
  void confirm();

 private:
  // Returns the permissions that the request requires.
  [[nodiscard]] virtual std::vector<Requirement> needs(Permission on_streams) const = 0;
  virtual void handle() = 0;
  virtual void write_response(Writer& writer) = 0;
  // Ends one pending operation. After the last one, runs the then() task or builds the reply.
  void one_done();

  const std::shared_ptr<ConnectionState> link_;
  const RequestHeader header_;
  const Permission permission_;
  Router::TablePtr table_;
  bool current_ = true;
  bool started_ = false;
  bool yielded_ = false;
  // The number of pending operations.
  std::size_t open_ = 0;
  std::size_t free_response_bytes_ = std::size_t{256} << 10;
  Task next_;
  Task end_wait_;
  std::optional<std::vector<Payload>> own_reply_;
  std::optional<std::vector<Payload>> reply_;
};

// An Exchange with the decoded request and the response that the handler fills in. Its handler is
// the overload of serve() in handlers.h.
template <class Request>
class Job final : public Exchange {
 public:
  using Exchange::Exchange;

  Request request;
  Request::Response response;

 private:
  // An item of a request's list is a name, or has one.
  static const auto& name_of(const auto& item) {
    if constexpr (requires { item.name; }) {
      return item.name;
    } else {
      return item;
    }
  }

  // All requests use the same names for the fields that name streams and consumer groups.
  [[nodiscard]] std::vector<Requirement> needs(Permission on_streams) const override {
    std::vector<Requirement> needs;
    const auto add = [&needs](Permission permission, const auto& list) {
      for (const auto& each : list)
        needs.push_back({.permission = permission, .name = name_of(each)});
    };
    if constexpr (requires { request.topics.has_value(); }) {
      if (request.topics) add(on_streams, *request.topics);
    } else if constexpr (requires { request.topics; }) {
      add(on_streams, request.topics);
    }
    if constexpr (requires { request.targets; }) add(on_streams, request.targets);
    if constexpr (requires { request.resources; }) add(on_streams, request.resources);
    if constexpr (requires { request.groups; }) add(Permission::kGroup, request.groups);
    if constexpr (requires { request.groups.front().topics; }) {
      for (const auto& group : request.groups) {
        if (group.topics) add(on_streams, *group.topics);
      }
    }
    if constexpr (requires { request.group; }) {
      if (!request.group.empty()) {
        needs.push_back({.permission = Permission::kGroup, .name = request.group});
      }
    }
    return needs;
  }
  void handle() override { serve(*this); }
  void write_response(Writer& writer) override { writer(response); }
};

// Returns the shard for `partition` of a stream that find_stream() has returned. Fails with a Kafka
// error code if find_stream() failed or the partition does not exist.
[[nodiscard]] std::expected<ShardKey, Code> shard_of(const Checked<const net::StreamRoute*>& stream,
                                                     std::int32_t partition);

// Maps a native protocol error to a Kafka code. Unless the failure is permanent, the code makes the
// client refresh the shard's leader and retry.
[[nodiscard]] Code code_of(Errc failure);

// Fills `response` with the topics and partitions of `request`, in the same order, and calls
// `visit(requested, result, shard)` for each partition that exists and is authorized. The others
// get error codes. References to the results remain valid.
//
// A long list takes several turns, and `first` is the topic at which this one begins. So `visit`
// must not refer to local variables, and the caller continues with Exchange::then().
template <class Topics, class Responses, class Visit>
void each_partition(Exchange& exchange, Topics& request, Responses& response, Visit visit,
                    std::size_t first = 0) {
  response.resize(request.size());
  std::size_t items = 0;
  for (std::size_t t = first; t < request.size(); ++t) {
    if (items >= Exchange::kItemsPerTurn) {
      return exchange.yield(
          [&exchange, &request, &response, visit = std::move(visit), t]() mutable {
            each_partition(exchange, request, response, std::move(visit), t);
          });
    }
    items += 1 + request[t].partitions.size();
    const auto stream = exchange.find_stream(request[t].name);
    response[t].name = request[t].name;
    response[t].partitions.resize(request[t].partitions.size());
    for (std::size_t p = 0; p < request[t].partitions.size(); ++p) {
      auto& requested = request[t].partitions[p];
      auto& result = response[t].partitions[p];
      if constexpr (requires { requested.partition; }) {
        result.partition = requested.partition;
      } else {
        result.partition = requested;
      }
      if (const auto shard = shard_of(stream, result.partition)) {
        visit(requested, result, *shard);
      } else {
        result.error = shard.error();
      }
    }
  }
}

}  // namespace lignum::server::kafka
