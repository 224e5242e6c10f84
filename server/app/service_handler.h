#pragma once

// Connects the RPC server of the native protocol to the services, the functions that execute each
// type of request (server/service/dispatch.h).

#include <atomic>
#include <string>

#include "net/proto/client.pb.h"
#include "net/wire/client_credentials.h"
#include "net/wire/rpc_session.h"
#include "net/wire/session_resources.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/process/access_log.h"
#include "server/process/latencies.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/sso/sso_service.h"

namespace lignum::server {

// Dispatches requests to the services, measures append latency, and writes the access log: logins,
// refusals, and all changes other than appends. A front end such as HTTP sends requests through a
// client inside the node. Refusals of those requests are omitted, because the front end knows the
// real caller and logs them itself. Refuses requests until open() is called. Owned by App; all
// arguments must outlive it.
class ServiceHandler final : public net::RequestHandler {
 public:
  ServiceHandler(const ServiceContext& context, AccessLog& log, Latencies& latencies,
                 sso::SsoService& sso)
      : context_(context), log_(log), latencies_(latencies), sso_(sso) {}
  // Starts accepting requests. Thread-safe.
  void open() { open_ = true; }
  // True if the key of `login` is no longer valid, so its connections must be closed.
  [[nodiscard]] bool is_revoked(const net::Login& login) const override;
  // Decides whether to accept the client of a new connection.
  void greet(const net::RequestContext& context, net::Reply reply) override;
  [[nodiscard]] net::Identity identify(const net::RequestContext& context) const override;
  void handle(const net::RequestContext& context, wire::Request request, Payload payload,
              net::Reply reply) override;
  // Like handle(), for a request built by another front end.
  void serve(Call call, Respond respond);
  [[nodiscard]] bool is_open() const { return open_; }

 private:
  // Continues greet() once the login is known.
  void authorize_client(const Caller& caller, net::Reply reply);
  // Empty if the stream does not exist.
  [[nodiscard]] std::string stream_name(StreamId id) const;

  const ServiceContext& context_;
  AccessLog& log_;
  Latencies& latencies_;
  sso::SsoService& sso_;
  std::atomic<bool> open_ = false;
};

}  // namespace lignum::server
