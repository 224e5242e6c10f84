#pragma once

// A simulated member of a consumer group in Kafka's classic protocol, with eager rebalances:
// JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "jepsen/sim/kafka/group_member.h"
#include "raft/base/time.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"

namespace lignum::jepsen {

// As the group's leader it assigns partitions at random, so that most rebalances move them. Like
// the Java client, it joins again when its subscription or the number of partitions changes.
class ClassicMember final : public GroupMember {
 public:
  using GroupMember::GroupMember;

  // Describes a member's assignment for OwnerChecker.
  [[nodiscard]] static std::string describe_assignment(const std::string& member,
                                                       std::int32_t generation,
                                                       const std::string& assignment);

 private:
  void maintain_membership() override;
  void send_leave() override;

  void join();
  void sync(const kafka::JoinGroup::Response& joined);
  [[nodiscard]] std::vector<kafka::SyncGroup::Part> assign(
      const kafka::JoinGroup::Response& joined);
  void heartbeat();
  // Commits if it may, gives up the partitions, and makes the member join again.
  void on_error(const char* request, kafka::Code code);
  // The number of partitions in the subscribed topics.
  [[nodiscard]] std::size_t partition_count() const;

  // partition_count() at the last join.
  std::size_t joined_with_ = 0;
  MonotonicTime heartbeat_at_;
};

}  // namespace lignum::jepsen
