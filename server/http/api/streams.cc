#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/client.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/process/access_log.h"
#include "storage/parse/line_parser.h"
#include "storage/text/eviction_policy.h"
#include "storage/text/units.h"

namespace lignum::server::http {

namespace {

namespace json = boost::json;

constexpr std::size_t kBodyMax = std::size_t{64} << 10;

json::object described(const StreamDescription& stream) {
  json::object out = json_stream(stream);
  json::array shards;
  for (const auto& shard : stream.shards) shards.push_back(json_shard(shard));
  out["shards"] = std::move(shards);
  return out;
}

void add_counters(const StreamDescription& stream, json::object& out) {
  std::uint64_t appended = 0;
  std::uint64_t bytes = 0;
  WallTime last;
  for (const auto& shard : stream.shards) {
    if (shard.unavailable) return;
    appended += shard.next.value();
    bytes += shard.bytes;
    last = std::max(last, shard.last_append);
  }
  out["appended"] = appended;
  out["bytes"] = bytes;
  if (last != WallTime()) out["last_append"] = rfc3339(last, Zone::kUtc);
}

std::string text_of(const json::value& value) {
  if (const json::string* text = value.if_string()) return {text->data(), text->size()};
  return json::serialize(value);
}

// One member of the body of PUT.
Result<void> take_setting(std::string_view name, const std::string& text, StreamOptions& options) {
  if (name == "shards") {
    const auto shards = parse_size(text);
    if (!shards || *shards == 0 || *shards > UINT32_MAX) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("shards: '{}' is not a valid shard count", text));
    }
    options.shards = static_cast<std::uint32_t>(*shards);
  } else if (name == "retention") {
    options.retention = std::chrono::milliseconds(-1);
    if (text == "forever") return {};
    TRY_ASSIGN(duration, parse_duration(text));
    if (duration == Duration::zero()) {
      return fail(Errc::kInvalidArgument,
                  "a retention of 0 would keep nothing; write forever for no limit");
    }
    options.retention = std::chrono::ceil<std::chrono::milliseconds>(duration);
  } else if (name == "retention_bytes") {
    options.retention_bytes = -1;
    if (text == "unlimited") return {};
    TRY_ASSIGN(bytes, parse_size_limit(text));
    if (bytes == 0) {
      return fail(Errc::kInvalidArgument,
                  "a retention of 0 bytes would keep nothing; write unlimited for no limit");
    }
    options.retention_bytes = static_cast<std::int64_t>(bytes);
  } else if (name == "evict") {
    TRY_ASSIGN(policy, parse_eviction_policy(text));
    options.evict_after = policy;
  } else {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("unknown setting '{}'; use shards, retention, retention_bytes or evict", name));
  }
  return {};
}

Result<StreamOptions> read_settings(std::string_view body) {
  StreamOptions options;
  if (body.find_first_not_of(" \t\r\n") == std::string::npos) return options;
  boost::system::error_code error;
  const json::value parsed = json::parse({body.data(), body.size()}, error);
  if (error || !parsed.is_object()) {
    return fail(Errc::kInvalidArgument, "the body must be a JSON object such as {\"shards\":8}");
  }
  for (const auto& [key, value] : parsed.get_object()) {
    TRY(take_setting({key.data(), key.size()}, text_of(value), options));
  }
  return options;
}

}  // namespace

HandlerResult list_streams(const HandlerContext& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY(request.check_parameters({"counters"}));
  TRY_ASSIGN(counters, request.flag("counters"));
  TRY_ASSIGN(streams, backend.client.visible_streams());
  if (counters) backend.client.measure_streams(streams);
  std::string body = R"({"streams":[)";
  for (const StreamDescription& stream : streams) {
    json::object out = json_stream(stream);
    if (counters) add_counters(stream, out);
    if (!body.ends_with('[')) body += ',';
    body += json::serialize(out);
    TRY(backend.memory.scratch(2 * body.size()));
  }
  body += "]}\n";
  return Reply{.body = std::move(body)};
}

HandlerResult describe_stream(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(stream, backend.client.describe_stream(exchange.request().path.at(2)));
  return Reply{.body = json::serialize(described(stream)) + "\n"};
}

HandlerResult create_stream(const HandlerContext& backend, Exchange& exchange) {
  Request& request = exchange.request();
  TRY(request.check_parameters({}));
  Content content(backend.memory);
  TRY_ASSIGN(body, content.decode(request, kBodyMax));
  TRY(backend.memory.scratch(storage::parser_bytes(body)));
  TRY_ASSIGN(options, read_settings(body));
  const std::string& name = request.path.at(2);
  const auto stream = backend.client.create_stream(name, options);
  // Refusals are logged centrally for all requests.
  if (stream) backend.log.note(exchange.caller(), {.action = "create stream", .name = name});
  if (!stream) return std::unexpected(stream.error());
  return Reply{.body = json::serialize(json_stream(*stream)) + "\n"};
}

}  // namespace lignum::server::http
