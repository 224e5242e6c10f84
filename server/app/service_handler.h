#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>

#include "net/proto/client.pb.h"
#include "net/wire/login.h"
#include "net/wire/rpc_session.h"
#include "net/wire/session_account.h"
#include "raft/base/payload.h"
#include "server/process/access_log.h"
#include "server/process/latencies.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"

namespace lignum::server {

// Passes requests from connections to the services, measures how long appends take, and logs
// logins, refusals, and changes of anything but the ends of logs. Refusals of a node's own client
// are left out: its front end knows who really asks, and logs them itself. Refuses requests until
// open() is called. Owned by App; all arguments must outlive it.
class ServiceHandler final : public net::RequestHandler {
 public:
  ServiceHandler(const ServiceContext& context, AccessLog& log, Latencies& latencies)
      : context_(context), log_(log), latencies_(latencies) {}
  // From now on the groups serve. May be called from any thread.
  void open() { open_ = true; }
  [[nodiscard]] bool is_revoked(const net::Login& login) const override;
  void greet(const net::RequestContext& context, net::Reply reply) override;
  [[nodiscard]] net::Identity identify(const net::RequestContext& context) const override;
  void handle(const net::RequestContext& context, wire::Request request, Payload payload,
              net::Reply reply) override;
  // handle(), for a request that another front end has made.
  void serve(Call call, Respond respond);
  [[nodiscard]] bool is_open() const { return open_; }

  // What a request does, for the log.
  struct AuditedAction {
    std::string_view action;
    std::string name{};
    std::string detail{};
    // More than the end of a log.
    bool changes = true;
  };

 private:
  [[nodiscard]] AuditedAction stream_action(std::uint64_t id, bool appends) const;

  const ServiceContext& context_;
  AccessLog& log_;
  Latencies& latencies_;
  std::atomic<bool> open_ = false;
};

}  // namespace lignum::server
