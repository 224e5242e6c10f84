#include "net/wire/operation.h"

#include <array>
#include <cstddef>
#include <string_view>

#include "net/proto/access.pb.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/consumers.pb.h"
#include "net/proto/documents.pb.h"
#include "net/proto/moves.pb.h"
#include "net/wire/call.h"
#include "net/wire/search_request_detection.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

Operation metadata_change(std::string_view action, Retry retry) {
  return {.action = action, .changes = true, .leader = kMetaGroup, .retry = retry};
}

// A request that only the metadata leader can answer, but whose lost reply leaves nothing open.
Operation metadata_query(std::string_view action) {
  return {.action = action, .leader = kMetaGroup};
}

struct UsersAction {
  std::string_view action;
  std::string_view subject{};
};

UsersAction users_action_of(const wire::UsersRequest& users) {
  switch (users.change_case()) {
    case wire::UsersRequest::kAdd:
      return {.action = "add user", .subject = users.add().name()};
    case wire::UsersRequest::kSet:
      return {.action = "change user", .subject = users.set().name()};
    case wire::UsersRequest::kRemove:
      return {.action = "remove user", .subject = users.remove()};
    case wire::UsersRequest::kAddKey:
      return {.action = "add key", .subject = users.add_key()};
    case wire::UsersRequest::kRemoveKey:
      return {.action = "remove key", .subject = users.remove_key().user()};
    case wire::UsersRequest::kAddRole:
      return {.action = "add role", .subject = users.add_role().name()};
    case wire::UsersRequest::kSetRole:
      return {.action = "change role", .subject = users.set_role().name()};
    case wire::UsersRequest::kRemoveRole:
      return {.action = "remove role", .subject = users.remove_role()};
    case wire::UsersRequest::kAddProvider:
      return {.action = "add provider", .subject = users.add_provider().name()};
    case wire::UsersRequest::kSetProvider:
      return {.action = "change provider", .subject = users.set_provider().name()};
    case wire::UsersRequest::kRemoveProvider:
      return {.action = "remove provider", .subject = users.remove_provider()};
    case wire::UsersRequest::kLogIn:
      return {.action = users.log_in().claims().empty() ? "end sessions" : kCreateSessionAction,
              .subject = users.log_in().display_name()};
    case wire::UsersRequest::kLogOut:
      return {.action = "logout"};
    case wire::UsersRequest::CHANGE_NOT_SET:
      break;
  }
  return {.action = "list users"};
}

Operation users_operation(const wire::UsersRequest& users) {
  const std::string_view action = users_action_of(users).action;
  if (users.change_case() == wire::UsersRequest::CHANGE_NOT_SET) return {.action = action};
  if (users.dry_run()) return metadata_query(action);
  // A second attempt would fail, or create a second key.
  return metadata_change(action, Retry::kUnlessStarted);
}

Operation consumers_operation(const wire::ConsumersRequest& consumers) {
  if (consumers.has_set_offsets()) return {.action = "seek consumer group", .changes = true};
  if (consumers.has_commit()) return {.action = "commit offsets", .changes = true};
  if (consumers.has_forget()) {
    return {.action = "delete consumer group", .changes = true, .retry = Retry::kUnlessStarted};
  }
  Operation listing{.action = "list consumer groups"};
  if (consumers.find().create()) listing.leader = kMetaGroup;
  return listing;
}

Operation shards_operation(const wire::ShardsRequest& shards) {
  if (shards.has_move()) return metadata_change("move shard", Retry::kIdempotent);
  if (!shards.has_balance()) return {.action = "list shards"};
  return shards.balance().has_on() ? metadata_change("change balancer", Retry::kIdempotent)
                                   : metadata_query("describe balancer");
}

Operation documents_operation(const wire::DocumentsRequest& documents) {
  using Documents = wire::DocumentsRequest;
  struct Actions {
    std::string_view list;
    std::string_view add;
    std::string_view change;
    std::string_view remove;
  };
  static constexpr std::array<Actions, Documents::Kind_ARRAYSIZE> kByKind = {{
      {.list = "list policies",
       .add = "add policy",
       .change = "change policy",
       .remove = "remove policy"},
      {.list = "list searches",
       .add = "add search",
       .change = "change search",
       .remove = "remove search"},
      {.list = "list ingest rules",
       .add = "add ingest rule",
       .change = "change ingest rule",
       .remove = "remove ingest rule"},
      {.list = "list markers",
       .add = "add marker",
       .change = "change marker",
       .remove = "remove marker"},
      {.list = "list settings",
       .add = "change setting",
       .change = "change setting",
       .remove = "reset setting"},
  }};
  if (!Documents::Kind_IsValid(documents.kind())) return {.action = "connect"};
  const Actions& names = kByKind.at(static_cast<std::size_t>(documents.kind()));
  const Documents::Action action = documents.action();
  // A second attempt could undo the change that another client has made in between.
  if (action == Documents::CREATE) return metadata_change(names.add, Retry::kUnlessStarted);
  if (action == Documents::REPLACE) return metadata_change(names.change, Retry::kUnlessStarted);
  if (action == Documents::REMOVE) return metadata_change(names.remove, Retry::kUnlessStarted);
  // The leader is the first to know of a new feature level.
  if (action == Documents::CHECK_ONLY) return metadata_query(names.list);
  return {.action = names.list};
}

Operation node_flag_operation(const wire::Request& request) {
  if (request.has_cordon_node()) {
    return metadata_change(request.cordon_node().cordoned() ? "cordon node" : "uncordon node",
                           Retry::kIdempotent);
  }
  return {.action = request.drain_node().draining() ? "drain node" : "undrain node",
          .changes = !request.drain_node().dry_run(),
          .leader = kMetaGroup};
}

// The switch has no default, so the compiler reports a request that is missing.
Operation stream_change_operation(const wire::Request& request) {
  if (request.has_undo_stream()) return metadata_change("undo stream", Retry::kUnlessStarted);
  const std::string_view action = request.has_change_stream() ? "change stream" : "delete stream";
  if (request.change_stream().dry_run() || request.delete_stream().dry_run())
    return metadata_query(action);
  // A second deletion could hit a new stream with the same name.
  return metadata_change(action,
                         request.has_change_stream() ? Retry::kIdempotent : Retry::kUnlessStarted);
}

Operation body_operation(const wire::Request& request) {
  using Body = wire::Request::BodyCase;
  const std::string_view read = is_search(request) ? "query" : "read";
  switch (request.body_case()) {
    case Body::kAppend:
      return {.action = "append", .changes = true};
    case Body::kRead:
    case Body::kOffsets:
      return {.action = read};
    case Body::kBulk:
      return {.action = read, .leader = GroupId(request.bulk().group())};
    case Body::kWatch:
      return {.action = read, .leader = GroupId(request.watch().group())};
    case Body::kReadGroup:
      return {.action = "create backup", .leader = GroupId(request.read_group().group())};
    case Body::kTrim:  // Idempotent, because the start offset never decreases.
      return {.action = request.has_group() ? "trim section" : "trim shard", .changes = true};
    case Body::kErase:
      return {.action = request.has_group() ? "erase section" : "erase records", .changes = true};
    case Body::kCreateStream:  // Creating an existing stream with the same settings returns it.
      return metadata_change("create stream", Retry::kIdempotent);
    case Body::kChangeStream:
    case Body::kDeleteStream:
    case Body::kUndoStream:
      return stream_change_operation(request);
    case Body::kDescribeStream:
      return {.action = "describe stream"};
    case Body::kResolve:
    case Body::kListStreams:
      return {.action = "list streams"};
    case Body::kInitProducer:  // A producer ID or a node ID that is never used has no effect.
    case Body::kJoin:
      return metadata_query(request.has_join() ? "join node" : "connect");
    case Body::kRemoveNode:
      return metadata_change("remove node", Retry::kUnlessStarted);
    case Body::kDrainNode:
    case Body::kCordonNode:
      return node_flag_operation(request);
    case Body::kAddGroups:
      return metadata_change("add groups", Retry::kUnlessStarted);
    case Body::kFinalize:
      return metadata_change("finalize cluster", Retry::kIdempotent);
    case Body::kSetLogLevel:  // The reply has the previous level.
      return {.action = "set log level", .changes = true, .retry = Retry::kUnlessStarted};
    case Body::kUsers:
      return users_operation(request.users());
    case Body::kConsumers:
      return consumers_operation(request.consumers());
    case Body::kShards:
      return shards_operation(request.shards());
    case Body::kAlerts:
      return operation_of(request.alerts());
    case Body::kDocuments:
      return documents_operation(request.documents());
    case Body::kSection:
      return {.action = "update shard section", .changes = request.section().has_command()};
    case Body::kAudit:
      return {.action = read, .changes = request.audit().has_events(), .leader = kMetaGroup};
    case Body::kRouting:
    case Body::kCluster:
    case Body::kStat:
    case Body::kHello:
    case Body::kPing:
    case Body::kCancel:
    case Body::BODY_NOT_SET:
      break;
  }
  return {.action = "connect"};
}

}  // namespace

Operation operation_of(const wire::Request& request) {
  Operation operation = body_operation(request);
  if (request.has_group()) operation.leader = GroupId(request.group());
  return operation;
}

Operation operation_of(const wire::AlertsRequest& alerts) {
  using Alerts = wire::AlertsRequest;
  const auto change = [](std::string_view name) {
    return metadata_change(name, Retry::kUnlessStarted);
  };
  const Alerts::Action action = alerts.action();
  const auto rule_change = [&](std::string_view of_alert, std::string_view of_metric) {
    return change(alerts.metric() ? of_metric : of_alert);
  };
  if (action == Alerts::CREATE) return rule_change("add alert", "add metric");
  if (action == Alerts::CHANGE || action == Alerts::REPLACE) {
    return rule_change("change alert", "change metric");
  }
  if (action == Alerts::REMOVE) return rule_change("remove alert", "remove metric");
  if (action == Alerts::ADD_RECEIVER) return change("add receiver");
  if (action == Alerts::SET_RECEIVER) return change("change receiver");
  if (action == Alerts::REMOVE_RECEIVER) return change("remove receiver");
  if (action == Alerts::RESTRICT_RECEIVER) return change("restrict receiver");
  if (action == Alerts::RESTRICT_OWNERS) return change("restrict alerts");
  if (action == Alerts::ERASE) {
    constexpr std::string_view kErase = "erase from alerts";
    return alerts.erasure().dry_run() ? metadata_query(kErase) : change(kErase);
  }
  // Any node runs a back-test. Only the metadata leader knows the states of the rules.
  if (action == Alerts::BACKTEST) return {.action = "list alerts"};
  return metadata_query(action == Alerts::TEST_RECEIVER ? "test receiver" : "list alerts");
}

ShardKey shard_named_by(const wire::Request& request) {
  const auto key = [](const auto& body) {
    return ShardKey{.stream = StreamId(body.stream()), .shard = ShardNumber(body.shard())};
  };
  if (request.has_append()) return key(request.append());
  if (request.has_read()) return key(request.read());
  if (request.has_offsets()) return key(request.offsets());
  if (request.has_trim()) return key(request.trim());
  if (request.has_erase()) return key(request.erase());
  return {};
}

std::string_view subject_of(const wire::UsersRequest& users) {
  return users_action_of(users).subject;
}

}  // namespace lignum::net
