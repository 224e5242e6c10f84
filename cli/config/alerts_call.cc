#include "cli/config/alerts_call.h"

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <expected>
#include <future>
#include <optional>
#include <string>
#include <utility>

#include "cli/config/session.h"
#include "net/client/admin/admin_client.h"
#include "net/client/admin/admin_json.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

}  // namespace

Result<json::value> call_alerts(Session& session, const wire::AlertsRequest& body) {
  auto* const client = dynamic_cast<net::AdminClient*>(&session.client);
  if (client == nullptr) return fail(Errc::kUnsupported, "this client does not support alerts");
  wire::Request request;
  *request.mutable_alerts() = body;
  const net::Operation operation = net::operation_of(body);
  const net::Retry retry =
      body.action() == wire::AlertsRequest::BACKTEST ? net::Retry::kNever : operation.retry;
  auto future = client->send_request_async(std::move(request), std::nullopt, retry, {});
  while (future.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready) {
    if (session.interrupted && !operation.changes) return fail(Errc::kCancelled, "interrupted");
  }
  const net::CallResult result = future.get();
  if (result.error) return std::unexpected(*result.error);
  boost::system::error_code error;
  json::value reply = json::parse(as_text(result.payload.bytes()), error);
  if (!error && reply.is_object()) return reply;
  return fail(Errc::kProtocol, "the node's reply about alerts is not a JSON object");
}

Result<json::array> list_rules(Session& session, bool metric) {
  wire::AlertsRequest request;
  request.set_metric(metric);
  json::array rules;
  while (true) {
    TRY_ASSIGN(reply, call_alerts(session, request));
    json::array* const page = reply.get_object()["rules"].if_array();
    if (page == nullptr || page->empty() || !page->back().is_object()) return rules;
    rules.insert(rules.end(), page->begin(), page->end());
    if (!reply.get_object().contains("more")) return rules;
    request.set_name(unquoted_json(page->back().get_object()["name"]).value_or(""));
  }
}

Result<json::value> check_loki_rule(Session& session, const std::string& name,
                                    json::object& settings) {
  wire::AlertsRequest request;
  request.set_action(wire::AlertsRequest::CHECK_ONLY);
  request.set_name(name);
  request.set_json(json::serialize(settings));
  Result<json::value> checked = call_alerts(session, request);
  if (checked || !checked.error().message().starts_with("every:")) return checked;
  // Loki permits any interval. The default one divides the windows.
  settings.erase("every");
  request.set_json(json::serialize(settings));
  return call_alerts(session, request);
}

}  // namespace lignum::cli
