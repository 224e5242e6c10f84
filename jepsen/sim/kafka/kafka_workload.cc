#include "jepsen/sim/kafka/kafka_workload.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <set>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/classic_member.h"
#include "jepsen/sim/kafka/incremental_member.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "jepsen/sim/kafka/kafka_plan.h"
#include "jepsen/sim/kafka/kafka_producer.h"
#include "jepsen/sim/workload/workload.h"
#include "net/proto/commands.pb.h"
#include "raft/base/check.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/group/host/hosted_group.h"
#include "server/kafka/protocol/record_messages.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kConsumerPollMax = 150 * kMillisecond;
constexpr Duration kConsumerSeekMax = kSecond;
// How long the clients continue after the faults if the cluster may not recover.
constexpr Duration kKafkaLinger = 5 * kSecond;
// How long the clients may take to settle, not counting the consumer's pauses between fetches that
// make progress. No fixed time covers those: a fetch ends with its bundle, and a simulated tier can
// have hundreds of bundles with a few records each.
constexpr Duration kKafkaSettleMax = 40 * kSecond;

std::string describe_stored(const schema::ConsumerMembers& group,
                            const schema::ConsumerMember& member) {
  if (!group.incremental()) {
    return ClassicMember::describe_assignment(member.id(), group.generation(), member.assignment());
  }
  // The list ends with the shards that the member must give up.
  std::set<ShardKey> shards;
  for (int i = 0; i < member.shards_size() - member.progress().revoking(); ++i) {
    const schema::ShardName& name = member.shards(i);
    shards.insert({.stream = StreamId(name.stream()), .shard = ShardNumber(name.shard())});
  }
  return IncrementalMember::describe_assignment(member.id(), member.progress().epoch(), shards);
}

}  // namespace

KafkaWorkload::KafkaWorkload(Workload& workload, const KafkaPlan& plan)
    : workload_(workload),
      plan_(plan),
      checker_(workload.world_),
      idempotent_producer_(workload, client_options(0, "idempotent-producer"),
                           KafkaProducer::Mode::kIdempotent),
      plain_producer_(workload, client_options(1, "plain-producer"), KafkaProducer::Mode::kPlain),
      consumer_(workload.world_, workload.network_, client_options(2, "consumer")),
      fetcher_(workload, consumer_) {
  for (std::uint32_t i = 0; i < KafkaPlan::kMembers; ++i) {
    const SimKafkaClient::Options options = client_options(3 + i, fmt::format("member-{}", i));
    if (i < plan.incremental_members) {
      members_.push_back(std::make_unique<IncrementalMember>(workload, options, checker_));
    } else {
      members_.push_back(std::make_unique<ClassicMember>(workload, options, checker_));
    }
  }
}

SimKafkaClient::Options KafkaWorkload::client_options(std::uint32_t index, std::string name) const {
  return {.host = static_cast<HostNumber>(workload_.network_.hosts()) - KafkaPlan::kHosts + index,
          .nodes = workload_.nodes_,
          .name = std::move(name),
          .plan = plan_};
}

void KafkaWorkload::begin() {
  running_ = true;
  idempotent_producer_.begin();
  plain_producer_.begin();
  for (const auto& member : members_) member->begin();
  consumer_.repeat(kConsumerSeekMax, [this] { seek(); });
  consumer_.repeat(kConsumerPollMax, [this] {
    consumer_.refresh_metadata();
    fetcher_.poll();
    check_settled();
  });
}

void KafkaWorkload::seek() {
  const SimKafkaClient::Leaders& all = consumer_.leaders();
  if (!running_ || all.empty()) return;
  Random& random = consumer_.random();
  const TopicPartition& partition =
      std::next(all.begin(), static_cast<std::ptrdiff_t>(random.below(all.size())))->first;
  const std::uint64_t draw = random.below(6);
  if (draw == 0) return fetcher_.remove(partition);
  if (draw == 1) return fetcher_.seek_to_time(partition, kafka::ListOffsets::kEarliest);
  if (draw == 2) return fetcher_.seek_to_time(partition, kafka::ListOffsets::kLatest);
  const Duration elapsed = workload_.world_.elapsed();
  fetcher_.seek_to_time(partition,
                        to_millis(SimClock::kEpoch + draw_between(random, elapsed / 2, elapsed)));
}

void KafkaWorkload::quiet() {
  running_ = false;
  idempotent_producer_.quiet();
  plain_producer_.quiet();
  consumer_.quiet();
  for (const auto& member : members_) member->quiet();
  if (plan_.may_not_recover) workload_.world_.queue.after(kKafkaLinger, [this] { finish(); });
}

void KafkaWorkload::settle() {
  settle_from_ = workload_.world_.now();
  idempotent_producer_.settle();
  plain_producer_.settle();
  for (const auto& [partition, leader] : consumer_.leaders()) fetcher_.remove(partition);
  for (const WorkloadStream& stream : workload_.streams()) {
    for (const auto& [shard, end] : workload_.registry().ends()) {
      if (shard.stream != stream.id) continue;
      const TopicPartition partition{.topic = stream.name,
                                     .number = static_cast<std::int32_t>(shard.shard.value())};
      ends_[partition] = end;
      fetcher_.seek_to_time(partition, kafka::ListOffsets::kEarliest);
    }
  }
}

void KafkaWorkload::check_settled() {
  if (!settle_from_) return;
  const std::string left = unsettled();
  if (left.empty()) {
    settle_from_.reset();
    // Other workloads expect an idle cluster now. If a group takes only one uncommitted entry, the
    // age notes that follow offset commits would displace its trims forever.
    return finish();
  }
  std::uint64_t progress = 0;
  for (const auto& [partition, end] : ends_) {
    progress += std::min(fetcher_.position(partition).value_or(Offset()), end).value();
  }
  if (progress > progress_max_) {
    progress_max_ = progress;
    extension_ += kConsumerPollMax;
  }
  if (workload_.world_.now() < *settle_from_ + kKafkaSettleMax + extension_) return;
  workload_.world_.violate(Verdict::kLiveness, "everything is healed, but " + left);
}

std::string KafkaWorkload::unsettled() const {
  if (!idempotent_producer_.settled()) return "the idempotent Kafka producer cannot write";
  if (!plain_producer_.settled()) return "the plain Kafka producer cannot write";
  for (const auto& [partition, end] : ends_) {
    if (fetcher_.position(partition) < end) {
      return "a Kafka consumer does not reach the end of " + partition.describe();
    }
    if (!checker_.has_commit_since(partition.describe(), settle_from_.value_or(MonotonicTime()))) {
      return "no member of the consumer group commits " + partition.describe();
    }
  }
  return {};
}

void KafkaWorkload::finish() {
  idempotent_producer_.finish();
  plain_producer_.finish();
  consumer_.stop();
  for (const auto& member : members_) member->finish();
}

void KafkaWorkload::observe(SimNode& node) {
  for (const auto hosted_groups = node.host()->router().hosted_groups();
       const auto& [group, hosted_group] : *hosted_groups) {
    const server::DataGroup* const data = hosted_group->data();
    if (data == nullptr) continue;
    for (const auto& [key, stored] : data->state().consumers().groups()) {
      std::string& applied = applied_members_[node.number()];
      if (applied == stored.members) continue;
      applied = stored.members;
      schema::ConsumerMembers members;
      CHECK(members.ParseFromString(applied));
      for (const schema::ConsumerMember& member : members.members()) {
        checker_.on_stored(describe_stored(members, member));
      }
    }
  }
}

}  // namespace lignum::jepsen
