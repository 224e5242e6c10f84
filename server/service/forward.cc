#include "server/service/forward.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "net/routing/routing_table.h"
#include "net/wire/call.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/audit/audit_log.h"
#include "server/group/meta/audit_ticket.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/quota.h"

namespace lignum::server {

namespace {

std::string forwarded_user(const ServiceContext& context, const Caller& caller) {
  if (is_internal_client(*context.metadata.users(), caller)) return caller.acts_for;
  return caller.has_token ? Caller::kNode : name_to_act_for(*context.metadata.users(), caller);
}

bool is_member_address(const ServiceContext& context, const std::string& address) {
  const auto table = context.router.table();
  return std::ranges::any_of(table->nodes(), [&](const net::NodeRoute& node) {
    return node.address == address || context.address_of(node.replica.node) == address;
  });
}

// kNotLeader makes the client look for another route, which does not help if the request has
// exceeded a limit.
Errc code_if_unsent(const Error& error) {
  const bool over_limit = error.code() == Errc::kOverloaded || error.code() == Errc::kTooLarge;
  return over_limit ? error.code() : Errc::kNotLeader;
}

}  // namespace

bool is_for_another_node(const ServiceContext& context, const Call& call) {
  const std::string& target = call.request.forward_to();
  return !target.empty() && context.address_of(NodeId(context.info.node_id)) != target;
}

void forward_request(const ServiceContext& context, Call call, Respond respond) {
  std::string target = call.request.forward_to();
  const std::uint32_t node = context.info.node_id;
  // Clients must not make this node connect to arbitrary addresses.
  if (!is_member_address(context, target)) {
    return respond(
        failure(Errc::kNotLeader, fmt::format("node {} knows no node at {}", node, target)));
  }
  if (const auto charged = charge_forwarded_append(context, call); !charged)
    return respond(failure(charged.error()));
  call.request.clear_forward_to();
  // Clients without a login all act for the same pseudo-user, and must not share one account.
  call.request.set_account(search_account(context, call));
  call.request.set_acts_for(forwarded_user(context, call.caller));
  set_origin(context.router, call.caller, call.request);
  // The other node records the event.
  if (call.audit) call.audit->state = AuditTicket::State::kHandedOver;
  const Errc no_response_code =
      net::operation_of(call.request).changes ? Errc::kUnknownOutcome : Errc::kUnavailable;
  const bool reads = call.request.has_read() || call.request.has_bulk();
  net::Call inner{.request = std::move(call.request),
                  .payload = std::move(call.payload),
                  .address = std::move(target),
                  .retry = net::Retry::kNever,
                  .cancelled = std::move(call.cancelled)};
  inner.done = [node, no_response_code, memory = reads ? std::move(call.memory) : nullptr,
                back = std::make_shared<Respond>(std::move(respond))](net::CallResult result) {
    if (result.error && !result.response.has_failure()) {
      return (*back)(
          failure(result.maybe_processed ? no_response_code : code_if_unsent(*result.error),
                  fmt::format("forwarded by node {}: {}", node, result.error->message())));
    }
    // The other node has released the records, and they may wait here for the connection's turn.
    if (memory) {
      if (const auto charged = memory->grow(result.payload.size()); !charged)
        return (*back)(failure(charged.error()));
    }
    ServiceReply reply{.response = std::move(result.response), .payload = {}};
    if (!result.payload.empty()) reply.payload.push_back(std::move(result.payload));
    (*back)(std::move(reply));
  };
  const Duration left = call.deadline - context.router.now().monotonic;
  context.router.send_request(std::move(inner), std::max(left, Duration(1)));
}

}  // namespace lignum::server
