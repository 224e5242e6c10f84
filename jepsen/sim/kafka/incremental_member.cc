#include "jepsen/sim/kafka/incremental_member.h"

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"

namespace lignum::jepsen {

namespace {

constexpr SimKafkaClient::Api kConsumerGroupHeartbeatApi{.key = 68, .version = 1};
constexpr Duration kHeartbeatBackoff = 200 * kMillisecond;
constexpr Duration kRevocationMax = 800 * kMillisecond;

}  // namespace

std::string IncrementalMember::describe_assignment(const std::string& member, std::int32_t epoch,
                                                   const std::set<ShardKey>& shards) {
  std::string text = fmt::format("member {}, epoch {}, shards", member, epoch);
  for (const ShardKey shard : shards) {
    text += fmt::format(" {}/{}", shard.stream.value(), shard.shard.value());
  }
  return text;
}

void IncrementalMember::maintain_membership() {
  if (member_id_.empty()) begin_membership();
  reconcile();
  if (now() >= heartbeat_at_ && !subscription().empty()) heartbeat();
}

void IncrementalMember::begin_membership() {
  Random& random = client_.random();
  member_id_ = fmt::format("{}-{}", client_.name(), ++ids_created_);
  subscribes_by_pattern_ = random.chance(1, 4);
  assignor_.reset();
  if (random.chance(1, 2)) assignor_ = random.chance(1, 2) ? "range" : "uniform";
  target_.reset();
  reported_.reset();
}

void IncrementalMember::reconcile() {
  if (!target_) return;
  std::set<TopicPartition> wanted;
  for (const ShardKey shard : *target_) {
    const auto name = client_.topic_name(kafka::topic_id_of(shard.stream));
    if (!name) return client_.invalidate_metadata();
    wanted.insert({.topic = *name, .number = static_cast<std::int32_t>(shard.shard.value())});
  }
  const std::set<TopicPartition> before = owned();
  std::set<TopicPartition> revoked = before;
  for (const TopicPartition& partition : wanted) revoked.erase(partition);
  if (!revoked.empty()) {
    if (now() < revoke_at_) return;
    commit();
  }
  for (const TopicPartition& partition : revoked) release(partition);
  for (const TopicPartition& partition : wanted) acquire(partition);
  target_.reset();
  if (wanted != before) heartbeat_at_ = now();
}

std::vector<IncrementalMember::Heartbeat::Topic> IncrementalMember::owned_topics() const {
  std::vector<Heartbeat::Topic> topics;
  for (const TopicPartition& partition : owned()) {
    const kafka::Uuid id = client_.topic_id(partition.topic);
    if (topics.empty() || topics.back().id != id) topics.push_back({.id = id});
    topics.back().partitions.push_back(partition.number);
  }
  return topics;
}

void IncrementalMember::heartbeat() {
  Heartbeat request{.group = kGroupName,
                    .member = member_id_,
                    .epoch = epoch_.value_or(Heartbeat::kJoin),
                    .instance = instance_};
  Reported current{.topics = subscription(), .owned = owned()};
  const std::optional<Reported> before = std::exchange(reported_, std::nullopt);
  if (!before) {
    request.rebalance_ms = static_cast<std::int32_t>(to_millis(client_.plan().session_timeout));
    request.assignor = assignor_;
    if (subscribes_by_pattern_) request.pattern = "stream-.*";
  }
  if (!subscribes_by_pattern_ && (!before || before->topics != current.topics)) {
    request.topics = current.topics;
  }
  // Java reports every assignment that it has adopted, even if it has gained and lost nothing.
  if (!before || before->owned != current.owned || before->epoch != request.epoch) {
    request.owned = owned_topics();
  }
  current.epoch = request.epoch;
  heartbeat_at_ = now() + kHeartbeatBackoff;
  send_membership(std::move(request), kConsumerGroupHeartbeatApi,
                  [this, current](const Heartbeat::Response& response) {
                    if (response.error != kafka::Code::kNone) return on_error(response.error);
                    reported_ = current;
                    on_heartbeat(response);
                  });
}

void IncrementalMember::on_heartbeat(const Heartbeat::Response& response) {
  heartbeat_at_ = now() + response.interval_ms * kMillisecond;
  const bool is_new = std::exchange(epoch_, response.epoch) != response.epoch;
  if (!response.assignment) return;
  std::set<ShardKey> shards;
  for (const Heartbeat::Topic& topic : response.assignment->topics) {
    for (const std::int32_t number : topic.partitions) {
      shards.insert({.stream = kafka::stream_id_of(topic.id).value_or(StreamId(0)),
                     .shard = ShardNumber(static_cast<std::uint32_t>(number))});
    }
  }
  const std::string assignment = describe_assignment(member_id_, response.epoch, shards);
  checker_.on_assigned(assignment);
  target_ = std::move(shards);
  if (!is_new) return;
  client_.trace(assignment);
  ++client_.world().faults["Kafka member epoch raised"];
  revoke_at_ = now() + draw_between(client_.random(), Duration::zero(), kRevocationMax);
}

void IncrementalMember::on_error(kafka::Code code) {
  client_.trace(fmt::format("ConsumerGroupHeartbeat: error {}", std::to_underlying(code)));
  // The member waits for classic members, or for its predecessor's session to expire.
  if (code == kafka::Code::kCoordinatorLoadInProgress) return;
  if (code == kafka::Code::kUnreleasedInstanceId && instance_) return;
  // A delayed heartbeat of an earlier process can take over the instance ID.
  if (code == kafka::Code::kFencedInstanceId && instance_) return reset_membership();
  if (code != kafka::Code::kFencedMemberEpoch && code != kafka::Code::kUnknownMemberId) {
    return client_.unexpected("ConsumerGroupHeartbeat", code);
  }
  release_all();
  epoch_.reset();
  target_.reset();
}

void IncrementalMember::send_leave() {
  send_membership(Heartbeat{.group = kGroupName,
                            .member = member_id_,
                            .epoch = instance_ ? Heartbeat::kLeaveTemporarily : Heartbeat::kLeave,
                            .instance = instance_},
                  kConsumerGroupHeartbeatApi, [](const Heartbeat::Response& /*response*/) {});
}

}  // namespace lignum::jepsen
