// The routes below /v1/consumers (docs/reference/http-api.md).

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/admin/admin_json.h"
#include "net/client/client.h"
#include "net/client/consumer_cursor.h"
#include "net/client/tail/tail_cursor.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/http/api/admin_request.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/json_body.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "storage/text/units.h"

namespace lignum::server::http {

namespace {

// Proxies rewrite paths that have ".." or an encoded slash, so the parameter `name` can replace the
// path segment "-". Rejects other parameters, and the empty name, which would select all groups.
Result<std::string> consumer_group_name(Exchange& exchange) {
  const Request& request = exchange.request();
  const std::string& segment = request.path.at(2);
  TRY(segment == "-" ? request.check_parameters({"name"}) : request.check_parameters({}));
  std::string name = request.parameter("name").value_or(segment);
  if (name.empty()) return fail(Errc::kInvalidArgument, "the consumer group needs a name");
  return name;
}

// Lists consumer groups, and charges the request for them and for their JSON.
Result<ConsumerList> charged_consumer_groups(const HandlerContext& backend, std::string_view name) {
  constexpr std::size_t kEntryBytes = 1024;
  // Covers the pages that have arrived, and the one that is being decoded.
  constexpr std::size_t kPagesBytes = std::size_t{2} << 20;
  if (name.empty()) TRY(backend.memory.add(kPagesBytes));
  return backend.client.list_admitted_consumers(name, [&](const ConsumerGroup& group) {
    const std::size_t entries = 1 + group.members.size() + (name.empty() ? 0 : group.shards.size());
    return backend.memory.add(consumer_group_bytes(group) + entries * kEntryBytes);
  });
}

// Returns an empty consumer group if there is none of this name.
Result<ConsumerGroup> consumer_group_or_empty(const HandlerContext& backend,
                                              std::string_view name) {
  auto listed = backend.client.list_admitted_consumers(name, [&](const ConsumerGroup& group) {
    return backend.memory.add(consumer_group_bytes(group));
  });
  if (!listed && listed.error().code() == Errc::kNotFound) return ConsumerGroup();
  TRY_ASSIGN(list, std::move(listed));
  return std::move(list.groups.at(0));
}

struct SeekBody {
  ConsumerSeek seek;
  TailStart to;
  // The number of members that name a position.
  int positions = 0;
};

Result<void> take_seek_position(std::string_view name, const boost::json::value& value,
                                TailStart& to) {
  using Kind = TailStart::Kind;
  const std::string text = text_of(value);
  if (name == "since") {
    const WallTime now = std::chrono::floor<Duration>(std::chrono::system_clock::now());
    TRY_ASSIGN(time, parse_time(text, now));
    to = {.kind = Kind::kTime, .time = time};
    return {};
  }
  if (name == "from" && (text == "start" || text == "end")) {
    to = {.kind = text == "start" ? Kind::kEarliest : Kind::kLatest};
    return {};
  }
  const auto number = integer_of(&value);
  if (!number || *number < 0) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{}: '{}' must be {}", name, text,
                            name == "from" ? "start, end or an offset" : "a number of records"));
  }
  const auto count = static_cast<std::uint64_t>(*number);
  to = name == "from" ? TailStart{.kind = Kind::kOffset, .offset = Offset(count)}
                      : TailStart{.kind = Kind::kLast, .count = count};
  return {};
}

Result<void> take_seek_member(std::string_view name, const boost::json::value& value,
                              SeekBody& body) {
  if (name == "from" || name == "since" || name == "last") {
    ++body.positions;
    return take_seek_position(name, value, body.to);
  }
  if (name == "stream") {
    body.seek.stream = text_of(value);
  } else if (name == "shard") {
    TRY_ASSIGN(shard, admin_number(name, text_of(value)));
    body.seek.shard = ShardNumber(shard);
  } else if (name == "dry_run") {
    if (!value.is_bool()) return fail(Errc::kInvalidArgument, "dry_run must be true or false");
    body.seek.dry_run = value.get_bool();
  } else {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("unknown member '{}'; use stream, shard, from, since, last or dry_run", name));
  }
  return {};
}

}  // namespace

HandlerResult list_consumer_groups(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(list, charged_consumer_groups(backend, {}));
  boost::json::object out;
  boost::json::array& rows = out["consumers"].emplace_array();
  for (const ConsumerGroup& group : list.groups) rows.push_back(json_consumer_summary(group));
  boost::json::array& warnings = out["warnings"].emplace_array();
  if (list.missing) warnings.emplace_back(json_text(list.missing->message()));
  return admin_reply(out);
}

HandlerResult describe_consumer_group(const HandlerContext& backend, Exchange& exchange) {
  TRY_ASSIGN(name, consumer_group_name(exchange));
  TRY_ASSIGN(list, charged_consumer_groups(backend, name));
  return admin_reply(json_consumer_details(list.groups.at(0)));
}

HandlerResult commit_consumer_cursor(const HandlerContext& backend, Exchange& exchange) {
  // Enough for the 47,000 positions that a consumer group can hold with any memory limit.
  constexpr std::size_t kCommitBodyMax = std::size_t{2} << 20;
  // A position as parsed, as committed and in a request.
  constexpr std::size_t kPositionBytes = 512;
  TRY_ASSIGN(name, consumer_group_name(exchange));
  TRY_ASSIGN(parsed, admin_body(backend, exchange, kCommitBodyMax));
  const boost::json::value* const member = find_member(parsed.root(), {"cursor"});
  if (member == nullptr || !member->is_string() || !has_only(parsed.root(), {"cursor"})) {
    return fail(Errc::kInvalidArgument,
                R"(a commit needs the last line of a read with cursor=true: {"cursor":"v2:..."})");
  }
  const std::string_view cursor(member->get_string().data(), member->get_string().size());
  if (net::is_time_cursor(cursor)) {
    return fail(Errc::kInvalidArgument,
                "a time cursor has no offsets to commit; read with group=NAME and cursor=true, "
                "without server-sent events");
  }
  const auto positions = static_cast<std::size_t>(std::ranges::count(cursor, '='));
  TRY(backend.memory.add(cursor.size() + positions * kPositionBytes));
  ConsumerCursor group(backend.client, name);
  TRY(group.commit(cursor));
  if (positions > 0 && group.committed_shards() == 0) {
    return fail(Errc::kNotFound, "no shard of the cursor exists; its streams were deleted");
  }
  backend.log.note(exchange.caller(), {.action = "commit offsets", .name = name, .frequent = true});
  return admin_reply({{"shard_count", group.committed_shards()}});
}

HandlerResult delete_consumer_group(const HandlerContext& backend, Exchange& exchange) {
  TRY_ASSIGN(name, consumer_group_name(exchange));
  TRY(backend.client.forget_consumers(name));
  return admin_reply({});
}

HandlerResult seek_consumer_group(const HandlerContext& backend, Exchange& exchange) {
  TRY_ASSIGN(name, consumer_group_name(exchange));
  TRY_ASSIGN(parsed, admin_body(backend, exchange));
  SeekBody body;
  body.seek.name = name;
  for (const auto& [key, value] : parsed.root().get_object()) {
    TRY(take_seek_member({key.data(), key.size()}, value, body));
  }
  if (body.seek.stream.empty() || body.positions != 1) {
    return fail(Errc::kInvalidArgument,
                R"(a seek needs a stream and one of from, since and last, such as )"
                R"({"stream":"app","from":"start"})");
  }
  if (body.to.kind == TailStart::Kind::kOffset && !body.seek.shard) {
    return fail(Errc::kInvalidArgument, "an offset applies to one shard; add the member shard");
  }
  TRY_ASSIGN(before, consumer_group_or_empty(backend, name));
  TRY_ASSIGN(offsets, backend.client.seek_consumers(body.seek, body.to));
  constexpr std::size_t kRowBytes = 512;
  TRY(backend.memory.add(offsets.size() * (kRowBytes + body.seek.stream.size())));
  boost::json::array rows = json_seek_offsets(before, body.seek.stream, offsets);
  return admin_reply({{"offsets", std::move(rows)}});
}

}  // namespace lignum::server::http
