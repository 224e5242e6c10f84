#pragma once

// The audit event of one request, on its way from the front end to the metadata group
// (docs/design/0042-audit-log.md).

#include <atomic>
#include <cstdint>
#include <string>

#include "net/proto/commands.pb.h"

namespace lignum::server {

// Shared by the steps of a request, which may run on different threads. Only `state` changes.
struct AuditTicket {
  enum class State : std::uint8_t {
    kOpen,        // nothing has taken the event yet
    kInCommand,   // the event commits with the request's metadata command, if the log is active
    kStarted,     // an attempt was made to commit the event before the change
    kHandedOver,  // another node serves the request, or the audit log is not active
  };

  schema::AuditEvent event;
  // The name of the quota that pays for the event; usually its user.
  std::string account;
  // The event is recorded even if the cluster has no users.
  bool without_users = false;
  std::atomic<State> state = State::kOpen;
};

}  // namespace lignum::server
