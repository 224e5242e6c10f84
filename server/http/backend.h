#pragma once

// What the handlers of all HTTP requests share.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/router.h"
#include "server/http/authenticator.h"
#include "server/http/exchange.h"
#include "server/http/user_client.h"
#include "server/process/access_log.h"
#include "server/process/internal_client.h"
#include "server/process/latencies.h"

namespace lignum::server::http {

// The state of all nodes as JSON. Many pages may look at once; the nodes are asked at most once a
// second. Any thread may use it.
class ClusterState {
 public:
  // The clients outlive it.
  explicit ClusterState(const InternalClients& clients) : clients_(clients) {}

  // Blocks for up to two seconds for each node that does not answer. `client` belongs to whoever
  // asks.
  [[nodiscard]] Result<std::string> json(Client& client, const NodeStat& own) EXCLUDES(mutex_);

 private:
  static constexpr std::chrono::seconds kFreshFor{1};

  const InternalClients& clients_;
  Mutex mutex_;
  std::string seen_ GUARDED_BY(mutex_);
  std::chrono::steady_clock::time_point seen_at_ GUARDED_BY(mutex_);
};

// All consumer groups and their lag, for the metrics. The nodes are asked at most once in
// kFreshFor. Any thread may use it.
class ConsumerLags {
 public:
  using Groups = std::shared_ptr<const std::vector<ConsumerGroup>>;

  // Router and clients outlive it.
  ConsumerLags(const Router& router, const InternalClients& clients)
      : router_(router), clients_(clients) {}

  // False until the cluster has had a consumer group. Asks no other node.
  [[nodiscard]] bool in_use() const;
  // Blocks for kTimeout at most. Null if the consumer groups cannot be listed in that time. It
  // checks no rights.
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

struct KnownStream {
  StreamId id;
  std::uint32_t shards = 0;
};

// Creates the streams that are appended to, logs for whom, and remembers which exist, for all
// users. Any thread may use it.
class KnownStreams {
 public:
  explicit KnownStreams(AccessLog& log) : log_(log) {}

  // Returns the stream if the client may append to it. If it does not exist, it is created with the
  // default settings, or the error is kNotFound if `create` is false.
  [[nodiscard]] Result<KnownStream> find(const std::string& name, bool create, UserClient& client)
      EXCLUDES(mutex_);
  // An append has found that it does not exist any more.
  void forget(const std::string& name) EXCLUDES(mutex_);

 private:
  // More are looked up each time.
  static constexpr std::size_t kStreamsMax = 10'000;

  AccessLog& log_;
  Mutex mutex_;
  std::map<std::string, KnownStream, std::less<>> streams_ GUARDED_BY(mutex_);
};

// Remembers where the newest lines are that this node has appended for clients of Loki.
//
// These clients rely on Loki's rule that a line with the same labels, time and text is stored once:
// an agent that was killed reads the end of its files again, and sends it with new lines. Such a
// request is no repetition of an earlier one, so its batches have new ids (ContentAppend). Other
// nodes do not know these lines, nor does this one after a restart.
//
// Any thread may use it.
class RecentLines {
 public:
  struct Position {
    StreamId stream;
    ShardNumber shard;
    // Of the batch that has the line.
    Offset offset;
  };

  // Up to twice as many lines are remembered.
  static constexpr std::size_t kLinesMax = 100'000;

  // `print` is a hash of the line, with its labels and time. A writer can make a line for any hash,
  // so the lines of one stream must never stand for those of another one.
  [[nodiscard]] std::optional<Position> find(StreamId stream, std::uint64_t fingerprint)
      EXCLUDES(mutex_);
  void add(std::uint64_t fingerprint, const Position& position) EXCLUDES(mutex_);

 private:
  using Lines = std::map<std::pair<StreamId, std::uint64_t>, Position>;

  Mutex mutex_;
  Lines newer_ GUARDED_BY(mutex_);
  Lines older_ GUARDED_BY(mutex_);
};

// Counts the writes that this node has rejected, for the metrics. Any thread may use it.
struct Rejections {
  // Records in Loki and OTLP requests: for a stream that the user may not write, and malformed or
  // for a stream that cannot be created.
  std::atomic<std::uint64_t> forbidden_records = 0;
  std::atomic<std::uint64_t> invalid_records = 0;
  // Requests of users above their write rate.
  std::atomic<std::uint64_t> rate_limited_requests = 0;
};

// What the handler of one request uses.
struct Backend {
  // A client of the whole cluster, which begins with this node. So every node serves every stream,
  // and requests continue while leaders change. It may do what the caller may do.
  UserClient& client;
  KnownStreams& streams;
  RecentLines& recent_lines;
  ClusterState& cluster;
  ConsumerLags& consumers;
  // Asks this node itself for the caller, or for kNode; blocks for a moment.
  std::function<wire::Response(const Caller&, wire::Request)> call_node;
  const Authenticator& authenticator;
  const Latencies& latencies;
  // Logs what HTTP clients change: the services only see the client above.
  AccessLog& log;
  // HTTP connections.
  std::function<std::size_t()> connections;
  // Is charged for all that the request unpacks and collects.
  net::MemoryMeter& memory;
  // Called after `memory` has refused with kOverloaded, when all that can be freed is freed. Blocks
  // until the grant has room for another attempt; kOverloaded if that takes too long.
  std::function<Result<void>()> wait_for_memory;
  // Counts the decoded records of this request against the user's write rate, and blocks until the
  // rate allows them. Call it once, before the first append. Returns a reply if the request is
  // refused instead.
  std::function<std::optional<Reply>(std::uint64_t bytes)> admit_write;
  Rejections& rejections;

  // Returns what `parse` returns: the records of the body. If their memory is not available now,
  // it waits and parses again, so that a burst of writes is delayed and not refused.
  template <class Parse>
  [[nodiscard]] auto parse_body(const Parse& parse) const -> decltype(parse()) {
    const std::size_t before = memory.used();
    while (true) {
      auto parsed = parse();
      if (!parsed) memory.remove(memory.used() - before);
      memory.trim();
      if (parsed || parsed.error().code() != Errc::kOverloaded) return parsed;
      TRY(wait_for_memory());
    }
  }

  // The state of this node.
  [[nodiscard]] wire::StatReply stat(const Caller& caller) const {
    wire::Request request;
    request.mutable_stat();
    return call_node(caller, std::move(request)).stat();
  }
};

}  // namespace lignum::server::http
