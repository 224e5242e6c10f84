#pragma once

// The routes below /v1/sso, with which people log in (docs/operating/sso.md).
//
// Their callers are unauthenticated, so they get no worker and no memory from the node's pools. The
// connection keeps its login slot, and the request runs on the threads of the SsoService.

#include "raft/base/function.h"
#include "server/http/exchange.h"
#include "server/process/access_log.h"
#include "server/service/dispatch.h"
#include "server/sso/sso_service.h"

namespace lignum::server::http {

// All members must outlive the SsoService's jobs.
struct SsoLoginContext {
  const ServiceContext& node;
  sso::SsoService& sso;
  AccessLog& log;
};

// Serves a request for which is_sso_login() is true. Does not block, and does not use `exchange`
// after it has returned. `replied` is called once, on any thread.
void serve_sso_login(const SsoLoginContext& context, Exchange& exchange,
                     MoveOnlyFunction<void(Reply)> replied);

}  // namespace lignum::server::http
