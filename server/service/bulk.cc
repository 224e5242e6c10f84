// The services for readers of many shards: bulk offsets, bulk reads, scans and watches
// (docs/design/0029-many-streams.md; declared in request_handlers.h).
//
// A bulk request serves only the common case: the newest section of a shard that the caller may
// read. It declines every other shard, and the client sends a request for that shard alone, which
// handles sections and errors.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <unordered_set>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/message_framing.h"
#include "net/wire/search_request_detection.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/base/env.h"
#include "server/group/data/data_group.h"
#include "server/group/data/read/shard_change_notifier.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/read_replies.h"
#include "server/service/request_handlers.h"
#include "server/service/search.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/checksums.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

namespace {

// The reads of a request run in waves. A wave of plain reads is twice as large as the one before,
// up to this.
constexpr std::size_t kWaveMax = 32;
// A wave of searches has up to this many jobs.
constexpr std::size_t kJobsMax = 8;
// No wave starts after this time, so that slow searches do not run into the deadline.
constexpr Duration kBulkRead = 100 * kMillisecond;
// Limits for a reply, which only its first read or job may exceed. The header of a message has 256
// KiB. A batch takes up to 40 bytes of it, and a shard up to 80, or 160 in a scan.
constexpr std::size_t kBulkBatchesMax = 4096;
constexpr std::size_t kScanBatchesMax = 2048;
constexpr std::size_t kBulkPayloadBytesMax = std::size_t{8} << 20;

// A checksum of the caller's rules. It is the same on all nodes that know the same rules.
std::uint32_t access_version(const ServiceContext& context, const Caller& caller) {
  const auto users = context.metadata.users();
  const bool is_admin =
      check_access(*users, context.access, caller, Permission::kAdmin, {}).has_value();
  // A deletion ends the access to a stream, but leaves no trace in its groups.
  const std::uint64_t deleted = context.router.table()->deleted_id_sum();
  if (is_admin && deleted == 0) return 0;
  std::string text = deleted == 0 ? "rules" : std::to_string(deleted);
  if (const User* const user = acting_user(*users, caller)) {
    for (const Rule& rule : user->rules) {
      text += fmt::format("\n{} {}", permission_name(rule.permission), rule.names);
    }
  }
  return crc32c(std::as_bytes(std::span(text)));
}

// One bulk request. Runs on its group's reactor after begin().
class Bulk : public std::enable_shared_from_this<Bulk> {
 public:
  Bulk(const ServiceContext& context, Call call, Respond respond)
      : context_(context),
        call_(std::move(call)),
        request_(call_.request.bulk()),
        respond_(std::move(respond)),
        // In this order: if the rules change in between, finish() sees it.
        access_(access_version(context, call_.caller)),
        allowed_(
            visible_streams(context.router, context.access, call_.caller,
                            request_.has_read() ? Permission::kRead : Permission::kAnyPermission)),
        reply_(*result_.response.mutable_bulk()) {}

  void begin() {
    for (int i = 0; i < request_.shards_size(); ++i) reply_.add_results();
    context_.router.with_group_for(
        call_.account.name, GroupId(request_.group()),
        [self = shared_from_this()](const std::expected<DataGroup*, Refusal>& found) {
          if (!found) return self->respond_(failure(found.error()));
          DataGroup& group = **found;
          const wire::BulkRequest& request = self->request_;
          if (!request.has_scan() && !request.offsets().linearizable()) {
            return request.has_read() ? self->begin_reads(group) : self->find_offsets(group);
          }
          group.when_confirmed(
              self->call_.deadline,
              group.env().sliced(
                  self->call_.account.name, [self, &group, alive = group.alive()](
                                                const std::expected<Done, Refusal>& confirmed) {
                    if (!confirmed) return self->respond_(failure(confirmed.error()));
                    if (*alive && !group.replica().retired()) return self->find_offsets(group);
                    self->respond_(failure(Errc::kShuttingDown, "the replica has stopped; retry"));
                  }));
        });
  }

 private:
  // An unsealed section in the group of the request.
  struct OpenSection {
    ShardKey stored;
    const Shard* state = nullptr;
    // Reading it may need the leader's confirmation (ShardReader::kCompactedStalenessMax).
    bool compacted = false;
  };

  struct Unread {
    // Index into the shards of the request and the results of the reply.
    int index = 0;
    ShardKey stored;
  };

  // A plain read of one shard, or a job that searches one or more.
  struct Task {
    std::span<const Unread> shards;
    std::shared_ptr<PooledSearchJob> job = nullptr;
    std::expected<SearchOutcome, Refusal> outcome = {};
  };

  // Returns nothing if the shard must be declined. Names its group in `result` if that is another.
  std::optional<OpenSection> find(DataGroup& group, const wire::BulkShard& shard,
                                  wire::BulkResult& result) const {
    const ShardKey key = shard_key_of(shard);
    const net::StreamRoute* const stream = table_->find(key);
    if (stream == nullptr || !allowed_(stream->name)) return std::nullopt;
    if (stream->is_deleted() && !call_.request.include_deleted()) return std::nullopt;
    const net::Section newest = context_.router.newest_section(*stream, key.shard);
    if (newest.group.value() != request_.group()) {
      result.set_group(newest.group.value());
      return std::nullopt;
    }
    const ShardKey stored = net::stored_key(key, newest.number);
    const auto view = group.store().open(stored);
    if (!view || view->state().successor) return std::nullopt;
    const Shard* const state = &view->state();
    return OpenSection{
        .stored = stored, .state = state, .compacted = state->compaction || is_compacted(*stream)};
  }

  // Gives the shards of a scan the form of a bulk read. Most of them are idle, and are left out,
  // because their messages would cost more than the search of the others.
  void list_scanned_shards(DataGroup& group) {
    const wire::BulkScan& scan = request_.scan();
    wire::BulkShard shard;
    wire::BulkResult unused;
    for (int i = 0; i < scan.shards_size(); ++i) {
      shard.set_stream(scan.streams(i));
      shard.set_shard(scan.shards(i));
      const auto section = find(group, shard, unused);
      if (section && can_locate(*section) && is_idle(*section->state)) continue;
      *call_.request.mutable_bulk()->add_shards() = shard;
      reply_.add_results()->set_scan_index(static_cast<std::uint32_t>(i));
    }
  }

  void find_offsets(DataGroup& group) {
    list_scanned_shards(group);
    group.store().find_many(
        {.count = static_cast<std::size_t>(request_.shards_size()),
         .request = [this,
                     &group](std::size_t i) { return offsets_request(group, static_cast<int>(i)); },
         .found = [this](std::size_t i,
                         const OffsetsOutcome& found) { add_offsets(static_cast<int>(i), found); },
         .account = call_.account.name},
        [self = shared_from_this(), &group](const Result<void>& outcome) {
          if (!outcome) return self->respond_(failure(outcome.error()));
          self->request_.has_scan() ? self->begin_reads(group) : self->finish();
        });
  }

  // The start of a shard that has moved may lie in another group, and a shard whose timestamps were
  // far ahead must start earlier than a scan says.
  [[nodiscard]] bool can_locate(const OpenSection& section) const {
    const wire::BulkScan& scan = request_.scan();
    return net::section_of(section.stored) == 0 &&
           (!scan.has_event_lead_max_us() ||
            to_micros(section.state->event_time_lead) <= scan.event_lead_max_us());
  }

  // True if the shard has no record in the range of the scan, and nothing else to report.
  [[nodiscard]] bool is_idle(const Shard& state) const {
    const wire::BulkScan& scan = request_.scan();
    const bool is_older =
        scan.has_at_us() && state.start < state.next && state.last_append < wall_time(scan.at_us());
    return (state.next == Offset() || is_older) && state.announced.groups.empty();
  }

  // Returns nothing if the shard must be declined.
  std::optional<OffsetsRequest> offsets_request(DataGroup& group, int index) {
    const wire::OffsetsRequest& wanted = request_.offsets();
    const auto section = find(group, request_.shards(index), *reply_.mutable_results(index));
    if (!section || !can_locate(*section)) return std::nullopt;
    // The offsets of a compacted shard do not tell its number of records.
    if (section->state->compaction && wanted.with_bytes()) return std::nullopt;
    OffsetsRequest request{.shard = section->stored, .with_bytes = wanted.with_bytes()};
    if (wanted.has_at_us()) request.at = wall_time(wanted.at_us());
    if (request_.scan().has_at_us()) request.at = wall_time(request_.scan().at_us());
    return request;
  }

  void add_offsets(int index, const OffsetsOutcome& outcome) {
    wire::BulkResult& result = *reply_.mutable_results(index);
    encode_offsets(
        outcome, context_.router.now().wall,
        request_.has_scan() ? *result.mutable_scan_offsets() : *result.mutable_offsets());
    if (!request_.has_scan()) return;
    // From here on, a scan is a bulk read of these offsets.
    const Offset from = request_.scan().has_at_us() ? outcome.offset.value_or(outcome.bounds.next)
                                                    : outcome.bounds.start;
    wire::BulkShard& shard = *call_.request.mutable_bulk()->mutable_shards(index);
    shard.set_from_offset(from.value());
    shard.set_below_offset(outcome.bounds.next.value());
    result.set_stream_shards(outcome.bounds.stream_shards);
    if (from == outcome.bounds.next) result.set_unchanged(true);
  }

  void begin_reads(DataGroup& group) {
    reply_.set_closed_time_us(to_micros(group.changes().position()));
    group_alive_ = group.alive();
    stop_at_ = context_.router.now().monotonic + kBulkRead;
    // A job has one position in each shard, so a shard that is listed again is declined.
    std::unordered_set<ShardKey> searched;
    for (int i = 0; i < request_.shards_size(); ++i) {
      const wire::BulkShard& shard = request_.shards(i);
      wire::BulkResult& result = *reply_.mutable_results(i);
      if (request_.has_scan() && (!result.has_scan_offsets() || result.unchanged())) continue;
      const auto section = find(group, shard, result);
      if (!section) continue;
      const Shard& state = *section->state;
      result.set_stream_shards(static_cast<std::uint32_t>(state.announced.groups.size()));
      const Offset from(shard.from_offset());
      // A search must take the shards through each bundle together. Plain reads of offloaded
      // records would wait for the store one wave after the other, so they are declined.
      const Offset lowest = call_.search ? state.start : state.layout().log_start();
      if (from == state.next && shard.has_after_us() == (state.last_append != WallTime()) &&
          wall_time(shard.after_us()) == state.last_append) {
        result.set_unchanged(true);
      } else if (from >= lowest && from <= state.next && !section->compacted &&
                 (!call_.search || searched.insert(section->stored).second)) {
        result.set_postponed(true);
        has_offloaded_ |= state.layout().source_of(from) == ShardSource::kTier;
        unread_.push_back({.index = i, .stored = section->stored});
      }
    }
    run_waves(group);
  }

  // Reads may complete inside the call that starts them, so this is a loop and not a recursion.
  void run_waves(DataGroup& group) {
    const std::size_t budget = std::min<std::size_t>(request_.bytes_max(), kBulkPayloadBytesMax);
    while (next_ < unread_.size()) {
      const bool late = context_.router.now().monotonic >= stop_at_;
      if (next_ > 0 && (full_ || late || payload_bytes_ >= budget)) break;
      plan_wave();
      // One more than the tasks, so that none of them continues while this loop runs.
      open_tasks_ = wave_.size() + 1;
      for (Task& task : wave_) start(group, task, budget - payload_bytes_);
      if (--open_tasks_ > 0 || !collect_wave()) return;
    }
    if (net::is_count(request_.read())) return finish();
    group.store().footer_loader().for_each(
        unread_.size(),
        [this, &group](std::size_t index, storage::FooterSet& footers) {
          return add_next_time(group, index, footers);
        },
        [self = shared_from_this()](const Result<void>& outcome) {
          if (!outcome) return self->respond_(failure(outcome.error()));
          self->finish();
        },
        call_.account.name);
  }

  // The client asks all groups at once, so together they use every slot. More jobs would only
  // repeat the work on the search indexes.
  [[nodiscard]] std::size_t jobs_per_wave() const {
    // Jobs that drift apart would each download the same bundles.
    if (has_offloaded_) return 1;
    const std::size_t groups = std::max<std::size_t>(table_->groups().size(), 1);
    return std::clamp<std::size_t>(context_.budgets.searches.options().units / groups, 1, kJobsMax);
  }

  void plan_wave() {
    // A job has one state, so a client that needs the counts of each shard gets a job for each.
    const bool shares_jobs = call_.search && (request_.merge_counts() || !call_.search->counts());
    const std::size_t tasks = shares_jobs ? jobs_per_wave() : wave_size_;
    wave_size_ = std::min(2 * wave_size_, call_.search ? kJobsMax : kWaveMax);
    wave_.clear();
    for (std::size_t left = std::min(tasks, unread_.size() - next_); left > 0; --left) {
      const std::size_t shards = shares_jobs ? (unread_.size() - next_) / left : 1;
      wave_.push_back({.shards = std::span(unread_).subspan(next_, shards)});
      next_ += shards;
    }
  }

  [[nodiscard]] SearchRequest::Part part_of(const Unread& unread) const {
    const wire::BulkShard& shard = request_.shards(unread.index);
    SearchRequest::Part part{.shard = {.key = unread.stored,
                                       .from = Offset(shard.from_offset()),
                                       .below = Offset(UINT64_MAX)}};
    if (shard.has_after_us()) part.after = wall_time(shard.after_us());
    if (request_.has_scan() || net::is_count(request_.read())) {
      part.shard.ignored_from = Offset(shard.below_offset());
      if (part.shard.ignored_from > part.shard.from) part.shard.below = part.shard.ignored_from;
    }
    return part;
  }

  // The tasks of the wave share `reply_bytes`.
  void start(DataGroup& group, Task& task, std::size_t reply_bytes) {
    auto done = [self = shared_from_this(), &group,
                 &task](std::expected<SearchOutcome, Refusal> outcome) {
      task.outcome = std::move(outcome);
      if (--self->open_tasks_ == 0 && self->collect_wave()) self->run_waves(group);
    };
    const wire::ReadRequest& read = request_.read();
    if (!call_.search) {
      const auto [shard, after] = part_of(task.shards.front());
      return group.read({.shard = shard.key,
                         .from = shard.from,
                         .after = after,
                         .bytes_max = read.bytes_max(),
                         .level_mask = level_mask_of(read),
                         .memory = call_.memory,
                         .account = call_.account.name,
                         .abandoned = call_.closed},
                        [done](std::expected<ReadOutcome, Refusal> outcome) {
                          if (!outcome) return done(std::unexpected(std::move(outcome).error()));
                          done(SearchOutcome{*std::move(outcome)});
                        });
    }
    if (call_.search->counts()) reply_bytes = std::min(reply_bytes, kUncountedBytesMax);
    task.job = std::make_shared<PooledSearchJob>(call_.search, wave_.size());
    SearchRequest search{.job = task.job,
                         .options = {.shard_bytes_max = read.bytes_max(),
                                     .bytes_max = reply_bytes / wave_.size(),
                                     .batches_max = batches_max_ / wave_.size(),
                                     .level_mask = level_mask_of(read),
                                     .until = call_.search->until()},
                         .memory = call_.memory,
                         .account = call_.account.name};
    for (const Unread& unread : task.shards) search.parts.push_back(part_of(unread));
    group.search(std::move(search), std::move(done));
  }

  // Adds the results of a wave to the reply. Returns false if it has failed the request instead,
  // because the group has stopped and must not be used any more.
  bool collect_wave() {
    const bool stopped = std::ranges::any_of(wave_, [](const Task& task) {
      return !task.outcome && task.outcome.error().error.code() == Errc::kShuttingDown;
    });
    if (stopped || !*group_alive_) {
      respond_(failure(Errc::kShuttingDown, "the replica has stopped; retry"));
      return false;
    }
    // A state and the offsets of all its shards are accepted or discarded together. The client asks
    // again for a shard without a result, and would otherwise count its records twice.
    for (Task& task : wave_) {
      Payload counts = task.job ? task.job->counts() : Payload();
      if (!task.outcome) {
        for (const Unread& unread : task.shards)
          reply_.mutable_results(unread.index)->clear_outcome();
      } else if (reserve(*task.outcome, counts.size())) {
        accept(task, std::move(counts));
      }
    }
    return true;
  }

  // Returns false if the reply has no space for the results of a task.
  bool reserve(const SearchOutcome& outcome, std::size_t counts_bytes) {
    const bool is_first = payload_bytes_ == 0;
    payload_bytes_ += counts_bytes;
    for (const std::optional<ReadOutcome>& read : outcome) {
      if (!read) continue;
      batches_ += read->batches.size();
      for (const Entry& batch : read->batches) payload_bytes_ += batch.payload.size();
    }
    full_ = batches_ > batches_max_ || payload_bytes_ > kBulkPayloadBytesMax;
    return is_first || !full_;
  }

  void accept(Task& task, Payload counts) {
    if (request_.merge_counts() && !counts.empty()) states_.push_back(std::exchange(counts, {}));
    for (std::size_t i = 0; i < task.shards.size(); ++i) {
      const int index = task.shards[i].index;
      wire::BulkResult& result = *reply_.mutable_results(index);
      std::optional<ReadOutcome>& read = (*task.outcome)[i];
      if (read && read->next_time) {
        result.set_next_time_us(to_micros(*read->next_time));
        result.set_stream_shards(read->bounds.stream_shards);
      }
      if (!read) {
        result.clear_outcome();
      } else if (!task.job || read->next.value() != request_.shards(index).from_offset()) {
        encode_read(*std::move(read), counts, *result.mutable_read(), result_.payload);
      }
    }
  }

  // With the time of its next batch, the client can merge a shard without holding that batch.
  storage::Lookup<void> add_next_time(DataGroup& group, std::size_t index,
                                      storage::FooterSet& footers) {
    const Unread& unread = unread_[index];
    const wire::BulkShard& shard = request_.shards(unread.index);
    wire::BulkResult& result = *reply_.mutable_results(unread.index);
    const bool wanted = result.has_read() ? result.read().next_offset() < result.read().watermark()
                                          : result.postponed() && !shard.knows_next_time();
    if (!wanted || (call_.closed && *call_.closed)) return {};
    const Offset next(result.has_read() ? result.read().next_offset() : shard.from_offset());
    const auto view = group.store().open(unread.stored);
    if (!view || next >= view->state().next) return {};
    TRY_ASSIGN(time, view->append_time_at(next, footers));
    // Footers are charged to no account, so the request must not hold one while it awaits the next.
    footers = {};
    if (time) result.set_next_time_us(to_micros(*time));
    // That batch may be newer than the request, and follow an announcement of more shards.
    result.set_stream_shards(static_cast<std::uint32_t>(view->state().announced.groups.size()));
    return {};
  }

  // True if the client of a scan needs to know nothing about the shard (BulkReply.scanned).
  [[nodiscard]] bool is_settled(const wire::BulkShard& shard,
                                const wire::BulkResult& result) const {
    const wire::ReadReply& read = result.read();
    const bool is_done =
        result.unchanged() ||
        (result.has_read() && (read.next_offset() >= shard.below_offset() ||
                               wall_time(read.next_after_us()) >= call_.search->until()));
    // Records from `at_us` on may have been trimmed, which the client reports.
    const bool follows_trim = request_.scan().has_at_us() && shard.from_offset() > 0 &&
                              shard.from_offset() == result.scan_offsets().start_offset();
    return is_done && !follows_trim && read.batches().empty() && read.counts_bytes() == 0 &&
           result.stream_shards() == 0 && read.stream_shards() == 0;
  }

  void remove_settled() {
    auto& results = *reply_.mutable_results();
    int kept = 0;
    for (int i = 0; i < results.size(); ++i) {
      wire::BulkResult& result = results[i];
      if (is_settled(request_.shards(i), result)) continue;
      if (result.outcome_case() == wire::BulkResult::OUTCOME_NOT_SET) result.clear_scan_offsets();
      results.SwapElements(i, kept++);
    }
    results.DeleteSubrange(kept, results.size() - kept);
    reply_.set_scanned(true);
  }

  void finish() {
    if (access_version(context_, call_.caller) != access_) {
      return respond_(failure(Errc::kUnavailable, "the user's permissions have changed; retry"));
    }
    reply_.set_access_version(access_);
    if (request_.has_scan()) remove_settled();
    for (Payload& state : states_) {
      reply_.add_state_bytes(static_cast<std::uint32_t>(state.size()));
      result_.payload.push_back(std::move(state));
    }
    respond_(std::move(result_));
  }

  const ServiceContext& context_;
  Call call_;
  const wire::BulkRequest& request_;
  Respond respond_;
  const std::uint32_t access_;
  const StreamFilter allowed_;
  const Router::TablePtr table_ = context_.router.table();
  ServiceReply result_;
  wire::BulkReply& reply_;

  // The remaining members serve reads only.
  std::shared_ptr<const bool> group_alive_;
  std::vector<Unread> unread_;
  bool has_offloaded_ = false;
  // The first of unread_ after the current wave.
  std::size_t next_ = 0;
  std::vector<Task> wave_;
  std::size_t wave_size_ = 1;
  std::size_t open_tasks_ = 0;
  MonotonicTime stop_at_;
  std::vector<Payload> states_;
  const std::size_t batches_max_ = request_.has_scan() ? kScanBatchesMax : kBulkBatchesMax;
  // These two include the tasks that did not fit.
  std::size_t batches_ = 0;
  std::size_t payload_bytes_ = 0;
  bool full_ = false;
};

ServiceReply encode_watch(const WatchOutcome& outcome, std::uint32_t access) {
  ServiceReply response;
  wire::WatchReply& reply = *response.response.mutable_watch();
  reply.set_closed_time_us(to_micros(outcome.closed_time));
  reply.set_access_version(access);
  reply.set_reset(outcome.reset);
  for (const ShardKey key : outcome.changed) {
    wire::BulkShard& shard = *reply.add_changed();
    shard.set_stream(key.stream.value());
    shard.set_shard(key.shard.value());
  }
  return response;
}

}  // namespace

void serve_bulk(const ServiceContext& context, Call call, Respond respond) {
  const wire::BulkRequest& request = call.request.bulk();
  const wire::BulkScan& scan = request.scan();
  if (request.what_case() == wire::BulkRequest::WHAT_NOT_SET ||
      std::cmp_greater(request.shards_size() + scan.shards_size(), net::kBulkShardsMax)) {
    return respond(
        failure(Errc::kInvalidArgument,
                fmt::format("a bulk request needs 'offsets' or 'read', and at most {} shards",
                            net::kBulkShardsMax)));
  }
  if (request.has_scan() &&
      (!call.search || !request.shards().empty() || scan.streams_size() != scan.shards_size())) {
    return respond(failure(
        Errc::kInvalidArgument,
        "a scan needs a query or a count, a number for each of its streams, and no other shards"));
  }
  std::make_shared<Bulk>(context, std::move(call), std::move(respond))->begin();
}

void serve_watch(const ServiceContext& context, const Call& call, Respond respond) {
  const Router& router = context.router;
  const wire::WatchRequest& wanted = call.request.watch();
  std::vector<std::uint64_t> edges(wanted.stream_ranges().begin(), wanted.stream_ranges().end());
  if (edges.size() % 2 != 0 || edges.size() > 2 * net::kWatchRangesMax ||
      !std::ranges::is_sorted(edges)) {
    return respond(failure(
        Errc::kInvalidArgument,
        fmt::format("a watch needs at most {} ascending ranges of ids", net::kWatchRangesMax)));
  }
  const std::uint32_t access = access_version(context, call.caller);
  // A reader whose permissions have changed rereads all its shards, and is refused there.
  const bool same_access = access == wanted.access_version();
  const Duration wait = same_access ? wanted.wait_ms() * kMillisecond : Duration::zero();
  WatchRequest request{
      .since = wall_time(wanted.since_us()),
      .wanted =
          [&router, edges = std::move(edges),
           readable = visible_streams(router, context.access, call.caller, Permission::kRead)](
              StreamId id) {
            if ((std::ranges::upper_bound(edges, id.value()) - edges.begin()) % 2 == 0)
              return false;
            const auto table = router.table();
            const net::StreamRoute* const stream = table->find(id);
            // The readers of a deleted stream must learn that its shards are gone.
            return stream == nullptr || readable(stream->name);
          },
      .deadline = std::min(router.now().monotonic + wait, call.deadline),
      .account = call.account.name,
      .canceled = call.cancelled};
  if (wanted.has_close_us()) request.close = wall_time(wanted.close_us());
  auto reply = reply_with<WatchOutcome>(
      std::move(respond), [&context, caller = call.caller, access](WatchOutcome outcome) {
        const std::uint32_t current = access_version(context, caller);
        if (current != access) outcome = {.closed_time = outcome.closed_time, .reset = true};
        return encode_watch(outcome, current);
      });
  router.with_group_for(call.account.name, GroupId(wanted.group()),
                        [request = std::move(request), reply = std::move(reply)](
                            const std::expected<DataGroup*, Refusal>& found) mutable {
                          if (!found) return reply(std::unexpected(found.error()));
                          (*found)->changes().watch(std::move(request), std::move(reply));
                        });
}

}  // namespace lignum::server
