#pragma once

// The request bodies and replies of the administrative routes (docs/reference/http-api.md,
// "Administration").
//
// These handlers check no permissions. They send their requests through the AuthorizedClient, so
// the services decide, and log the change, exactly as they do for `logctl`.

#include <boost/json/object.hpp>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/json_body.h"

namespace lignum::server::http {

// Returns the body, a JSON object of at most `bytes_max`; an empty body is an empty object.
// kUnsupportedMedia unless the Content-Type is JSON, which neither a form nor another site's script
// can send.
[[nodiscard]] Result<JsonBody> admin_body(const HandlerContext& backend, Exchange& exchange,
                                          std::size_t bytes_max = std::size_t{256} << 10);

// Returns a reply that no cache may store.
[[nodiscard]] Reply admin_reply(const boost::json::object& object);

// Returns the JSON in the payload of a service's reply, with a newline. Charges twice its size.
[[nodiscard]] Result<std::string> json_in(const HandlerContext& backend, const Payload& payload);
// Sends a request for the caller to the node that serves it, and returns json_in() of the reply.
[[nodiscard]] Result<std::string> call_for_json(const HandlerContext& backend,
                                                wire::Request request);

// Parses a decimal number. kInvalidArgument names `what`.
[[nodiscard]] Result<std::uint32_t> admin_number(std::string_view what, std::string_view text);

}  // namespace lignum::server::http
