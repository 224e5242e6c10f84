#include "server/service/shard_section_routing.h"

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

#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/group/tier_usage.h"
#include "server/replica/node_fitness.h"
#include "server/service/added_shards.h"
#include "server/service/call.h"
#include "server/service/request_handlers.h"
#include "server/service/search.h"  // IWYU pragma: keep
#include "storage/format/offset_set.h"

namespace lignum::server {

namespace {

// Timeouts for this node's replica, and then for the leader.
constexpr Duration kLocal = kSecond;
constexpr Duration kRelay = 5 * kSecond;
// The client must learn which group is unresponsive before it times out, or it would blame this
// node.
constexpr Duration kRelayMargin = 100 * kMillisecond;

void set_shard(wire::Request& request, ShardKey key) {
  const std::uint32_t number = key.shard.value();
  if (request.has_read()) return request.mutable_read()->set_shard(number);
  if (request.has_trim()) return request.mutable_trim()->set_shard(number);
  if (request.has_erase()) return request.mutable_erase()->set_shard(number);
  request.mutable_offsets()->set_shard(number);
}

ReadContext read_context_of(const Call& call) {
  return {.search = call.search,
          .memory = call.memory,
          .account = call.account.name,
          .cancelled = call.cancelled,
          .closed = call.closed};
}

void serve_here(const Router& router, GroupId group, const wire::Request& request,
                const ReadContext& context, MonotonicTime deadline, Respond respond) {
  if (request.has_read()) {
    return serve_read(router, group, request.read(), context, deadline, std::move(respond));
  }
  if (request.has_trim()) {
    return serve_trim(router, group, request.trim(), context.account, deadline, std::move(respond));
  }
  if (request.has_erase()) {
    return serve_erase(router, group, request.erase(), context, deadline, std::move(respond));
  }
  serve_offsets(router, group, request.offsets(), context, deadline, std::move(respond));
}

Errc code_of(const ServiceReply& outcome) {
  return static_cast<Errc>(outcome.response.failure().code());
}

// Converts a remote result into the reply that a local replica would have given.
// `local_reason` is why this node's replica was unavailable, or empty. A leader that waits for the
// backup location may not reply in time, and then only that reason names the cause.
ServiceReply reply_of(net::CallResult result, GroupId group, const std::string& local_reason) {
  if (result.error && (!result.response.has_failure() || result.error->may_retry())) {
    std::string reason = result.error->message();
    if (!reason.contains(local_reason))
      reason = fmt::format("{}; from the leader: {}", local_reason, reason);
    ServiceReply failed = failure(
        Errc::kUnavailable,
        fmt::format("in group {}, which has records of this shard: {}", group.value(), reason));
    // A final attempt with no time left would blame the wrong group.
    failed.response.mutable_failure()->set_retry_ms(
        static_cast<std::uint32_t>(to_millis(2 * kRelayMargin)));
    return failed;
  }
  ServiceReply outcome{.response = std::move(result.response), .payload = {}};
  std::size_t at = 0;
  for (const wire::BatchInfo& batch : outcome.response.read().batches()) {
    if (batch.bytes() > result.payload.size() - at) {
      return failure(Errc::kProtocol, "the reply of another node lacks batches");
    }
    outcome.payload.push_back(result.payload.slice(at, batch.bytes()));
    at += batch.bytes();
  }
  if (at < result.payload.size()) {
    outcome.payload.push_back(result.payload.slice(at, result.payload.size() - at));
  }
  return outcome;
}

// One request for a shard that has moved. Its steps run one after the other, on any thread.
class SectionWalk : public std::enable_shared_from_this<SectionWalk> {
 public:
  SectionWalk(const Router& router, std::vector<net::Section> sections, Call call, Respond respond)
      : router_(router),
        shard_(net::shard_named_by(call.request)),
        sections_(std::move(sections)),
        context_(read_context_of(call)),
        request_(std::move(call.request)),
        deadline_(call.deadline),
        respond_(std::move(respond)) {}

  void begin() {
    if (request_.has_read()) return read();
    if (request_.has_trim()) return trim();
    if (request_.has_erase()) return erase();
    query_end(request_, [this](ServiceReply end) {
      of_newest_ = end.response.offsets();
      reply_ = std::move(end);
      // A section is trimmed only after the older ones.
      const bool all_deleted = of_newest_.start_offset() > newest().first.value();
      add_offsets(all_deleted ? sections_.size() - 1 : 0);
    });
  }

 private:
  using Then = CopyableFunction<void(ServiceReply)>;
  using IsEnough = CopyableFunction<bool(const wire::Response&)>;

  [[nodiscard]] const net::Section& newest() const { return sections_.back(); }

  // Queries this node's replica, and the leader if that fails or lags.
  void send_request(const net::Section& section, wire::Request request, IsEnough is_enough,
                    Then then) {
    set_shard(request, net::stored_key(shard_, section.number));
    request.set_group(section.group.value());
    // The leader reads the batches of an erasure first, and would start over after a timeout.
    const MonotonicTime by =
        request.has_erase() ? deadline_ : std::min(deadline_, router_.now().monotonic + kLocal);
    serve_here(
        router_, section.group, request, context_, by,
        [self = shared_from_this(), request, is_enough = std::move(is_enough),
         then = std::move(then)](ServiceReply local) mutable {
          const bool good = local.response.has_failure() ? code_of(local) == Errc::kTrimmed ||
                                                               code_of(local) == Errc::kOverloaded
                                                         : is_enough(local.response);
          if (good) return then(std::move(local));
          const bool is_unavailable = code_of(local) == Errc::kUnavailable;
          self->relay(std::move(request), is_unavailable ? local.response.failure().message() : "",
                      std::move(then));
        });
  }

  void relay(wire::Request request, std::string local_reason, Then then) {
    const GroupId group(request.group());
    if (request.has_read()) request.mutable_read()->set_linearizable(true);
    if (request.has_offsets()) request.mutable_offsets()->set_linearizable(true);
    net::Call call;
    call.request = std::move(request);
    // The request acts for the node, but must not use up the node's share of the connection.
    call.request.set_account(context_.account);
    if (context_.search && call.request.has_read()) {
      call.request.set_account(context_.search->account().name);
      call.cancelled = context_.search->cancelled();
    }
    call.done = [self = shared_from_this(), group, local_reason = std::move(local_reason),
                 then = std::move(then)](net::CallResult result) {
      then(reply_of(std::move(result), group, local_reason));
    };
    const Duration left = deadline_ - kRelayMargin - router_.now().monotonic;
    const Duration limit = call.request.has_erase() ? left : std::min(left, kRelay);
    router_.send_request(std::move(call), std::max(limit, Duration(1)));
  }

  // Asks the newest section for its offsets. Replies at once if that fails.
  void query_end(const wire::Request& request, Then then) {
    send_request(
        newest(), request, [](const wire::Response&) { return true; },
        [this, then = std::move(then)](ServiceReply end) {
          if (end.response.has_failure()) return respond_(std::move(end));
          if (!end.response.offsets().sealed()) return then(std::move(end));
          respond_(failure(Errc::kUnavailable, "the shard has just moved; retry"));
        });
  }

  [[nodiscard]] wire::Request confirmed_end() const {
    wire::Request request;
    request.mutable_offsets()->set_stream(shard_.stream.value());
    request.mutable_offsets()->set_linearizable(true);
    return request;
  }

  // The offset lies in an older section.
  void read() {
    if (!request_.read().linearizable()) return read_below(newest().first.value());
    query_end(confirmed_end(),
              [this](const ServiceReply& end) { read_below(end.response.offsets().watermark()); });
  }

  void read_below(std::uint64_t watermark) {
    const std::uint64_t from = request_.read().from_offset();
    const auto after = std::ranges::upper_bound(sections_, Offset(from), {}, &net::Section::first);
    const net::Section section = after == sections_.begin() ? *after : *(after - 1);
    // These records exist, so there is nothing to wait for.
    request_.mutable_read()->set_wait_ms(0);
    send_request(
        section, request_,
        [from](const wire::Response& reply) { return reply.read().next_offset() > from; },
        [this, section, watermark](ServiceReply outcome) {
          if (outcome.response.has_read())
            outcome.response.mutable_read()->set_watermark(watermark);
          if (outcome.response.failure().has_next_offset()) {
            outcome.response.mutable_failure()->set_next_offset(watermark);
          }
          respond_(for_shard(router_, shard_, section, std::move(outcome)));
        });
  }

  // Merges the older sections from `index` on into the reply of the newest one. Queries only those
  // that can affect the result.
  void add_offsets(std::size_t index) {
    const wire::OffsetsRequest& wanted = request_.offsets();
    for (; index + 1 < sections_.size(); ++index) {
      const net::Section& next = sections_[index + 1];
      const bool may_contain = wanted.has_at_us() ? wall_time(wanted.at_us()) <= next.after
                                                  : wanted.has_from_offset() &&
                                                        wanted.from_offset() < next.first.value();
      if (!has_start_ || (may_contain && !has_offset_) || wanted.with_bytes()) break;
    }
    if (index + 1 >= sections_.size()) return respond_(std::move(reply_));
    // A replica that has not applied the seal may lack the requested record.
    send_request(
        sections_[index], request_,
        [](const wire::Response& reply) { return reply.offsets().sealed(); },
        [this, index](ServiceReply older) {
          if (older.response.has_failure()) return respond_(std::move(older));
          merge(sections_[index], older.response.offsets());
          begin_at_lost_records(older.response.offsets(), sections_[index + 1]);
          add_offsets(index + 1);
        });
  }

  void merge(const net::Section& section, const wire::OffsetsReply& older) {
    wire::OffsetsReply& all = *reply_.response.mutable_offsets();
    // This section is trimmed, so the results of earlier sections are stale.
    if (older.start_offset() > section.first.value()) {
      all = of_newest_;
      has_start_ = has_offset_ = false;
    }
    all.set_bytes(all.bytes() + older.bytes());
    if (older.has_tier()) add_tier_usage(older.tier(), *all.mutable_tier());
    if (older.start_offset() < older.watermark() && !std::exchange(has_start_, true)) {
      all.set_start_offset(older.start_offset());
      all.set_last_trimmed_us(older.last_trimmed_us());
    }
    if (!older.has_offset() || std::exchange(has_offset_, true)) return;
    all.set_offset(older.offset());
    all.clear_offset_time_us();
    if (older.has_offset_time_us()) all.set_offset_time_us(older.offset_time_us());
  }

  // A recovered section may end before `next` begins. The lost records can have any time up to
  // `next.after`, so a lookup of such a time returns the first of them, and the read reports a gap.
  void begin_at_lost_records(const wire::OffsetsReply& older, const net::Section& next) {
    const wire::OffsetsRequest& wanted = request_.offsets();
    const bool may_be_lost = wanted.has_at_us() && wall_time(wanted.at_us()) <= next.after &&
                             older.watermark() < next.first.value();
    if (!may_be_lost || !has_start_ || std::exchange(has_offset_, true)) return;
    reply_.response.mutable_offsets()->set_offset(older.watermark());
    reply_.response.mutable_offsets()->clear_offset_time_us();
  }

  void trim() {
    query_end(confirmed_end(), [this](const ServiceReply& end) {
      const std::uint64_t before = request_.trim().before_offset();
      const std::uint64_t watermark = end.response.offsets().watermark();
      if (before <= watermark) return trim_from(0);
      ServiceReply refused = failure(
          Errc::kOffsetOutOfRange,
          fmt::format("offset {} is above the end, {}: nothing was trimmed", before, watermark));
      refused.response.mutable_failure()->set_start_offset(sections_.front().first.value());
      refused.response.mutable_failure()->set_next_offset(watermark);
      respond_(std::move(refused));
    });
  }

  // The oldest first, so that there is never a hole.
  void trim_from(std::size_t index) {
    const std::uint64_t before = request_.trim().before_offset();
    const bool is_newest = index + 1 == sections_.size();
    const std::uint64_t end = is_newest ? UINT64_MAX : sections_[index + 1].first.value();
    wire::Request request = request_;
    request.mutable_trim()->set_before_offset(std::min(before, end));
    send_request(
        sections_[index], std::move(request), [](const wire::Response&) { return true; },
        [this, index, before, end](ServiceReply outcome) {
          if (outcome.response.has_failure()) {
            return respond_(failure(
                Errc::kUnknownOutcome,
                "the shard may be trimmed in part: " + outcome.response.failure().message()));
          }
          // If this one is empty, the start lies in a later one.
          // It is empty, too, if it ends below `before`: its last records were lost.
          const std::uint64_t start = outcome.response.trim().start_offset();
          if (end != UINT64_MAX && (start >= end || start < before)) return trim_from(index + 1);
          respond_(std::move(outcome));
        });
  }

  void erase() {
    const auto offsets = offsets_to_erase(request_.erase());
    if (!offsets) return respond_(failure(offsets.error()));
    erase_backwards(*offsets);
  }

  // Begins with the section of the last offset, which checks the append time. If it refuses,
  // nothing is erased. The oldest listed section also takes the trimmed offsets before it.
  void erase_backwards(const OffsetSet& offsets) {
    const auto after =
        std::ranges::lower_bound(sections_, offsets.end_offset(), {}, &net::Section::first);
    const auto section = after == sections_.begin() ? after : after - 1;
    const Offset first = section == sections_.begin() ? Offset() : section->first;
    wire::Request request = request_;
    request.mutable_erase()->clear_offsets();
    for (const std::uint64_t number :
         offsets.within({.from = first, .to = offsets.end_offset()}).encode()) {
      request.mutable_erase()->add_offsets(number);
    }
    request_.mutable_erase()->clear_last_append_us();
    send_request(
        *section, std::move(request), [](const wire::Response&) { return true; },
        [this, older = offsets.within({.from = Offset(), .to = first})](ServiceReply outcome) {
          if (!outcome.response.has_failure()) {
            erased_some_ = true;
            return older.empty() ? respond_(std::move(outcome)) : erase_backwards(older);
          }
          // A relayed request that got no reply may have been carried out.
          if (!erased_some_ && code_of(outcome) != Errc::kUnavailable) {
            return respond_(std::move(outcome));
          }
          respond_(failure(Errc::kUnknownOutcome, "the records may be erased in part: " +
                                                      outcome.response.failure().message()));
        });
  }

  const Router& router_;
  const ShardKey shard_;
  const std::vector<net::Section> sections_;
  const ReadContext context_;
  wire::Request request_;
  const MonotonicTime deadline_;
  Respond respond_;
  // For an offsets request: the reply so far, and which fields an older section has supplied.
  ServiceReply reply_;
  wire::OffsetsReply of_newest_;
  bool has_start_ = false;
  bool has_offset_ = false;
  // For an erase request: a section has erased its part.
  bool erased_some_ = false;
};

std::optional<NodeId> leader_or_holder(const Router& router, GroupId group) {
  return router.hosted_group(group) == nullptr ? router.other_replica_node(group)
                                               : router.known_leader(group);
}

// The sections of a shard if it has moved, else none.
std::vector<net::Section> sections_if_moved(const Router& router, ShardKey shard) {
  const auto table = router.table();
  const net::StreamRoute* const stream = table->find(shard);
  if (stream == nullptr || router.newest_section(*stream, shard.shard).number == 0) return {};
  return router.sections(*stream, shard.shard);
}

}  // namespace

ServiceReply for_shard(const Router& router, ShardKey shard, const net::Section& section,
                       ServiceReply outcome) {
  // The new group may not have opened it yet.
  const bool opens =
      section.number > 0 && section.listed == WallTime() && code_of(outcome) == Errc::kUnavailable;
  const bool redirects = code_of(outcome) == Errc::kNotLeader || opens;
  if (section.number == 0 && !redirects) return outcome;
  const auto table = router.table();
  const net::StreamRoute* const stream = table->find(shard);
  if (stream == nullptr) return outcome;
  // While nothing of this section is deleted, older ones may have records.
  const std::uint64_t retained = std::min(stream->oldest(shard.shard).first, section.first).value();
  wire::Response& response = outcome.response;
  if (response.has_read() && response.read().start_offset() == section.first.value()) {
    response.mutable_read()->set_start_offset(retained);
  }
  if (response.failure().has_start_offset() && code_of(outcome) != Errc::kTrimmed &&
      response.failure().start_offset() == section.first.value()) {
    response.mutable_failure()->set_start_offset(retained);
  }
  if (!redirects) return outcome;
  const net::Section newest = router.newest_section(*stream, shard.shard);
  wire::Failure& refusal = *response.mutable_failure();
  refusal.set_group(newest.group.value());
  // With kNotLeader, a client that ignores `group` would take the node for the old group's leader.
  if (newest.number > 0) refusal.set_code(static_cast<std::uint32_t>(Errc::kNotFound));
  if (newest.number == section.number && !opens) return outcome;
  refusal.set_message(fmt::format("the shard continues in group {}{}", newest.group.value(),
                                  opens ? ": " + refusal.message() : ""));
  refusal.clear_leader_node();
  if (const auto leader = leader_or_holder(router, newest.group)) {
    refusal.set_leader_node(leader->value());
  }
  return outcome;
}

std::optional<ServiceReply> redirect_read(const Router& router, const wire::Request& request) {
  if (!request.may_redirect() || router.fitness().rank() == kRankFit) return std::nullopt;
  const auto referral = [&router](GroupId group) {
    return router.fitter_leader(group).transform([](NodeId leader) {
      return failure(Refusal{
          .error = Error(Errc::kNotLeader, "this node's replica may lag; read from the leader"),
          .leader = leader});
    });
  };
  if (const auto group = net::operation_of(request).leader) return referral(*group);
  const ShardKey shard = net::shard_named_by(request);
  const auto table = router.table();
  const net::StreamRoute* const stream = table->find(shard);
  if (stream == nullptr) return std::nullopt;
  const net::Section newest = router.newest_section(*stream, shard.shard);
  return referral(newest.group)
      .transform(std::bind_front(for_shard, std::cref(router), shard, newest));
}

void serve_in_sections(const Router& router, Call call, Respond respond) {
  wire::Request& request = call.request;
  const MonotonicTime deadline = call.deadline;
  const ReadContext context = read_context_of(call);
  if (request.has_group()) {
    return serve_here(router, GroupId(request.group()), request, context, deadline,
                      std::move(respond));
  }
  const ShardKey shard = net::shard_named_by(request);
  const auto table = router.table();
  const auto stream = find_stream(router, *table, shard, request.include_deleted());
  if (!stream)
    return refuse_unknown_shard(router, shard, stream.error(), deadline, std::move(respond));
  const net::Section newest = router.newest_section(**stream, shard.shard);
  if (request.has_read() && request.read().from_offset() >= newest.first.value()) {
    set_shard(request, net::stored_key(shard, newest.number));
    return serve_here(router, newest.group, request, context, deadline,
                      [&router, shard, newest, confirmed = request.read().linearizable(),
                       respond = std::move(respond)](ServiceReply outcome) mutable {
                        // The end of a section that was sealed meanwhile is not the end of the
                        // shard.
                        const auto now = confirmed ? sections_if_moved(router, shard)
                                                   : std::vector<net::Section>();
                        if (!now.empty() && now.back().number > newest.number) {
                          outcome = failure(Errc::kNotLeader, "the shard has moved");
                        }
                        respond(for_shard(router, shard, newest, std::move(outcome)));
                      });
  }
  if (newest.number > 0) {
    return std::make_shared<SectionWalk>(router, router.sections(**stream, shard.shard),
                                         std::move(call), std::move(respond))
        ->begin();
  }
  serve_here(router, newest.group, request, context, deadline,
             [&router, shard, call, respond = std::move(respond)](ServiceReply outcome) mutable {
               const bool sealed = outcome.response.offsets().sealed();
               if (!sealed && !outcome.response.has_failure()) return respond(std::move(outcome));
               // It may have moved meanwhile.
               if (auto sections = sections_if_moved(router, shard); !sections.empty()) {
                 return std::make_shared<SectionWalk>(router, std::move(sections), std::move(call),
                                                      std::move(respond))
                     ->begin();
               }
               respond(sealed ? failure(Errc::kUnavailable, "the shard has just moved; retry")
                              : std::move(outcome));
             });
}

}  // namespace lignum::server
