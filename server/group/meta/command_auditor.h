#pragma once

// Attaches the audit event of a request to the metadata command that the request proposes, so that
// both commit together (docs/design/0042-audit-log.md).

#include <memory>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "server/base/env.h"

namespace lignum::server {

struct AuditTicket;
class MetaState;

// Owned by the MetaGroup, and called on its reactor.
class CommandAuditor {
 public:
  // `state` must outlive this object.
  explicit CommandAuditor(const MetaState& state) : state_(state) {}

  // Calls `change`. Until it returns, `ticket` is offered to attach(). `ticket` may be null.
  void offer(std::shared_ptr<AuditTicket> ticket, Task change);
  // Takes the offered ticket, if there is one, and returns the encoded `command` with its event.
  // Returns `command` unchanged while the audit log is not active. Fails like
  // AuditOutbox::check_room().
  [[nodiscard]] Result<Payload> attach(Payload command);

 private:
  const MetaState& state_;
  std::shared_ptr<AuditTicket> offered_;
};

}  // namespace lignum::server
