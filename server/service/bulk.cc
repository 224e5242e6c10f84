// The services for readers of many shards: bulk offsets, bulk reads and watches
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
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/wire/message_framing.h"
#include "net/wire/search_request_detection.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/base/env.h"
#include "server/group/data/data_group.h"
#include "server/group/data/shard_change_notifier.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/read_helpers.h"
#include "server/service/request_handlers.h"
#include "server/service/search.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/checksums.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

namespace {

// The reads of a request run in waves. A wave of plain reads is twice as large as the one before,
// up to this.
constexpr std::size_t kWaveMax = 32;
// A wave of searches has up to this many jobs, each with up to this many shards.
constexpr std::size_t kJobsMax = 8;
constexpr std::size_t kJobShardsMax = 64;
// No wave starts after this time, so that slow searches do not run into the deadline.
constexpr Duration kBulkRead = 100 * kMillisecond;
// Limits for all results of a reply but the first, well below those of a message.
constexpr std::size_t kBulkHeaderBytesMax = std::size_t{192} << 10;
constexpr std::size_t kBulkPayloadBytesMax = std::size_t{8} << 20;

// A checksum of the caller's rules. It is the same on all nodes that know the same rules.
std::uint32_t access_version(const ServiceContext& context, const Caller& caller) {
  const auto users = context.router.users();
  if (check_access(*users, context.access, caller, Permission::kAdmin, {})) return 0;
  std::string text = "rules";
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
    const auto sent = context_.router.on_group(
        GroupId(request_.group()), [self = shared_from_this()](DataGroup& group) {
          if (self->request_.has_read()) return self->begin_reads(group);
          if (!self->request_.offsets().linearizable()) return self->find_offsets(group);
          group.when_confirmed(self->call_.deadline,
                               [self, &group](const std::expected<Done, Refusal>& confirmed) {
                                 if (confirmed) return self->find_offsets(group);
                                 self->respond_(failure(confirmed.error()));
                               });
        });
    if (!sent) respond_(failure(sent.error()));
  }

 private:
  // An unsealed section in the group of the request.
  struct OpenSection {
    ShardKey stored;
    const Shard* state = nullptr;
    // Reading it may need the leader's confirmation (ShardReader::kCompactedStalenessMax).
    bool compacted = false;
  };

  // Returns nothing if the shard must be declined. Names its group in `result` if that is another.
  std::optional<OpenSection> find(const DataGroup& group, const wire::BulkShard& shard,
                                  wire::BulkResult& result) const {
    const ShardKey key{.stream = StreamId(shard.stream()), .shard = ShardNumber(shard.shard())};
    const net::StreamRoute* const stream = table_->find(key);
    if (stream == nullptr || !allowed_(stream->name)) return std::nullopt;
    const net::Section newest = context_.router.newest_section(*stream, key.shard);
    if (newest.group.value() != request_.group()) {
      result.set_group(newest.group.value());
      return std::nullopt;
    }
    const ShardKey stored = net::stored_key(key, newest.number);
    const Shard* const state = group.state().find(stored);
    if (state == nullptr || state->successor) return std::nullopt;
    return OpenSection{
        .stored = stored, .state = state, .compacted = state->compaction || is_compacted(*stream)};
  }

  void find_offsets(DataGroup& group) {
    for (int i = 0; i < request_.shards_size(); ++i) reply_.add_results();
    group.footer_loader().for_each(
        static_cast<std::size_t>(request_.shards_size()),
        [this, &group](std::size_t index, storage::FooterSet& footers) {
          add_offsets(group, static_cast<int>(index), footers);
        },
        finisher(), call_.account.name);
  }

  void add_offsets(const DataGroup& group, int index, storage::FooterSet& footers) {
    const wire::OffsetsRequest& wanted = request_.offsets();
    wire::BulkResult& result = *reply_.mutable_results(index);
    const auto section = find(group, request_.shards(index), result);
    // The start of a shard that has moved may lie in another group.
    if (!section || net::section_of(section->stored) > 0) return;
    OffsetsRequest request{.shard = section->stored, .with_bytes = wanted.with_bytes()};
    if (wanted.has_at_us()) request.at = wall_time(wanted.at_us());
    // The offsets of a compacted shard do not tell its number of records.
    if (section->state->compaction &&
        (request.with_bytes || DataGroup::finds_compacted(*section->state, request))) {
      return;
    }
    const OffsetsOutcome outcome = group.offsets_now(*section->state, request, footers);
    if (footers.incomplete()) return;
    // As in add_next_time().
    footers = {};
    encode_offsets(outcome, context_.router.now().wall, *result.mutable_offsets());
  }

  // Returns the completion of a FooterLoader loop. It keeps this request alive for the steps.
  WorkDone finisher() {
    return [self = shared_from_this()](const Result<void>& outcome) {
      if (!outcome) return self->respond_(failure(outcome.error()));
      self->finish();
    };
  }

  void begin_reads(DataGroup& group) {
    reply_.set_closed_time_us(to_micros(group.changes().position()));
    group_alive_ = group.alive();
    stop_at_ = context_.router.now().monotonic + kBulkRead;
    for (int i = 0; i < request_.shards_size(); ++i) {
      const wire::BulkShard& shard = request_.shards(i);
      wire::BulkResult& result = *reply_.add_results();
      const auto section = find(group, shard, result);
      if (!section) continue;
      const Shard& state = *section->state;
      result.set_stream_shards(static_cast<std::uint32_t>(state.announced.groups.size()));
      const Offset from(shard.from_offset());
      if (from == state.next && shard.has_after_us() == (state.last_append != WallTime()) &&
          wall_time(shard.after_us()) == state.last_append) {
        result.set_unchanged(true);
      } else if (from >= state.start && from <= state.next && !section->compacted) {
        result.set_postponed(true);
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
      if (next_ > 0 && (full_ || postponed_ || late || payload_bytes_ >= budget)) break;
      const std::size_t shards_max = call_.search ? jobs_per_wave() * kJobShardsMax : wave_size_;
      wave_.assign(std::min(shards_max, unread_.size() - next_), {});
      // One more than the reads, so that none of them continues while this loop runs.
      open_reads_ = wave_.size() + 1;
      call_.search ? start_searches(group, budget - std::min(budget, payload_bytes_))
                   : start_reads(group);
      if (--open_reads_ > 0) return;
      if (!collect_wave()) return;
    }
    if (net::is_count(request_.read())) return finish();
    group.footer_loader().for_each(
        unread_.size(),
        [this, &group](std::size_t index, storage::FooterSet& footers) {
          add_next_time(group, index, footers);
        },
        finisher(), call_.account.name);
  }

  void start_reads(DataGroup& group) {
    wave_size_ = std::min(2 * wave_size_, kWaveMax);
    for (std::size_t slot = 0; slot < wave_.size(); ++slot) {
      PendingRead read = read_of(group, slot, nullptr);
      group.read(read.request, std::move(read.reply));
    }
  }

  // The client asks all groups at once, so together they use every slot. More jobs would only
  // repeat the work on the search indexes.
  [[nodiscard]] std::size_t jobs_per_wave() const {
    const std::size_t groups = std::max<std::size_t>(table_->groups().size(), 1);
    return std::clamp<std::size_t>(context_.budgets.searches.options().units / groups, 1, kJobsMax);
  }

  void start_searches(DataGroup& group, std::size_t reply_bytes) {
    const std::size_t jobs = std::min(jobs_per_wave(), wave_.size());
    for (std::size_t first = 0; first < jobs; ++first) {
      const auto job = std::make_shared<PooledSearchJob>(call_.search, reply_bytes / jobs);
      std::vector<PendingRead> reads;
      for (std::size_t slot = first; slot < wave_.size(); slot += jobs) {
        reads.push_back(read_of(group, slot, job));
      }
      group.search(std::move(reads));
    }
  }

  PendingRead read_of(DataGroup& group, std::size_t slot,
                      const std::shared_ptr<PooledSearchJob>& job) {
    const Unread& unread = unread_[next_ + slot];
    const wire::BulkShard& shard = request_.shards(unread.index);
    wire::ReadRequest& read = *call_.request.mutable_bulk()->mutable_read();
    read.set_stream(shard.stream());
    read.set_shard(unread.stored.shard.value());
    read.set_from_offset(shard.from_offset());
    read.clear_after_us();
    read.clear_stop_offset();
    if (shard.has_after_us()) read.set_after_us(shard.after_us());
    if (read.has_count()) read.mutable_count()->set_below_offset(shard.below_offset());
    if (read.has_aggregate()) read.mutable_aggregate()->set_below_offset(shard.below_offset());
    PendingRead pending = prepare_read(
        read, job, call_.memory, [self = shared_from_this(), &group, slot](ServiceReply response) {
          self->wave_[slot] = std::move(response);
          if (--self->open_reads_ == 0 && self->collect_wave()) self->run_waves(group);
        });
    pending.request.account = call_.account.name;
    pending.request.abandoned = call_.closed;
    return pending;
  }

  // Adds the results of a wave to the reply. Returns false if it has failed the request instead,
  // because the group has stopped and must not be used any more.
  bool collect_wave() {
    const bool stopped = std::ranges::any_of(wave_, [](const ServiceReply& response) {
      return static_cast<Errc>(response.response.failure().code()) == Errc::kShuttingDown;
    });
    if (stopped || !*group_alive_) {
      respond_(failure(Error(Errc::kShuttingDown, "the replica has stopped; retry")));
      return false;
    }
    for (ServiceReply& response : wave_) {
      const int index = unread_[next_++].index;
      wire::BulkResult& result = *reply_.mutable_results(index);
      if (response.response.has_failure()) {
        result.clear_outcome();
        continue;
      }
      if (call_.search &&
          response.response.read().next_offset() == request_.shards(index).from_offset()) {
        postponed_ = true;
        continue;
      }
      std::size_t bytes = 0;
      for (const Payload& buffer : response.payload) bytes += buffer.size();
      const std::size_t header_bytes = response.response.ByteSizeLong();
      full_ = full_ || (header_bytes_ > 0 && (header_bytes_ + header_bytes > kBulkHeaderBytesMax ||
                                              payload_bytes_ + bytes > kBulkPayloadBytesMax));
      if (full_) continue;
      header_bytes_ += header_bytes;
      payload_bytes_ += bytes;
      result.mutable_read()->Swap(response.response.mutable_read());
      for (Payload& buffer : response.payload) result_.payload.push_back(std::move(buffer));
    }
    return true;
  }

  // With the time of its next batch, the client can merge a shard without holding that batch.
  void add_next_time(DataGroup& group, std::size_t index, storage::FooterSet& footers) {
    const Unread& unread = unread_[index];
    const wire::BulkShard& shard = request_.shards(unread.index);
    wire::BulkResult& result = *reply_.mutable_results(unread.index);
    const bool wanted = result.has_read() ? result.read().next_offset() < result.read().watermark()
                                          : result.postponed() && !shard.knows_next_time();
    if (!wanted || (call_.closed && *call_.closed)) return;
    const Offset next(result.has_read() ? result.read().next_offset() : shard.from_offset());
    const Shard* const state = group.state().find(unread.stored);
    if (state == nullptr || next >= state->next) return;
    const auto time = group.replica().log().append_time_at(unread.stored, next, footers);
    // Footers are charged to no account, so the request must not hold one while it awaits the next.
    if (!footers.incomplete()) footers = {};
    if (time) result.set_next_time_us(to_micros(*time));
    // That batch may be newer than the request, and follow an announcement of more shards.
    result.set_stream_shards(static_cast<std::uint32_t>(state->announced.groups.size()));
  }

  void finish() {
    if (access_version(context_, call_.caller) != access_) {
      return respond_(
          failure(Error(Errc::kUnavailable, "the user's permissions have changed; retry")));
    }
    reply_.set_access_version(access_);
    respond_(std::move(result_));
  }

  struct Unread {
    // Index into the shards of the request and the results of the reply.
    int index = 0;
    ShardKey stored;
  };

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
  // The first of unread_ in the current wave.
  std::size_t next_ = 0;
  std::vector<ServiceReply> wave_;
  std::size_t wave_size_ = 1;
  std::size_t open_reads_ = 0;
  MonotonicTime stop_at_;
  std::size_t header_bytes_ = 0;
  std::size_t payload_bytes_ = 0;
  bool full_ = false;
  // True if a job has not searched all its shards.
  bool postponed_ = false;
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
  if (request.what_case() == wire::BulkRequest::WHAT_NOT_SET ||
      std::cmp_greater(request.shards_size(), net::kBulkShardsMax)) {
    return respond(
        failure(Error(Errc::kInvalidArgument,
                      fmt::format("a bulk request needs 'offsets' or 'read', and at most {} shards",
                                  net::kBulkShardsMax))));
  }
  std::make_shared<Bulk>(context, std::move(call), std::move(respond))->begin();
}

void serve_watch(const ServiceContext& context, const Call& call, Respond respond) {
  const Router& router = context.router;
  const wire::WatchRequest& wanted = call.request.watch();
  std::vector<std::uint64_t> edges(wanted.stream_ranges().begin(), wanted.stream_ranges().end());
  if (edges.size() % 2 != 0 || edges.size() > 2 * net::kWatchRangesMax ||
      !std::ranges::is_sorted(edges)) {
    return respond(failure(Error(
        Errc::kInvalidArgument,
        fmt::format("a watch needs at most {} ascending ranges of ids", net::kWatchRangesMax))));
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
  const auto back = std::make_shared<Reply<WatchOutcome>>(
      [&context, caller = call.caller, access,
       respond = std::move(respond)](std::expected<WatchOutcome, Refusal> outcome) mutable {
        if (!outcome) return respond(failure(outcome.error()));
        const std::uint32_t current = access_version(context, caller);
        if (current != access) outcome = {.closed_time = outcome->closed_time, .reset = true};
        respond(encode_watch(*outcome, current));
      });
  const auto sent = router.on_group(GroupId(wanted.group()),
                                    [request = std::move(request), back](DataGroup& group) mutable {
                                      group.changes().watch(std::move(request), std::move(*back));
                                    });
  if (!sent) (*back)(std::unexpected(sent.error()));
}

}  // namespace lignum::server
