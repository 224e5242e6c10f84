#include "server/alerts/cluster_store.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <future>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/proto/alert_log.pb.h"
#include "net/proto/commands.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/function_ref.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/alerts/cluster_records.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/state_log.h"
#include "server/base/stream_validation.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/internal_client.h"
#include "server/state/meta/meta_state.h"
#include "storage/format/decoded_record.h"
#include "storage/query/query.h"

namespace lignum::server::alerts {

namespace {

constexpr std::chrono::milliseconds kCheckStoreEvery{100};
constexpr std::chrono::seconds kStoreTimeout{10};
constexpr Duration kHistoryAge = 90 * kDay;
constexpr std::int64_t kHistoryBytes = std::int64_t{1} << 30;

std::string_view value_text(const ReadRecord& record) {
  return {reinterpret_cast<const char*>(record.value.data()), record.value.size()};
}

// The memory of an event, of its JSON object, and of that object's text.
std::size_t reply_bytes(const schema::AlertEvent& event) {
  return 4 * (sample_bytes(decode_labels(event.labels())) + event.message().size());
}

}  // namespace

Result<void> ClusterStore::call_meta(MetaCall call) {
  const MonotonicTime deadline = node_.router.now().monotonic + kStoreTimeout;
  const auto outcome = std::make_shared<std::promise<Result<void>>>();
  std::future<Result<void>> future = outcome->get_future();
  node_.router.on_meta([call = std::move(call), deadline, outcome](MetaGroup& meta) mutable {
    call(meta, deadline, [outcome](const std::expected<Done, Refusal>& done) {
      outcome->set_value(done ? Result<void>() : std::unexpected(done.error().error));
    });
  });
  while (future.wait_for(kCheckStoreEvery) != std::future_status::ready) {
    if (!canceled_ && node_.router.now().monotonic < deadline + kSecond) continue;
    return fail(Errc::kUnknownOutcome, "the metadata group has not replied");
  }
  return future.get();
}

Result<void> ClusterStore::check_leader() const {
  if (node_.router.meta_leader() == NodeId(node_.info.node_id)) return {};
  return fail(Errc::kNotLeader, "this node does not lead the metadata group");
}

Result<void> ClusterStore::confirm_metadata() {
  const Result<void> confirmed = call_meta([](MetaGroup& meta, MonotonicTime deadline,
                                              Reply<Done> reply) {
    meta.when_current(deadline, [reply = std::move(reply)](const Result<void>& current) mutable {
      if (!current) return reply(refuse(current.error()));
      reply(Done{});
    });
  });
  if (confirmed || !confirmed.error().outcome_unknown()) return confirmed;
  return fail(Errc::kUnavailable, confirmed.error().message());
}

Result<void> ClusterStore::propose(schema::RuleCommand command, const std::string& author,
                                   std::shared_ptr<AuditTicket> audit) {
  schema::MetaCommand whole;
  *whole.mutable_rules() = std::move(command);
  return call_meta([payload = payload_of(whole), author, audit = std::move(audit)](
                       MetaGroup& meta, MonotonicTime deadline, Reply<Done> reply) mutable {
    meta.with_audit(std::move(audit), [&] {
      meta.change_rules(std::move(payload), author, deadline, std::move(reply));
    });
  });
}

Result<std::shared_ptr<net::AsioClient>> ClusterStore::own_client() {
  ClientOptions options = clients_.options();
  options.append_deadline = kStoreTimeout;
  // Destroyed after the lock is released.
  std::shared_ptr<net::AsioClient> former;
  const MutexLock lock(mutex_);
  // Once the cluster has a user, the client needs the token.
  if (client_ && options.token == client_token_) return client_;
  auto client = std::make_shared<net::AsioClient>(options);
  TRY(client->start());
  client_token_ = options.token;
  former = std::exchange(client_, std::move(client));
  if (canceled_) client_->cancel();
  return client_;
}

void ClusterStore::cancel() {
  const MutexLock lock(mutex_);
  canceled_ = true;
  if (client_) client_->cancel();
}

Result<AlertStore::Bounds> ClusterStore::open() {
  if (node_.router.table()->find(kAlertsStream) == nullptr) {
    TRY(call_meta([](MetaGroup& meta, MonotonicTime deadline, Reply<Done> reply) {
      meta.create_stream({.name = std::string(kAlertsStream),
                          .settings = {.shards = 1,
                                       .retention_ms = to_millis(kHistoryAge),
                                       .retention_bytes = kHistoryBytes},
                          .deadline = deadline,
                          .internal = true},
                         [reply = std::move(reply)](
                             const std::expected<CreateStreamOutcome, Refusal>& made) mutable {
                           if (!made) return reply(std::unexpected(made.error()));
                           reply(Done{});
                         });
    }));
  }
  TRY_ASSIGN(client, own_client());
  TRY_ASSIGN(stream, client->describe_stream(kAlertsStream));
  const StreamDescription::Shard& shard = stream.shards.at(0);
  if (shard.unavailable) return std::unexpected(*shard.unavailable);
  TRY(confirm_metadata());
  return Bounds{.start = shard.start, .next = shard.next};
}

Result<void> ClusterStore::read(Bounds bounds, FunctionRef<void(std::string_view)> visit) {
  TRY_ASSIGN(client, own_client());
  TRY_ASSIGN(tail,
             client->tail({.streams = {std::string(kAlertsStream)},
                           .shard = ShardNumber(0),
                           .start = {.kind = TailStart::Kind::kOffset, .offset = bounds.start}}));
  while (true) {
    TRY_ASSIGN(item, tail->next(kCheckStoreEvery));
    if (std::holds_alternative<Tail::End>(item)) return {};
    const auto* const record = std::get_if<ReadRecord>(&item);
    if (record == nullptr) continue;
    if (record->offset >= bounds.next) return {};
    visit(value_text(*record));
  }
}

Result<void> ClusterStore::append(Offset expected, std::vector<Record> records) {
  TRY(check_leader());
  std::vector<lignum::Record> batch;
  for (Record& record : records) {
    lignum::Record& added = batch.emplace_back();
    added.value = to_bytes(record.value);
    if (record.rule.empty()) continue;
    added.fields.push_back({.name = std::string(kRuleField), .value = std::move(record.rule)});
  }
  TRY_ASSIGN(client, own_client());
  TRY(client->append_expecting(kAlertsStream, ShardNumber(0), expected, std::move(batch)));
  return {};
}

Result<std::vector<schema::AlertEvent>> ClusterStore::history(
    const schema::AlertRule& rule, std::size_t limit,
    const CopyableFunction<bool(const schema::AlertRule&)>& is_visible,
    ClusterRecords::Owner& reader, net::Grant& memory) {
  const Check check = [&reader] { return reader.pace([] { return Result<void>(); }); };
  std::size_t bytes = 0;
  std::deque<schema::AlertEvent> events;
  if (node_.router.table()->find(kAlertsStream) == nullptr)
    return std::vector<schema::AlertEvent>();
  const auto is_of_rule = [name = rule.name()](const ReadRecord& record) {
    return !record.fields.empty() && record.fields.front().value == name;
  };
  // Each of these records has at least one event.
  TailOptions options{.streams = {std::string(kAlertsStream)},
                      .start = {.kind = TailStart::Kind::kLast, .count = limit},
                      .filter = is_of_rule,
                      .query = std::string(kRuleField) + "=" + query::quoted(rule.name()),
                      .while_opening = check};
  TRY_ASSIGN(client, clients_.now());
  TRY_ASSIGN(tail, reader.open_tail(*client, Caller::kNode, std::move(options)));
  while (true) {
    TRY(check());
    TRY_ASSIGN(item, tail->next(kCheckStoreEvery));
    if (std::holds_alternative<Tail::End>(item)) return std::vector(events.begin(), events.end());
    const auto* const record = std::get_if<ReadRecord>(&item);
    schema::AlertLogEntry entry;
    if (record == nullptr || !entry.ParseFromString(std::string(value_text(*record)))) continue;
    const schema::AlertRule& then = entry.state().rule();
    if (then.created_us() != rule.created_us() || !is_visible(then)) continue;
    for (schema::AlertEvent& event : *entry.mutable_events()) {
      bytes += reply_bytes(events.emplace_front(std::move(event)));
    }
    for (; events.size() > limit; events.pop_back()) bytes -= reply_bytes(events.back());
    TRY(memory.grow(bytes - std::min(bytes, memory.units())));
  }
}

}  // namespace lignum::server::alerts
