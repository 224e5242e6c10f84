#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/budget.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/stream_settings.h"
#include "server/consumers/consumer_membership.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/shard/consumer_table.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server {

// Limit for the name of a consumer group. It may contain any bytes, but must not be empty.
inline constexpr std::size_t kConsumerGroupNameBytesMax = 1024;

// Where a consumer group lives: the shard that its name selects as a key, and that shard's group.
struct ConsumerGroupLocation {
  ConsumerKey key;
  GroupId group;
};
// Empty if `table` does not have kConsumersStream.
[[nodiscard]] std::optional<ConsumerGroupLocation> find_home(const net::RoutingTable& table,
                                                             const std::string& name);

// Everything that is known of a consumer group.
struct ConsumerGroupView {
  ConsumerMembership::Phase phase = ConsumerMembership::Phase::kEmpty;
  schema::ConsumerMembers members;
  CommittedOffsets offsets;
  // Time of the last commit or rebalance.
  TimeUs active = 0;
};

// The memory that consumer groups may take on a node, in bytes.
struct ConsumerLimits {
  // The stored offsets and members in one shard.
  std::size_t shard_bytes = ConsumerTable::kShardBytesMax;
  // The live members in one data group. Those that join again may reach twice as much.
  std::size_t member_bytes = std::size_t{32} << 20;
  // What both take now is charged to this pool, on every replica. Empty: it is not charged.
  std::optional<net::Budget> memory{};
};

// Serves the consumer groups in the shards of one data group, while this replica leads it.
//
// Owned by the data group; called on its lane. Offsets, and the members after each rebalance, go
// through the group's log (consumer_table.h). Sessions and unfinished rebalances are in memory. A
// new leader continues with the stored members, so its election causes no rebalance.
//
// Every request is denied with kNotCoordinator if this replica does not lead, and with kUnavailable
// if the shard is not open.
class Coordinator {
 public:
  // Offsets are forgotten after so long without members and commits.
  static constexpr std::int64_t kOffsetRetentionMs = std::int64_t{7} * 24 * 3'600'000;
  // A consumer group without members and offsets is forgotten after so long, as in Kafka.
  static constexpr std::int64_t kEmptyRetentionMs = 600'000;
  // Time limit of a commit, and of a confirmation.
  static constexpr std::int64_t kDeadlineUs = 5'000'000;
  static constexpr std::int64_t kCleanupIntervalUs = 60'000'000;

  struct Hooks {
    std::function<Result<LogId>(Payload, EntryUse)> propose;
    // True if it is certain that the stream was deleted.
    std::function<bool(StreamId)> is_deleted;
    // As AgeTracker::appended_before(): by confirmed time, so a wrong clock forgets nothing.
    std::function<std::optional<TimeUs>(std::int64_t age_ms)> appended_before;
  };

  // The references must outlive it.
  Coordinator(Replica& replica, Env& env, const ShardState& state, Hooks hooks,
              ConsumerLimits limits);

  // This replica begins to admit, or does not any more.
  void begin();
  void end();
  // Returns when to call it next, in monotonic microseconds.
  std::optional<std::int64_t> on_timer(const Now& now);

  // Updates the charge to the memory pool. Called on every replica after its state has changed.
  void charge_memory();

  // See Membership.
  void join(const ConsumerKey& key, JoinParams params, CoordinatorCallback<Generation> callback);
  void sync(const ConsumerKey& key, const MemberIdentity& claim,
            std::vector<Assignment> assignments, CoordinatorCallback<std::string> callback);
  [[nodiscard]] CoordinatorResult<void> heartbeat(const ConsumerKey& key,
                                                  const MemberIdentity& claim);
  [[nodiscard]] CoordinatorResult<void> leave(const ConsumerKey& key, const MemberIdentity& claim);

  // Replies when the offsets are on a majority of disks.
  void commit(const ConsumerKey& key, const MemberIdentity& claim, const CommittedOffsets& offsets,
              CoordinatorCallback<void> callback);
  // Deletes a consumer group without members.
  void forget(const ConsumerKey& key, CoordinatorCallback<void> callback);
  // Deletes its offsets in these shards. Replies when that is on a majority of disks.
  void forget_offsets(const ConsumerKey& key, const std::set<ShardKey>& shards,
                      CoordinatorCallback<void> callback);

  // Calls `tell` when this replica has confirmed that it still leads. Only then are view() and
  // names() current: a leader that is cut off would send consumers back to old offsets.
  void when_current(CoordinatorCallback<void> callback);
  // Empty if the consumer group does not exist.
  [[nodiscard]] std::optional<ConsumerGroupView> view(const ConsumerKey& key) const;
  // As in view(), but cheaper. The protocol type is empty if it has never had members.
  [[nodiscard]] ConsumerMembership::Phase phase(const ConsumerKey& key) const;
  [[nodiscard]] std::string protocol_type(const ConsumerKey& key) const;
  // The consumer groups in a shard, ascending.
  [[nodiscard]] std::vector<std::string> names(ShardKey home) const;

 private:
  struct ActiveGroup {
    ConsumerMembership members;
    // Its part of member_bytes_.
    std::size_t counted = 0;
    // As in StoredConsumers.
    std::string creator{};
  };
  using ActiveGroups = std::map<ConsumerKey, ActiveGroup>;

  [[nodiscard]] CoordinatorResult<void> check_serving(ShardKey home) const;
  // True if the memory for members allows `member` to join.
  [[nodiscard]] bool has_capacity(const ActiveGroup& live,
                                  const schema::ConsumerMember& member) const;
  // Called after each change of a membership: stores it, counts it, and sets the timer. Removes it
  // if it is over.
  void settle(ActiveGroups::iterator live);
  // Returns the members of a consumer group as they are stored.
  [[nodiscard]] schema::ConsumerMembers stored_members(const ConsumerKey& key) const;
  // Returns what to store in their place when the last member has left.
  [[nodiscard]] std::string encode_empty(const ConsumerKey& key, const std::string& type) const;
  void propose(ShardKey home, Payload command, EntryUse use, CoordinatorCallback<void> callback);
  // Forgets idle consumer groups, and the offsets of deleted streams. False if some are left.
  [[nodiscard]] bool cleanup();
  [[nodiscard]] std::int64_t now_us() const { return env_.now().monotonic_us; }

  Replica& replica_;
  Env& env_;
  const ShardState& state_;
  const Hooks hooks_;
  const ConsumerLimits limits_;
  net::Grant memory_;
  // The consumer groups with members.
  ActiveGroups active_groups_;
  std::size_t member_bytes_ = 0;
  // The same by creator. Without entries of 0.
  std::map<std::string, std::size_t> creator_bytes_;
  // Rises with each end(), so that outcomes from an earlier leadership are ignored.
  std::uint64_t leadership_epoch_ = 0;
  std::uint64_t members_created_ = 0;
  std::optional<std::int64_t> due_at_;
  std::int64_t cleanup_at_ = 0;
};

}  // namespace lignum::server
