#include "server/http/startup_server.h"

#include <expected>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "server/http/exchange.h"
#include "server/http/http_server.h"
#include "server/http/request.h"

namespace lignum::server::http {

StartupServer::StartupServer(HttpServerOptions options, net::Budgets budgets)
    : server_(std::move(options), std::move(budgets), *this) {}

Result<void> StartupServer::admit(Exchange& exchange) {
  exchange.close_after_reply();
  const Request& request = exchange.request();
  const bool is_probe =
      request.path.size() == 1 &&
      (request.path[0] == "livez" || request.path[0] == "readyz" || request.path[0] == "trafficz");
  if (is_probe && (request.method == "GET" || request.method == "HEAD")) return {};
  return fail(Errc::kUnavailable, "this node is starting and waits for other nodes; retry");
}

void StartupServer::confirm(const Exchange& /*exchange*/, Error refusal, Confirmed confirmed) {
  confirmed(std::unexpected(std::move(refusal)));
}

std::optional<Reply> StartupServer::serve_inline(Exchange& exchange) {
  if (exchange.request().path == std::vector<std::string>{"livez"}) {
    return Reply{.type = "text/plain", .body = "ok\n"};
  }
  return Reply{.status = 503, .type = "text/plain", .body = "waiting for other nodes\nnot ready\n"};
}

}  // namespace lignum::server::http
