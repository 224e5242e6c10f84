#pragma once

// The coordinator of consumer groups, which handles membership and committed offsets as in Kafka.
// Each consumer group is stored in one shard (partition) of an internal stream, called its home.
// The leader of the data group, the Raft group that stores that shard, is the coordinator. A
// ConsumerKey is a consumer group's name together with its home. A member is a consumer in a
// consumer group, and its session lasts while it sends heartbeats.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/consumers/consumer_membership.h"
#include "server/consumers/incremental_membership.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/shard/consumer_table.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server {

// Limit for the name of a consumer group. It may contain any bytes, but must not be empty.
inline constexpr std::size_t kConsumerGroupNameBytesMax = 1024;

// The shard that stores a consumer group, selected by using its name as a key, and that shard's
// Raft group.
struct ConsumerGroupLocation {
  ConsumerKey key;
  GroupId group;
};
// Returns where the consumer group `name` is stored. Returns nullopt if the internal stream
// (kConsumersStream) is not in `table`.
[[nodiscard]] std::optional<ConsumerGroupLocation> find_home(const net::RoutingTable& table,
                                                             const std::string& name);

// The full state of a consumer group.
struct ConsumerGroupView {
  ConsumerMembership::Phase phase = ConsumerMembership::Phase::kEmpty;
  schema::ConsumerMembers members;
  CommittedOffsets offsets;
  // Time of the last offset commit or rebalance.
  WallTime active{};
};

// Memory limits for consumer groups on a node, in bytes.
struct ConsumerLimits {
  // The limit for the offsets and members that are stored in one shard.
  std::size_t shard_bytes = ConsumerTable::kShardBytesMax;
  // The limit for the live members, those with a session, in one data group. Rejoining members may
  // raise the total to twice this limit.
  std::size_t member_bytes = std::size_t{32} << 20;
  // Every replica charges the memory of stored data and live members to this pool. If unset, the
  // memory is not charged.
  std::optional<net::Budget> memory{};
  // The session timeout in the consumer protocol (KIP-848). Classic members choose their own.
  Duration session_timeout = IncrementalMembership::kSessionTimeout;
};

// Serves the consumer groups in the shards of one data group, while this replica leads it.
//
// Owned by the data group; called on its reactor. Offsets, and the members after each rebalance,
// are replicated through the Raft log (consumer_table.h). Sessions and rebalances in progress are
// kept in memory. A new leader resumes with the stored members, so an election causes no rebalance.
//
// The members of a consumer group all use either Kafka's classic protocol or its consumer protocol
// (KIP-848). A join with the other one fails with kOtherProtocol until they have left.
//
// Every request fails with kNotCoordinator if this replica is not the leader, and with kUnavailable
// if the home shard has not been created in this data group. A `claim` is the identity that the
// requesting consumer states. Each callback is called exactly once, on the reactor, and must not
// call back into this object.
class Coordinator {
 public:
  // Offsets expire after this long without members or commits.
  static constexpr std::int64_t kOffsetRetentionMs = std::int64_t{7} * 24 * 3'600'000;
  // A consumer group without members or offsets expires after this long, as in Kafka.
  static constexpr std::int64_t kEmptyRetentionMs = 600'000;
  // Timeout for committing a Raft entry or confirming the leadership.
  static constexpr Duration kDeadline = 5 * kSecond;
  // How often expired consumer groups and the offsets of deleted streams are removed.
  static constexpr Duration kCleanupInterval = 60 * kSecond;

  // The functions that the owning data group provides.
  struct Hooks {
    // Proposes a command to the Raft log. EntryUse says whether the entry takes or frees disk
    // space; a full disk still accepts the latter.
    CopyableFunction<Result<LogId>(Payload, EntryUse)> propose;
    // True if it is certain that the stream was purged.
    CopyableFunction<bool(StreamId)> is_purged;
    // Returns the highest append time (the leader's timestamp) of the entries that are at least
    // `age_ms` old, or nullopt if it is unknown. Age is measured by monotonic clocks, so a wrong
    // wall clock expires nothing.
    CopyableFunction<std::optional<WallTime>(std::int64_t age_ms)> appended_before;
    // Records in the audit log that the consumer group `name` has expired.
    CopyableFunction<void(const std::string& name, const std::string& detail)> audit_expiry;
  };

  // The references must outlive this object.
  Coordinator(Replica& replica, Env& env, const ShardState& state, Hooks hooks,
              ConsumerLimits limits);

  // Resumes the stored consumer groups. Called when this replica starts to serve as leader.
  void begin();
  // Fails pending joins and syncs, and drops the sessions. Called when the leadership ends.
  void end();
  // Expires sessions and idle consumer groups. Returns when to call it next, or nullopt if this
  // replica does not lead or no member has a deadline.
  std::optional<MonotonicTime> on_timer(const Now& now);

  // Updates the charge to the memory pool. Called on every replica after its state has changed.
  void charge_memory();

  // Kafka's JoinGroup, SyncGroup, Heartbeat and LeaveGroup; see ConsumerMembership. The callback of
  // sync() receives the member's assignment.
  void join(const ConsumerKey& key, JoinParams params, CoordinatorCallback<Generation> callback);
  void sync(const ConsumerKey& key, const MemberIdentity& claim,
            std::vector<Assignment> assignments, CoordinatorCallback<std::string> callback);
  [[nodiscard]] CoordinatorResult<void> heartbeat(const ConsumerKey& key,
                                                  const MemberIdentity& claim);
  [[nodiscard]] CoordinatorResult<void> leave(const ConsumerKey& key, const MemberIdentity& claim);
  // Kafka's ConsumerGroupHeartbeat; see IncrementalMembership.
  void heartbeat(const ConsumerKey& key, const HeartbeatParams& params,
                 CoordinatorCallback<HeartbeatReply> callback);

  // Kafka's OffsetCommit. Calls `callback` when the offsets are on a majority of disks.
  void commit(const ConsumerKey& key, const MemberIdentity& claim, const CommittedOffsets& offsets,
              CoordinatorCallback<void> callback);
  // Deletes a consumer group and its offsets. Fails with kHasMembers if it has members, and with
  // kNotFound if it does not exist.
  void forget(const ConsumerKey& key, CoordinatorCallback<void> callback);
  // Deletes the consumer group's offsets in `shards`. Calls `callback` when the deletion is on a
  // majority of disks.
  void forget_offsets(const ConsumerKey& key, const std::set<ShardKey>& shards,
                      CoordinatorCallback<void> callback);

  // Calls `callback` once this replica has confirmed its leadership. Only then are view() and
  // names() current: a partitioned leader would send consumers back to old offsets.
  void when_current(CoordinatorCallback<void> callback);
  // Returns the state of a consumer group, or nullopt if it does not exist.
  [[nodiscard]] std::optional<ConsumerGroupView> view(const ConsumerKey& key) const;
  // These return single fields of view() at lower cost. The protocol type is empty if the consumer
  // group has never had members.
  [[nodiscard]] ConsumerMembership::Phase phase(const ConsumerKey& key) const;
  [[nodiscard]] std::string protocol_type(const ConsumerKey& key) const;
  // True if the current or last members use the consumer protocol.
  [[nodiscard]] bool is_incremental(const ConsumerKey& key) const;
  // Returns the names of the consumer groups in a shard, in ascending order.
  [[nodiscard]] std::vector<std::string> names(ShardKey home) const;
  // Returns the user against whom a consumer group counts. Empty if there is none.
  [[nodiscard]] std::string creator(const ConsumerKey& key) const;

 private:
  struct ActiveGroup {
    std::variant<ConsumerMembership, IncrementalMembership> members;
    // This group's share of member_bytes_.
    std::size_t counted = 0;
    // The first user that stored something in the consumer group.
    std::string creator{};
  };
  using ActiveGroups = std::map<ConsumerKey, ActiveGroup>;

  [[nodiscard]] CoordinatorResult<void> check_serving(ShardKey home) const;
  // Returns the members of a consumer group, or null if it has none or they use the other protocol.
  template <class Membership>
  [[nodiscard]] Membership* members_of(const ConsumerKey& key);
  // Returns the creator of a consumer group that `user` activates.
  [[nodiscard]] std::string creator_of(const ConsumerKey& key, const std::string& user) const;
  // True if the memory for members allows `member` to join `members`.
  [[nodiscard]] bool has_capacity(const std::string& creator, const ConsumerMembership& members,
                                  const schema::ConsumerMember& member) const;
  // True if the members of a consumer group of `creator` may grow by `added` bytes, with the limit
  // multiplied by `factor`.
  [[nodiscard]] bool may_grow(const std::string& creator, std::size_t added,
                              std::size_t factor) const;
  // Called after each membership change: stores the members, updates the accounting and sets the
  // timer. Removes the map entry once its membership is_over().
  void settle(ActiveGroups::iterator live);
  // Returns the members of a consumer group as they are stored.
  [[nodiscard]] schema::ConsumerMembers stored_members(const ConsumerKey& key) const;
  // Returns the value to store after the last member has left.
  [[nodiscard]] std::string encode_empty(const ConsumerKey& key, const ActiveGroup& live) const;
  void propose(ShardKey home, Payload command, EntryUse use, CoordinatorCallback<void> callback);
  // Deletes idle consumer groups and the offsets of deleted streams. Returns false if work remains.
  [[nodiscard]] bool cleanup();
  // Deletes a stored consumer group unless it was active after `idle_since`, and reports the loss
  // of its offsets.
  void expire(const ConsumerKey& key, WallTime idle_since);
  [[nodiscard]] MonotonicTime monotonic_now() const { return env_.now().monotonic; }

  Replica& replica_;
  Env& env_;
  const ShardState& state_;
  const Hooks hooks_;
  const ConsumerLimits limits_;
  net::Grant memory_;
  // The consumer groups with members.
  ActiveGroups active_groups_;
  std::size_t member_bytes_ = 0;
  // member_bytes_ by creator. Has no zero entries.
  std::map<std::string, std::size_t> creator_bytes_;
  // Incremented by end(), so that outcomes from an earlier leadership are ignored.
  std::uint64_t leadership_epoch_ = 0;
  std::uint64_t members_created_ = 0;
  std::optional<MonotonicTime> due_at_;
  MonotonicTime cleanup_at_;
};

}  // namespace lignum::server
