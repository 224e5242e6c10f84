#pragma once

// Which right each request needs, and whether its caller has it.

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/router.h"

namespace lignum::server {

struct Need {
  Right right = Right::kNothing;
  // Of the stream or the consumer group.
  std::string name{};
  // The request names the stream by this id.
  std::optional<StreamId> id{};
};

// Names that one `resolve` looks up: in memory each takes many times the bytes that it took on the
// wire. The rest is left to the next request.
inline constexpr int kResolveNamesMax = 256;

// kNotFound if the request names a stream by an id that `table` does not have.
[[nodiscard]] Result<Need> need_of(const wire::Request& request, const net::RoutingTable& table);

// Decides with the rules that this node knows now, by check_access(). Takes no longer than a few
// look-ups in maps. May be called from any thread. kUnavailable: the node has just started and
// knows no users, but does not know yet whether there are any.
[[nodiscard]] Result<void> check_need(const Router& router, const AccessPolicy& policy,
                                      const Caller& caller, const Need& need);
// The same for a request. Also returns the errors of need_of().
[[nodiscard]] Result<void> check_request(const Router& router, const AccessPolicy& policy,
                                         const Caller& caller, const wire::Request& request);

// Has the hour of the last use of a key recorded, if that is due. check_request() does it for its
// caller. May be called from any thread.
void note_key_use(const Router& router, const AccessTable& users, const net::Login& login);

using Check = std::move_only_function<Result<void>()>;
using Decided = std::move_only_function<void(Result<void>)>;

// The rules that this node knows may be old. So before it refuses a request, it asks group 0 for
// the newest ones and checks again. `refusal` is the result of the first check. kUnavailable if
// there is no answer. May be called from any thread; `decided` is called once, on this thread or
// the lane of group 0.
void confirm_refusal(const Router& router, const Caller& caller, Error refusal,
                     std::int64_t deadline_monotonic_us, Check check, Decided decided);

// Decides whether `caller` has what it needs, by check_access() and confirm_refusal().
void authorize(const Router& router, const AccessPolicy& policy, const Caller& caller,
               const Need& need, std::int64_t deadline_monotonic_us, Decided decided);

// Decides about the hello of a client. The rights are checked with each request, so this only turns
// away clients that could do nothing, and those that would send their login or their records in
// plain text from another machine.
void authorize_hello(const Router& router, const AccessPolicy& policy, const Caller& caller,
                     Decided decided);

// Returns which streams a list shows to the caller: those on which it has `right`.
using StreamFilter = std::function<bool(std::string_view name)>;
[[nodiscard]] StreamFilter visible_streams(const Router& router, const AccessPolicy& policy,
                                           const Caller& caller, Right right = Right::kAnyRight);

}  // namespace lignum::server
