// The services about the load of shards, and their moves.

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/waiters.h"
#include "server/group/data/data_group.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/load_measurement.h"
#include "server/service/request_handlers.h"
#include "server/state/meta/move_table.h"

namespace lignum::server {

namespace {

// Size limit for the shards in a reply, whose header holds 256 KiB.
constexpr std::size_t kListBytesMax = std::size_t{200} << 10;
constexpr Duration kOfferLimit = 3 * kSecond;
// A client that waits for a move gets its reply this long before its deadline.
constexpr Duration kBeforeDeadline = 200 * kMillisecond;

Error no_stream(const std::string& name) {
  return {Errc::kNotFound, fmt::format("stream '{}' does not exist", name)};
}

void describe_shard(const net::StreamRoute& stream, ShardNumber shard,
                    const std::map<GroupId, NodeId>& leaders, wire::ShardLoad& out) {
  out.set_stream(stream.id.value());
  out.set_shard(shard.value());
  std::vector<net::Section> sections = stream.sections(shard);
  out.set_group(sections.back().group.value());
  const auto leader = leaders.find(sections.back().group);
  if (leader != leaders.end()) out.set_leader(leader->second.value());
  sections.pop_back();
  for (const net::Section& older : sections) out.add_older_groups(older.group.value());
  if (const net::PlannedMove* const plan = stream.plan(shard))
    out.set_planned_group(plan->to.value());
}

ServiceReply list_shards(const net::RoutingTable& table, const ClusterLoad& load,
                         const std::string& name, const StreamFilter& visible) {
  const net::StreamRoute* const named = table.find(name);
  if (!name.empty() && named == nullptr) return failure(no_stream(name));
  std::map<ShardKey, wire::AppendRate> rates = load.shards();
  for (std::uint32_t number = 0; named != nullptr && number < named->shards.size(); ++number) {
    rates.try_emplace({.stream = named->id, .shard = ShardNumber(number)});
  }
  std::vector<std::pair<ShardKey, wire::AppendRate>> rows(rates.begin(), rates.end());
  std::ranges::sort(rows, {}, [](const auto& row) {
    return std::pair(-static_cast<double>(row.second.bytes()), row.first);
  });
  ServiceReply response;
  wire::ShardsReply& reply = *response.response.mutable_shards();
  const std::map<GroupId, NodeId> leaders = load.leaders();
  std::size_t bytes = 0;
  for (const auto& [key, rate] : rows) {
    const net::StreamRoute* const stream = table.find(key);
    if (stream == nullptr || stream->is_deleted() || (named != nullptr && stream != named) ||
        !visible(stream->name))
      continue;
    reply.set_more(bytes >= kListBytesMax);
    if (reply.more()) break;
    wire::ShardLoad& out = *reply.add_shards();
    describe_shard(*stream, key.shard, leaders, out);
    *out.mutable_rate() = rate;
    if (named == nullptr) out.set_name(stream->name);
    bytes += out.ByteSizeLong();
  }
  for (const wire::NodeLoad& node : load.nodes) {
    if (std::ranges::any_of(node.replicas(), &wire::ReplicaLoad::has_others)) reply.set_more(true);
  }
  for (const std::string& missing : load.missing) reply.add_missing(missing);
  return response;
}

// Calls `use` on the metadata group's reactor, once the local metadata is up to date.
void with_metadata(const Router& router, MonotonicTime deadline, Respond respond,
                   MoveOnlyFunction<void(MetaGroup&, Respond)> use) {
  router.on_meta(
      [deadline, respond = std::move(respond), use = std::move(use)](MetaGroup& meta) mutable {
        meta.when_current(deadline, [&meta, respond = std::move(respond),
                                     use = std::move(use)](const Result<void>& current) mutable {
          if (!current) return respond(failure(current.error()));
          use(meta, std::move(respond));
        });
      });
}

void serve_load(const ServiceContext& context, const Call& call, Respond respond) {
  const std::string& name = call.request.shards().load().stream();
  auto measure = [&context, name, caller = call.caller, account = call.account](Respond back) {
    measure_cluster(context, name, account,
                    [&context, name, caller,
                     back = std::make_shared<Respond>(std::move(back))](const ClusterLoad& load) {
                      (*back)(list_shards(*context.router.table(), load, name,
                                          visible_streams(context.router, context.access, caller)));
                    });
  };
  // Only up-to-date metadata may report that a stream does not exist.
  if (name.empty() || context.router.table()->find(name) != nullptr)
    return measure(std::move(respond));
  with_metadata(context.router, call.deadline, std::move(respond),
                [measure = std::move(measure)](MetaGroup& /*meta*/, Respond back) {
                  measure(std::move(back));
                });
}

// A manual move, run on the metadata leader. It first checks both groups, so that the user
// immediately learns of any obstacle. Then it plans the move and waits for the new section.
class Move : public std::enable_shared_from_this<Move> {
 public:
  Move(const Router& router, const Call& call, Respond respond)
      : router_(router),
        request_(call.request.shards().move()),
        to_(request_.group()),
        deadline_(call.deadline),
        audit_(call.audit),
        respond_(std::move(respond)) {}

  void begin(MetaGroup& meta) {
    if (!meta.replica().admitting()) return respond_(failure(meta.not_admitting()));
    table_ = router_.table();
    stream_ = table_->find(request_.stream());
    if (const auto checked = check(); !checked) return respond_(failure(checked.error()));
    from_ = stream_->newest(shard());
    const net::PlannedMove* const planned = stream_->plan(shard());
    if (from_.group == to_ && planned == nullptr) return reply(from_, false);
    if (from_.group == to_) return plan(meta);
    if (planned != nullptr && planned->to == to_) return wait(meta);
    wire::Request request;
    request.mutable_offsets()->set_stream(stream_->id.value());
    request.mutable_offsets()->set_shard(
        net::stored_key({.stream = stream_->id, .shard = shard()}, from_.number).shard.value());
    send_request(from_.group, std::move(request),
                 [this](const wire::Response& end) { offer(end.offsets()); });
  }

 private:
  [[nodiscard]] ShardNumber shard() const { return ShardNumber(request_.shard()); }

  [[nodiscard]] Result<void> check() const {
    if (stream_ == nullptr) return std::unexpected(no_stream(request_.stream()));
    if (request_.shard() >= stream_->shards.size()) {
      return fail(Errc::kNotFound, fmt::format("stream '{}' has the shards 0 to {}", stream_->name,
                                               stream_->shards.size() - 1));
    }
    if (stream_->newest(shard()).group == to_) return {};
    return check_move(*stream_, shard(), to_, table_->groups());
  }

  void send_request(GroupId group, wire::Request request,
                    CopyableFunction<void(const wire::Response&)> then) {
    net::Call call;
    call.request = std::move(request);
    call.request.set_group(group.value());
    call.done = [self = shared_from_this(), group,
                 then = std::move(then)](const net::CallResult& result) {
      if (!result.error) return then(result.response);
      ServiceReply refused = failure(result.error->may_retry() || result.error->outcome_unknown()
                                         ? Errc::kUnavailable
                                         : result.error->code(),
                                     fmt::format("group {} is not ready for the move: {}",
                                                 group.value(), result.error->message()));
      // A final attempt with no time left would blame the wrong group.
      refused.response.mutable_failure()->set_retry_ms(
          static_cast<std::uint32_t>(to_millis(2 * kBeforeDeadline)));
      self->respond_(std::move(refused));
    };
    const Duration left = deadline_ - kBeforeDeadline - router_.now().monotonic;
    router_.send_request(std::move(call), std::clamp(left, Duration(1), kOfferLimit));
  }

  void offer(const wire::OffsetsReply& end) {
    wire::Request request;
    request.mutable_section()->set_offer_us(end.closed_time_us());
    send_request(to_, std::move(request), [this](const wire::Response& /*accepted*/) {
      router_.on_meta(audit_, [self = shared_from_this()](MetaGroup& meta) { self->plan(meta); });
    });
  }

  void plan(MetaGroup& meta) {
    meta.change_moves(
        encode_plan_move(*stream_, shard(), to_, "by hand"), deadline_,
        [self = shared_from_this(), &meta](const std::expected<Done, Refusal>& planned) {
          if (!planned) return self->respond_(failure(planned.error()));
          if (self->from_.group == self->to_) return self->reply(self->from_, false, true);
          self->wait(meta);
        });
  }

  void wait(MetaGroup& meta) {
    const auto table = router_.table();
    const net::StreamRoute* const stream = table->find(stream_->id);
    if (stream == nullptr) return respond_(failure(no_stream(request_.stream())));
    const net::Section newest = stream->newest(shard());
    if (newest.number > from_.number && newest.group == to_) return reply(newest, true);
    const net::PlannedMove* const planned = stream->plan(shard());
    if (newest.number > from_.number || planned == nullptr || planned->to != to_) {
      return respond_(failure(
          Errc::kInvalidArgument,
          fmt::format("the move was withdrawn, or another one came first: {}/{} is in group {}",
                      stream->name, request_.shard(), newest.group.value())));
    }
    const MonotonicTime until = deadline_ - kBeforeDeadline;
    meta.when_changed({.above = table->epoch(),
                       .deadline = until,
                       .closed = nullptr,
                       .callback = [self = shared_from_this(),
                                    epoch = table->epoch()](const Result<void>& /*waited*/) {
                         if (self->router_.table()->epoch() == epoch) return self->give_up();
                         // Post it, to avoid reentering the list of waiters.
                         self->router_.on_meta([self](MetaGroup& leader) { self->wait(leader); });
                       }});
  }

  void give_up() {
    respond_(failure(
        Errc::kUnknownOutcome,
        fmt::format("the move is planned, but group {} or {} is too slow. It is withdrawn after a "
                    "minute, or by '--to {}'",
                    from_.group.value(), to_.value(), from_.group.value())));
  }

  void reply(const net::Section& section, bool moved, bool withdrawn = false) {
    ServiceReply response;
    wire::MoveShardReply& done = *response.response.mutable_shards()->mutable_move();
    done.set_moved(moved);
    done.set_withdrawn(withdrawn);
    done.set_first_offset(section.first.value());
    // The new group reports a section as soon as it takes appends.
    if (moved)
      done.set_paused_us(to_micros(std::max(Duration::zero(), section.listed - section.after)));
    respond_(std::move(response));
  }

  const Router& router_;
  const wire::MoveShardRequest request_;
  const GroupId to_;
  const MonotonicTime deadline_;
  const std::shared_ptr<AuditTicket> audit_;
  Respond respond_;
  // The routing table at the start of the move.
  Router::TablePtr table_;
  const net::StreamRoute* stream_ = nullptr;
  net::Section from_;
};

void serve_balance(const ServiceContext& context, const wire::BalancerRequest& params,
                   MonotonicTime deadline, MetaGroup& meta, Respond respond) {
  if (!meta.replica().admitting()) return respond(failure(meta.not_admitting()));
  auto describe = reply_with<Done>(std::move(respond), [&context, &meta](Done /*done*/) {
    ServiceReply response;
    *response.response.mutable_shards()->mutable_balance() =
        context.balancer->describe(context, meta);
    return response;
  });
  if (!params.has_on() || params.on() == meta.moves().balance_on()) return describe(Done{});
  meta.change_moves(encode_balance(params.on()), deadline, std::move(describe));
}

}  // namespace

void serve_shards(const ServiceContext& context, const Call& call, Respond respond) {
  const wire::ShardsRequest& request = call.request.shards();
  if (request.has_load()) return serve_load(context, call, std::move(respond));
  if (!request.has_move() && !request.has_balance()) {
    return respond(failure(Errc::kUnsupported, "this server does not support the request"));
  }
  with_metadata(
      context.router, call.deadline, std::move(respond),
      [&context, call](MetaGroup& meta, Respond back) {
        meta.with_audit(call.audit, [&] {
          if (call.request.shards().has_move()) {
            return std::make_shared<Move>(context.router, call, std::move(back))->begin(meta);
          }
          serve_balance(context, call.request.shards().balance(), call.deadline, meta,
                        std::move(back));
        });
      });
}

void serve_section(const ServiceContext& context, Call call, Respond respond) {
  const Router& router = context.router;
  const wire::SectionRequest& request = call.request.section();
  if (request.has_load()) {
    const auto table = router.table();
    std::optional<StreamId> stream;
    if (!request.load().stream().empty()) {
      const net::StreamRoute* const known = table->find(request.load().stream());
      stream = known == nullptr ? StreamId() : known->id;
    }
    const auto back = std::make_shared<Respond>(std::move(respond));
    return measure_node(context, call.account, stream, [back](wire::NodeLoad load) {
      ServiceReply response;
      *response.response.mutable_section()->mutable_load() = std::move(load);
      (*back)(std::move(response));
    });
  }
  auto reply = acknowledge(std::move(respond), &wire::Response::mutable_section);
  const GroupId group(call.request.group());
  const MonotonicTime deadline = call.deadline;
  if (group == kMetaGroup) {
    if (!is_section_report(call.payload.bytes())) {
      return reply(refuse(Errc::kInvalidArgument, "the payload is not the report of a section"));
    }
    return router.on_meta([command = std::move(call.payload), deadline,
                           reply = std::move(reply)](MetaGroup& meta) mutable {
      meta.change_moves(command, deadline, std::move(reply));
    });
  }
  router.on_group(
      group, std::move(reply),
      [request, command = std::move(call.payload), deadline](DataGroup& data, auto back) {
        if (request.has_offer_us())
          return data.mover().offer(wall_time(request.offer_us()), deadline, std::move(back));
        data.mover().take(command, deadline, std::move(back));
      });
}

}  // namespace lignum::server
