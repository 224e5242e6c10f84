#include "jepsen/sim/kafka/classic_member.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"

namespace lignum::jepsen {

namespace {

constexpr SimKafkaClient::Api kJoinGroupApi{.key = 11, .version = 5};
constexpr SimKafkaClient::Api kHeartbeatApi{.key = 12, .version = 3};
constexpr SimKafkaClient::Api kLeaveGroupApi{.key = 13, .version = 3};
constexpr SimKafkaClient::Api kSyncGroupApi{.key = 14, .version = 3};

template <class Message>
kafka::Blob to_blob(Message& message) {
  kafka::Writer writer(0);
  writer(message);
  // A frame is a length followed by the bytes, and so is a Blob.
  kafka::Reader reader(writer.frame().front(), 0);
  kafka::Blob blob;
  reader(blob);
  return blob;
}

// An empty blob gives an empty message.
template <class Message>
Message from_blob(const kafka::Blob& blob) {
  kafka::Reader reader(Payload::copy_of(std::as_bytes(std::span(blob.bytes))), 0);
  Message message;
  reader(message);
  return message;
}

}  // namespace

std::string ClassicMember::describe_assignment(const std::string& member, std::int32_t generation,
                                               const std::string& assignment) {
  return fmt::format("member {}, generation {}, hash {}", member, generation,
                     text_hash(assignment));
}

std::size_t ClassicMember::partition_count() const {
  const std::vector<std::string> topics = subscription();
  return static_cast<std::size_t>(std::ranges::count_if(client_.leaders(), [&](const auto& each) {
    return std::ranges::binary_search(topics, each.first.topic);
  }));
}

void ClassicMember::maintain_membership() {
  if (!epoch_) return join();
  if (now() < heartbeat_at_) return;
  if (partition_count() == joined_with_) return heartbeat();
  commit();
  join();
}

void ClassicMember::join() {
  release_all();
  epoch_.reset();
  joined_with_ = partition_count();
  if (joined_with_ == 0) return;
  kafka::ConsumerSubscription subscribed{.topics = subscription()};
  const Duration timeout = client_.plan().session_timeout;
  const auto timeout_ms = static_cast<std::int32_t>(to_millis(timeout));
  send_membership(
      kafka::JoinGroup{.group = kGroupName,
                       .session_ms = timeout_ms,
                       .rebalance_ms = timeout_ms,
                       .member = member_id_,
                       .instance = instance_,
                       .protocol_type = "consumer",
                       .protocols = {{.name = "random", .data = to_blob(subscribed)}}},
      kJoinGroupApi,
      [this](const kafka::JoinGroup::Response& response) {
        if (response.error != kafka::Code::kNone) return on_error("JoinGroup", response.error);
        member_id_ = response.member;
        sync(response);
      },
      timeout);
}

void ClassicMember::sync(const kafka::JoinGroup::Response& joined) {
  client_.trace(fmt::format("{} has joined generation {}, led by {}", member_id_, joined.generation,
                            joined.leader));
  if (!has_coordinator()) return;
  send_membership(
      kafka::SyncGroup{.group = kGroupName,
                       .generation = joined.generation,
                       .member = member_id_,
                       .instance = instance_,
                       .assignments = assign(joined)},
      kSyncGroupApi,
      [this, generation = joined.generation](const kafka::SyncGroup::Response& response) {
        if (response.error != kafka::Code::kNone) return on_error("SyncGroup", response.error);
        checker_.on_assigned(
            describe_assignment(member_id_, generation, response.assignment.bytes));
        epoch_ = generation;
        for (const auto& topic : from_blob<kafka::ConsumerAssignment>(response.assignment).topics) {
          for (const std::int32_t number : topic.partitions) {
            acquire({.topic = topic.name, .number = number});
          }
        }
      },
      client_.plan().session_timeout);
}

// Only the leader is told the members, so the others assign nothing.
std::vector<kafka::SyncGroup::Part> ClassicMember::assign(
    const kafka::JoinGroup::Response& joined) {
  std::vector<kafka::ConsumerAssignment> assignments(joined.members.size());
  for (const auto& [partition, leader] : client_.leaders()) {
    std::vector<std::size_t> subscribers;
    for (std::size_t i = 0; i < joined.members.size(); ++i) {
      const auto subscribed = from_blob<kafka::ConsumerSubscription>(joined.members[i].data);
      if (std::ranges::binary_search(subscribed.topics, partition.topic)) subscribers.push_back(i);
    }
    if (subscribers.empty()) continue;
    const std::size_t owner = subscribers[client_.random().below(subscribers.size())];
    add_partition(assignments[owner].topics, partition.topic, partition.number);
  }
  std::vector<kafka::SyncGroup::Part> parts;
  parts.reserve(assignments.size());
  for (std::size_t i = 0; i < assignments.size(); ++i) {
    parts.push_back({.member = joined.members[i].member, .assignment = to_blob(assignments[i])});
  }
  return parts;
}

void ClassicMember::heartbeat() {
  heartbeat_at_ = now() + client_.plan().session_timeout / 5;
  send_membership(kafka::Heartbeat{.group = kGroupName,
                                   .generation = epoch_.value_or(-1),
                                   .member = member_id_,
                                   .instance = instance_},
                  kHeartbeatApi, [this](const kafka::Heartbeat::Response& response) {
                    if (response.error != kafka::Code::kNone) on_error("Heartbeat", response.error);
                  });
}

void ClassicMember::send_leave() {
  send_membership(kafka::LeaveGroup{.group = kGroupName,
                                    .member = {},
                                    .members = {{.member = member_id_, .instance = instance_}}},
                  kLeaveGroupApi, [](const kafka::LeaveGroup::Response& /*response*/) {});
}

void ClassicMember::on_error(const char* request, kafka::Code code) {
  client_.trace(fmt::format("{}: error {}", request, std::to_underlying(code)));
  // The member waits until those of the other protocol have left.
  if (code == kafka::Code::kCoordinatorLoadInProgress && !epoch_) return;
  // A delayed JoinGroup of this process can take over its instance ID.
  if (code == kafka::Code::kUnknownMemberId ||
      (code == kafka::Code::kFencedInstanceId && instance_)) {
    return reset_membership();
  }
  if (code == kafka::Code::kRebalanceInProgress) {
    commit();
  } else if (code != kafka::Code::kIllegalGeneration) {
    client_.unexpected(request, code);
  }
  release_all();
  epoch_.reset();
}

}  // namespace lignum::jepsen
