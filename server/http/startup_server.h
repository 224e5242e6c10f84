#pragma once

// The HTTP server of a node that cannot start until it reaches other nodes. It keeps a liveness
// probe from restarting such a node.

#include <optional>
#include <utility>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "server/http/exchange.h"
#include "server/http/http_server.h"
#include "server/http/request.h"

namespace lignum::server::http {

// Answers /livez with 200, and every other request with 503. Owned by App, which destroys it before
// HttpService takes over the address.
class StartupServer final : private Application {
 public:
  StartupServer(HttpServerOptions options, net::Budgets budgets);

  // Fails with kUnavailable if the address cannot be listened on.
  [[nodiscard]] Result<void> start() { return server_.start(); }

 private:
  [[nodiscard]] bool requires_login() const override { return true; }
  [[nodiscard]] Result<void> admit(Exchange& exchange) override;
  void confirm(const Exchange& exchange, Error refusal, Confirmed confirmed) override;
  void on_refusal(Exchange& /*exchange*/, const Error& /*refusal*/) override {}
  [[nodiscard]] std::optional<Reply> serve_inline(Exchange& exchange) override;
  [[nodiscard]] bool follows(const Request& /*request*/) const override { return false; }
  void serve(Exchange& exchange) override {
    if (auto reply = serve_inline(exchange)) exchange.reply(*std::move(reply));
  }

  HttpServer server_;
};

}  // namespace lignum::server::http
