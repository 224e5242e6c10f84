#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <cstddef>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/admin/admin_json.h"
#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "server/http/api/admin_request.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/json_body.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/process/access_log.h"
#include "storage/parse/line_parser.h"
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

json::object json_deleted(const DeletedStream& stream) {
  return {{"name", stream.name}, {"due", rfc3339(stream.purged_at, Zone::kUtc)}};
}

Result<void> take_setting(std::string_view name, const json::value& value,
                          net::StreamSettings& settings) {
  return read_stream_setting(name, value.is_null() ? std::nullopt : std::optional(text_of(value)),
                             settings);
}

// Reads the body of PUT.
Result<net::StreamSettings> read_settings(std::string_view body) {
  net::StreamSettings settings;
  if (body.find_first_not_of(" \t\r\n") == std::string::npos) return settings;
  boost::system::error_code error;
  const json::value parsed = json::parse({body.data(), body.size()}, error);
  if (error || !parsed.is_object()) {
    return fail(Errc::kInvalidArgument,
                "the body must be a JSON object such as {\"shard_count\":8}");
  }
  for (const auto& [name, value] : parsed.get_object()) TRY(take_setting(name, value, settings));
  if (!settings.config.empty() && (settings.retention_ms || settings.retention_bytes)) {
    return fail(Errc::kInvalidArgument, "a compacted stream cannot have a retention");
  }
  return settings;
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
  TRY_ASSIGN(settings, read_settings(body));
  const std::string& name = request.path.at(2);
  const auto stream = backend.client.create_stream(name, net::stream_options(settings));
  // Refusals are logged centrally for all requests.
  if (stream) backend.log.note(exchange.caller(), {.action = "create stream", .name = name});
  if (!stream) return std::unexpected(stream.error());
  return Reply{.body = json::serialize(json_stream(*stream)) + "\n"};
}

HandlerResult change_stream(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({"now"}));
  TRY_ASSIGN(now, exchange.request().flag("now"));
  TRY_ASSIGN(body, admin_body(backend, exchange));
  net::StreamSettings settings;
  for (const auto& [name, value] : body.root().get_object()) {
    if (name == "compact")
      return fail(Errc::kInvalidArgument, "compact can be set only when a stream is created");
    TRY(take_setting(name, value, settings));
  }
  StreamChanges changes = net::stream_changes(settings);
  changes.now = now;
  TRY_ASSIGN(stream, backend.client.change_stream(exchange.request().path.at(2), changes));
  return admin_reply(json_stream(stream));
}

HandlerResult delete_stream(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({"now"}));
  TRY_ASSIGN(now, exchange.request().flag("now"));
  const std::string& name = exchange.request().path.at(2);
  TRY_ASSIGN(deleted, backend.client.request_deletion(name, {.now = now}));
  backend.streams.forget(name);
  return admin_reply(deleted ? json_deleted(*deleted) : json::object());
}

HandlerResult preview_deletion(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  const std::string& name = exchange.request().path.at(2);
  TRY_ASSIGN(deleted, backend.client.request_deletion(name, {.dry_run = true}));
  return admin_reply(deleted ? json_deleted(*deleted) : json::object());
}

HandlerResult undo_stream(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({"replace"}));
  TRY_ASSIGN(replace, exchange.request().flag("replace"));
  TRY_ASSIGN(undone, backend.client.undo_stream(exchange.request().path.at(2), replace));
  json::object out = json_stream(undone.stream);
  if (const auto& replaced = undone.replaced) out["replaced"] = json_deleted(*replaced);
  return admin_reply(out);
}

}  // namespace lignum::server::http
