// The routes for stream policies, saved searches, ingest rules and markers
// (docs/reference/http-api.md). The service checks the permissions, and reads and writes the JSON.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/proto/documents.pb.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "server/http/api/admin_request.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/json_body.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/state/meta/document_table.h"
#include "storage/format/feature_level.h"

namespace lignum::server::http {

namespace {

constexpr std::size_t kDocumentBodyMax = std::size_t{32} << 10;

HandlerResult forward_documents(const HandlerContext& backend, const Request& received,
                                wire::DocumentsRequest::Action action, std::string_view id,
                                std::string document = {}) {
  const auto kind = document_kind_of(received.path.at(1));
  CHECK(kind.has_value());
  wire::Request request;
  request.set_min_feature_level(kDocumentsLevel.value());
  wire::DocumentsRequest& body = *request.mutable_documents();
  body.set_action(action);
  body.set_kind(static_cast<wire::DocumentsRequest::Kind>(*kind));
  body.set_id(std::string(id));
  body.set_json(std::move(document));
  Result<std::string> reply = call_for_json(backend, std::move(request));
  // During an upgrade, the request may reach a node of version 1.0. There are no documents then.
  if (!reply && reply.error().code() == Errc::kUnsupported &&
      action == wire::DocumentsRequest::LIST)
    reply = fmt::format("{{\"{}\":[]}}\n", info_of(*kind).list);
  TRY(reply);
  return Reply{.body = *std::move(reply)};
}

}  // namespace

HandlerResult serve_document_list(const HandlerContext& backend, Exchange& exchange) {
  const Request& received = exchange.request();
  TRY(received.check_parameters({"after"}));
  return forward_documents(backend, received, wire::DocumentsRequest::LIST,
                           received.parameter("after").value_or(""));
}

HandlerResult create_document(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(body, admin_body(backend, exchange, kDocumentBodyMax));
  const boost::json::value* const name = find_member(body.root(), {"name"});
  if (name == nullptr || !name->is_string())
    return fail(Errc::kInvalidArgument, "name: expected a string");
  return forward_documents(backend, exchange.request(), wire::DocumentsRequest::CREATE,
                           text_of(*name), boost::json::serialize(body.root()));
}

HandlerResult serve_document(const HandlerContext& backend, Exchange& exchange) {
  const Request& received = exchange.request();
  TRY(received.check_parameters({}));
  const std::string id = fmt::to_string(fmt::join(std::span(received.path).subspan(2), "/"));
  if (received.method != "PUT") {
    return forward_documents(
        backend, received,
        received.method == "DELETE" ? wire::DocumentsRequest::REMOVE : wire::DocumentsRequest::GET,
        id);
  }
  TRY_ASSIGN(body, admin_body(backend, exchange, kDocumentBodyMax));
  return forward_documents(backend, received, wire::DocumentsRequest::REPLACE, id,
                           boost::json::serialize(body.root()));
}

}  // namespace lignum::server::http
