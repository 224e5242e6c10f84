#include "server/http/api/admin_request.h"

#include <fmt/format.h>

#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/json_body.h"
#include "server/http/request.h"
#include "storage/text/encoding.h"

namespace lignum::server::http {

Result<JsonBody> admin_body(const HandlerContext& backend, Exchange& exchange,
                            std::size_t bytes_max) {
  const Request& request = exchange.request();
  if (request.media_type() != "application/json") {
    return fail(Errc::kUnsupportedMedia,
                "this request needs the header Content-Type: application/json");
  }
  Content content(backend.memory);
  TRY_ASSIGN(text, content.decode(request, bytes_max));
  return JsonBody::parse(text.empty() ? "{}" : text, backend.memory);
}

Reply admin_reply(const boost::json::object& object) {
  return {.body = boost::json::serialize(object) + "\n"};
}

Result<std::string> json_in(const HandlerContext& backend, const Payload& payload) {
  TRY(backend.memory.add(2 * payload.size()));
  return std::string(reinterpret_cast<const char*>(payload.bytes().data()), payload.size()) + "\n";
}

Result<std::string> call_for_json(const HandlerContext& backend, wire::Request request) {
  const net::Retry retry = net::operation_of(request).retry;
  const net::CallResult result =
      backend.client.send_request_async(std::move(request), std::nullopt, retry, {}).get();
  if (result.error) return std::unexpected(*result.error);
  return json_in(backend, result.payload);
}

Result<std::uint32_t> admin_number(std::string_view what, std::string_view text) {
  if (const auto number = parse_integer<std::uint32_t>(text)) return *number;
  return fail(Errc::kInvalidArgument, fmt::format("{}: '{}' is not a whole number", what, text));
}

}  // namespace lignum::server::http
