#include "server/service/search.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/range_pushdown.h"
#include "net/proto/client.pb.h"
#include "net/proto/counts.pb.h"
#include "net/wire/memory_meter.h"
#include "net/wire/query_marker.h"
#include "net/wire/resource_budget.h"
#include "net/wire/search_request_detection.h"
#include "net/wire/session_resources.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/search/interval_sink.h"
#include "server/search/scan.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/quota.h"
#include "storage/log/log_reader.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/exec/sink.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/pushdown.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/query.h"

namespace lignum::server {

namespace {

const wire::CountSpec& count_spec(const wire::ReadRequest& read) {
  return read.has_aggregate() ? read.aggregate() : read.count();
}

std::optional<CountBy> grouping_of(const wire::ReadRequest& read) {
  const wire::CountSpec& spec = count_spec(read);
  const bool knows_stages =
      spec.stages_version() == kPipelineStateVersion && !spec.stages().empty();
  if (read.has_aggregate() ? !knows_stages : !read.has_count()) return std::nullopt;
  return CountBy{.interval = Duration(spec.interval_us()),
                 .level = spec.level(),
                 .field = spec.field(),
                 .second_field = spec.second_field(),
                 .of = spec.of(),
                 .origin = wall_time(spec.origin_us()),
                 .stages = read.aggregate().stages(),
                 .stream = spec.stream(),
                 .encoded = spec.stages_version() == kPipelineStateVersion};
}

WallTime until_of(const wire::Request& request) {
  const auto limit = [](const auto& message) {
    return message.has_until_us() ? wall_time(message.until_us()) : WallTime::max();
  };
  return std::min(limit(request.bulk().scan()), limit(count_spec(net::read_in(request))));
}

void encode(const Numbers& numbers, wire::Counts::Numbers& out) {
  out.set_sum(numbers.sum);
  out.set_least(numbers.least);
  out.set_most(numbers.most);
  for (const auto& [number, times] : numbers.rounded) {
    out.add_rounded(number);
    out.add_times(times);
  }
}

Payload encode(Counts counts) {
  wire::Counts message;
  for (const auto& [key, records] : counts.records) {
    wire::Counts::Group& group = *message.add_groups();
    group.set_time_us(to_micros(key.time));
    if (key.level) group.set_level(static_cast<std::uint32_t>(*key.level));
    if (key.value) group.set_value(*key.value);
    if (key.second_value) group.set_second_value(*key.second_value);
    if (!key.stream.empty()) group.set_stream(key.stream);
    group.set_records(records);
    const auto numbers = counts.numbers.find(key);
    if (numbers != counts.numbers.end()) encode(numbers->second, *group.mutable_numbers());
  }
  for (const std::string& name : counts.other_fields) message.add_other_fields(name);
  message.set_state(std::move(counts.state));
  const std::string text = message.SerializeAsString();
  return Payload::copy_of(std::as_bytes(std::span(text)));
}

// The working memory of a search has an account of its own. Otherwise it would take the share of
// the request that collects the results, which could then fail although nothing else is running.
Result<net::Grant> working_memory(const Search& search) {
  return search.context().budgets.memory.try_acquire(
      {.name = search.account().name, .direction = net::Account::Direction::kSearch}, 0);
}

}  // namespace

std::shared_ptr<Search> Search::of(const ServiceContext& context, const Call& call) {
  return net::is_search(call.request) ? std::make_shared<Search>(context, call) : nullptr;
}

Search::Search(const ServiceContext& context, const Call& call)
    : context_(context),
      account_{.name = search_account(context, call)},
      cancelled_(call.cancelled),
      deadline_(call.deadline),
      arrival_(context.router.now().monotonic),
      read_(net::read_in(call.request)),
      by_(grouping_of(read_)),
      until_(until_of(call.request)),
      query_is_charged_(identify(context.router, context.access, call.caller).kind !=
                        net::Identity::Kind::kInternal) {}

Result<void> Search::check() const {
  if (cancelled_ && *cancelled_) return fail(Errc::kCancelled, "the search was cancelled");
  if (context_.router.now().monotonic < deadline_) return {};
  return fail(Errc::kTimeout, "the search did not finish before its deadline; simplify the query");
}

std::optional<query::Query> Search::query() {
  const MutexLock lock(mutex_);
  if (std::exchange(parsed_, true)) return query_;
  const std::string_view text = net::unmarked_query(read_.query());
  if (!query_is_charged_ && text.contains('~')) {
    auto memory = working_memory(*this);
    if (!memory || !memory->grow(query::Query::memory_bound(text))) return std::nullopt;
    query_memory_ = *std::move(memory);
  }
  if (auto parsed = query::Query::parse(text)) query_ = *std::move(parsed);
  return query_;
}

query::SinkFactory Search::sinks(net::MemoryMeter& memory) const {
  if (!by_) return nullptr;
  const CountBy& by = *by_;
  if (by.stages.empty()) return [&by] { return std::make_unique<query::CountSink>(by); };
  const auto compile = [&](std::string_view stages) -> query::SinkFactory {
    // Compiled stages are charged to the job, so each job parses them.
    if (logql::is_range_request(stages)) return logql::range_sinks(stages, memory);
    auto parsed = query::parse_pushed_stages(
        stages, [&memory](std::size_t bytes) { return memory.add(bytes); });
    if (!parsed) return nullptr;
    return [&by, pipeline = *std::move(parsed)] {
      // The stages never drop groups. Instead, the scan limits their state.
      return std::make_unique<query::PipelineExecutor>(
          pipeline, query::PipelineOptions{.resolution = by.interval,
                                           .bytes_max = std::numeric_limits<std::size_t>::max()});
    };
  };
  return is_interval_request(by.stages) ? interval_sinks(by.stages, compile) : compile(by.stages);
}

ScanOptions Search::scan_options(net::MemoryMeter& memory) const {
  ScanOptions options{.scope = {.until = until_},
                      .memory = [&memory](std::size_t bytes) { return memory.scratch(bytes); },
                      .check = [this] { return check(); },
                      .now = [this] { return context_.router.now().monotonic; }};
  if (read_.level_mask() != 0) options.scope.level_mask = read_.level_mask();
  if (count_spec(read_).has_since_us())
    options.scope.since = wall_time(count_spec(read_).since_us());
  if (!net::is_count(read_) && !read_.filter_stages().empty()) {
    options.row_filter = query::make_stage_filter(
        read_.filter_stages(), [&memory](std::size_t bytes) { return memory.add(bytes); });
    if (!options.row_filter)
      options.row_filter = logql::make_line_filter(read_.filter_stages(), memory);
  }
  // Jobs that were queued before their user ran out of CPU time do as little as they can.
  if (charge_search_cpu(context_, account_.name, Duration::zero()) > Duration::zero()) {
    options.slice = Duration::zero();
  }
  return options;
}

void Search::add_stats(const ScanStats& work, Duration cpu_time) {
  const MutexLock lock(mutex_);
  stats_.set_segments_read(stats_.segments_read() + work.segments_read);
  stats_.set_segments_skipped(stats_.segments_skipped() + work.segments_skipped);
  stats_.set_blocks_read(stats_.blocks_read() + work.blocks_read);
  stats_.set_blocks_skipped(stats_.blocks_skipped() + work.blocks_skipped);
  stats_.set_bytes_decompressed(stats_.bytes_decompressed() + work.bytes_decompressed);
  stats_.set_rows_examined(stats_.rows_examined() + work.rows_examined);
  stats_.set_rows_scanned(stats_.rows_scanned() + work.rows_scanned);
  stats_.set_rows_rebuilt(stats_.rows_rebuilt() + work.rows_rebuilt);
  if (!work.scan_reason.empty()) stats_.set_scan_reason(std::string(work.scan_reason));
  stats_.set_cpu_us(stats_.cpu_us() + to_micros(cpu_time));
}

wire::SearchStats Search::stats() {
  const MutexLock lock(mutex_);
  stats_.set_node(context_.info.node_id);
  stats_.set_elapsed_us(to_micros(context_.router.now().monotonic - arrival_));
  return stats_;
}

bool PooledSearchJob::admit(MoveOnlyFunction<void()> wake) {
  if (!slot_) {
    auto grant =
        search_->context().budgets.searches.acquire(search_->account(), 1, std::move(wake));
    // Every pool has capacity for at least one unit.
    CHECK(grant.has_value());
    slot_ = *std::move(grant);
  }
  return slot_->ready();
}

Result<std::vector<storage::SearchResult>> PooledSearchJob::run(
    storage::SearchPlan plan, std::span<const storage::SearchedShard> shards) {
  const auto slot = std::exchange(slot_, std::nullopt);
  const ServiceContext& context = search_->context();
  const Duration cpu_before = context.thread_cpu_time();
  ScanStats stats;
  auto results = scan(std::move(plan), shards, stats);
  const Duration cpu_time = context.thread_cpu_time() - cpu_before;
  charge_search_cpu(context, search_->account().name, cpu_time);
  search_->add_stats(stats, cpu_time);
  return results;
}

Result<std::vector<storage::SearchResult>> PooledSearchJob::scan(
    storage::SearchPlan plan, std::span<const storage::SearchedShard> shards, ScanStats& stats) {
  TRY(search_->check());
  std::optional<query::Query> query = search_->query();
  // Results without progress lead to plain reads. The client applies the query anyway.
  if (!query) return std::vector<storage::SearchResult>(shards.size());
  TRY_ASSIGN(grant, working_memory(*search_));
  net::MemoryMeter meter(grant, {});
  // Compiling a LogQL query matches its selector against names that the request supplies.
  auto guard = std::make_unique<query::MatchGuard>([this] { return search_->check(); });
  ScanOptions options = search_->scan_options(meter);
  // A smaller share might not hold the groups of one block.
  constexpr std::size_t kStateSharesMax = 3;
  options.state_bytes_max /= std::min(jobs_, kStateSharesMax);
  // The job, its reply and an HTTP request that merges it all hold copies of the state. In a small
  // pool they would leave that request no room for its own groups.
  constexpr std::size_t kStatesPerPool = 24;
  options.state_bytes_max = std::min(
      options.state_bytes_max, search_->context().budgets.memory.largest_grant() / kStatesPerPool);
  const auto table = search_->context().router.table();
  const query::SinkFactory make_sink = search_->sinks(meter);
  TRY(guard->status());
  // The scan has a guard of its own.
  guard.reset();
  std::unique_ptr<query::Sink> sink;
  // Stages and queries may read the name of a stream. If this node does not know it, the client
  // runs them.
  if (std::ranges::all_of(
          shards, [&](const auto& shard) { return table->find(shard.key.stream) != nullptr; })) {
    options.stream_name = [&table](StreamId id) { return std::string_view(table->find(id)->name); };
    if (make_sink) sink = make_sink();
    options.sink = sink.get();
  } else if (query->tests_stream()) {
    return std::vector<storage::SearchResult>(shards.size());
  } else {
    options.row_filter = nullptr;
  }
  Scan scanner(*std::move(query), std::move(options));
  auto results = scanner.run(std::move(plan));
  stats = scanner.stats();
  if (results && sink) counts_ = encode(sink->state());
  return results;
}

}  // namespace lignum::server
