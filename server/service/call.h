#pragma once

// Types and helpers shared by all services: the request, its reply, and shard lookup. A service is
// the function that handles one kind of client request (request_handlers.h).

#include <atomic>
#include <cstddef>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/authorization.h"

namespace lignum::server {

class Search;

// A reply: the header, and the payload buffers in order.
struct ServiceReply {
  wire::Response response;
  std::vector<Payload> payload;
};

// Sends the reply. Called exactly once, from any thread.
using Respond = MoveOnlyFunction<void(ServiceReply)>;

// A client's request as passed to the services.
struct Call {
  wire::Request request;
  // The bytes that follow the request's header, such as the record batch of an append.
  Payload payload;
  // The server replies with an error at this time.
  MonotonicTime deadline{};
  Caller caller{};
  // Becomes true when the connection closes or the request is cancelled. May be null.
  std::shared_ptr<const std::atomic<bool>> closed{};
  // For a search, a long poll or a back-test: becomes true when the client cancels it or
  // disconnects. May be null.
  std::shared_ptr<const std::atomic<bool>> cancelled{};
  // The request comes from the Kafka front end, which has already enforced the caller's quotas. An
  // append then follows Kafka's rules for expired producers and for records without a timestamp.
  bool from_kafka = false;
  // For an append: the section to send it to, instead of the newest one.
  std::optional<net::Section> section{};
  // For an append that exceeds its user's quota: the time until which it is delayed.
  MonotonicTime not_before{};
  // The account that is charged for the request in ServiceContext::budgets. Set by dispatch().
  net::Account account{};
  // The request's reservation in the node's memory budget. A read enlarges it to cover the reply
  // before it responds. Null if the request's memory is not accounted.
  std::shared_ptr<net::Grant> memory{};
  // Set for a search (a read with a query or a count) before it is passed to the read services
  // (search.h).
  std::shared_ptr<Search> search{};
  // The audit event of a request that changes something; otherwise null. A service that proposes a
  // metadata command passes it to Router::on_meta().
  std::shared_ptr<AuditTicket> audit{};
};

// Time limit of requests without a deadline.
inline constexpr Duration kDefaultDeadline = 30 * kSecond;
// Longest time limit of a request, including reads that wait for new records.
inline constexpr Duration kDeadlineMax = 5 * kMinute;
// Limit for the bytes of an error message.
inline constexpr std::size_t kFailureTextMax = 4096;

// Builds an error reply. Truncates the message at kFailureTextMax, because it may quote the
// request.
[[nodiscard]] ServiceReply failure(const Error& error);
[[nodiscard]] ServiceReply failure(Errc code, std::string message);
[[nodiscard]] ServiceReply failure(const Refusal& refusal);

// Returns a Reply that responds with the failure() of a refusal, or else with `encode(result)`.
template <class T, class Encode>
[[nodiscard]] Reply<T> reply_with(Respond respond, Encode encode) {
  return [respond = std::move(respond),
          encode = std::move(encode)](std::expected<T, Refusal> outcome) mutable {
    respond(outcome ? encode(*std::move(outcome)) : failure(outcome.error()));
  };
}

// Like reply_with(), for a reply without fields. `set_body` is its accessor, such as
// &wire::Response::mutable_erase.
template <class Body>
[[nodiscard]] Reply<Done> acknowledge(Respond respond, Body* (wire::Response::*set_body)()) {
  return reply_with<Done>(std::move(respond), [set_body](Done /*done*/) {
    ServiceReply result;
    (result.response.*set_body)();
    return result;
  });
}

// Returns at most the first `bytes_max` bytes of a UTF-8 text, without a partial character. Adds
// "..." if something was cut.
[[nodiscard]] std::string cut_text(std::string_view text, std::size_t bytes_max);

// Encodes a hash chain value for a reply: 16 bytes, the low half first, little-endian.
[[nodiscard]] std::string chain_bytes(const Hash128& chain);

// Returns the stream of a shard, valid as long as `table`. Fails with kNotFound if the cluster
// metadata does not contain the stream or shard, or if the stream is deleted, unless
// `include_deleted`.
[[nodiscard]] Result<const net::StreamRoute*> find_stream(const Router& router,
                                                          const net::RoutingTable& table,
                                                          ShardKey shard, bool include_deleted);

// Checks that a producer id was allocated or is a content id (one that a client derives from a
// batch's records, to deduplicate repeated requests). Fails with kUnknownProducer if not, or with
// kUnavailable if this node may not know it yet. Without this check a client could invent a very
// high id, and once its producer state was evicted, the shard would refuse all new producers.
[[nodiscard]] Result<void> check_producer(const Router& router, ProducerId producer);

// Fills in the description of `stream` for a reply.
void encode_stream(const net::StreamRoute& stream, wire::StreamInfo& info);

// Adds streams to a reply until it has kBytesMax. That is well below the 256 KiB of a header, and
// enough for more than ten of the largest streams (1,024 shards, about 10 KiB). Used for one reply;
// `streams` must outlive it.
class StreamsPage {
 public:
  static constexpr std::size_t kBytesMax = std::size_t{128} << 10;
  using Streams = google::protobuf::RepeatedPtrField<wire::StreamInfo>;

  explicit StreamsPage(Streams& streams) : streams_(streams) {}

  // Adds a stream. Returns false and adds nothing if the page is full. The first stream always
  // fits.
  [[nodiscard]] bool add(const net::StreamRoute& stream);
  // Adds the visible streams whose names sort after `after`, until the page is full. Returns true
  // if there are more. Omits the internal streams.
  [[nodiscard]] bool add_after(const net::RoutingTable& table, std::string_view after,
                               const StreamFilter& visible);
  // The same for the deleted streams. The cost depends on the size of the table.
  [[nodiscard]] bool add_deleted_after(const net::RoutingTable& table, std::string_view after,
                                       const StreamFilter& visible);

 private:
  Streams& streams_;
  std::size_t bytes_ = 0;
};

}  // namespace lignum::server
