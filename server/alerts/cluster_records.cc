#include "server/alerts/cluster_records.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <future>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/client/tail/reverse_tail.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"
#include "server/alerts/scan.h"
#include "server/service/internal_client.h"
#include "server/service/quota.h"
#include "storage/format/decoded_record.h"
#include "storage/io/sleep.h"
#include "storage/query/count_types.h"
#include "storage/query/match_cancellation.h"
#include "storage/text/units.h"

namespace lignum::server::alerts {

namespace {

constexpr std::chrono::milliseconds kCheckScanEvery{100};
// What only makes a read faster may take this fraction of the free memory.
constexpr std::size_t kOptionalShare = 16;

// The memory of a tail, which the client's thread may report after the scan has ended.
struct ScanTailMemory {
  explicit ScanTailMemory(net::Grant empty) : grant(std::move(empty)) {}
  net::Grant grant;
  net::MemoryMeter meter{grant, {}};
  net::MemoryCharge charge{meter};
};

// The newest record that a tail has missed because it was trimmed. Thread-safe.
class TrimmedRecords {
 public:
  TrimmedRecords(std::shared_ptr<const net::RoutingTable> table, WallTime now)
      : table_(std::move(table)), now_(now) {}

  void note(std::string_view name, WallTime newest, bool is_exact) EXCLUDES(mutex_) {
    if (!is_exact) {
      // The bound is the oldest remaining record, which in a quiet stream may be weeks younger than
      // the last deleted one. Only the retention time is evidence of a loss then.
      const net::StreamRoute* const stream = table_->find(name);
      if (stream == nullptr || stream->retention_ms < 0 || stream->retention_ms > to_millis(now_))
        return;
      newest = std::min(newest, now_ - stream->retention_ms * kMillisecond);
    }
    const MutexLock lock(mutex_);
    if (newest <= newest_) return;
    newest_ = newest;
    stream_ = name;
  }

  void report(WallTime from, RuleScanner& scanner) EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    if (newest_ >= from) scanner.note_trimmed(stream_, newest_);
  }

 private:
  const std::shared_ptr<const net::RoutingTable> table_;
  const WallTime now_;
  Mutex mutex_;
  WallTime newest_ GUARDED_BY(mutex_) = WallTime::min();
  std::string stream_ GUARDED_BY(mutex_);
};

// The states of the nodes arrive in any order, so all intervals are open at once, and need more
// memory than for records in append order. A node may also abandon its state.
bool may_succeed_with_records(Errc code) {
  return code == Errc::kOverloaded || code == Errc::kTooLarge || code == Errc::kProtocol;
}

Result<void> add_item(const Tail::Item& item, const SharedRead& shared,
                      const RuleScanner::Request* request, RuleScanner& scanner) {
  const auto* const counts = std::get_if<Counts>(&item);
  if (counts != nullptr && request != nullptr) return scanner.add(*request, *counts);
  const auto* const record = std::get_if<ReadRecord>(&item);
  if (record == nullptr || record->append_time < shared.from ||
      record->append_time >= shared.until ||
      !query::may_continue(sizeof *record + record->value.size())) {
    return {};
  }
  return request == nullptr ? scanner.add(*record) : scanner.add(*request, *record);
}

std::string user_for(const std::string& owner) { return owner.empty() ? Caller::kNode : owner; }

}  // namespace

ClusterRecords::Owner::Owner(ClusterRecords& records, std::string name, Check check)
    : records_(records),
      node_(records.node_),
      name_(std::move(name)),
      check_(std::move(check)),
      cpu_time_(node_.thread_cpu_time()) {}

ClusterRecords::Owner::~Owner() { charge_cpu(); }

Duration ClusterRecords::Owner::charge_cpu() {
  const Duration before = std::exchange(cpu_time_, node_.thread_cpu_time());
  return charge_search_cpu(node_, user_for(name_), cpu_time_ - before);
}

Result<void> ClusterRecords::Owner::check(const Check& wanted) const {
  TRY(check_());
  return wanted();
}

Result<void> ClusterRecords::Owner::pace(const Check& wanted) {
  net::Grant place;
  while (true) {
    TRY(check(wanted));
    const Duration wait = charge_cpu();
    if (wait == Duration::zero()) return {};
    if (place.units() == 0) {
      Result<net::Grant> taken = records_.sleepers_.try_acquire({.name = name_}, 1);
      if (!taken) {
        return fail(Errc::kTimeout,
                    fmt::format("'{}' has used up its --search-cpu, and too many users are waiting "
                                "for theirs; narrow the query, or raise the quota",
                                name_));
      }
      place = *std::move(taken);
    }
    interruptible_sleep(
        std::min(std::chrono::ceil<std::chrono::milliseconds>(wait), kCheckScanEvery));
  }
}

net::Grant ClusterRecords::Owner::memory() { return records_.memory_of(name_); }

std::size_t ClusterRecords::Owner::free_memory() {
  const net::Budget& pool = node_.budgets.memory;
  return pool.options().units - std::min(pool.options().units, pool.usage().held);
}

Result<std::vector<std::string>> ClusterRecords::Owner::readable_streams() {
  const auto users = node_.metadata.users();
  const auto user = users->find(name_);
  if (!name_.empty() && user == users->end()) {
    return fail(Errc::kNotFound,
                fmt::format("the rule's owner '{}' does not exist; an administrator can name "
                            "another with --owner",
                            name_));
  }
  table_ = node_.router.table();
  if (!name_.empty()) user_ = std::shared_ptr<const User>(users, &user->second);
  return names_readable_by(user_.get());
}

Result<std::vector<std::string>> ClusterRecords::Owner::names_readable_by(const User* user) {
  std::vector<std::string> names;
  // This visits the streams in the order of their names, which the caller needs.
  table_->visit_after({}, [&](const net::StreamRoute& stream) {
    if (user == nullptr || user->may(Permission::kRead, stream.name)) {
      names.push_back(stream.name);
    }
    return true;
  });
  std::size_t bytes = 0;
  for (const std::string& name : names) bytes += sizeof(std::string) + name.size();
  TRY(names_memory_.grow(bytes - std::min(bytes, names_memory_.units())));
  return names;
}

std::string ClusterRecords::Owner::permissions() {
  // Only a person with dozens of large roles has more, and a state must fit into a record.
  constexpr std::size_t kBytesMax = std::size_t{32} << 10;
  std::string text;
  if (!user_) return text;
  for (const Rule& rule : user_->rules) {
    if (text.size() >= kBytesMax) break;
    if (rule.permission == Permission::kAdmin) return "*\n";
    if (rule.allows(Permission::kRead, rule.names)) text += rule.names + "\n";
  }
  return text;
}

Result<std::vector<std::string>> ClusterRecords::Owner::streams_allowed_by(
    const std::string& permissions) {
  User former;
  for (const auto part : std::views::split(permissions, '\n')) {
    const std::string_view line(part.begin(), part.end());
    if (line.empty()) continue;
    former.rules.push_back({.permission = Permission::kRead, .names = std::string(line)});
  }
  return names_readable_by(&former);
}

bool ClusterRecords::Owner::may_read(const std::string& stream) {
  return !user_ || user_->may(Permission::kRead, stream);
}

StreamId ClusterRecords::Owner::id_of(const std::string& stream) {
  return table_->find(stream)->id;
}

Result<std::unique_ptr<Tail>> ClusterRecords::Owner::open_tail(net::AsioClient& client,
                                                               const std::string& user,
                                                               TailOptions options) {
  constexpr std::size_t kBufferBytes = std::size_t{8} << 20;
  constexpr std::size_t kBufferBytesMin = std::size_t{256} << 10;
  // The buffer only makes the read faster, so it shrinks as the pool fills.
  options.buffer_bytes_max =
      std::clamp(free_memory() / kOptionalShare, kBufferBytesMin, kBufferBytes);
  options.on_memory = [held = std::make_shared<ScanTailMemory>(memory())](std::size_t bytes) {
    return held->charge.set(bytes);
  };
  return client.tail_for(user, std::move(options), user_for(name_));
}

net::Grant ClusterRecords::memory_of(const std::string& owner) const {
  // Windows are held for long, and must not take the share of the owner's searches.
  return *node_.budgets.memory.try_acquire(
      {.name = user_for(owner) + " (alerts)", .direction = net::Account::Direction::kSearch}, 0);
}

Result<std::vector<Buckets>> ClusterRecords::Owner::read(SharedRead shared, const Check& wanted) {
  TRY(pace(wanted));
  const std::set<GroupId> groups = records_.groups_of(shared.streams);
  TRY(records_.close(groups, shared.until, [&] { return check(wanted); }));
  bool on_nodes = true;
  Result<std::vector<Buckets>> buckets = summarize(shared, on_nodes, wanted);
  if (!buckets && on_nodes && may_succeed_with_records(buckets.error().code())) {
    on_nodes = false;
    buckets = summarize(shared, on_nodes, wanted);
  }
  if (buckets && !std::ranges::includes(groups, records_.groups_of(shared.streams))) {
    // The new group may still give records an append time within the scan.
    return fail(Errc::kUnavailable, "a shard has moved or was added while it was read; retry");
  }
  return buckets;
}

Result<std::vector<Buckets>> ClusterRecords::Owner::summarize(const SharedRead& shared,
                                                              bool& on_nodes, const Check& wanted) {
  net::Grant grant = memory();
  net::MemoryMeter meter(grant, {});
  RuleScanner scanner(shared.rules, meter);
  TRY(meter.add(scanner.index_bytes()));
  query::MatchGuard guard([&] { return pace(wanted); });
  std::vector<RuleScanner::Request> requests;
  if (on_nodes)
    requests = scanner.requests(shared.from, shared.until, free_memory() / kOptionalShare);
  on_nodes = !requests.empty();
  for (const RuleScanner::Request& request : requests)
    TRY(read_records(shared, &request, scanner, guard, wanted));
  if (!on_nodes && scanner.levels() != 0)
    TRY(read_records(shared, nullptr, scanner, guard, wanted));
  Result<std::vector<Buckets>> buckets = scanner.finish();
  TRY(guard.status());
  return buckets;
}

Result<void> ClusterRecords::Owner::read_records(const SharedRead& shared,
                                                 const RuleScanner::Request* request,
                                                 RuleScanner& scanner, query::MatchGuard& guard,
                                                 const Check& wanted) {
  const auto trimmed =
      std::make_shared<TrimmedRecords>(node_.router.table(), node_.router.now().wall);
  TailOptions options{.streams = shared.streams,
                      .start = {.kind = TailStart::Kind::kTime, .time = shared.from},
                      .until = shared.until,
                      .level_mask = scanner.levels(),
                      .skip_deleted = true,
                      .while_opening = [&] { return check(wanted); },
                      .on_trimmed = std::bind_front(&TrimmedRecords::note, trimmed)};
  if (request == nullptr) {
    options.query = scanner.filter(free_memory() / kOptionalShare);
  } else {
    options.streams = request->source->streams;
    options.query = request->source->filter.text();
    options.count = CountBy{.field = {}, .stages = request->stages};
    options.results_only = true;
  }
  // The tail must not outlive the client.
  TRY_ASSIGN(client, records_.clients_.now());
  TRY_ASSIGN(tail, open_tail(*client, user_for(name_), std::move(options)));
  trimmed->report(shared.from, scanner);
  while (true) {
    TRY_ASSIGN(item, tail->next(kCheckScanEvery));
    const Result<void> added = add_item(item, shared, request, scanner);
    // This comes first, because it may be the cause of the other error.
    TRY(std::holds_alternative<ReadRecord>(item) ? guard.status() : guard.poll());
    TRY(added);
    if (std::holds_alternative<Tail::End>(item)) return {};
  }
}

Result<void> ClusterRecords::Owner::read_backward(
    const BackwardRead& wanted, FunctionRef<Result<bool>(const ReadRecord&)> visit) {
  query::MatchGuard guard([this] { return pace(check_); });
  TRY(guard.poll());
  TRY_ASSIGN(client, records_.clients_.now());
  TailOptions options{.streams = wanted.streams,
                      .until = wanted.until,
                      .query = wanted.filter,
                      .skip_gaps = true,
                      .skip_deleted = true,
                      .while_opening = check_,
                      .filter_stages = wanted.filter_stages};
  // Only a search runs the stages on the nodes. This query matches every record.
  if (options.query.empty() && !options.filter_stages.empty()) options.query = "_line:*";
  net::Grant grant = memory();
  net::MemoryMeter meter(grant, {.limit = node_.budgets.memory.options().units / kOptionalShare});
  const auto open = [&](TailOptions window) {
    return open_tail(*client, user_for(name_), std::move(window));
  };
  ReverseTail tail(open, std::move(options), {.since = wanted.from}, wanted.from, meter);
  while (true) {
    TRY_ASSIGN(item, tail.next(kCheckScanEvery));
    if (std::holds_alternative<Tail::End>(item)) return {};
    const auto* const record = std::get_if<ReadRecord>(&item);
    if (record == nullptr || !query::may_continue(sizeof *record + record->value.size())) {
      TRY(guard.poll());
      continue;
    }
    const Result<bool> wants_more = visit(*record);
    // This comes first, because matches are arbitrary once the guard has failed.
    TRY(guard.status());
    TRY(wants_more);
    if (!*wants_more) return {};
  }
}

std::set<GroupId> ClusterRecords::groups_of(const std::vector<std::string>& streams) const {
  const auto table = node_.router.table();
  std::set<GroupId> groups;
  for (const std::string& name : streams) {
    const net::StreamRoute* const stream = table->find(name);
    if (stream == nullptr) continue;
    groups.insert(stream->planned_shards.begin(), stream->planned_shards.end());
    for (std::uint32_t shard = 0; shard < stream->shards.size(); ++shard) {
      groups.insert(node_.router.newest_section(*stream, ShardNumber(shard)).group);
    }
  }
  return groups;
}

Result<void> ClusterRecords::close(const std::set<GroupId>& groups, WallTime until,
                                   const Check& check) {
  std::map<GroupId, std::shared_future<net::CallResult>> closings;
  for (const GroupId group : groups) {
    TRY_ASSIGN(closing, begin_closing(group, until));
    closings.emplace(group, std::move(closing));
  }
  for (const auto& [group, closing] : closings) {
    while (closing.wait_for(kCheckScanEvery) != std::future_status::ready) TRY(check());
    const net::CallResult& result = closing.get();
    if (result.error) {
      return fail(result.error->code(), fmt::format("cannot read the shards in group {}: {}",
                                                    group.value(), result.error->message()));
    }
    // New records would belong to evaluations that are far in the future.
    const Duration ahead =
        wall_time(result.response.read_group().closed_time_us()) - node_.router.now().wall;
    if (ahead <= kMinute) continue;
    return fail(Errc::kSkew,
                fmt::format("the append times of group {} are {} this node's clock; check the "
                            "clocks of the nodes",
                            group.value(), clock_distance(ahead)));
  }
  return {};
}

Result<std::shared_future<net::CallResult>> ClusterRecords::begin_closing(GroupId group,
                                                                          WallTime until) {
  // A failure is reused for a moment, so that many scans do not each wait for the same group.
  constexpr Duration kReuseFailureFor = 12 * kSecond;
  const MonotonicTime now = node_.router.now().monotonic;
  TRY_ASSIGN(client, clients_.now());
  const MutexLock lock(mutex_);
  Closing& closing = closings_[group];
  if (closing.result.valid()) {
    const bool is_done =
        closing.result.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
    const std::optional<Error> error = is_done ? closing.result.get().error : std::nullopt;
    if (error ? error->code() == Errc::kTimeout && now - closing.started < kReuseFailureFor
              : closing.until >= until) {
      return closing.result;
    }
  }
  wire::Request request;
  request.set_acts_for(Caller::kNode);
  request.mutable_read_group()->set_group(group.value());
  // A range that begins after its end has no batches.
  wire::GroupBatchRange& range = *request.mutable_read_group()->mutable_batches();
  range.set_after_us(std::numeric_limits<std::int64_t>::max());
  range.set_until_us(to_micros(until));
  closing = {.until = until,
             .started = now,
             .result = client->send_request_async(std::move(request), std::nullopt,
                                                  net::Retry::kIdempotent, {})};
  return closing.result;
}

}  // namespace lignum::server::alerts
