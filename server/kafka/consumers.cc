// Handlers for Kafka's consumer group APIs. The leader of the shard that stores a consumer group is
// its coordinator (server/consumers/coordinator.h).

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/audit/audit_log.h"
#include "server/base/stream_validation.h"
#include "server/consumers/consumer_membership.h"
#include "server/consumers/coordinator.h"
#include "server/group/data/data_group.h"
#include "server/group/meta/audit_ticket.h"
#include "server/group/requests.h"
#include "server/kafka/coordinator_calls.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/request_context.h"
#include "server/service/authorization.h"
#include "server/service/consumers.h"
#include "server/state/shard/consumer_table.h"
#include "storage/text/encoding.h"

namespace lignum::server::kafka {

namespace {

// Limit for the text that a client stores with an offset.
constexpr std::size_t kOffsetTextBytesMax = 4096;
constexpr const char* kConsumerType = "consumer";
// The group types of KIP-848: members send JoinGroup and SyncGroup, or ConsumerGroupHeartbeat.
constexpr const char* kClassicType = "classic";
constexpr const char* kIncrementalType = "consumer";

// Like with_coordinator(), but first commits the audit event of `change`, whose name is that of the
// consumer group.
template <class T>
void change_consumer_group(
    Exchange& exchange, const AuditedChange& change,
    MoveOnlyFunction<void(Coordinator&, const ConsumerKey&, CoordinatorCallback<T>)> use,
    MoveOnlyFunction<void(CodeResult<T>)> then) {
  const std::string name(change.name);
  if (const auto allowed = check_consumer_group(exchange, name); !allowed) {
    return then(std::unexpected(allowed.error().code));
  }
  AuditLog* const audit = exchange.broker().node.audit.get();
  const auto home = find_home(exchange.table(), name);
  const auto ticket = audit != nullptr ? audit->begin(exchange.link().caller, {}, change) : nullptr;
  if (!home || !ticket) return with_coordinator<T>(exchange, name, std::move(use), std::move(then));
  auto finish = [audit, ticket, then = std::move(then)](CodeResult<T> outcome) mutable {
    if (!outcome && ticket->state == AuditTicket::State::kStarted) {
      audit->note_failure(*ticket,
                          "Kafka error " + std::to_string(std::to_underlying(outcome.error())));
    }
    then(std::move(outcome));
  };
  using Recorded = std::expected<Done, Refusal>;
  audit->commit_event(
      ticket, home->group, exchange.now() + Exchange::kCallTimeout,
      exchange.back<Recorded>([&exchange, name, use = std::move(use), finish = std::move(finish)](
                                  const std::optional<Recorded>& recorded) mutable {
        if (recorded && *recorded) {
          return with_coordinator<T>(exchange, name, std::move(use), std::move(finish));
        }
        const bool elsewhere = !recorded || recorded->error().error.code() == Errc::kNotLeader;
        finish(std::unexpected(elsewhere ? Code::kNotCoordinator : Code::kCoordinatorNotAvailable));
      }));
}

// A rebalance may take minutes, during which the caller can lose its permission.
template <class T>
void check_again(const Exchange& exchange, const std::string& name, CodeResult<T>& outcome) {
  if (!outcome) return;
  if (const auto allowed = check_consumer_group(exchange, name); !allowed) {
    outcome = std::unexpected(allowed.error().code);
  }
}

// The memory of a view, and of the response that is made from it.
std::size_t view_bytes(const ConsumerGroupView& view) {
  constexpr std::size_t kOffsetBytes = 256;
  // A decoded message takes several times its encoded size.
  std::size_t bytes = 6 * view.members.ByteSizeLong();
  for (const auto& [shard, committed] : view.offsets)
    bytes += kOffsetBytes + 3 * committed.text.size();
  return bytes;
}

// Some clients send an empty string instead of null.
std::optional<std::string> instance_in(const auto& request) {
  return request.instance == "" ? std::nullopt : request.instance;
}

template <class Request>
MemberIdentity claim_in(const Request& request) {
  return {
      .member = request.member, .instance = instance_in(request), .generation = request.generation};
}

// Removes the members of a request from position `next` on, one in each turn of the coordinator's
// reactor. In the consumer protocol every removal assigns all subscribed shards again, so a list of
// a thousand members would otherwise hold the reactor for a thousand assignments.
void leave_from(Job<LeaveGroup>& job, std::size_t next) {
  std::optional<MemberIdentity> claim;
  if (next < job.request.members.size()) {
    const LeaveGroup::Member& member = job.request.members[next];
    claim = MemberIdentity{.member = member.member, .instance = instance_in(member)};
  }
  with_coordinator<Code>(
      job, job.request.group,
      [claim = std::move(claim)](Coordinator& coordinator, const ConsumerKey& key,
                                 CoordinatorCallback<Code> callback) {
        const auto done = claim ? coordinator.leave(key, *claim) : CoordinatorResult<void>();
        if (!done && done.error() <= CoordinatorError::kUnavailable)
          return callback(std::unexpected(done.error()));
        callback(done ? Code::kNone : denial_code(done.error()));
      },
      [&job, next](const CodeResult<Code>& outcome) {
        const std::vector<LeaveGroup::Member>& members = job.request.members;
        LeaveGroup::Response& response = job.response;
        response.error = outcome && job.header().version < 3 ? *outcome : code_in(outcome);
        if (!outcome || members.empty()) return response.members.clear();
        response.members.push_back({.member = members[next].member,
                                    .instance = members[next].instance,
                                    .error = *outcome});
        if (next + 1 < members.size()) leave_from(job, next + 1);
      });
}

// Returns the shards in an assignment of the type "consumer", for `logctl consumers describe`.
// Returns none of a stream that is not `visible`, which would reveal its existence. The limit for
// the array elements of a request does not reach into its assignments, so these share `remaining`.
std::vector<ShardKey> shards_in(const std::string& assignment, const net::RoutingTable& table,
                                const StreamFilter& visible, std::size_t& remaining) {
  if (remaining == 0) return {};
  ConsumerAssignment decoded;
  Reader reader(Payload::copy_of(std::as_bytes(std::span(assignment))), 0);
  reader(decoded);
  const bool fits = reader.elements() <= remaining;
  remaining -= std::min(remaining, reader.elements());
  if (!fits || !reader.ok()) return {};
  std::vector<ShardKey> shards;
  for (const auto& topic : decoded.topics) {
    const net::StreamRoute* const stream = visible(topic.name) ? table.find(topic.name) : nullptr;
    if (stream == nullptr) continue;
    for (const std::int32_t partition : topic.partitions) {
      if (const auto shard = shard_of(stream, partition)) shards.push_back(*shard);
    }
  }
  return shards;
}

void add_all_offsets(const Exchange& exchange, const CommittedOffsets& offsets,
                     OffsetFetch::Response::Group& response) {
  const StreamFilter visible = exchange.visible();
  for (const auto& [shard, committed] : offsets) {
    const net::StreamRoute* const stream = exchange.table().find_live(shard.stream);
    if (stream == nullptr || !visible(stream->name)) continue;
    if (response.topics.empty() || response.topics.back().name != stream->name) {
      response.topics.push_back({.name = stream->name});
    }
    response.topics.back().partitions.push_back(
        {.partition = static_cast<std::int32_t>(shard.shard.value()),
         .offset = committed.offset,
         .leader_epoch = committed.leader_epoch,
         .text = committed.text});
  }
}

// True if the shard was added to a stream that the consumer group reads. Without an offset, a
// member with auto.offset.reset=latest would skip what was appended before it noticed the shard.
bool reads_from_start(const net::RoutingTable& table, const CommittedOffsets& offsets,
                      ShardKey shard) {
  const auto first = offsets.lower_bound({.stream = shard.stream, .shard = ShardNumber(0)});
  return first != offsets.end() && first->first.stream == shard.stream &&
         table.find(shard)->growth_of(shard.shard) != nullptr;
}

// True if this node's metadata may be too old for the request: it asks for all topics, or for a
// partition that may have just been added.
bool needs_current_metadata(const Job<OffsetFetch>& job, const OffsetFetch::Group& group) {
  return !group.topics || std::ranges::any_of(*group.topics, [&job](const auto& topic) {
    const auto stream = job.find_stream(topic.name);
    return stream && std::ranges::any_of(topic.partitions, [&stream](std::int32_t partition) {
             return !shard_of(stream, partition);
           });
  });
}

void fill_offsets(Job<OffsetFetch>& job, const OffsetFetch::Group& request,
                  CommittedOffsets offsets, OffsetFetch::Response::Group& group) {
  if (!request.topics) return add_all_offsets(job, offsets, group);
  each_partition(job, *request.topics, group.topics,
                 [&job, offsets = std::move(offsets)](std::int32_t /*partition*/,
                                                      OffsetFetch::Response::Partition& response,
                                                      ShardKey shard) mutable {
                   const auto found = offsets.find(shard);
                   if (found == offsets.end()) {
                     if (reads_from_start(job.table(), offsets, shard)) response.offset = 0;
                     return;
                   }
                   response.offset = found->second.offset;
                   response.leader_epoch = found->second.leader_epoch;
                   // Once: a request that repeats a partition must not multiply the text.
                   response.text = std::exchange(found->second.text, {});
                 });
}

// Sets the error codes of the partitions, once fill_offsets() has visited them all.
void finish_offsets(const Job<OffsetFetch>& job, const OffsetFetch::Group& request,
                    OffsetFetch::Response::Group& group) {
  for (auto& topic : group.topics) {
    for (OffsetFetch::Response::Partition& response : topic.partitions) {
      // As in Kafka, what does not exist has no offset.
      if (response.error == Code::kUnknownTopicOrPartition && job.is_current())
        response.error = Code::kNone;
    }
  }
  // Version 1 has errors only for partitions.
  if (group.error == Code::kNone || job.header().version > 1 || !request.topics) return;
  for (const auto& topic : *request.topics) {
    group.topics.push_back({.name = topic.name});
    for (const std::int32_t partition : topic.partitions) {
      group.topics.back().partitions.push_back({.partition = partition, .error = group.error});
    }
  }
}

// `offsets` has one element for each group of the request.
void report_offsets(Job<OffsetFetch>& job, std::vector<CodeResult<CommittedOffsets>> offsets,
                    bool batched) {
  const std::size_t count = offsets.size();
  job.response.groups.resize(count);
  job.for_each_index(count, [&job, offsets = std::move(offsets)](std::size_t i) mutable {
    OffsetFetch::Response::Group& group = job.response.groups[i];
    group = {.name = job.request.groups[i].name, .error = code_in(offsets[i])};
    if (offsets[i]) fill_offsets(job, job.request.groups[i], *std::move(offsets[i]), group);
  });
  job.then([&job, count, batched] {
    for (std::size_t i = 0; i < count; ++i) {
      finish_offsets(job, job.request.groups[i], job.response.groups[i]);
    }
    if (batched) return;
    job.response.topics = std::move(job.response.groups.front().topics);
    job.response.error = job.response.groups.front().error;
  });
}

void describe_view(const Exchange& exchange, const ConsumerGroupView& view,
                   DescribeGroups::Response::Group& response) {
  using Phase = ConsumerMembership::Phase;
  const bool stable = view.phase == Phase::kStable;
  // Clients that send this request may know only the classic states.
  response.state = state_of(view.phase == Phase::kReconciling ? Phase::kAssigning : view.phase);
  response.protocol_type = view.members.protocol_type();
  if (stable) response.protocol = view.members.protocol();
  for (const schema::ConsumerMember& member : view.members.members()) {
    DescribeGroups::Response::Member out{
        .member = member.id(), .client = member.client(), .host = "/" + member.host()};
    if (member.has_instance()) out.instance = member.instance();
    for (const schema::ConsumerProtocol& protocol : member.protocols()) {
      if (stable && protocol.name() == response.protocol) out.data.bytes = protocol.data();
    }
    if (stable) out.assignment.bytes = member.assignment();
    if (view.members.incremental()) describe_as_classic(exchange, member, out);
    response.members.push_back(std::move(out));
  }
}

using GroupList = std::vector<ListGroups::Response::Group>;

// The consumer groups in these shards, if this replica leads them.
void list_here(DataGroup& group, const std::string& account, std::vector<ShardKey> shards,
               CoordinatorCallback<GroupList> callback) {
  if (group.replica().other_leader()) return callback(GroupList());
  Coordinator& coordinator = group.coordinator();
  read_coordinator(group, account,
                   [&coordinator, shards = std::move(shards),
                    callback = std::move(callback)](CoordinatorResult<void> current) mutable {
                     if (!current) return callback(std::unexpected(current.error()));
                     GroupList list;
                     for (const ShardKey shard : shards) {
                       for (std::string& name : coordinator.names(shard)) {
                         const ConsumerKey key{.home = shard, .name = name};
                         list.push_back({.name = std::move(name),
                                         .protocol_type = coordinator.protocol_type(key),
                                         .state = state_of(coordinator.phase(key)),
                                         .type = coordinator.is_incremental(key) ? kIncrementalType
                                                                                 : kClassicType});
                       }
                     }
                     callback(std::move(list));
                   });
}

// An empty filter passes everything. As in Kafka, case is ignored.
bool passes(const std::vector<std::string>& filter, const std::string& value) {
  return filter.empty() || std::ranges::any_of(filter, [&](const std::string& wanted) {
           return equal_ignoring_case(wanted, value);
         });
}

void add_groups(Job<ListGroups>& job, const StreamFilter& visible,
                CoordinatorResult<GroupList> list) {
  // The group has no leader, so no node would list its consumer groups.
  if (!list) job.response.error = Code::kCoordinatorNotAvailable;
  // Long filters are compared with each state and type only once.
  std::map<std::pair<std::string, std::string>, bool> wanted;
  for (ListGroups::Response::Group& each : std::move(list).value_or(GroupList())) {
    const auto [known, fresh] = wanted.try_emplace({each.state, each.type});
    if (fresh) {
      known->second =
          passes(job.request.states, each.state) && passes(job.request.types, each.type);
    }
    if (known->second && visible(each.name)) job.response.groups.push_back(std::move(each));
  }
}

using ShardsByTopic = std::map<std::string, std::set<ShardKey>>;

std::set<std::string> topics_in(const ShardsByTopic& requested) {
  std::set<std::string> topics;
  for (const auto& [topic, shards] : requested) topics.insert(topic);
  return topics;
}

// The topics in `requested` that a member subscribes to. All of them if a subscription is
// malformed.
std::set<std::string> subscribed_topics(const schema::ConsumerMembers& group,
                                        const ShardsByTopic& requested) {
  std::set<std::string> topics;
  std::set<StreamId> streams;
  for (const schema::ShardCount& each : group.shard_counts()) streams.emplace(each.stream());
  for (const auto& [topic, shards] : requested) {
    if (streams.contains(shards.begin()->stream)) topics.insert(topic);
  }
  for (const schema::ConsumerMember& member : group.members()) {
    for (const schema::ConsumerProtocol& protocol : member.protocols()) {
      ConsumerSubscription subscription;
      Reader reader(Payload::copy_of(std::as_bytes(std::span(protocol.data()))), 0);
      reader(subscription);
      if (!reader.ok()) return topics_in(requested);
      for (const std::string& topic : subscription.topics) {
        if (requested.contains(topic)) topics.insert(topic);
      }
    }
  }
  return topics;
}

// Deletes the offsets in `requested`, except in the topics that the group subscribes to (KIP-496),
// and replies with those topics. Runs on the coordinator's reactor, after a confirmation.
void delete_offsets(Coordinator& coordinator, const ConsumerKey& key,
                    const ShardsByTopic& requested,
                    CoordinatorCallback<std::set<std::string>> callback) {
  const auto view = coordinator.view(key);
  if (!view) return callback(std::unexpected(CoordinatorError::kNotFound));
  if (!view->members.members().empty() && view->members.protocol_type() != kConsumerType) {
    return callback(std::unexpected(CoordinatorError::kHasMembers));
  }
  std::set<std::string> retained = subscribed_topics(view->members, requested);
  std::set<ShardKey> shards;
  for (const auto& [topic, its_shards] : requested) {
    if (!retained.contains(topic)) shards.insert(its_shards.begin(), its_shards.end());
  }
  coordinator.forget_offsets(key, shards,
                             [retained = std::move(retained), callback = std::move(callback)](
                                 CoordinatorResult<void> done) mutable {
                               if (!done) return callback(std::unexpected(done.error()));
                               callback(std::move(retained));
                             });
}

void report_deletion(Job<OffsetDelete>& job, const CodeResult<std::set<std::string>>& subscribed) {
  job.response.error = code_in(subscribed);
  if (!subscribed) return job.response.topics.clear();
  job.broker().note(job.link().caller, {.action = "delete offsets", .name = job.request.group});
  for (auto& topic : job.response.topics) {
    if (!subscribed->contains(topic.name)) continue;
    for (OffsetDelete::Response::Partition& response : topic.partitions) {
      if (response.error == Code::kNone) response.error = Code::kGroupSubscribedToTopic;
    }
  }
}

void send_offset_deletion(Job<OffsetDelete>& job, ShardsByTopic requested) {
  using Topics = std::set<std::string>;
  std::string topics;
  for (const auto& [topic, shards] : requested) topics += (topics.empty() ? "" : ", ") + topic;
  change_consumer_group<Topics>(
      job, {.action = "delete offsets", .name = job.request.group, .detail = topics},
      [requested = std::move(requested)](Coordinator& coordinator, const ConsumerKey& key,
                                         CoordinatorCallback<Topics> callback) mutable {
        coordinator.when_current(
            [&coordinator, key, requested = std::move(requested),
             callback = std::move(callback)](CoordinatorResult<void> current) mutable {
              if (!current) return callback(std::unexpected(current.error()));
              delete_offsets(coordinator, key, requested, std::move(callback));
            });
      },
      [&job](const CodeResult<Topics>& subscribed) { report_deletion(job, subscribed); });
}

void send_offset_commit(Job<OffsetCommit>& job, CommittedOffsets offsets) {
  MemberIdentity claim = claim_in(job.request);
  claim.user = acting_user_name(*job.router().metadata().users(), job.link().caller);
  with_coordinator<void>(
      job, job.request.group,
      [claim = std::move(claim), offsets = std::move(offsets)](
          Coordinator& coordinator, const ConsumerKey& key, CoordinatorCallback<void> callback) {
        coordinator.commit(key, claim, offsets, std::move(callback));
      },
      [&job](const CodeResult<void>& outcome) {
        // This is how tools reset offsets, but also how consumers with assign() commit.
        if (outcome && job.request.generation < 0) {
          job.broker().note(
              job.link().caller,
              {.action = "seek consumer group", .name = job.request.group, .frequent = true});
        }
        if (outcome) return;
        const bool full = outcome.error() == Code::kGroupMaxSizeReached;
        if (full)
          job.link().warn(
              "cannot commit offsets: the consumer group storage limit is reached; see 'logctl "
              "consumers ls'");
        for (auto& topic : job.response.topics) {
          for (OffsetCommit::Response::Partition& response : topic.partitions) {
            response.error = full ? Code::kInvalidCommitOffsetSize : outcome.error();
          }
        }
      });
}

}  // namespace

Code denial_code(CoordinatorError denial) {
  switch (denial) {
    case CoordinatorError::kNotCoordinator:
      return Code::kNotCoordinator;
    case CoordinatorError::kUnavailable:
      return Code::kCoordinatorNotAvailable;
    case CoordinatorError::kUnknownMember:
      return Code::kUnknownMemberId;
    case CoordinatorError::kOtherGeneration:
      return Code::kIllegalGeneration;
    case CoordinatorError::kRebalancing:
      return Code::kRebalanceInProgress;
    case CoordinatorError::kFenced:
      return Code::kFencedInstanceId;
    case CoordinatorError::kNoCommonProtocol:
      return Code::kInconsistentGroupProtocol;
    case CoordinatorError::kBadTimeout:
      return Code::kInvalidSessionTimeout;
    case CoordinatorError::kFull:
      return Code::kGroupMaxSizeReached;
    case CoordinatorError::kHasMembers:
      return Code::kNonEmptyGroup;
    case CoordinatorError::kOtherProtocol:
      return Code::kCoordinatorLoadInProgress;
    case CoordinatorError::kFencedEpoch:
      return Code::kFencedMemberEpoch;
    case CoordinatorError::kStaleEpoch:
      return Code::kStaleMemberEpoch;
    case CoordinatorError::kUnreleasedInstance:
      return Code::kUnreleasedInstanceId;
    case CoordinatorError::kNotFound:
      break;
  }
  return Code::kGroupIdNotFound;
}

void with_view(Exchange& exchange, const std::string& name,
               MoveOnlyFunction<void(CodeResult<std::optional<ConsumerGroupView>>)> then) {
  using View = std::optional<ConsumerGroupView>;
  // The request's own grant cannot be used on the coordinator's reactor.
  const auto memory = std::make_shared<net::Grant>(
      exchange.link()
          .shared->options.budgets.memory.try_acquire({.name = exchange.link().account}, 0)
          .value());
  with_coordinator<View>(
      exchange, name,
      [memory](Coordinator& coordinator, const ConsumerKey& key,
               CoordinatorCallback<View> callback) {
        View view = coordinator.view(key);
        // Clients retry after this error.
        if (view && !memory->grow(view_bytes(*view)))
          return callback(std::unexpected(CoordinatorError::kUnavailable));
        callback(std::move(view));
      },
      [&exchange, memory, then = std::move(then)](CodeResult<View> view) mutable {
        exchange.memory.overdraw(memory->units());
        *memory = {};
        then(std::move(view));
      },
      Leadership::kConfirmed);
}

std::string state_of(ConsumerMembership::Phase phase) {
  switch (phase) {
    case ConsumerMembership::Phase::kEmpty:
      return "Empty";
    case ConsumerMembership::Phase::kJoining:
      return "PreparingRebalance";
    case ConsumerMembership::Phase::kAssigning:
      return "CompletingRebalance";
    case ConsumerMembership::Phase::kReconciling:
      return "Reconciling";
    case ConsumerMembership::Phase::kStable:
      break;
  }
  return "Stable";
}

void drop_repeated(std::vector<std::string>& names) {
  std::set<std::string> seen;
  std::erase_if(names, [&seen](const std::string& name) { return !seen.insert(name).second; });
}

Checked<void> check_consumer_group(const Exchange& exchange, const std::string& name) {
  if (name.empty() || name.size() > kConsumerGroupNameBytesMax) {
    return kafka_error(Code::kInvalidGroupId,
                       fmt::format("group.id must have 1 to {} bytes", kConsumerGroupNameBytesMax));
  }
  return exchange.check({.permission = Permission::kGroup, .name = name});
}

void serve(Job<JoinGroup>& job) {
  JoinGroup& request = job.request;
  const Caller& caller = job.link().caller;
  JoinParams params{.member = {},
                    .protocol_type = request.protocol_type,
                    .closed = job.link().closed,
                    .user = acting_user_name(*job.router().metadata().users(), caller)};
  schema::ConsumerMember& member = params.member;
  member.set_id(request.member);
  if (const auto instance = instance_in(request)) member.set_instance(*instance);
  member.set_client(caller.name);
  member.set_host(caller.address.substr(0, caller.address.rfind(':')));
  member.set_session_ms(request.session_ms);
  member.set_rebalance_ms(request.rebalance_ms < 0 ? request.session_ms : request.rebalance_ms);
  for (JoinGroup::Protocol& protocol : request.protocols) {
    schema::ConsumerProtocol& out = *member.add_protocols();
    out.set_name(std::move(protocol.name));
    out.set_data(std::move(protocol.data.bytes));
  }
  with_coordinator<Generation>(
      job, request.group,
      [params = std::move(params)](Coordinator& coordinator, const ConsumerKey& key,
                                   CoordinatorCallback<Generation> callback) mutable {
        coordinator.join(key, std::move(params), std::move(callback));
      },
      [&job](CodeResult<Generation> outcome) {
        check_again(job, job.request.group, outcome);
        JoinGroup::Response& response = job.response;
        response.error = code_in(outcome);
        response.member = outcome ? outcome->member : job.request.member;
        if (response.error == Code::kCoordinatorLoadInProgress) {
          job.link().warn(
              "the consumer group has members with group.protocol=consumer; this member joins when "
              "they have left");
        }
        if (!outcome) return;
        response.generation = outcome->number;
        response.protocol_type = job.request.protocol_type;
        response.protocol = std::move(outcome->protocol);
        response.leader = std::move(outcome->leader);
        for (Generation::Peer& peer : outcome->peers) {
          response.members.push_back({.member = std::move(peer.id),
                                      .instance = std::move(peer.instance),
                                      .data = {std::move(peer.data)}});
        }
      });
}

void serve(Job<SyncGroup>& job) {
  std::vector<Assignment> assignments;
  std::size_t remaining = Reader::kElementsMax;
  const StreamFilter visible = job.visible();
  for (SyncGroup::Part& part : job.request.assignments) {
    std::vector<ShardKey> shards =
        shards_in(part.assignment.bytes, job.table(), visible, remaining);
    assignments.push_back({.member = std::move(part.member),
                           .data = std::move(part.assignment.bytes),
                           .shards = std::move(shards)});
  }
  with_coordinator<std::string>(
      job, job.request.group,
      [claim = claim_in(job.request), assignments = std::move(assignments)](
          Coordinator& coordinator, const ConsumerKey& key,
          CoordinatorCallback<std::string> callback) mutable {
        coordinator.sync(key, claim, std::move(assignments), std::move(callback));
      },
      [&job](CodeResult<std::string> outcome) {
        check_again(job, job.request.group, outcome);
        job.response.error = code_in(outcome);
        if (!outcome) return;
        // The member has these from the JoinGroup response of the same generation (KIP-559).
        job.response.protocol_type = job.request.protocol_type;
        job.response.protocol = job.request.protocol;
        job.response.assignment.bytes = *std::move(outcome);
      });
}

void serve(Job<Heartbeat>& job) {
  with_coordinator<void>(
      job, job.request.group,
      [claim = claim_in(job.request)](Coordinator& coordinator, const ConsumerKey& key,
                                      CoordinatorCallback<void> callback) {
        callback(coordinator.heartbeat(key, claim));
      },
      [&job](const CodeResult<void>& outcome) { job.response.error = code_in(outcome); });
}

void serve(Job<LeaveGroup>& job) {
  if (job.header().version < 3) job.request.members = {{.member = job.request.member}};
  leave_from(job, 0);
}

void serve(Job<OffsetCommit>& job) {
  using PartitionResponse = OffsetCommit::Response::Partition;
  const auto offsets = std::make_shared<CommittedOffsets>();
  each_partition(
      job, job.request.topics, job.response.topics,
      [offsets](OffsetCommit::Partition& sent, PartitionResponse& response, ShardKey shard) {
        if (sent.text.size() > kOffsetTextBytesMax) {
          response.error = Code::kOffsetMetadataTooLarge;
        } else {
          (*offsets)[shard] = {.offset = sent.offset,
                               .text = std::move(sent.text),
                               .leader_epoch = sent.leader_epoch};
        }
      });
  job.then([&job, offsets] { send_offset_commit(job, std::move(*offsets)); });
}

// The member id and epoch of version 9 are not checked, because reading offsets changes nothing.
void serve(Job<OffsetFetch>& job) {
  std::vector<OffsetFetch::Group>& groups = job.request.groups;
  const bool batched = job.header().version >= 8;
  if (!batched)
    groups.push_back({.name = job.request.group, .topics = std::move(job.request.topics)});
  std::set<std::string> seen;
  std::erase_if(groups, [&seen](const auto& group) { return !seen.insert(group.name).second; });
  const auto offsets = std::make_shared<std::vector<CodeResult<CommittedOffsets>>>(groups.size());
  job.for_each_index(groups.size(), [&job, &groups, offsets](std::size_t i) {
    with_view(job, groups[i].name,
              [&found = (*offsets)[i]](CodeResult<std::optional<ConsumerGroupView>> outcome) {
                if (!outcome) found = std::unexpected(outcome.error());
                if (outcome && *outcome) found = std::move((*outcome)->offsets);
              });
  });
  job.then([&job, &groups, offsets, batched] {
    const auto may_be_stale = [&job](const auto& group) {
      return needs_current_metadata(job, group);
    };
    if (std::ranges::any_of(groups, may_be_stale)) job.confirm();
    job.then([&job, offsets, batched] { report_offsets(job, std::move(*offsets), batched); });
  });
}

void serve(Job<OffsetDelete>& job) {
  const auto requested = std::make_shared<ShardsByTopic>();
  each_partition(job, job.request.topics, job.response.topics,
                 [&job, requested](std::int32_t /*partition*/,
                                   OffsetDelete::Response::Partition& /*answer*/, ShardKey shard) {
                   (*requested)[job.table().find(shard.stream)->name].insert(shard);
                 });
  job.then([&job, requested] { send_offset_deletion(job, std::move(*requested)); });
}

void serve(Job<ListGroups>& job) {
  if (const auto allowed = job.check({.permission = Permission::kLogin}); !allowed) {
    job.response.error = allowed.error().code;
    return;
  }
  const net::StreamRoute* const home = job.table().find(kConsumersStream);
  std::map<GroupId, std::vector<ShardKey>> shards;
  for (std::uint32_t number = 0; home != nullptr && number < home->shards.size(); ++number) {
    if (job.router().hosted_group(home->shards[number]) == nullptr) continue;
    shards[home->shards[number]].push_back({.stream = home->id, .shard = ShardNumber(number)});
  }
  const StreamFilter visible = job.visible(Permission::kGroup);
  for (auto& [group, here] : shards) {
    auto back = job.back<CoordinatorResult<GroupList>>(
        [&job, visible](std::optional<CoordinatorResult<GroupList>> list) {
          if (list) add_groups(job, visible, *std::move(list));
        });
    static_cast<void>(
        job.router().on_group(group, [shards = std::move(here), account = job.link().account,
                                      back = std::move(back)](DataGroup& data) mutable {
          list_here(data, account, std::move(shards), std::move(back));
        }));
  }
}

void serve(Job<DescribeGroups>& job) {
  drop_repeated(job.request.groups);
  job.response.groups.resize(job.request.groups.size());
  job.for_each_index(job.request.groups.size(), [&job](std::size_t i) {
    DescribeGroups::Response::Group& response = job.response.groups[i];
    response.name = job.request.groups[i];
    with_view(job, response.name,
              [&job, &response](const CodeResult<std::optional<ConsumerGroupView>>& outcome) {
                response.error = code_in(outcome);
                if (outcome && *outcome) return describe_view(job, **outcome, response);
                if (outcome) response.state = "Dead";
              });
  });
}

void serve(Job<DeleteGroups>& job) {
  drop_repeated(job.request.groups);
  job.response.groups.resize(job.request.groups.size());
  job.for_each_index(job.request.groups.size(), [&job](std::size_t i) {
    DeleteGroups::Response::Group& response = job.response.groups[i];
    response.name = job.request.groups[i];
    change_consumer_group<void>(
        job, {.action = "delete consumer group", .name = response.name},
        [](Coordinator& coordinator, const ConsumerKey& key, CoordinatorCallback<void> callback) {
          coordinator.forget(key, std::move(callback));
        },
        [&job, &response](const CodeResult<void>& outcome) {
          response.error = code_in(outcome);
          if (outcome)
            job.broker().note(job.link().caller,
                              {.action = "delete consumer group", .name = response.name});
        });
  });
}

}  // namespace lignum::server::kafka
