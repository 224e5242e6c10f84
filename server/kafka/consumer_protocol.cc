// Handlers for the consumer protocol of KIP-848: ConsumerGroupHeartbeat and ConsumerGroupDescribe.
// server/consumers/incremental_membership.h implements the protocol.

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/consumers/assignors.h"
#include "server/consumers/consumer_membership.h"
#include "server/consumers/coordinator.h"
#include "server/consumers/incremental_membership.h"
#include "server/kafka/coordinator_calls.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/request_context.h"
#include "server/kafka/topic_pattern.h"
#include "server/service/authorization.h"
#include "server/state/shard/consumer_table.h"

namespace lignum::server::kafka {

namespace {

using DescribedGroup = ConsumerGroupDescribe::Response::Group;
using DescribedAssignment = ConsumerGroupDescribe::Response::Assignment;

// Limit for a member id, an instance id and a rack.
constexpr std::size_t kMemberNameBytesMax = 1024;
// Names are checked, sorted and resolved on the reactors, so their number must be bounded.
constexpr std::size_t kSubscribedNamesMax = 10'000;

// A heartbeat on its way to the coordinator. Most heartbeats omit the subscription, so only the
// coordinator knows whether a pattern must be matched, and which. It cannot do that on its reactor.
// It therefore refuses the heartbeat, which is sent again once the search pool has the result.
//
// The connection's reactor and the coordinator's use this object in turn, never concurrently.
struct PendingHeartbeat {
  HeartbeatParams params{};
  StreamFilter readable{};
  // The pattern that the coordinator has asked for, and then the outcome of matching it.
  std::optional<std::string> pattern{};
  std::optional<Checked<std::vector<StreamId>>> matched{};
};

// Implements SubscriptionMatcher::match. Names cost one lookup each, so they are resolved here.
std::optional<std::vector<StreamId>> match_subscription(
    PendingHeartbeat& pending, const schema::StreamSubscription& subscription) {
  std::vector<StreamId> streams;
  if (!subscription.pattern().empty()) {
    if (!pending.pattern) pending.pattern = subscription.pattern();
    // Another connection may have changed the member's pattern during the match.
    if (pending.pattern != subscription.pattern() || !pending.matched || !*pending.matched) {
      return std::nullopt;
    }
    streams = **pending.matched;
  }
  for (const std::string& name : subscription.names()) {
    const net::StreamRoute* const stream = pending.params.matcher.table->find(name);
    if (stream != nullptr && pending.readable(name)) streams.push_back(stream->id);
  }
  std::ranges::sort(streams);
  streams.erase(std::ranges::unique(streams).begin(), streams.end());
  return streams;
}

std::uint64_t hash_of_permissions(const Exchange& exchange) {
  const Caller& caller = exchange.link().caller;
  const auto users = exchange.router().metadata().users();
  std::string rules;
  if (const User* const user = acting_user(*users, caller)) {
    for (const Rule& rule : user->rules) {
      rules += fmt::format("{} {}\n", permission_name(rule.permission), rule.names);
    }
  }
  return std::hash<std::string>()(rules);
}

Checked<void> check_heartbeat_fields(const ConsumerGroupHeartbeat& request) {
  const std::size_t longest = std::max({request.member.size(), request.instance.value_or("").size(),
                                        request.rack.value_or("").size()});
  if (request.member.empty() || longest > kMemberNameBytesMax) {
    return kafka_error(Code::kInvalidRequest,
                       fmt::format("a member id is required; it, group.instance.id and client.rack "
                                   "may have at most {} bytes",
                                   kMemberNameBytesMax));
  }
  if (request.epoch < ConsumerGroupHeartbeat::kLeaveTemporarily) {
    return kafka_error(Code::kInvalidRequest, "the member epoch must be at least -2");
  }
  if (request.epoch == ConsumerGroupHeartbeat::kJoin &&
      (request.rebalance_ms < 0 || (!request.topics && !request.pattern))) {
    return kafka_error(Code::kInvalidRequest,
                       "a joining member must send its subscription and rebalance timeout");
  }
  if (request.topics && request.topics->size() > kSubscribedNamesMax) {
    return kafka_error(Code::kInvalidRequest,
                       fmt::format("a subscription may name at most {} topics; subscribe with a "
                                   "pattern instead",
                                   kSubscribedNamesMax));
  }
  if (request.assignor && request.assignor != kUniformAssignor &&
      request.assignor != kRangeAssignor) {
    return kafka_error(Code::kUnsupportedAssignor,
                       "unknown assignor; set group.remote.assignor to uniform or range");
  }
  return request.pattern ? check_topic_pattern_size(*request.pattern) : Checked<void>();
}

Checked<void> check_heartbeat(const Job<ConsumerGroupHeartbeat>& job) {
  const ConsumerGroupHeartbeat& request = job.request;
  TRY(check_consumer_group(job, request.group));
  TRY(check_heartbeat_fields(request));
  if (request.topics && request.epoch >= 0) {
    for (const std::string& name : *request.topics) {
      auto allowed = job.check({.permission = Permission::kRead, .name = name});
      if (allowed) continue;
      if (allowed.error().code == Code::kTopicAuthorizationFailed) return allowed;
      return kafka_error(Code::kCoordinatorNotAvailable, allowed.error().message);
    }
  }
  return {};
}

SortedShards owned_shards(const std::vector<ConsumerGroupHeartbeat::Topic>& topics) {
  SortedShards shards;
  for (const ConsumerGroupHeartbeat::Topic& topic : topics) {
    const std::optional<StreamId> stream = stream_id_of(topic.id);
    if (!stream) continue;
    for (const std::int32_t partition : topic.partitions) {
      shards.push_back(
          {.stream = *stream, .shard = ShardNumber(static_cast<std::uint32_t>(partition))});
    }
  }
  std::ranges::sort(shards);
  shards.erase(std::ranges::unique(shards).begin(), shards.end());
  return shards;
}

HeartbeatParams heartbeat_params(Job<ConsumerGroupHeartbeat>& job) {
  ConsumerGroupHeartbeat& request = job.request;
  const Caller& caller = job.link().caller;
  if (request.topics) {
    drop_repeated(*request.topics);
    std::ranges::sort(*request.topics);
  }
  return {
      .member = request.member,
      .epoch = request.epoch,
      .instance = request.instance == "" ? std::nullopt : std::move(request.instance),
      .rack = std::move(request.rack),
      .client = caller.name,
      .host = caller.address.substr(0, caller.address.rfind(':')),
      .user = acting_user_name(*job.router().metadata().users(), caller),
      .rebalance_ms = request.rebalance_ms < 0 ? std::nullopt : std::optional(request.rebalance_ms),
      .names = std::move(request.topics),
      .pattern = std::move(request.pattern),
      .assignor = std::move(request.assignor),
      .owned = request.owned.transform(owned_shards),
      .matcher = {.table = job.router().table(),
                  .permissions = hash_of_permissions(job),
                  .match = nullptr}};
}

std::shared_ptr<PendingHeartbeat> pending_heartbeat(Job<ConsumerGroupHeartbeat>& job) {
  auto pending = std::make_shared<PendingHeartbeat>();
  // The permissions are hashed before the filter copies the users, so that a concurrent change is
  // matched again.
  pending->params = heartbeat_params(job);
  pending->readable = job.visible(Permission::kRead);
  pending->params.matcher.match = std::bind_front(match_subscription, std::ref(*pending));
  return pending;
}

// Returns an empty string if the code says enough.
std::string heartbeat_error_message(Code code) {
  if (code == Code::kCoordinatorLoadInProgress) {
    return "the consumer group has members with group.protocol=classic; this member joins when "
           "they have left";
  }
  if (code == Code::kGroupMaxSizeReached) {
    return fmt::format(
        "the consumer group would exceed {} members or its memory limit; subscribe to fewer "
        "partitions, or raise limits.memory",
        ConsumerMembership::kMembersMax);
  }
  if (code == Code::kUnreleasedInstanceId) {
    return "another member has this group.instance.id; stop it, or wait until its session expires";
  }
  return {};
}

void refuse_heartbeat(Job<ConsumerGroupHeartbeat>& job, const KafkaError& why) {
  job.response.error = why.code;
  if (why.message.empty()) return;
  job.response.message = why.message;
  // Clients retry the first silently, and librdkafka shows no message for the second.
  if (why.code == Code::kCoordinatorLoadInProgress || why.code == Code::kGroupMaxSizeReached) {
    job.link().warn(why.message);
  }
}

void accept_heartbeat(Job<ConsumerGroupHeartbeat>& job, const HeartbeatReply& reply) {
  ConsumerGroupHeartbeat::Response& response = job.response;
  response.member = job.request.member;
  response.epoch = reply.epoch;
  response.interval_ms = static_cast<std::int32_t>(to_millis(reply.interval));
  if (reply.incomplete) {
    job.link().warn(
        "new partitions are not assigned, because the consumer group has reached its memory limit; "
        "subscribe to fewer partitions, or raise limits.memory");
  }
  if (!reply.shards) return;
  auto& topics = response.assignment.emplace().topics;
  for (const ShardKey shard : *reply.shards) {
    const Uuid id = topic_id_of(shard.stream);
    if (topics.empty() || topics.back().id != id) topics.push_back({.id = id});
    topics.back().partitions.push_back(static_cast<std::int32_t>(shard.shard.value()));
  }
}

void finish_heartbeat(Job<ConsumerGroupHeartbeat>& job, const PendingHeartbeat& pending,
                      const CodeResult<HeartbeatReply>& outcome) {
  if (pending.matched && !*pending.matched) {
    const KafkaError& why = pending.matched->error();
    if (code_in(outcome) == Code::kCoordinatorNotAvailable) return refuse_heartbeat(job, why);
    if (outcome) job.link().warn("the subscribed topics are not updated, because " + why.message);
  }
  if (outcome) return accept_heartbeat(job, *outcome);
  refuse_heartbeat(job,
                   {.code = outcome.error(), .message = heartbeat_error_message(outcome.error())});
}

void send_heartbeat(Job<ConsumerGroupHeartbeat>& job,
                    const std::shared_ptr<PendingHeartbeat>& pending) {
  with_coordinator<HeartbeatReply>(
      job, job.request.group,
      [pending](Coordinator& coordinator, const ConsumerKey& key,
                CoordinatorCallback<HeartbeatReply> callback) {
        coordinator.heartbeat(key, pending->params, std::move(callback));
      },
      [&job, pending](const CodeResult<HeartbeatReply>& outcome) {
        if (!pending->pattern || pending->matched) return finish_heartbeat(job, *pending, outcome);
        match_topic_pattern(job,
                            {.pattern = *pending->pattern,
                             .table = pending->params.matcher.table,
                             .readable = pending->readable},
                            [&job, pending](Checked<std::vector<StreamId>> streams) {
                              pending->matched = std::move(streams);
                              // The heartbeat is repeated after a failure too. Otherwise a member
                              // would lose its session because its user is above a quota.
                              pending->params.matcher.may_postpone = true;
                              send_heartbeat(job, pending);
                            });
      });
}

// Omits the streams that are deleted or not `visible`.
template <class ShardNames>
DescribedAssignment described_shards(const ShardNames& names, const net::RoutingTable& table,
                                     const StreamFilter& visible) {
  std::vector<std::pair<std::uint64_t, std::uint32_t>> shards;
  for (const schema::ShardName& name : names) shards.emplace_back(name.stream(), name.shard());
  std::ranges::sort(shards);
  DescribedAssignment assignment;
  for (const auto& [id, shard] : shards) {
    const net::StreamRoute* const stream = table.find_live(StreamId(id));
    if (stream == nullptr || !visible(stream->name)) continue;
    if (assignment.topics.empty() || assignment.topics.back().name != stream->name) {
      assignment.topics.push_back({.id = topic_id_of(stream->id), .name = stream->name});
    }
    assignment.topics.back().partitions.push_back(static_cast<std::int32_t>(shard));
  }
  return assignment;
}

void describe_incremental(const Exchange& exchange, const ConsumerGroupView& view,
                          DescribedGroup& response) {
  const StreamFilter visible = exchange.visible();
  response.state = state_of(view.phase);
  response.epoch = response.assignment_epoch = view.members.generation();
  response.assignor = view.members.protocol();
  for (const schema::ConsumerMember& member : view.members.members()) {
    const schema::StreamSubscription& subscription = member.incremental().subscription();
    ConsumerGroupDescribe::Response::Member out{
        .member = member.id(),
        .epoch = member.progress().epoch(),
        .client = member.client(),
        .host = "/" + member.host(),
        .topics = {subscription.names().begin(), subscription.names().end()},
        .assignment = described_shards(member.shards(), exchange.table(), visible),
        .target = described_shards(member.progress().target(), exchange.table(), visible)};
    if (member.has_instance()) out.instance = member.instance();
    if (!member.incremental().rack().empty()) out.rack = member.incremental().rack();
    if (!subscription.pattern().empty()) out.pattern = subscription.pattern();
    response.members.push_back(std::move(out));
  }
}

// Encodes the leading fields of a classic subscription or assignment, and null user data.
template <class Message>
Blob classic_blob(Message message) {
  Writer writer(0);
  writer(message);
  writer(std::int32_t{-1});
  const Payload frame = writer.frame().front();
  const Bytes bytes = frame.bytes().subspan(sizeof(std::int32_t));
  return {std::string(reinterpret_cast<const char*>(bytes.data()), bytes.size())};
}

}  // namespace

void describe_as_classic(const Exchange& exchange, const schema::ConsumerMember& member,
                         DescribeGroups::Response::Member& response) {
  const auto& names = member.incremental().subscription().names();
  response.data = classic_blob(ConsumerSubscription{.topics = {names.begin(), names.end()}});
  DescribedAssignment owned =
      described_shards(member.shards(), exchange.table(), exchange.visible());
  ConsumerAssignment assignment;
  for (auto& topic : owned.topics) {
    assignment.topics.push_back(
        {.name = std::move(topic.name), .partitions = std::move(topic.partitions)});
  }
  response.assignment = classic_blob(std::move(assignment));
}

void serve(Job<ConsumerGroupHeartbeat>& job) {
  if (const auto valid = check_heartbeat(job); !valid) return refuse_heartbeat(job, valid.error());
  send_heartbeat(job, pending_heartbeat(job));
}

void serve(Job<ConsumerGroupDescribe>& job) {
  drop_repeated(job.request.groups);
  job.response.groups.resize(job.request.groups.size());
  job.for_each_index(job.request.groups.size(), [&job](std::size_t i) {
    DescribedGroup& response = job.response.groups[i];
    response.name = job.request.groups[i];
    with_view(job, response.name,
              [&job, &response](const CodeResult<std::optional<ConsumerGroupView>>& outcome) {
                response.error = code_in(outcome);
                if (!outcome) return;
                const std::optional<ConsumerGroupView>& view = *outcome;
                if (view && view->members.incremental()) {
                  return describe_incremental(job, *view, response);
                }
                // Clients then send DescribeGroups.
                response.error = Code::kGroupIdNotFound;
                response.message = view ? "the consumer group uses the classic protocol"
                                        : "there is no such consumer group";
              });
  });
}

}  // namespace lignum::server::kafka
