#pragma once

// Checks how the nodes of a LifecycleScenario use their disks (invariants E4, E5, E8 and E9).

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/replica/replica.h"

namespace lignum::jepsen {

// Checks that every deletion has a cause, that an eviction deletes no more than necessary, and that
// a node's accounts match its files.
//
// It does not trust the node's accounts to justify an eviction. The records of a stream all have
// the same number of random bytes, so their count bounds the space that they need once compressed.
class SpaceChecker {
 public:
  // The settings that let a stream delete records. As in the protocol, -1 turns one off.
  struct Policy {
    std::int64_t retention_ms = -1;
    std::int64_t retention_bytes = -1;
    std::int64_t evict_after_ms = -1;
  };
  struct Stream {
    // Upper bounds for the size of one record in the log, after and before compression.
    std::uint64_t record_bytes = 0;
    std::uint64_t plain_record_bytes = 0;
    std::uint64_t batch_records_max = 0;
    // Whether the stream has been tiered since its creation.
    bool tiered = false;
  };

  explicit SpaceChecker(World& world) : world_(world) {}

  void add_stream(StreamId id, const Stream& stream) { streams_[id] = stream; }
  // A policy may be in force from its request until a later one is acknowledged. A stream must have
  // at most one such request in flight.
  void on_policy_requested(StreamId id, const Policy& policy);
  void on_policy_acknowledged(StreamId id);
  // Call before the request is sent.
  void on_trim_requested(ShardKey shard, Offset before);
  // `sent` is the true time at which the client began the append.
  void on_appended(ShardKey shard, Offset offset, WallTime append_time, MonotonicTime sent);
  // Call after every event on a node.
  void observe(SimNode& node);

  // Returns the highest start offset that a replica has applied.
  [[nodiscard]] Offset start_of(ShardKey shard) const;
  // Returns what is wrong with the accounts of a node on which no job runs, or an empty text.
  [[nodiscard]] static std::string audit(SimNode& node);
  // Describes the disk and the replicas of a node, as evidence for a violation.
  [[nodiscard]] static std::string describe(SimNode& node);

 private:
  struct Appended {
    WallTime append_time{};
    MonotonicTime sent{};
  };
  struct PolicyPeriod {
    Policy policy{};
    MonotonicTime until = MonotonicTime::max();
  };
  struct Group {
    // The highest index that any replica has applied.
    Index applied{};
    // When a log first ended at each of the later indexes.
    std::map<Index, MonotonicTime> reached{};
  };
  // The offsets of a shard that may count toward its stream's size limit.
  struct Sized {
    Offset from{};
    Offset to{};
  };
  struct Node {
    MonotonicTime next_sample{};
    // The recent results of excess_bytes(), oldest first.
    std::deque<std::uint64_t> excesses{};
    bool was_full = false;
    // The horizons that were checked last.
    std::map<GroupId, WallTime> horizons{};
    std::map<GroupId, WallTime> offload_horizons{};
    // An upper bound for each group's records. A group under repair has no state, but keeps its
    // files, so its last value stays.
    std::map<GroupId, std::uint64_t> record_bytes{};
    // Since when the node has had to pace appends, and the bytes that it has committed as a leader
    // since then.
    std::optional<MonotonicTime> behind_since{};
    std::uint64_t committed_bytes = 0;
    // When each kind of job was last seen at work.
    std::map<std::string, MonotonicTime> jobs{};
  };

  [[nodiscard]] std::uint64_t live_bytes_max(SimNode& node);
  // Returns an upper bound for the bytes that the node has no room for. With 0, it must not evict.
  [[nodiscard]] std::uint64_t excess_bytes(SimNode& node);
  // Returns the part of live_bytes_max() that the node's horizons would delete.
  [[nodiscard]] std::uint64_t requested_bytes(SimNode& node);
  void check_horizon(SimNode& node, GroupId group);
  // Returns a time before which none of the entries that the replica is the first to apply was
  // proposed.
  [[nodiscard]] MonotonicTime note_progress(const server::Replica& replica);
  // Returns an upper bound for the stream's size after the trim, plus one batch per shard.
  [[nodiscard]] std::uint64_t size_after_trim(ShardKey shard, Offset start) const;
  void check_start(ShardKey shard, Offset start, MonotonicTime proposed);
  void check_pacing(SimNode& node);
  void count_job_pairs(SimNode& node);

  World& world_;
  std::map<StreamId, Stream> streams_;
  std::map<StreamId, std::vector<PolicyPeriod>> policies_;
  std::map<GroupId, Group> groups_;
  std::map<ShardKey, Sized> sized_;
  std::map<ShardKey, std::map<Offset, Appended>> appended_;
  std::map<ShardKey, Offset> requested_;
  std::map<ShardKey, Offset> starts_;
  std::map<HostNumber, Node> nodes_;
  // The latest append time up to which a node has rightly requested an eviction.
  std::optional<WallTime> horizon_;
  std::optional<WallTime> offload_horizon_;
};

}  // namespace lignum::jepsen
