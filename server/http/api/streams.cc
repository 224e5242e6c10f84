#include <fmt/format.h>

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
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
#include "server/http/api/admin_request.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/json_body.h"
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

// Reads a member that has the form in which GET returns it. null removes the limit.
Result<void> take_milliseconds(std::string_view name, const json::value& value,
                               StreamOptions& options) {
  TRY_ASSIGN(count, value.is_null() ? Result<std::int64_t>(-1) : admin_amount(name, value));
  if (name == "retention_ms" && count == 0) {
    return fail(Errc::kInvalidArgument,
                "a retention of 0 would keep nothing; write null for no limit");
  }
  (name == "retention_ms" ? options.retention : options.evict_after) =
      std::chrono::milliseconds(count);
  return {};
}

// Reads the age limit, such as "7d". null and "forever" remove it.
Result<void> take_retention(const json::value& value, StreamOptions& options) {
  const std::string text = text_of(value);
  options.retention = std::chrono::milliseconds(-1);
  if (value.is_null() || text == "forever") return {};
  TRY_ASSIGN(duration, parse_duration(text));
  if (duration == Duration::zero()) {
    return fail(Errc::kInvalidArgument,
                "a retention of 0 would keep nothing; write forever for no limit");
  }
  options.retention = std::chrono::ceil<std::chrono::milliseconds>(duration);
  return {};
}

// Reads the size limit. null and "unlimited" remove it.
Result<void> take_retention_bytes(const json::value& value, StreamOptions& options) {
  const std::string text = text_of(value);
  options.retention_bytes = -1;
  if (value.is_null() || text == "unlimited") return {};
  TRY_ASSIGN(bytes, parse_size_limit(text));
  if (bytes == 0) {
    return fail(Errc::kInvalidArgument,
                "a retention of 0 bytes would keep nothing; write unlimited for no limit");
  }
  options.retention_bytes = static_cast<std::int64_t>(bytes);
  return {};
}

// Reads one member of the body of PUT or PATCH. null removes a limit.
Result<void> take_setting(std::string_view name, const json::value& value, StreamOptions& options) {
  if (name == "retention_ms" || name == "evict_after_ms") {
    return take_milliseconds(name, value, options);
  }
  if (name == "retention") return take_retention(value, options);
  if (name == "retention_bytes") return take_retention_bytes(value, options);
  const std::string text = text_of(value);
  if (name == "shard_count") {
    const auto shards = parse_size(text);
    if (!shards || *shards == 0 || *shards > UINT32_MAX) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("shard_count: '{}' is not a valid shard count", text));
    }
    options.shards = static_cast<std::uint32_t>(*shards);
  } else if (name == "evict") {
    options.evict_after = kNeverEvict;
    if (value.is_null()) return {};
    TRY_ASSIGN(policy, parse_eviction_policy(text));
    options.evict_after = policy;
  } else if (name == "compact") {
    if (text != "true" && text != "false") {
      return fail(Errc::kInvalidArgument, fmt::format("compact: '{}' is not true or false", text));
    }
    if (text == "true") options.config["cleanup.policy"] = "compact";
  } else {
    return fail(
        Errc::kInvalidArgument,
        fmt::format(
            "unknown setting '{}'; use shard_count, retention, retention_ms, retention_bytes, "
            "evict, evict_after_ms or compact",
            name));
  }
  return {};
}

Result<StreamOptions> read_settings(std::string_view body) {
  StreamOptions options;
  if (body.find_first_not_of(" \t\r\n") == std::string::npos) return options;
  boost::system::error_code error;
  const json::value parsed = json::parse({body.data(), body.size()}, error);
  if (error || !parsed.is_object()) {
    return fail(Errc::kInvalidArgument,
                "the body must be a JSON object such as {\"shard_count\":8}");
  }
  for (const auto& [key, value] : parsed.get_object()) {
    TRY(take_setting({key.data(), key.size()}, value, options));
  }
  if (!options.config.empty() && (options.retention || options.retention_bytes)) {
    return fail(Errc::kInvalidArgument, "a compacted stream cannot have a retention");
  }
  return options;
}

}  // namespace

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

HandlerResult change_stream(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(body, admin_body(backend, exchange));
  StreamOptions options;
  for (const auto& [key, value] : body.root().get_object()) {
    TRY(take_setting({key.data(), key.size()}, value, options));
  }
  if (body.root().get_object().contains("compact")) {
    return fail(Errc::kInvalidArgument, "compact can be set only when a stream is created");
  }
  const std::string& name = exchange.request().path.at(2);
  TRY_ASSIGN(stream, backend.client.change_stream(name, {.retention = options.retention,
                                                         .retention_bytes = options.retention_bytes,
                                                         .evict_after = options.evict_after,
                                                         .shards = options.shards}));
  return admin_reply(json_stream(stream));
}

HandlerResult delete_stream(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  const std::string& name = exchange.request().path.at(2);
  TRY(backend.client.delete_stream(name));
  backend.streams.forget(name);
  return admin_reply({});
}

}  // namespace lignum::server::http
