#include "server/app/front_ends.h"

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "net/rpc/rpc_server.h"
#include "net/wire/call.h"
#include "net/wire/client_credentials.h"
#include "net/wire/rpc_session.h"
#include "net/wire/session.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/app/service_handler.h"
#include "server/audit/audit_log.h"  // IWYU pragma: keep
#include "server/base/env.h"
#include "server/group/router.h"
#include "server/kafka/kafka_session.h"
#include "server/process/access_log.h"
#include "server/service/dispatch.h"
#include "server/service/internal_client.h"

namespace lignum::server {

namespace {

AccessLog::KeyOwner key_owner_of(const Router& router, const net::Login& login) {
  const auto users = router.metadata().users();
  const User* const user = find_user(*users, login);
  if (user == nullptr) return {.user = login.user};
  if (!login.external_user.empty()) return {.user = user->name, .external = true};
  return {.user = user->name, .key = find_key(*user, login)->number};
}

// Passes on the events that the audit log records best effort. It learns of other changes, and of
// their failures, from the request itself.
void note_in_audit_log(const ServiceContext& node, const Caller& caller,
                       const AccessLog::Event& event) {
  if (!node.audit) return;
  if (event.refused) {
    node.audit->note_refusal(caller,
                             {.action = event.action, .name = event.name, .detail = event.failure});
  } else if (event.failure.empty() && (!event.changes || event.frequent)) {
    node.audit->note(event.changes ? "change" : "login", caller,
                     {.action = event.action, .name = event.name, .detail = event.detail});
  }
}

}  // namespace

FrontEnds::FrontEnds(Deps deps)
    : access_log_(deps.logging, std::bind_front(key_owner_of, std::cref(deps.node.router)),
                  std::bind_front(note_in_audit_log, std::cref(deps.node))),
      sso_(deps.node, deps.logging, std::move(deps.outbound)),
      handler_(deps.node, access_log_, deps.latencies, sso_),
      broker_{.node = deps.node,
              .is_open = [this] { return handler_.is_open(); },
              .serve = std::bind_front(&ServiceHandler::serve, &handler_),
              .call_cluster = std::bind_front(&FrontEnds::call_cluster, this),
              .note = std::bind_front(&AccessLog::note, &access_log_),
              .warn = [&logging = deps.logging](
                          const std::string& text) { logging.write(Severity::kWarn, text); },
              .defaults = deps.defaults,
              .cluster_id = std::move(deps.cluster_id),
              .external_address = std::move(deps.kafka_external_address)} {}

void FrontEnds::serve_kafka(net::RpcServerOptions& options) {
  options.for_kafka = [this](std::shared_ptr<net::RpcSession::Shared> shared,
                             const net::ConnectionInfo& info, MoveOnlyFunction<void()> wake) {
    return std::make_unique<kafka::KafkaSession>(broker_, std::move(shared), info, std::move(wake));
  };
}

void FrontEnds::set_endpoint(std::string endpoint, std::size_t clients) {
  clients_ = std::make_unique<InternalClients>(broker_.node, std::move(endpoint), clients);
}

void FrontEnds::call_cluster(net::Call call, Duration time_limit) {
  const auto client = clients_->now();
  if (!client) return call.done({.error = client.error(), .response = {}, .payload = {}});
  (*client)->start_call(std::move(call), time_limit);
}

void FrontEnds::cancel_clients() {
  if (clients_) clients_->cancel();
  sso_.stop();
}

}  // namespace lignum::server
