#include "jepsen/sim/kafka/group_member.h"

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "jepsen/check/history.h"
#include "jepsen/sim/checker/owner_checker.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "jepsen/sim/workload/deletion_workload.h"
#include "jepsen/sim/workload/workload.h"
#include "raft/base/check.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"

namespace lignum::jepsen {

namespace {

constexpr SimKafkaClient::Api kOffsetCommitApi{.key = 8, .version = 9};
constexpr SimKafkaClient::Api kOffsetFetchApi{.key = 9, .version = 7};
constexpr SimKafkaClient::Api kFindCoordinatorApi{.key = 10, .version = 2};
constexpr Duration kMemberTurnMax = 200 * kMillisecond;
constexpr Duration kCommitIntervalMax = 800 * kMillisecond;
// On average, one in this many turns injects a fault.
constexpr std::uint64_t kMemberFaultOneIn = 80;

}  // namespace

GroupMember::GroupMember(Workload& workload, SimKafkaClient::Options options, OwnerChecker& checker)
    : client_(workload.world_, workload.network_, std::move(options)),
      checker_(checker),
      workload_(workload),
      fetcher_(workload, client_) {
  if (client_.random().chance(1, 4)) instance_ = client_.name();
}

void GroupMember::begin() {
  injects_faults_ = true;
  client_.repeat(kMemberTurnMax, [this] { turn(); });
}

void GroupMember::quiet() {
  injects_faults_ = false;
  paused_until_ = {};
  client_.quiet();
}

void GroupMember::turn() {
  if (now() < paused_until_ || inject_fault()) return;
  client_.refresh_metadata();
  fetcher_.poll();
  if (!coordinator_) return find_coordinator();
  if (now() >= commit_at_) commit();
  fetch_offsets();
  if (!membership_in_flight_) maintain_membership();
}

bool GroupMember::inject_fault() {
  Random& random = client_.random();
  if (!injects_faults_ || !random.chance(1, kMemberFaultOneIn)) return false;
  auto& faults = client_.world().faults;
  const std::uint64_t kind = random.below(4);
  if (kind == 0) {
    ++faults["Kafka member killed"];
    client_.restart();
    fetcher_.on_restart();
    finding_coordinator_ = membership_in_flight_ = fetching_offsets_ = false;
    reset_membership();
  } else if (kind == 1) {
    if (!coordinator_ || !epoch_ || membership_in_flight_) return false;
    ++faults["Kafka member left"];
    commit();
    send_leave();
    reset_membership();
  } else {
    ++faults["Kafka member paused"];
  }
  paused_until_ =
      now() + draw_between(random, Duration::zero(), 2 * client_.plan().session_timeout);
  return true;
}

void GroupMember::find_coordinator() {
  if (std::exchange(finding_coordinator_, true)) return;
  client_.send({.node = client_.any_node()}, kafka::FindCoordinator{.group = kGroupName},
               kFindCoordinatorApi, [this](const kafka::FindCoordinator::Response* response) {
                 finding_coordinator_ = false;
                 if (response == nullptr || !is_answer(response->error)) return;
                 coordinator_ = broker_host(response->host, response->port);
                 if (!coordinator_) client_.unexpected("FindCoordinator", response->error);
               });
}

SimKafkaClient::Target GroupMember::coordinator_target() const {
  CHECK(coordinator_.has_value());
  return {.node = *coordinator_, .channel = SimKafkaClient::Channel::kGroup};
}

bool GroupMember::is_answer(std::optional<kafka::Code> code) {
  if (code && code != kafka::Code::kNotCoordinator &&
      code != kafka::Code::kCoordinatorNotAvailable) {
    return true;
  }
  coordinator_.reset();
  return false;
}

std::vector<std::string> GroupMember::subscription() const {
  std::vector<std::string> topics;
  for (const auto& [partition, leader] : client_.leaders()) {
    if (partition.number == 0 && !DeletionWorkload::is_recreated(partition.topic)) {
      topics.push_back(partition.topic);
    }
  }
  return topics;
}

std::set<TopicPartition> GroupMember::owned() const {
  std::set<TopicPartition> partitions;
  for (const auto& [partition, tenure] : tenures_) partitions.insert(partition);
  return partitions;
}

void GroupMember::acquire(const TopicPartition& partition) {
  if (tenures_.contains(partition)) return;
  ++client_.world().faults["Kafka partition assigned"];
  client_.trace(fmt::format("{} acquires {}", member_id_, partition.describe()));
  tenures_.emplace(partition, checker_.begin_tenure(partition.describe(), member_id_));
}

void GroupMember::release(const TopicPartition& partition) {
  client_.trace(fmt::format("{} releases {}", member_id_, partition.describe()));
  fetcher_.remove(partition);
  tenures_.erase(partition);
}

void GroupMember::release_all() {
  for (const TopicPartition& partition : owned()) release(partition);
}

void GroupMember::reset_membership() {
  release_all();
  member_id_.clear();
  epoch_.reset();
}

void GroupMember::fetch_offsets() {
  if (fetching_offsets_) return;
  // Now and then it also looks at the offsets of the other members, as a lag monitor does.
  const bool all = client_.random().chance(1, 10);
  std::map<TopicPartition, std::optional<OwnerChecker::TenureId>> wanted;
  for (const auto& [partition, tenure] : tenures_) {
    if (!fetcher_.reads(partition)) wanted[partition] = tenure;
  }
  for (const auto& [partition, leader] : client_.leaders()) {
    if (all && workload_.find_shard(partition.topic, partition.number)) wanted[partition];
  }
  if (wanted.empty()) return;
  kafka::OffsetFetch request{.group = kGroupName, .topics = {}};
  auto& topics = request.topics.emplace();
  for (const auto& [partition, tenure] : wanted) {
    add_partition(topics, partition.topic, partition.number);
  }
  fetching_offsets_ = true;
  client_.send(
      coordinator_target(), std::move(request), kOffsetFetchApi,
      [this, wanted, invoked = now()](const kafka::OffsetFetch::Response* response) {
        fetching_offsets_ = false;
        if (!is_answer(response == nullptr ? std::nullopt : std::optional(response->error))) return;
        if (response->error != kafka::Code::kNone) {
          return client_.unexpected("OffsetFetch", response->error);
        }
        for (const auto& [partition, tenure] : wanted) {
          const auto* const result = find_partition(response->topics, partition);
          CHECK(result != nullptr);
          on_offset({.partition = partition, .tenure = tenure, .invoked = invoked}, *result);
        }
      });
}

void GroupMember::on_offset(const OffsetRequest& request,
                            const kafka::OffsetFetch::Response::Partition& response) {
  const TopicPartition& partition = request.partition;
  client_.trace(fmt::format("offset of {}: error {}, offset {}, commit '{}'", partition.describe(),
                            std::to_underlying(response.error), response.offset, response.text));
  if (response.error == kafka::Code::kUnknownTopicOrPartition) return;
  if (response.error != kafka::Code::kNone) {
    return client_.unexpected("a partition in OffsetFetch", response.error);
  }
  OwnerChecker::Fetched fetched{
      .partition = partition.describe(), .invoked = request.invoked, .offset = response.offset};
  // An added partition has an offset before the first commit.
  if (!response.text.empty()) fetched.commit = std::stoull(response.text);
  checker_.on_fetched(fetched);

  const auto current = tenures_.find(partition);
  if (current == tenures_.end() || request.tenure != current->second) return;
  if (response.offset < 0) return fetcher_.seek_to_time(partition, kafka::ListOffsets::kEarliest);
  fetcher_.seek(partition, Offset(static_cast<std::uint64_t>(response.offset)));
}

void GroupMember::commit() {
  if (!coordinator_ || !epoch_) return;
  kafka::OffsetCommit request{.group = kGroupName,
                              .generation = *epoch_,
                              .member = member_id_,
                              .instance = instance_,
                              .topics = {}};
  std::map<TopicPartition, OwnerChecker::CommitId> commits;
  for (const auto& [partition, tenure] : tenures_) {
    const auto position = fetcher_.position(partition);
    if (!position) continue;
    const auto offset = static_cast<std::int64_t>(position->value());
    const OwnerChecker::CommitId id = commits[partition] = checker_.begin_commit(tenure, offset);
    add_partition(request.topics, partition.topic,
                  {.partition = partition.number, .offset = offset, .text = std::to_string(id)});
  }
  if (commits.empty()) return;
  commit_at_ = now() + draw_between(client_.random(), Duration::zero(), kCommitIntervalMax);
  client_.send(coordinator_target(), std::move(request), kOffsetCommitApi,
               [this, commits](const kafka::OffsetCommit::Response* response) {
                 for (const auto& [partition, id] : commits) {
                   const auto* const result =
                       response == nullptr ? nullptr : find_partition(response->topics, partition);
                   on_committed(id,
                                result == nullptr ? std::nullopt : std::optional(result->error));
                 }
               });
}

// If the member is fenced, its next heartbeat finds that out.
void GroupMember::on_committed(OwnerChecker::CommitId commit, std::optional<kafka::Code> code) {
  if (!is_answer(code) || !code) return;
  client_.trace(fmt::format("commit {}: error {}", commit, std::to_underlying(*code)));
  const bool fenced =
      code == kafka::Code::kUnknownMemberId || code == kafka::Code::kIllegalGeneration ||
      code == kafka::Code::kStaleMemberEpoch || code == kafka::Code::kFencedInstanceId;
  if (code == kafka::Code::kNone) {
    ++client_.world().faults["Kafka offset committed"];
  } else if (fenced) {
    ++client_.world().faults["Kafka commit fenced"];
  } else if (code != kafka::Code::kRebalanceInProgress &&
             code != kafka::Code::kUnknownTopicOrPartition) {
    return client_.unexpected("OffsetCommit", *code);
  }
  checker_.end_commit(commit, code == kafka::Code::kNone ? Outcome::kOk : Outcome::kFailed);
}

}  // namespace lignum::jepsen
