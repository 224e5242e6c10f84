#include "net/client/admin/documents.h"

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/admin/admin_client.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/proto/documents.pb.h"
#include "net/wire/call.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/format/feature_level.h"

namespace lignum {

namespace {

wire::DocumentsRequest documents_request(wire::DocumentsRequest::Action action, DocumentKind kind,
                                         std::string_view id) {
  wire::DocumentsRequest request;
  request.set_action(action);
  request.set_kind(static_cast<wire::DocumentsRequest::Kind>(kind));
  request.set_id(std::string(id));
  return request;
}

std::unexpected<Error> malformed_documents() {
  return fail(Errc::kProtocol, "the node's reply about documents is malformed");
}

Result<boost::json::object> call_documents(Client& client, const wire::DocumentsRequest& body) {
  auto* const admin = dynamic_cast<net::AdminClient*>(&client);
  if (admin == nullptr) return fail(Errc::kUnsupported, "this client does not support documents");
  wire::Request request;
  *request.mutable_documents() = body;
  // An older node then says that it needs an upgrade.
  request.set_min_feature_level(kDocumentsLevel.value());
  const net::Retry retry = net::operation_of(request).retry;
  const net::CallResult result =
      admin->send_request_async(std::move(request), std::nullopt, retry, {}).get();
  if (result.error) return std::unexpected(*result.error);
  boost::system::error_code error;
  boost::json::value reply = boost::json::parse(as_text(result.payload.bytes()), error);
  if (error || !reply.is_object()) return malformed_documents();
  return std::move(reply.get_object());
}

Result<boost::json::array> all_documents(Client& client, wire::DocumentsRequest request) {
  boost::json::array all;
  while (true) {
    Result<boost::json::object> page = call_documents(client, request);
    // A cluster with a node that does not know documents has never stored one.
    if (!page && page.error().code() == Errc::kUnsupported) return all;
    if (!page) return std::unexpected(page.error());
    // The list is the first member.
    if (page->empty() || !page->begin()->value().is_array()) return malformed_documents();
    for (boost::json::value& document : page->begin()->value().get_array()) {
      const auto* const id =
          document.is_object() ? document.get_object().if_contains("id") : nullptr;
      if (id == nullptr || !id->is_string()) return malformed_documents();
      request.set_id(std::string(id->get_string()));
      all.push_back(std::move(document));
    }
    if (!page->contains("more")) return all;
  }
}

}  // namespace

Result<boost::json::array> list_documents(Client& client, DocumentKind kind) {
  return all_documents(client, documents_request(wire::DocumentsRequest::LIST, kind, {}));
}

Result<boost::json::array> ingest_rules_of(Client& client, std::string_view stream) {
  auto request = documents_request(wire::DocumentsRequest::LIST, DocumentKind::kIngestRule, {});
  request.set_stream(std::string(stream));
  return all_documents(client, std::move(request));
}

Result<boost::json::object> get_document(Client& client, DocumentKind kind, std::string_view id) {
  return call_documents(client, documents_request(wire::DocumentsRequest::GET, kind, id));
}

Result<boost::json::object> put_document(Client& client, DocumentKind kind, std::string_view id,
                                         const boost::json::object& document, PutMode mode) {
  auto request = documents_request(wire::DocumentsRequest::REPLACE, kind, id);
  if (mode == PutMode::kCreate) request.set_action(wire::DocumentsRequest::CREATE);
  if (mode == PutMode::kCheckOnly) request.set_action(wire::DocumentsRequest::CHECK_ONLY);
  request.set_json(boost::json::serialize(document));
  return call_documents(client, request);
}

Result<void> remove_document(Client& client, DocumentKind kind, std::string_view id) {
  TRY(call_documents(client, documents_request(wire::DocumentsRequest::REMOVE, kind, id)));
  return {};
}

}  // namespace lignum
