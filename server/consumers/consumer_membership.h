#pragma once

// The membership and rebalance state machine of a consumer group, used by its coordinator
// (coordinator.h). As in Kafka, each rebalance starts a new generation. Streams and shards are
// Kafka's topics and partitions. "Leader" means the member that computes the assignment, not a Raft
// leader.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/commands.pb.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

// The reason why a consumer's request is refused.
enum class CoordinatorError : std::uint8_t {
  kNotCoordinator,    // retry at the Raft leader of the shard that stores the consumer group
  kUnavailable,       // retry; a commit may have happened
  kUnknownMember,     // join as a new member
  kOtherGeneration,   // join again
  kRebalancing,       // join again
  kFenced,            // another member has taken over the instance id
  kNoCommonProtocol,  // the members share no assignment protocol
  kBadTimeout,        // the session timeout is out of range
  kFull,              // a limit of the consumer group or its shard is reached
  kHasMembers,        // the request requires a consumer group without members
  kNotFound,          // there is no such consumer group
  kOtherProtocol,     // retry; its members use the other one of Kafka's two protocols
  // These three occur only in the consumer protocol (KIP-848).
  kFencedEpoch,         // give up all shards and join again
  kStaleEpoch,          // commit again with the member's current epoch
  kUnreleasedInstance,  // another member still has the instance id
};

template <class T>
using CoordinatorResult = std::expected<T, CoordinatorError>;
// Called exactly once, on the Raft group's reactor. Must not reenter the object that calls it.
template <class T>
using CoordinatorCallback = MoveOnlyFunction<void(CoordinatorResult<T>)>;

// The identity that a consumer claims.
struct MemberIdentity {
  // The member id. Empty if the consumer is not a member.
  std::string member{};
  // The static member id, which survives restarts (KIP-345).
  std::optional<std::string> instance{};
  // The generation that the consumer believes to be current; -1 if it has none.
  std::int32_t generation = -1;
  // The authenticated user who commits offsets. An empty string in a cluster without users.
  std::string user{};
};

struct JoinParams {
  // The joining member, without an assignment. A new member has an empty id.
  schema::ConsumerMember member;
  // Must be the same for all members, such as "consumer" or "connect".
  std::string protocol_type;
  // Becomes true when the client has disconnected. May be null.
  std::shared_ptr<const std::atomic<bool>> closed{};
  // The authenticated user who sends the request. An empty string in a cluster without users.
  std::string user{};
};

// The reply to a join: the result of the rebalance.
struct Generation {
  std::int32_t number = 0;
  // The assignment protocol that was chosen.
  std::string protocol;
  // The id of the member that assigns the shards.
  std::string leader;
  // The id of the member that gets this reply.
  std::string member;
  struct Peer {
    std::string id;
    std::optional<std::string> instance;
    // The member's metadata for `protocol`.
    std::string data;
  };
  // All members of the generation. Filled in only in the reply to the leader.
  std::vector<Peer> peers;
};

// The shards that the consumer group's leader assigns to one member.
struct Assignment {
  std::string member;
  // Opaque to the server.
  std::string data;
  // The shards that the Kafka protocol handler decoded from `data`, for display.
  std::vector<ShardKey> shards{};
};

// The members of one consumer group and their rebalances. Implements Kafka's classic protocol
// ("Kafka Client-side Assignment Proposal", KIP-62, KIP-345).
//
//     kEmpty ─ join ─► kJoining ─ all have joined ─► kAssigning ─ assignment is stored ─► kStable
//                         ▲                              │                                  │
//                         └────── a member joins, leaves, times out or changes ◄────────────┘
//
// A member learns its assignment only after it is stored. A new coordinator therefore resumes with
// the stored members, and no two members of a generation own the same shard.
//
// Owned by a Coordinator. Does no I/O; the caller passes the time. After each call the owner must
// check take_unsaved() and deadline().
class ConsumerMembership {
 public:
  // Only an IncrementalMembership is kReconciling.
  enum class Phase : std::uint8_t { kEmpty, kJoining, kAssigning, kReconciling, kStable };

  static constexpr std::size_t kMembersMax = 1000;
  // Maximum number of assignment protocols that one member may offer.
  static constexpr int kProtocolsMax = 32;
  // Maximum total size of the members' join metadata.
  static constexpr std::size_t kBytesMax = std::size_t{2} << 20;
  // The range of session timeouts that a member may request.
  static constexpr std::int32_t kSessionMinMs = 1000;
  static constexpr std::int32_t kSessionMaxMs = 3'600'000;
  // Delay of the first rebalance, so that members that start together share it.
  static constexpr Duration kFirstJoin = 300 * kMillisecond;
  // Delay before a failed attempt to store the members is repeated.
  static constexpr Duration kSaveRetry = kSecond;

  ConsumerMembership() = default;
  // Resumes a stored generation. All session timeouts restart.
  ConsumerMembership(const schema::ConsumerMembers& stored, MonotonicTime now);

  // Handles Kafka's JoinGroup. A new member gets `new_id`, which must never have been used. Replies
  // when the rebalance is complete.
  void join(JoinParams params, std::string new_id, MonotonicTime now,
            CoordinatorCallback<Generation> callback);
  // Handles Kafka's SyncGroup. Replies with the member's Assignment::data. `assignments` is ignored
  // unless the member is the leader.
  void sync(const MemberIdentity& claim, std::vector<Assignment> assignments, MonotonicTime now,
            CoordinatorCallback<std::string> callback);
  // Renews the member's session. Fails with kRebalancing if the member must join again.
  [[nodiscard]] CoordinatorResult<void> heartbeat(const MemberIdentity& claim, MonotonicTime now);
  // Removes a member. `claim` must have a member id or an instance id; its generation is ignored.
  [[nodiscard]] CoordinatorResult<void> leave(const MemberIdentity& claim, MonotonicTime now);
  // Checks whether offsets may be committed: by a member of this generation, or by any client while
  // there are no members.
  [[nodiscard]] CoordinatorResult<void> check_commit(const MemberIdentity& claim,
                                                     MonotonicTime now);

  // Removes members whose sessions have expired, and ends phases that have timed out.
  void on_timer(MonotonicTime now);
  // Returns the earliest time at which on_timer() may have work, or nullopt if there is none.
  [[nodiscard]] std::optional<MonotonicTime> deadline() const;
  // Fails all pending requests with kNotCoordinator. Only the destructor may be called afterwards.
  void resign();

  // If the membership must be stored, returns the value for StoredConsumers::members: record()
  // serialized, or an empty string if there are no members. Otherwise returns nullopt, as it also
  // does until the owner has reported the outcome of the previous write with saved().
  [[nodiscard]] std::optional<std::string> take_unsaved(MonotonicTime now);
  void saved(CoordinatorResult<void> outcome, MonotonicTime now);
  // True if there are no members and nothing is left to store.
  [[nodiscard]] bool is_over() const { return members_.empty() && !unsaved_ && !saving_; }

  [[nodiscard]] Phase phase() const { return phase_; }
  [[nodiscard]] const std::string& protocol_type() const { return protocol_type_; }
  // Returns the current generation and its members in their stored form.
  [[nodiscard]] schema::ConsumerMembers record() const;
  // The approximate memory use of the members, excluding their assignments.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }
  // Returns the amount that `member` adds to bytes().
  [[nodiscard]] static std::size_t bytes_of(const schema::ConsumerMember& member);
  // Returns bytes_of() for the existing member that `member` would replace by joining, which has
  // the same member id or instance id. Returns 0 if there is none.
  [[nodiscard]] std::size_t bytes_replaced_by(const schema::ConsumerMember& member) const;

 private:
  struct Member {
    schema::ConsumerMember record;
    std::size_t bytes = 0;
    // The session does not expire while the member waits for a reply.
    MonotonicTime last_seen_at{};
    CoordinatorCallback<Generation> joining = nullptr;
    CoordinatorCallback<std::string> syncing = nullptr;
    // Set until the member has received its id.
    std::shared_ptr<const std::atomic<bool>> closed{};
    // The member was stored by an earlier coordinator and has not contacted this one yet.
    bool inherited = false;
    [[nodiscard]] std::optional<MonotonicTime> expiry() const;
  };
  using Members = std::map<std::string, Member, std::less<>>;

  [[nodiscard]] Members::iterator find_instance(std::string_view instance);
  // Returns the member that the claim names, whatever its generation.
  [[nodiscard]] CoordinatorResult<Member*> find(const MemberIdentity& claim);
  // Like find(), but also checks the generation and renews the session.
  [[nodiscard]] CoordinatorResult<Member*> renew_session(const MemberIdentity& claim,
                                                         MonotonicTime now);
  // `former` is the member that the joining one replaces, or null.
  [[nodiscard]] CoordinatorResult<void> admit(const JoinParams& params, const Member* former) const;
  // Fails the member's pending request, if any, with `why`.
  Members::iterator remove(Members::iterator member, CoordinatorError why);
  void begin_rebalance(MonotonicTime now);
  void complete_join_if_due(MonotonicTime now);
  void assign(std::vector<Assignment> assignments);
  [[nodiscard]] std::string choose_protocol() const;
  [[nodiscard]] Generation generation_for(const std::string& member) const;
  // Returns the deadline of a phase that begins now, as set by the slowest member.
  [[nodiscard]] MonotonicTime phase_end(MonotonicTime now) const;

  Members members_;
  std::size_t bytes_ = 0;
  Phase phase_ = Phase::kEmpty;
  std::int32_t generation_ = 0;
  std::string protocol_type_;
  std::string protocol_;
  std::string leader_;
  // The deadline of kJoining or kAssigning.
  MonotonicTime phase_end_;
  // kJoining does not end before this.
  std::optional<MonotonicTime> gather_until_;
  // kAssigning: the leader has sent the assignment.
  bool assigned_ = false;
  bool unsaved_ = false;
  MonotonicTime save_at_;
  // The generation that is being stored.
  std::optional<std::int32_t> saving_;
};

}  // namespace lignum::server
