#pragma once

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
#include "raft/base/types.h"

namespace lignum::server {

// Why a request of a consumer is refused.
enum class CoordinatorError : std::uint8_t {
  kNotCoordinator,    // ask the leader of the shard
  kUnavailable,       // retry; a commit may have happened
  kUnknownMember,     // join as a new member
  kOtherGeneration,   // join again
  kRebalancing,       // join again
  kFenced,            // another member has taken over the instance id
  kNoCommonProtocol,  // the members could not agree on how to share the shards
  kBadTimeout,        // the session timeout is out of range
  kFull,              // a limit of the consumer group or its shard is reached
  kHasMembers,        // only possible without members
  kNotFound,          // there is no such consumer group
};

template <class T>
using CoordinatorResult = std::expected<T, CoordinatorError>;
// Called exactly once, on the group's lane. Must not call into the object that calls it.
template <class T>
using CoordinatorCallback = std::move_only_function<void(CoordinatorResult<T>)>;

// Who a consumer says it is.
struct MemberIdentity {
  // Empty: not a member.
  std::string member{};
  // A name that stays the same over restarts (KIP-345).
  std::optional<std::string> instance{};
  std::int32_t generation = -1;
  // The user who sends a commit. Empty in a cluster without users.
  std::string user{};
};

struct JoinParams {
  // With an empty id for a new member; without an assignment.
  schema::ConsumerMember member;
  // All members must name the same one: "consumer", "connect".
  std::string protocol_type;
  // Becomes true when nobody waits for the reply any more. May be null.
  std::shared_ptr<const std::atomic<bool>> closed{};
  // As in Claim.
  std::string user{};
};

struct Generation {
  std::int32_t number = 0;
  std::string protocol;
  // The member that assigns the shards, and the one that gets this reply.
  std::string leader;
  std::string member;
  struct Peer {
    std::string id;
    std::optional<std::string> instance;
    // What it has sent for `protocol`.
    std::string data;
  };
  // Only for the leader.
  std::vector<Peer> peers;
};

struct Assignment {
  std::string member;
  // Only the members understand it.
  std::string data;
  // What the front end has recognised in it, for people.
  std::vector<ShardKey> shards{};
};

// The members of one consumer group, and their rebalances: Kafka's classic protocol
// ("Kafka Client-side Assignment Proposal", KIP-62, KIP-345).
//
//     kEmpty ─ join ─► kJoining ─ all have joined ─► kAssigning ─ assignment is stored ─► kStable
//                         ▲                              │                                  │
//                         └─────── a member comes, goes, falls silent or changes ◄──────────┘
//
// A member learns its assignment only after that is stored. So a new coordinator continues with the
// stored members, and no two members of a generation own one shard.
//
// Owned by a Coordinator. Pure: times are monotonic microseconds from the caller. After each call
// the owner looks at take_unsaved() and deadline().
class ConsumerMembership {
 public:
  enum class Phase : std::uint8_t { kEmpty, kJoining, kAssigning, kStable };

  static constexpr std::size_t kMembersMax = 1000;
  static constexpr int kProtocolsMax = 32;
  // Limit for what all members have sent when they joined.
  static constexpr std::size_t kBytesMax = std::size_t{2} << 20;
  static constexpr std::int32_t kSessionMinMs = 1000;
  static constexpr std::int32_t kSessionMaxMs = 3'600'000;
  // Members that start together share the first rebalance.
  static constexpr std::int64_t kFirstJoinUs = 300'000;
  static constexpr std::int64_t kSaveRetryUs = 1'000'000;

  ConsumerMembership() = default;
  // Continues a stored generation. All sessions begin again.
  ConsumerMembership(const schema::ConsumerMembers& stored, std::int64_t now);

  // A new member gets `new_id`, which no member has ever had. Replies when the rebalance is
  // complete.
  void join(JoinParams params, std::string new_id, std::int64_t now,
            CoordinatorCallback<Generation> callback);
  // Replies with the member's assignment. Only the leader's `assignments` count.
  void sync(const MemberIdentity& claim, std::vector<Assignment> assignments, std::int64_t now,
            CoordinatorCallback<std::string> callback);
  [[nodiscard]] CoordinatorResult<void> heartbeat(const MemberIdentity& claim, std::int64_t now);
  // The claim needs an id or an instance; its generation does not matter.
  [[nodiscard]] CoordinatorResult<void> leave(const MemberIdentity& claim, std::int64_t now);
  // Whether offsets may be committed: by a member of this generation, or by anybody while there are
  // no members.
  [[nodiscard]] CoordinatorResult<void> check_commit(const MemberIdentity& claim, std::int64_t now);

  // Removes silent members and ends phases that are due.
  void on_timer(std::int64_t now);
  // When on_timer() has something to do; it may be later. Empty: never.
  [[nodiscard]] std::optional<std::int64_t> deadline() const;
  // Replies to all who wait. Only the destructor may be called after it.
  void resign();

  // Returns the members if they have to be stored, as StoredConsumers::members. The owner reports
  // the outcome by saved(); until then nothing else is returned.
  [[nodiscard]] std::optional<std::string> take_unsaved(std::int64_t now);
  void saved(CoordinatorResult<void> outcome, std::int64_t now);
  // No members, and nothing to store.
  [[nodiscard]] bool is_over() const { return members_.empty() && !unsaved_ && !saving_; }

  [[nodiscard]] Phase phase() const { return phase_; }
  [[nodiscard]] const std::string& protocol_type() const { return protocol_type_; }
  [[nodiscard]] schema::ConsumerMembers record() const;
  // About the memory of the members, without their assignments.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }
  [[nodiscard]] static std::size_t bytes_of(const schema::ConsumerMember& member);
  // The part of bytes() that is freed if `member` joins: that of the member which it replaces.
  [[nodiscard]] std::size_t bytes_replaced_by(const schema::ConsumerMember& member) const;

 private:
  struct Member {
    schema::ConsumerMember record;
    std::size_t bytes = 0;
    // Its session does not end while it waits for a reply.
    std::int64_t last_seen_at = 0;
    CoordinatorCallback<Generation> joining = nullptr;
    CoordinatorCallback<std::string> syncing = nullptr;
    // Set while it has not been told its id.
    std::shared_ptr<const std::atomic<bool>> closed{};
    // It was stored by an earlier coordinator, and this one has not heard of it yet.
    bool inherited = false;
    [[nodiscard]] std::optional<std::int64_t> expiry() const;
  };
  using Members = std::map<std::string, Member, std::less<>>;

  [[nodiscard]] Members::iterator find_instance(std::string_view instance);
  // Returns the member that the claim names, whatever its generation.
  [[nodiscard]] CoordinatorResult<Member*> find(const MemberIdentity& claim);
  // The same if the generation is right. Renews its session.
  [[nodiscard]] CoordinatorResult<Member*> renew_session(const MemberIdentity& claim,
                                                         std::int64_t now);
  // `former` is the member whose place the wish takes, or null.
  [[nodiscard]] CoordinatorResult<void> admit(const JoinParams& params, const Member* former) const;
  // Tells the member `why` if it waits.
  Members::iterator remove(Members::iterator member, CoordinatorError why);
  void begin_rebalance(std::int64_t now);
  void complete_join_if_due(std::int64_t now);
  void assign(std::vector<Assignment> assignments);
  [[nodiscard]] std::string choose_protocol() const;
  [[nodiscard]] Generation generation_for(const std::string& member) const;
  // The time by which the slowest member must have done its part of a phase that begins now.
  [[nodiscard]] std::int64_t phase_end(std::int64_t now) const;

  Members members_;
  std::size_t bytes_ = 0;
  Phase phase_ = Phase::kEmpty;
  std::int32_t generation_ = 0;
  std::string protocol_type_;
  std::string protocol_;
  std::string leader_;
  // Of kJoining and kAssigning.
  std::int64_t phase_end_ = 0;
  // kJoining does not end before this.
  std::optional<std::int64_t> gather_until_;
  // kAssigning: the leader has sent the assignment.
  bool assigned_ = false;
  bool unsaved_ = false;
  std::int64_t save_at_ = 0;
  // The generation that is being stored.
  std::optional<std::int32_t> saving_;
};

}  // namespace lignum::server
