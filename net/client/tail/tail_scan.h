#pragma once

// The first requests of a search of many shards (docs/design/0020-search.md). In a *scan*, a node
// finds the offsets of up to 1,024 shards of one Raft group and searches them, all in one request.
// Its reply names only the shards that need the client's attention.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <unordered_set>
#include <utility>
#include <vector>

#include "net/client/tail/tail_group_reads.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// Scans each shard of a tail at most once. Owned by TailReader; does no I/O.
//
// A scan is only a shortcut. The reader afterwards requests the offsets of the shards that no scan
// has covered, and continues the unfinished ones with ordinary reads. Moves, gaps, deleted streams,
// refusals and nodes of version 1.0 therefore need no handling here.
class TailScan {
 public:
  // The upper 32 bits of the request tokens of this class. The lower ones are the group.
  static constexpr std::uint32_t kTokenBase = TailGroups::kTokenBase - 1;

  struct Options {
    // The times of every request, without shards.
    wire::BulkScan range;
    wire::ReadRequest read;
    std::size_t buffer_bytes_max = 0;
    Duration request_timeout{};
  };

  // A covered shard that a reply has named. The others have nothing left to read.
  struct Named {
    ShardKey shard;
    wire::BulkResult result;
    Payload payload;
    WallTime closed{};
  };

  // Appends the first request of each group to `requests`. `groups` receives the states of the
  // replies. It must outlive this object. `streams` ascend by ID as column blocks do, so that
  // consecutive requests share few blocks.
  TailScan(std::vector<TailStream> streams, TailGroups& groups, Options options, MonotonicTime now,
           std::vector<TailRequest>& requests);

  // May append the group's next request. An error must end the tail.
  [[nodiscard]] Result<void> on_reply(std::uint64_t token, const CallResult& result,
                                      MonotonicTime now, std::vector<TailRequest>& requests);
  [[nodiscard]] bool done() const { return pending_.empty(); }
  // Names the shards that are still to be scanned as unavailable, for an error message.
  [[nodiscard]] std::string pending_text() const;
  // Once done(), returns the streams that have a named shard, or one that is not covered.
  [[nodiscard]] const std::vector<TailStream>& unfinished() const { return streams_; }

  // True if a node has chosen the offsets of this shard of an unfinished() stream. They must not be
  // requested again, because a state may already count the records at the start.
  [[nodiscard]] bool covers(ShardKey shard) const;
  [[nodiscard]] const std::deque<Named>& named() const { return named_; }
  [[nodiscard]] std::deque<Named> take_named() {
    bytes_ = 0;
    return std::exchange(named_, {});
  }
  // The memory of named().
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

 private:
  struct Group {
    std::vector<ShardKey> shards;
    // The request in flight has the shards [begin, end).
    std::size_t begin = 0;
    std::size_t end = 0;
  };

  [[nodiscard]] TailRequest next_request(GroupId id, Group& group, MonotonicTime now) const;
  void drop_finished_streams();
  // Returns false if the node has postponed a shard.
  [[nodiscard]] Result<bool> take_results(const Group& group, const CallResult& result);

  TailGroups& groups_;
  const Options options_;
  // The groups with a request in flight, and how many there were at first.
  std::map<GroupId, Group> pending_;
  std::size_t group_count_ = 0;
  std::size_t shard_count_ = 0;
  std::vector<TailStream> streams_;
  std::unordered_set<ShardKey> uncovered_;
  std::deque<Named> named_;
  std::size_t bytes_ = 0;
  MonotonicTime last_success_;
};

}  // namespace lignum::net
