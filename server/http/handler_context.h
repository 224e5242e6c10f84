#pragma once

// State and services shared by all HTTP request handlers. Each handler receives a HandlerContext,
// through which it reaches the cluster and the node's caches. The internal clients are instances of
// the client library (net/client/client.h) that run inside the node. A Caller holds the address and
// credentials of a request's sender, and a user is the account that the sender has logged in to.

#include <atomic>
#include <boost/unordered/unordered_flat_map.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/problems.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/router.h"
#include "server/http/authenticator.h"
#include "server/http/authorized_client.h"
#include "server/http/exchange.h"
#include "server/http/parser_slots.h"
#include "server/process/access_log.h"
#include "server/process/latencies.h"
#include "server/service/dispatch.h"
#include "server/service/internal_client.h"
#include "server/syslog/counters.h"

namespace lignum::server::http {

struct HandlerContext;

// Caches the status of all nodes. Many browsers may poll it, so the nodes are queried at most once
// per second. Thread-safe.
class ClusterState {
 public:
  // kResources adds the memory, CPU time, disk space and pools that each node uses.
  enum class Detail : std::uint8_t { kHealth, kResources };

  struct Snapshot {
    // The reply of /v1/cluster, for the callers who satisfy may_see_details() and for the others.
    std::map<Detail, std::string> json, redacted_json;
    // Without those details.
    std::vector<Problem> problems;
  };

  // `clients` must outlive this object.
  explicit ClusterState(const InternalClients& clients) : clients_(clients) {}

  // Blocks for up to two seconds if nodes are silent. Needs no quorum, and checks no permission.
  [[nodiscard]] Result<std::shared_ptr<const Snapshot>> get(const HandlerContext& backend)
      EXCLUDES(mutex_);

 private:
  static constexpr std::chrono::seconds kFreshFor{1};

  const InternalClients& clients_;
  Mutex mutex_;
  std::shared_ptr<const Snapshot> seen_ GUARDED_BY(mutex_);
  std::chrono::steady_clock::time_point seen_at_ GUARDED_BY(mutex_);
};

// Returns the memory that a listed consumer group takes.
[[nodiscard]] std::size_t consumer_group_bytes(const ConsumerGroup& group);

// Caches all consumer groups and their lag for the metrics. The nodes are queried at most once per
// kFreshFor. Thread-safe.
class ConsumerLags {
 public:
  using Groups = std::shared_ptr<const ConsumerList>;

  // `router` and `clients` must outlive this object.
  ConsumerLags(const Router& router, const InternalClients& clients)
      : router_(router), clients_(clients) {}

  // False until the cluster has had a consumer group. Contacts no other node.
  [[nodiscard]] bool in_use() const;
  // Returns the consumer groups, or null if they cannot be listed. If time or memory is short, the
  // creators with the most shards lose theirs first. May block for twice kTimeout. Does not check
  // permissions.
  [[nodiscard]] Groups groups() EXCLUDES(mutex_);

 private:
  static constexpr std::chrono::seconds kFreshFor{5};
  static constexpr std::chrono::seconds kTimeout{2};

  const Router& router_;
  const InternalClients& clients_;
  Mutex mutex_;
  Groups seen_ GUARDED_BY(mutex_);
  std::chrono::steady_clock::time_point fresh_until_ GUARDED_BY(mutex_);
};

// An existing stream, and what selects the shard of a push.
struct KnownStream {
  StreamId id;
  std::uint32_t shards = 0;
  bool divert_pushes = false;
};

// Creates streams on their first append, logs the user responsible, and caches which streams exist.
// Shared by all users; thread-safe.
class KnownStreams {
 public:
  enum class IfMissing : std::uint8_t { kFail, kCreate, kCreateForPushes };

  explicit KnownStreams(AccessLog& log) : log_(log) {}

  // Returns the stream, or an error if the user of `client` may not append to it. A missing stream
  // is created with the default settings, or the call fails with kNotFound. A cached stream is
  // looked up again if `table` shows that it was deleted. Finding a stream needs no quorum.
  [[nodiscard]] Result<KnownStream> find(const std::string& name, IfMissing if_missing,
                                         const net::RoutingTable& table, AuthorizedClient& client)
      EXCLUDES(mutex_);
  // Evicts a stream that an append has found to be deleted.
  void forget(const std::string& name) EXCLUDES(mutex_);

 private:
  // The cache capacity. Further streams are looked up on every request.
  static constexpr std::size_t kStreamsMax = 10'000;

  AccessLog& log_;
  Mutex mutex_;
  std::map<std::string, KnownStream, std::less<>> streams_ GUARDED_BY(mutex_);
};

// Caches the positions of the lines that this node has most recently appended for Loki clients,
// and of the documents with an ID that it has appended for Elasticsearch clients.
//
// Loki clients rely on Loki storing a line with the same labels, time and text only once: an agent
// that was killed rereads the end of its files and sends it together with new lines. Such a request
// is not an exact retry, so the deduplication of whole batches by their content (ContentAppend)
// does not detect the repeated lines. The cache is local to this node and is lost on restart.
//
// Thread-safe.
class RecentLines {
 public:
  struct Position {
    StreamId stream;
    ShardNumber shard;
    // The offset of the batch that contains the line.
    Offset offset;
    // A hash of the record, which tells a changed document from a repeated one.
    std::uint64_t content = 0;
  };

  // The cache has a newer and an older generation. When the newer one reaches this many lines, it
  // replaces the older one, whose lines are forgotten.
  static constexpr std::size_t kLinesMax = 100'000;

  // Returns where the line was appended, or nullopt if it is not cached. `fingerprint` is a hash of
  // the line, its labels and its time, or DocumentId::hash. A writer can craft a line for any hash,
  // so a line of one stream must never match a line of another.
  [[nodiscard]] std::optional<Position> find(StreamId stream, std::uint64_t fingerprint)
      EXCLUDES(mutex_);
  void add(std::uint64_t fingerprint, const Position& position) EXCLUDES(mutex_);

 private:
  using Key = std::pair<StreamId, std::uint64_t>;
  // Has a secret seed, or a writer could put all its lines into one bucket.
  struct KeyHash {
    std::size_t operator()(const Key& key) const;
  };
  using Lines = boost::unordered_flat_map<Key, Position, KeyHash>;

  Mutex mutex_;
  Lines newer_ GUARDED_BY(mutex_);
  Lines older_ GUARDED_BY(mutex_);
};

// Counts the writes that this node has rejected, for the metrics. Thread-safe.
struct Rejections {
  // These count records in Loki, OTLP and Elasticsearch requests. A record is forbidden if the user
  // may not write to its stream, and invalid if it is malformed or its stream cannot be created.
  std::atomic<std::uint64_t> forbidden_records = 0;
  std::atomic<std::uint64_t> invalid_records = 0;
  // Requests from users above their write quota.
  std::atomic<std::uint64_t> rate_limited_requests = 0;
};

// The dependencies of one request's handler.
struct HandlerContext {
  // A cluster client that bootstraps from this node, so every node serves every stream and requests
  // survive leader changes. It has the permissions of the request's sender.
  AuthorizedClient& client;
  KnownStreams& streams;
  RecentLines& recent_lines;
  // Divides the append buffer of the cluster client among the users.
  const net::Budget& append_buffer;
  // The setting elasticsearch.version.
  std::string_view elasticsearch_version;
  // Null if the node receives no syslog.
  const syslog::Counters* syslog = nullptr;
  ClusterState& cluster;
  ConsumerLags& consumers;
  // Sends a request to the local node on behalf of the given Caller, which may be the node itself
  // (Caller::kNode). Blocks briefly.
  CopyableFunction<wire::Response(const Caller&, wire::Request)> call_node;
  const Authenticator& authenticator;
  const Latencies& latencies;
  // For requests that this node serves itself, and that may take long.
  const ServiceContext& node;
  // The handlers log administrative changes here, because the rest of the node sees only the
  // internal client, not the request's sender.
  AccessLog& log;
  // Returns the number of open HTTP connections.
  CopyableFunction<std::size_t()> connections;
  // Tracks the request's memory. The handler charges everything that it decodes and collects.
  net::MemoryMeter& memory;
  // Call this after `memory` has failed with kOverloaded and the handler has freed what it can.
  // Blocks until the request's memory reservation is large enough for another attempt; fails with
  // kOverloaded on timeout.
  CopyableFunction<Result<void>()> wait_for_memory;
  // Counts `bytes`, the size of the request's decoded records, against the user's write quota, and
  // blocks until the quota allows them. Call it once, before the first append. Returns nullopt if
  // the write may proceed, and otherwise the HTTP reply that refuses it.
  CopyableFunction<std::optional<Reply>(std::uint64_t bytes)> admit_write;
  Rejections& rejections;
  ParserSlots& parsers;

  // Waits for the user's turn in `parsers`, which lasts until the result is destroyed.
  [[nodiscard]] net::Grant take_parser() const { return parsers.take(client.watchdog().account()); }

  // Returns the result of `parse`, which decodes the records of the body. If memory is short, waits
  // and parses again, so that a burst of writes is delayed rather than refused.
  template <class Parse>
  [[nodiscard]] auto parse_body(const Parse& parse) const -> decltype(parse()) {
    const std::size_t before = memory.used();
    while (true) {
      auto parsed = [&] {
        const net::Grant parser = take_parser();
        return parse();
      }();
      if (!parsed) memory.remove(memory.used() - before);
      memory.trim();
      if (parsed || parsed.error().code() != Errc::kOverloaded) return parsed;
      TRY(wait_for_memory());
    }
  }

  // Returns the status of this node.
  [[nodiscard]] wire::StatReply stat(const Caller& caller) const {
    wire::Request request;
    request.mutable_stat();
    return call_node(caller, std::move(request)).stat();
  }
};

}  // namespace lignum::server::http
