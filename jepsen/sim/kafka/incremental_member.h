#pragma once

// A simulated member of a consumer group in Kafka's consumer protocol (KIP-848), in which the
// coordinator assigns the partitions and ConsumerGroupHeartbeat is the only request.

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "jepsen/sim/kafka/group_member.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"

namespace lignum::jepsen {

// Like the Java client, it chooses its member ID and keeps it when it is fenced, sends only the
// fields that have changed unless a heartbeat has failed, and commits before it gives up a
// partition. Giving up takes a while, in which it continues to read and commit.
class IncrementalMember final : public GroupMember {
 public:
  using GroupMember::GroupMember;

  // Describes a member's assignment for OwnerChecker.
  [[nodiscard]] static std::string describe_assignment(const std::string& member,
                                                       std::int32_t epoch,
                                                       const std::set<ShardKey>& shards);

 private:
  using Heartbeat = kafka::ConsumerGroupHeartbeat;

  void maintain_membership() override;
  void send_leave() override;

  // Takes a new member ID, and chooses how to subscribe.
  void begin_membership();
  // Makes the owned partitions those of the latest assignment, if that is due.
  void reconcile();
  void heartbeat();
  void on_heartbeat(const Heartbeat::Response& response);
  void on_error(kafka::Code code);
  [[nodiscard]] std::vector<Heartbeat::Topic> owned_topics() const;

  std::uint32_t ids_created_ = 0;
  bool subscribes_by_pattern_ = false;
  std::optional<std::string> assignor_;
  MonotonicTime heartbeat_at_;
  // An assignment that the member has not adopted yet, and when it will have finished revoking.
  std::optional<std::set<ShardKey>> target_;
  MonotonicTime revoke_at_;
  // What the coordinator has acknowledged. Unset after a failure.
  struct Reported {
    std::vector<std::string> topics;
    std::set<TopicPartition> owned;
    std::int32_t epoch = 0;
  };
  std::optional<Reported> reported_;
};

}  // namespace lignum::jepsen
