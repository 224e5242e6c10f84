#pragma once

// Looks up the IDs, shards and groups of the streams that a tail names.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::net {

class RoutingTable;

// Owned by TailReader; does no I/O. A *lookup* requests all names in their order, with one request
// in flight at a time:
//
//     TailOptions::streams:  | answered, in streams() | requested | not requested yet |
//
// streams() is therefore complete only from request_more() returning false until end(). Only then
// does the absence of a name mean that the stream does not exist.
class TailResolver {
 public:
  // The token of all requests of this class.
  static constexpr std::uint64_t kToken = 0xFFFFFFFFU;
  // Maximum number of shards in one tail: five times the shards of 50,000 streams with the default
  // settings.
  static constexpr std::size_t kShardsMax = 1'000'000;
  // Maximum number and total size of the stream names in one request. A request with a single name
  // may exceed the size.
  static constexpr int kNamesMax = 256;
  static constexpr std::size_t kNamesBytesMax = std::size_t{64} << 10;

  // `tail` must outlive this object. `backoff` spaces the lookups of a running tail.
  TailResolver(const TailOptions& tail, Duration request_timeout, Backoff backoff)
      : tail_(tail), request_timeout_(request_timeout), backoff_(backoff) {}

  // Takes the streams from a node's own metadata. Returns none if they must be looked up.
  [[nodiscard]] std::vector<TailStream> find_in(const RoutingTable& table);

  // Makes the next lookup linearizable, so that it lists the shards that have just been added.
  void require_current() { linearizable_ = true; }
  void begin(MonotonicTime now, std::vector<TailRequest>& requests);
  // Adds the streams of a reply. kProtocol if it answers no name.
  [[nodiscard]] Result<void> on_reply(const wire::ResolveReply& reply);
  // Call after on_reply(). Appends the next request, or returns false if the lookup is complete.
  [[nodiscard]] bool request_more(MonotonicTime now, std::vector<TailRequest>& requests);
  // Ends a complete or failed lookup, and frees its result.
  void end();
  [[nodiscard]] bool active() const { return active_; }

  // Schedules a lookup after the next backoff delay, unless one is active or scheduled.
  void schedule(MonotonicTime now);
  // Schedules another lookup if the complete one lacks some of `shards`. The client learns the
  // group of an announced shard only once it is listed.
  void schedule_if_lacking(const TailShards& shards, MonotonicTime now);
  void reset_backoff() { backoff_.reset(); }
  // Begins the scheduled lookup if it is due. Returns when to call again, or MonotonicTime::max().
  [[nodiscard]] MonotonicTime turn(MonotonicTime now, std::vector<TailRequest>& requests);

  // The streams that exist, by name.
  [[nodiscard]] const auto& streams() const { return streams_; }
  // The number of shards that find_in() or the latest lookup has found so far.
  [[nodiscard]] std::size_t shard_count() const { return shard_count_; }
  // The streams with which the tail begins. Fails with kTooLarge above kShardsMax, and with
  // kNotFound if TailOptions::shard does not exist, or a stream that may not be skipped.
  [[nodiscard]] Result<std::vector<TailStream>> initial_streams() const;

 private:
  // Requests the next names, as many as fit into one request.
  void request_names(MonotonicTime now, std::vector<TailRequest>& requests);

  const TailOptions& tail_;
  const Duration request_timeout_;
  Backoff backoff_;
  std::optional<MonotonicTime> scheduled_at_;
  bool active_ = false;
  bool linearizable_ = false;
  // True until a lookup is complete.
  bool is_first_ = true;
  std::size_t names_answered_ = 0;
  std::size_t names_requested_ = 0;
  std::map<std::string, wire::StreamInfo, std::less<>> streams_;
  std::size_t shard_count_ = 0;
};

}  // namespace lignum::net
