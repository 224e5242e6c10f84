#include "server/group/meta/command_auditor.h"

#include <memory>
#include <utility>

#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "server/base/env.h"
#include "server/group/meta/audit_ticket.h"
#include "server/state/meta/meta_state.h"

namespace lignum::server {

void CommandAuditor::offer(std::shared_ptr<AuditTicket> ticket, Task change) {
  offered_ = std::move(ticket);
  change();
  offered_ = nullptr;
}

Result<Payload> CommandAuditor::attach(Payload command) {
  const std::shared_ptr<AuditTicket> ticket = std::exchange(offered_, nullptr);
  if (ticket == nullptr) return command;
  ticket->state = AuditTicket::State::kInCommand;
  schema::MetaCommand parsed;
  CHECK(parse_proto(parsed, command.bytes()));
  // The leader decides, because the node that built the event may not know the first user yet.
  const bool active =
      ticket->without_users || !state_.users().table()->empty() || parsed.has_add_user();
  if (!active) return command;
  // The state machine checks this, too, but clients would fill the log with their retries.
  TRY(state_.audit().check_room(ticket->event));
  *parsed.mutable_audit() = ticket->event;
  return payload_of(parsed);
}

}  // namespace lignum::server
