// PUT and DELETE /v1/nodes/NODE/drain and /v1/nodes/NODE/cordon (docs/reference/http-api.md).

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <string>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/api/admin_request.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/request.h"
#include "server/http/routes.h"

namespace lignum::server::http {

HandlerResult drain_node(const HandlerContext& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY(request.check_parameters({"dry_run"}));
  TRY_ASSIGN(dry_run, request.flag("dry_run"));
  const std::string& name = request.path.at(2);
  TRY_ASSIGN(node, admin_number("node", name));
  TRY_ASSIGN(moves, backend.client.drain_node(NodeId(node), dry_run));
  boost::json::array rows;
  for (const auto& move : moves) {
    rows.push_back(boost::json::object{
        {"group", move.group.value()}, {"from", move.from.value()}, {"to", move.to.value()}});
  }
  return admin_reply({{"moves", std::move(rows)}});
}

HandlerResult undrain_node(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  const std::string& name = exchange.request().path.at(2);
  TRY_ASSIGN(node, admin_number("node", name));
  TRY(backend.client.undrain_node(NodeId(node)));
  return admin_reply({});
}

HandlerResult set_cordoned(const HandlerContext& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY(request.check_parameters({}));
  TRY_ASSIGN(node, admin_number("node", request.path.at(2)));
  TRY(backend.client.set_cordoned(NodeId(node), request.method == "PUT"));
  return admin_reply({});
}

}  // namespace lignum::server::http
