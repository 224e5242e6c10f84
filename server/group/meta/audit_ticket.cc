// The methods of MetaGroup that commit audit events.

#include "server/group/meta/audit_ticket.h"

#include <expected>
#include <memory>
#include <utility>
#include <variant>

#include "net/proto/commands.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/replica/housekeeper.h"
#include "server/state/meta/cluster_map.h"
#include "server/state/meta/meta_state.h"

namespace lignum::server {

void MetaGroup::with_audit(std::shared_ptr<AuditTicket> audit, Task change) {
  audit_ticket_ = std::move(audit);
  change();
  audit_ticket_ = nullptr;
}

Result<Payload> MetaGroup::add_audit_event(Payload command) {
  const std::shared_ptr<AuditTicket> ticket = std::exchange(audit_ticket_, nullptr);
  if (ticket == nullptr) return command;
  ticket->state = AuditTicket::State::kInCommand;
  schema::MetaCommand parsed;
  CHECK(parsed.ParseFromArray(command.bytes().data(), static_cast<int>(command.size())));
  // The leader decides, because the node that built the event may not know the first user yet.
  const bool active =
      (ticket->without_users || !state_->users().table()->empty() || parsed.has_add_user()) &&
      check_command_supported(state_->map().nodes(), net::kOperationsCommandVersion);
  if (!active) return command;
  // The state machine checks this, too, but clients would fill the log with their retries.
  TRY(state_->audit().check_room(ticket->event));
  *parsed.mutable_audit() = ticket->event;
  return payload_of(parsed);
}

void MetaGroup::change_audit(Payload command, MonotonicTime deadline, EntryUse use,
                             Reply<Done> reply) {
  propose(
      std::move(command), deadline,
      [this, reply = std::move(reply)](std::expected<Done, Refusal> outcome) mutable {
        const auto* const error = outcome ? std::get_if<Error>(&state_->last_outcome()) : nullptr;
        reply(error == nullptr ? std::move(outcome) : refuse(*error));
      },
      use);
}

}  // namespace lignum::server
