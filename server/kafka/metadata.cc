// The Metadata, DescribeCluster and FindCoordinator APIs: brokers, topics, partition leaders and
// coordinators.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/consumers/coordinator.h"
#include "server/kafka/broker.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/request_context.h"
#include "server/replica/node_fitness.h"
#include "server/service/authorization.h"
#include "server/settings/options.h"

namespace lignum::server::kafka {

namespace {

using BrokerInfo = Metadata::Response::Broker;
using TopicInfo = Metadata::Response::Topic;

// The maximum number of topics that one Metadata request creates. The client retries for the rest.
constexpr std::size_t kCreatedAtOnceMax = 32;
// The memory of a topic without its name, or of a partition, in a Metadata response.
constexpr std::size_t kMetadataItemBytes = 192;
// A placeholder in the list of all topics for an unauthenticated client, because that response has
// no other field for an error. An empty list would suggest that there are no topics.
constexpr const char* kLoginWantedTopic = "log-in-with-SASL_SSL";

std::int32_t broker_id(NodeId node) { return static_cast<std::int32_t>(node.value()); }

// Returns nothing, and warns, if the node has no external address. Its internal address would be
// useless to the client, and that of another node would attract requests that it cannot serve.
std::optional<BrokerInfo> external_broker_info(const Exchange& exchange, NodeId node,
                                               const HostPort& advertised) {
  const Broker& broker = exchange.broker();
  if (node != NodeId(broker.node.info.node_id) &&
      !broker.external_address.contains(kOrdinalPlaceholder)) {
    exchange.link().warn(
        "kafka.external_address needs {ordinal}, because the cluster has several nodes");
    return std::nullopt;
  }
  const auto address = external_kafka_address(broker.external_address, advertised);
  if (address)
    return BrokerInfo{.node = broker_id(node), .host = address->host, .port = address->port};
  exchange.link().warn("kafka.external_address: " + address.error().message());
  return std::nullopt;
}

// Empty if the address of the node is not known.
std::optional<BrokerInfo> broker_info(const Exchange& exchange, NodeId node) {
  const auto address = parse_host_port(exchange.broker().node.address_of(node).value_or(""));
  if (!address) return std::nullopt;
  if (exchange.link().external) return external_broker_info(exchange, node, *address);
  const bool everywhere = address->host == "0.0.0.0" || address->host == "::";
  return BrokerInfo{.node = broker_id(node),
                    .host = everywhere ? exchange.link().reached_at : address->host,
                    .port = address->port};
}

// The nodes are a part of the status, which users may see even while this node cannot confirm its
// metadata. That is when they most need to know of the others.
Checked<void> may_list_brokers(const Exchange& exchange) {
  return exchange.check({.permission = Permission::kLogin, .status_only = true});
}

// Returns the brokers by ID. A client without a login learns only of this node, and not its rack.
std::map<std::int32_t, BrokerInfo> known_brokers(const Exchange& exchange, bool logged_in) {
  std::map<std::int32_t, BrokerInfo> brokers;
  if (const auto self = broker_info(exchange, NodeId(exchange.broker().node.info.node_id))) {
    brokers[self->node] = *self;
  }
  if (!logged_in) return brokers;
  for (const net::NodeRoute& node : exchange.table().nodes()) {
    auto info = broker_info(exchange, node.replica.node);
    if (!info) continue;
    if (!node.zone.empty()) info->rack = node.zone;
    brokers[info->node] = *info;
  }
  return brokers;
}

bool is_out(const Exchange& exchange, std::int32_t broker) {
  return exchange.router().fitness().rank_of(NodeId(static_cast<std::uint32_t>(broker))) ==
         kRankOut;
}

// Clients that query every broker would wait for a dead one. But they forget the brokers that are
// omitted, and if most seem to be out, the fault is probably with this node.
std::map<std::int32_t, BrokerInfo> usable_brokers(const Exchange& exchange,
                                                  const std::map<std::int32_t, BrokerInfo>& known) {
  auto usable = known;
  std::erase_if(usable, [&](const auto& each) { return is_out(exchange, each.first); });
  return 2 * usable.size() >= known.size() ? usable : known;
}

// Any node can act as the controller, because it forwards changes to the metadata leader.
std::int32_t choose_controller(const Exchange& exchange,
                               const std::map<std::int32_t, BrokerInfo>& brokers) {
  const std::int32_t self = broker_id(NodeId(exchange.broker().node.info.node_id));
  if (!is_out(exchange, self)) return self;
  const auto other =
      std::ranges::find_if(brokers, [self](const auto& each) { return each.first != self; });
  return other == brokers.end() ? self : other->first;
}

// Looks up the leader of a group that has no replica here, unless that was done recently.
void discover_leader(Exchange& exchange, GroupId group) {
  RemoteLeaders& leaders = exchange.broker().leaders;
  if (exchange.router().hosted_group(group) != nullptr || !leaders.is_due(group, exchange.now()))
    return;
  net::Call call;
  call.request.set_acts_for(Caller::kNode);
  call.request.mutable_read_group()->set_group(group.value());
  exchange.call_cluster(std::move(call), RemoteLeaders::kFresh,
                        [&leaders, group](const Result<wire::Response>& reply) {
                          std::optional<NodeId> leader;
                          if (reply && reply->read_group().has_leader_node()) {
                            leader = NodeId(reply->read_group().leader_node());
                          }
                          leaders.set(group, leader);
                        });
}

std::optional<BrokerInfo> leader_info(const Exchange& exchange, GroupId group) {
  std::optional<NodeId> leader = exchange.router().hosted_group(group) == nullptr
                                     ? exchange.broker().leaders.get(group)
                                     : exchange.router().known_leader(group);
  // A replica that has halted, or has lost its link to the leader, knows less than the other nodes.
  const NodeFitness& fitness = exchange.router().fitness();
  if (!leader && fitness.rank() != kRankFit) leader = fitness.leader_of(group);
  return leader ? broker_info(exchange, *leader) : std::nullopt;
}

// Waits for the leaders to open the shards of a new stream, which happens shortly after its
// creation.
void await_shards(Exchange& exchange, const wire::StreamInfo& stream,
                  MoveOnlyFunction<void()> then) {
  // The last shard of each group: a group opens them in order.
  std::map<std::uint32_t, std::uint32_t> shards;
  for (const wire::ShardPlacement& each : stream.shards()) shards[each.group()] = each.shard();
  if (shards.empty()) return then();
  const auto left = std::make_shared<std::pair<std::size_t, Task>>(shards.size(), std::move(then));
  for (const auto& [group, shard] : shards) {
    net::Call call;
    call.shard = ShardKey{.stream = StreamId(stream.id()), .shard = ShardNumber(shard)};
    call.request.set_acts_for(Caller::kNode);
    call.request.set_account(exchange.link().account);
    wire::OffsetsRequest& offsets = *call.request.mutable_offsets();
    offsets.set_stream(stream.id());
    offsets.set_shard(shard);
    offsets.set_linearizable(true);
    // A failure is ignored: the client will run into the same error anyway.
    exchange.call_cluster(std::move(call), 2 * kSecond, [left](const Result<wire::Response>&) {
      if (--left->first == 0) left->second();
    });
  }
}

// Serves one Metadata request, step by step.
class Description {
 public:
  explicit Description(Job<Metadata>& job) : job_(job) {}

  // Lists the topics, and creates those that are missing.
  void choose_topics() {
    std::optional<std::vector<Metadata::Topic>>& topics = job_.request.topics;
    const bool all = !topics || (topics->empty() && job_.header().version == 0);
    if (all) return list_all();
    // The creation of a topic keeps a reference to its part of the response.
    job_.response.topics.reserve(topics->size());
    job_.for_each_index(topics->size(), [this, &requested = *topics](std::size_t i) {
      const Metadata::Topic& topic = requested[i];
      if (!seen_.emplace(topic.name, topic.name.empty() ? topic.id : Uuid()).second) return;
      TopicInfo& info = job_.response.topics.emplace_back();
      if (topic.name.empty() && topic.id != Uuid()) {
        choose(topic.id, info);
      } else {
        choose(topic.name, info);
      }
    });
  }

  // Charges the response for the chosen topics. On failure, drops them and closes the connection.
  [[nodiscard]] bool charge() {
    const auto charged = job_.charge_response(response_bytes_);
    if (charged) return true;
    job_.response = {};
    job_.disconnect(charged.error().message);
    return false;
  }

  [[nodiscard]] bool creates() const { return created_ > 0; }

  void discover_leaders() {
    job_.for_each_index(job_.response.topics.size(), [this](std::size_t i) {
      const net::StreamRoute* const stream = stream_of(job_.response.topics[i]);
      if (stream == nullptr) return;
      for (const GroupId group : stream->shards) {
        if (groups_.try_emplace(group).second) discover_leader(job_, group);
      }
    });
  }

  void describe_topics() {
    const bool unconfirmed =
        !logged_in_ && logged_in_.error().code == Code::kCoordinatorNotAvailable;
    const bool lists = logged_in_ || (unconfirmed && may_list_brokers(job_));
    // The user may be newer than this node's metadata, and would forget the other brokers.
    if (unconfirmed && !lists) return job_.disconnect(logged_in_.error().message);
    brokers_ = usable_brokers(job_, known_brokers(job_, lists));
    for (auto& [group, partition] : groups_) partition = partition_in(group);
    job_.for_each_index(job_.response.topics.size(), [this](std::size_t i) {
      TopicInfo& topic = job_.response.topics[i];
      if (const net::StreamRoute* const stream = stream_of(topic)) {
        topic.id = topic_id_of(stream->id);
        add_partitions(*stream, topic);
      } else if (topic.error == Code::kNone) {
        topic.error = Code::kLeaderNotAvailable;
      }
    });
  }

  void describe_cluster() {
    for (auto& [id, info] : brokers_) job_.response.brokers.push_back(std::move(info));
    job_.response.cluster = job_.broker().cluster_id;
    job_.response.controller = choose_controller(job_, brokers_);
  }

 private:
  [[nodiscard]] const net::StreamRoute* stream_of(const TopicInfo& topic) const {
    return topic.error == Code::kNone ? job_.table().find(topic.name) : nullptr;
  }

  void count_bytes(const net::StreamRoute& stream) {
    response_bytes_ += stream.name.size() + (1 + stream.shards.size()) * kMetadataItemBytes;
  }

  void list_all() {
    if (!logged_in_) {
      const bool refused = logged_in_.error().code == Code::kClusterAuthorizationFailed;
      job_.response.topics.push_back(
          {.error = refused ? Code::kTopicAuthorizationFailed : Code::kLeaderNotAvailable,
           .name = kLoginWantedTopic});
      return;
    }
    const StreamFilter visible = job_.visible();
    job_.table().visit_after({}, [&](const net::StreamRoute& stream) {
      if (visible(stream.name)) {
        count_bytes(stream);
        job_.response.topics.push_back(
            {.name = stream.name, .internal = is_internal_stream(stream.name)});
      }
      return true;
    });
  }

  void choose(Uuid id, TopicInfo& topic) {
    topic.id = id;
    const auto name = job_.topic_name(id);
    if (name) return choose(*name, topic);
    topic.error = name.error().code;
  }

  void choose(const std::string& name, TopicInfo& topic) {
    topic.name = name;
    topic.internal = is_internal_stream(name);
    const auto stream = job_.find_stream(name);
    if (stream) return count_bytes(**stream);
    topic.error = stream.error().code;
    const bool may_create =
        job_.request.may_create && job_.permits({.permission = Permission::kWrite, .name = name});
    if (topic.error != Code::kUnknownTopicOrPartition || !may_create) return;
    if (const auto valid = check_new_stream_name(name); !valid) {
      // The client would retry until its timeout if the topic were only unknown.
      topic.error = Code::kInvalidTopic;
      return job_.link().warn("topic '" + name + "' was not created: " + valid.error().message());
    }
    topic.error = Code::kLeaderNotAvailable;
    if (created_ == kCreatedAtOnceMax) return;
    ++created_;
    wire::CreateStreamRequest params;
    params.set_name(name);
    create_stream(job_, std::move(params), [&link = job_.link(), &topic](const auto& made) {
      if (made) {
        topic.error = Code::kNone;
      } else {
        link.warn("topic '" + topic.name + "' was not created: " + made.error().message());
      }
    });
  }

  // What all partitions in this group have in common.
  Metadata::Response::Partition partition_in(GroupId group) {
    Metadata::Response::Partition partition;
    if (auto leader = leader_info(job_, group)) {
      partition.leader = leader->node;
      brokers_.emplace(leader->node, *leader);
    } else {
      partition.error = Code::kLeaderNotAvailable;
    }
    const net::GroupRoutes& routes = job_.table().group_routes();
    if (const auto route = routes.find(group); route != routes.end()) {
      for (const ReplicaId& each : route->second.replicas) {
        partition.replicas.push_back(broker_id(each.node));
      }
    }
    if (partition.leader >= 0 && std::ranges::count(partition.replicas, partition.leader) == 0) {
      partition.replicas.push_back(partition.leader);
    }
    for (const std::int32_t node : partition.replicas) {
      (brokers_.contains(node) ? partition.in_sync : partition.offline).push_back(node);
    }
    return partition;
  }

  void add_partitions(const net::StreamRoute& stream, TopicInfo& topic) {
    for (const GroupId group : stream.shards) {
      topic.partitions.push_back(groups_.at(group));
      topic.partitions.back().partition = static_cast<std::int32_t>(topic.partitions.size() - 1);
    }
  }

  Job<Metadata>& job_;
  const Checked<void> logged_in_ = job_.check({.permission = Permission::kLogin});
  // The names point into the request.
  std::set<std::pair<std::string_view, Uuid>> seen_;
  std::size_t created_ = 0;
  std::size_t response_bytes_ = 0;
  std::map<GroupId, Metadata::Response::Partition> groups_;
  std::map<std::int32_t, BrokerInfo> brokers_;
};

void refuse_coordinator(Job<FindCoordinator>& job, KafkaError why) {
  job.response.error = why.code;
  job.response.message = std::move(why.message);
}

void name_coordinator(Job<FindCoordinator>& job) {
  const auto home = find_home(job.table(), job.request.group);
  if (home) discover_leader(job, home->group);
  job.then([&job, home] {
    const auto leader = home ? leader_info(job, home->group) : std::nullopt;
    if (!leader) {
      return refuse_coordinator(
          job, {.code = Code::kCoordinatorNotAvailable,
                .message = "no coordinator is available for this consumer group; retry"});
    }
    job.response.node = leader->node;
    job.response.host = leader->host;
    job.response.port = leader->port;
  });
}

}  // namespace

void create_stream(Exchange& exchange, wire::CreateStreamRequest params,
                   MoveOnlyFunction<void(Result<wire::CreateStreamReply>)> then) {
  net::Call call;
  params.set_from_kafka(true);
  *call.request.mutable_create_stream() = std::move(params);
  exchange.call_cluster(
      std::move(call), Exchange::kCallTimeout,
      [&exchange, then = std::move(then)](const Result<wire::Response>& reply) mutable {
        if (!reply) return then(std::unexpected(reply.error()));
        const wire::CreateStreamReply& made = reply->create_stream();
        if (!made.existed()) {
          exchange.broker().note(exchange.link().caller,
                                 {.action = "create stream", .name = made.stream().name()});
        }
        await_shards(exchange, made.stream(),
                     [made, then = std::move(then)]() mutable { then(made); });
      });
}

void serve(Job<Metadata>& job) {
  const auto steps = std::make_shared<Description>(job);
  steps->choose_topics();
  job.then([&job, steps] {
    if (!steps->charge()) return;
    if (steps->creates()) job.confirm();
    job.then([&job, steps] {
      steps->discover_leaders();
      job.then([&job, steps] {
        steps->describe_topics();
        job.then([steps] { steps->describe_cluster(); });
      });
    });
  });
}

// Reveals as much as Metadata does, and like it never fails for lack of a login or during an
// election. Health checks use this request, and Java does not retry it.
void serve(Job<DescribeCluster>& job) {
  DescribeCluster::Response& response = job.response;
  if (job.request.endpoint_type != DescribeCluster::kBrokers) {
    response.error = job.request.endpoint_type == DescribeCluster::kControllers
                         ? Code::kMismatchedEndpointType
                         : Code::kUnsupportedEndpointType;
    response.message = "Lignum's nodes are brokers; use bootstrap.servers";
    return;
  }
  const auto known = known_brokers(job, may_list_brokers(job).has_value());
  const auto usable = usable_brokers(job, known);
  for (const auto& [id, info] : known) {
    const bool fenced = !usable.contains(id);
    if (fenced && !job.request.wants_fenced) continue;
    response.brokers.push_back(
        {.node = id, .host = info.host, .port = info.port, .rack = info.rack, .fenced = fenced});
  }
  response.cluster = job.broker().cluster_id;
  response.controller = choose_controller(job, usable);
}

void serve(Job<FindCoordinator>& job) {
  if (job.request.kind != 0) {
    const std::string message =
        job.request.kind == 1 ? "Lignum has no transactions; remove the setting transactional.id"
                              : "Lignum has no share groups; use a consumer group";
    job.link().warn(message);
    // librdkafka retries silently after any other error. This is its default client id.
    const Code code = job.header().client == "rdkafka" ? Code::kClusterAuthorizationFailed
                                                       : Code::kInvalidRequest;
    return refuse_coordinator(job, {.code = code, .message = message});
  }
  if (const auto allowed = check_consumer_group(job, job.request.group); !allowed) {
    return refuse_coordinator(job, allowed.error());
  }
  if (job.table().find(kConsumersStream) != nullptr) return name_coordinator(job);
  net::Call call;
  call.request.set_acts_for(Caller::kNode);
  call.request.set_account(job.link().account);
  call.request.mutable_consumers()->mutable_find()->set_create(true);
  job.call_cluster(
      std::move(call), Exchange::kCallTimeout, [&job](const Result<wire::Response>& reply) {
        if (!reply) {
          const std::string message =
              "consumer groups cannot be used yet: " + reply.error().message();
          job.link().warn(message);
          return refuse_coordinator(job,
                                    {.code = Code::kCoordinatorNotAvailable, .message = message});
        }
        await_shards(job, reply->consumers().offsets_stream(), [&job] { job.confirm(); });
        job.then([&job] { name_coordinator(job); });
      });
}

}  // namespace lignum::server::kafka
