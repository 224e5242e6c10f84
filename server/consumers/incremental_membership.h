#pragma once

// The membership of a consumer group that uses Kafka's consumer protocol (KIP-848), in which the
// coordinator (coordinator.h) assigns the shards and members rebalance incrementally. Streams and
// shards are Kafka's topics and partitions. docs/design/0021-kafka.md lists the
// differences from Kafka's coordinator.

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

#include "net/proto/commands.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/consumers/assignors.h"
#include "server/consumers/consumer_membership.h"

namespace lignum::server {

// Resolves subscriptions to streams, with the permissions of the user who sends a heartbeat.
struct SubscriptionMatcher {
  std::shared_ptr<const net::RoutingTable> table;
  // A hash of the user's permissions. match() is called again only if it or the table has changed.
  std::uint64_t permissions = 0;
  // Returns the streams of `table` that the subscription selects and the user may read, in
  // ascending order. Returns nullopt if they are not known, because a pattern has yet to be matched
  // on another thread. The heartbeat then fails with kUnavailable and changes nothing.
  CopyableFunction<std::optional<std::vector<StreamId>>(const schema::StreamSubscription&)> match;
  // If true, a member that reports no change of its own succeeds even if match() has no result. It
  // keeps its streams, and its next heartbeat calls match() again.
  bool may_postpone = false;
};

// Kafka's ConsumerGroupHeartbeat. An unset field has not changed since the member's last heartbeat.
struct HeartbeatParams {
  // The special values of `epoch`. With the last, a static member announces that it will return.
  static constexpr std::int32_t kJoin = 0, kLeave = -1, kLeaveTemporarily = -2;

  // The member id, which the client chooses. Not empty.
  std::string member;
  std::int32_t epoch = kJoin;
  std::optional<std::string> instance{}, rack{};
  // The client's name and address, and its user. `user` is empty in a cluster without users.
  std::string client{}, host{}, user{};
  std::optional<std::int32_t> rebalance_ms{};
  // The subscription. `names` must be sorted.
  std::optional<std::vector<std::string>> names{};
  std::optional<std::string> pattern{};
  // kUniformAssignor or kRangeAssignor.
  std::optional<std::string> assignor{};
  // The shards that the member consumes.
  std::optional<SortedShards> owned{};
  SubscriptionMatcher matcher{};
};

struct HeartbeatReply {
  std::int32_t epoch = 0;
  // The time until the member's next heartbeat.
  Duration interval{};
  // All shards that the member may consume. Unset if the member knows them.
  std::optional<SortedShards> shards{};
  // True if new streams or shards are not assigned, because they exceed a memory limit.
  bool incomplete = false;
};

// The members of one consumer group, and the shards that each of them owns.
//
// Whenever members, subscriptions or subscribed streams change, an assignor computes a target for
// each member. A member approaches its target with its own heartbeats, one step at a time:
//
//     1. It is told to give up the shards that are not in its target, but still owns them.
//     2. It reports that it has given them up, which releases them.
//     3. It gets the shards of its target that no other member owns.
//
// Each step gives the member a new epoch, and only a heartbeat with that epoch leads to the next
// one. A heartbeat with the previous epoch gets the same reply again. A member learns of a step
// only after it is stored, so a new coordinator continues with the same owners.
//
// Owned by a Coordinator. Does no I/O; the caller passes the time. After each call the owner must
// check take_unsaved() and deadline().
class IncrementalMembership {
 public:
  using Phase = ConsumerMembership::Phase;
  // Returns true if bytes() may grow by this amount.
  using HasCapacity = CopyableFunction<bool(std::size_t)>;

  // Limit for bytes().
  static constexpr std::size_t kBytesMax = std::size_t{4} << 20;
  // What each shard of a subscribed stream adds to bytes().
  static constexpr std::size_t kShardBytes = 96;
  // The default of Kafka's group.consumer.session.timeout.ms.
  static constexpr Duration kSessionTimeout = 45 * kSecond;
  // The heartbeat interval of a member that has reached its target, and of one that has not.
  static constexpr Duration kInterval = 3 * kSecond;
  static constexpr Duration kReconcilingInterval = 500 * kMillisecond;

  // Resumes the stored members, if any. All timeouts restart.
  IncrementalMembership(const schema::ConsumerMembers& stored, Duration session_timeout,
                        MonotonicTime now);

  // Replies once the member's state is stored, which is at once if it has not changed.
  void heartbeat(const HeartbeatParams& params, const HasCapacity& has_capacity, MonotonicTime now,
                 CoordinatorCallback<HeartbeatReply> callback);
  // Removes a member. `claim` must have a member id or an instance id; its generation is ignored.
  [[nodiscard]] CoordinatorResult<void> leave(const MemberIdentity& claim, MonotonicTime now);
  // Checks whether offsets of `shards` may be committed. The generation of `claim` is the member's
  // epoch. An earlier epoch suffices if the member has owned all of `shards` since then (KIP-1251).
  // Any client may commit while there are no members.
  [[nodiscard]] CoordinatorResult<void> check_commit(const MemberIdentity& claim,
                                                     const SortedShards& shards) const;

  // These have the same contracts as in ConsumerMembership.
  void on_timer(MonotonicTime now);
  [[nodiscard]] std::optional<MonotonicTime> deadline() const;
  void resign();
  [[nodiscard]] std::optional<std::string> take_unsaved(MonotonicTime now);
  void saved(CoordinatorResult<void> outcome, MonotonicTime now);
  [[nodiscard]] bool is_over() const { return members_.empty() && revision_ == stored_revision_; }
  // Returns kEmpty, kReconciling or kStable.
  [[nodiscard]] Phase phase() const;
  [[nodiscard]] std::string protocol_type() const { return "consumer"; }
  [[nodiscard]] schema::ConsumerMembers record() const;

  // The approximate memory use of the members and their shards.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

 private:
  // The table epoch and the permissions of a SubscriptionMatcher.
  using MatcherVersion = std::pair<Epoch, std::uint64_t>;
  struct Waiter {
    CoordinatorCallback<HeartbeatReply> callback;
    bool wants_shards = false;
    bool incomplete = false;
  };
  struct Member {
    // The part of the stored form that the member has sent.
    schema::ConsumerMember profile{};
    // kJoin until the first step, and kLeaveTemporarily while a static member is away.
    std::int32_t epoch = HeartbeatParams::kJoin;
    std::int32_t previous_epoch = HeartbeatParams::kJoin;
    // The streams that its subscription selects, in ascending order.
    std::vector<StreamId> streams{};
    std::optional<MatcherVersion> matched_at{};
    // It owns `assigned` and `revoking`, which are disjoint.
    SortedShards target{}, assigned{}, revoking{};
    MonotonicTime last_seen_at{};
    // Set once it has been told to give up `revoking`.
    std::optional<MonotonicTime> revoke_by{};
    // The values of revision_ after it joined, and after its last change.
    std::uint64_t joined_in = 0, changed_in = 0;
    std::optional<Waiter> waiter{};

    [[nodiscard]] bool is_away() const { return epoch == HeartbeatParams::kLeaveTemporarily; }
    [[nodiscard]] bool is_reconciled() const { return revoking.empty() && assigned == target; }
  };
  using Members = std::map<std::string, Member, std::less<>>;

  void restore(const schema::ConsumerMember& stored, MonotonicTime now);
  [[nodiscard]] Members::iterator find_instance(std::string_view instance);
  // Returns the sender of a heartbeat. For a new member, returns the static member that it
  // replaces, or else the end of members_.
  [[nodiscard]] CoordinatorResult<Members::iterator> identify(const HeartbeatParams& params);
  // Adds the sender or updates its profile, and matches its subscription if that is due. `former`
  // is the result of identify(). Fails with kFull, and changes nothing, if the profile does not
  // fit. Returns false if only new streams or shards do not fit.
  [[nodiscard]] CoordinatorResult<bool> update(Members::iterator former,
                                               const HeartbeatParams& params,
                                               const HasCapacity& has_capacity);
  // Returns an upper bound for the growth of bytes() if a member with `profile` replaces `former`,
  // which may be null, and its subscription selects `streams`.
  [[nodiscard]] std::size_t growth(const Member* former, const schema::ConsumerMember& profile,
                                   const std::vector<StreamId>& streams,
                                   const net::RoutingTable& table) const;
  void set_profile(Members::iterator former, schema::ConsumerMember profile);
  // Sets the streams of all members with this subscription, so that they share new shards from the
  // start. Returns true if that changes the input of the assignor.
  [[nodiscard]] bool set_streams(const schema::StreamSubscription& subscription,
                                 const std::vector<StreamId>& streams,
                                 const SubscriptionMatcher& matcher);
  // Takes the member's next step toward its target, if one is possible.
  void reconcile(Member& member, const HeartbeatParams& params);
  void reply_when_stored(Member& member, Waiter waiter, MonotonicTime now);
  void reply(Member& member, MonotonicTime now) const;
  // Empties `shards`, and makes them available to other members.
  void release(SortedShards& shards);
  // Fails the member's pending heartbeat, if any, with `why`.
  Members::iterator remove(Members::iterator member, CoordinatorError why);
  // Computes new targets.
  void rebalance();
  void count_bytes();
  [[nodiscard]] std::string_view choose_assignor() const;
  [[nodiscard]] std::int32_t next_epoch();
  [[nodiscard]] MonotonicTime expiry(const Member& member) const;
  [[nodiscard]] Duration revocation_timeout(const Member& member) const;

  Duration session_timeout_;
  Members members_;
  // The streams that a member subscribes to.
  ShardCounts counts_;
  // The shards that have an owner, with the epoch in which the owner got them.
  std::map<ShardKey, std::int32_t> owned_since_;
  // The highest epoch so far.
  std::int32_t epoch_ = 0;
  std::size_t bytes_ = 0;
  // revision_ counts the changes that must be stored.
  std::uint64_t revision_ = 0;
  std::uint64_t stored_revision_ = 0;
  // The revision that is being stored.
  std::optional<std::uint64_t> saving_;
  MonotonicTime save_at_;
};

}  // namespace lignum::server
