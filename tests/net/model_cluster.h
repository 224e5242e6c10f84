#pragma once

// An in-memory model of a cluster as clients see it: streams with shards in groups, producer state
// with a window of five batches, increasing append times per group, closed time, trims and
// deletions. It handles one request at a time and has no network; the tests add loss, delay and
// reordering.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/record_batch.h"

namespace lignum::net {

class ModelCluster {
 public:
  struct ModelReply {
    wire::Response response;
    Payload payload;
  };
  struct Batch {
    Offset base;
    std::uint32_t count = 0;
    WallTime append_time{};
    std::uint32_t level_mask = 0;
    std::vector<std::byte> bytes;
  };
  struct Shard {
    GroupId group;
    Offset start;
    Offset next;
    std::vector<Batch> batches;
    // [from, to) cannot be read.
    Offset corrupt_from;
    Offset corrupt_to;
    struct Session {
      std::int16_t epoch = 0;
      std::int32_t next_sequence = 0;
      struct Done {
        std::int32_t first;
        std::uint32_t count;
        Offset base;
        WallTime time;
      };
      std::deque<Done> window;

      // Returns the recent batch with this first sequence number and record count, or null.
      [[nodiscard]] const Done* find(std::int32_t first, std::uint32_t count) const {
        for (const Done& done : window) {
          if (done.first == first && done.count == count) return &done;
        }
        return nullptr;
      }
    };
    std::map<ProducerId, Session> sessions;
    // The highest evicted producer ID.
    std::optional<ProducerId> evicted;
    // Reported in replies; appends do not change it.
    Duration event_time_lead{};
  };

  StreamId create(const std::string& name, std::uint32_t shards, std::uint32_t groups);
  void remove(const std::string& name);
  Shard& shard(StreamId stream, std::uint32_t number) {
    return shards_.at({.stream = stream, .shard = ShardNumber(number)});
  }
  // Sets the maximum number of streams per resolve reply; at least one.
  void set_page(int streams) { page_ = streams; }
  // Makes the node behave as one that cannot confirm its metadata.
  void set_stale() { stale_ = true; }
  // Sets the wall clock of all nodes.
  void set_wall(WallTime wall) { wall_ = wall; }

  // Returns nothing if the request must wait, such as a read at the watermark. The caller retries
  // it after the next change.
  std::optional<ModelReply> handle(const wire::Request& request, Bytes payload);

  // Appends without a client.
  void append(StreamId stream, std::uint32_t number, std::vector<std::byte> batch);
  void trim(StreamId stream, std::uint32_t number, Offset before);
  void evict(StreamId stream, std::uint32_t number);

  // Moves the shard, with all its records, to another group.
  void move(StreamId stream, std::uint32_t number, GroupId to);
  // Resets all watches, as a restart of the nodes would.
  void reset_watches() { ++access_version_; }

  // Makes the leader of a group ignore scans and merged counts, as version 1.0 does.
  void downgrade(GroupId group) { old_groups_.insert(group); }

  // Every record value of a shard, in order.
  [[nodiscard]] std::vector<std::string> values(StreamId stream, std::uint32_t number);

  static ModelReply failure(const wire::Request& request, Errc code);

 private:
  struct Stream {
    std::string name;
    std::uint32_t shards = 0;
  };

  wire::Response append(Shard& shard, const wire::Request& request, Bytes payload);
  // Returns the error reply, or nothing if the read can be served.
  [[nodiscard]] static std::optional<ModelReply> refuse_read(const Shard& shard,
                                                             const wire::Request& request);
  // Append time of the record before `offset`.
  [[nodiscard]] static std::optional<WallTime> time_before(const Shard& shard, Offset offset);
  std::optional<ModelReply> read(Shard& shard, const wire::Request& request);
  // Builds the reply to a read that is valid and need not wait.
  ModelReply read_batches(const Shard& shard, const wire::Request& request);
  wire::Response offsets(Shard& shard, const wire::Request& request);
  ModelReply bulk(const wire::Request& request);
  ModelReply scan(const wire::Request& request);
  // Counts one batch of the shard, so that most counts need several requests.
  std::uint64_t bulk_count(const wire::BulkShard& wanted, const Shard& shard,
                           wire::BulkResult& result);
  void bulk_read(const wire::BulkRequest& request, const wire::BulkShard& wanted, Shard& shard,
                 wire::BulkResult& result, std::vector<std::byte>& bytes);
  std::optional<ModelReply> watch(const wire::Request& request);
  void describe(StreamId id, wire::StreamInfo& info);
  ModelReply describe(const wire::Request& request);
  void resolve(const wire::ResolveRequest& request, wire::ResolveReply& reply);
  WallTime next_append_time(GroupId group);
  Offset store(Shard& shard, std::vector<std::byte> batch, const BatchSummary& summary);

  std::map<StreamId, Stream> streams_;
  std::map<ShardKey, Shard> shards_;
  std::map<GroupId, WallTime> closed_;
  // When shards were deleted from a group or moved away.
  std::map<GroupId, std::map<ShardKey, WallTime>> left_;
  std::set<GroupId> old_groups_;
  std::uint32_t access_version_ = 0;
  WallTime wall_ = WallTime(kSecond);
  int page_ = 1'000'000;
  bool stale_ = false;
  std::uint64_t next_stream_ = 1;
  std::int64_t next_producer_ = 1;
};

}  // namespace lignum::net
