#include "server/service/rights.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <expected>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/tls/login.h"
#include "raft/base/error.h"
#include "raft/base/mutant.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/base/ports.h"
#include "server/group/group_seat.h"
#include "server/group/meta_group.h"
#include "server/meta/user_book.h"
#include "server/router.h"

namespace lignum::server {

namespace {

// How long group 0 may take to answer.
constexpr std::int64_t kConfirmUs = 2'000'000;

Result<Need> need_of_stream(Right right, std::uint64_t id, const net::RoutingTable& table) {
  const net::StreamRoute* const stream = table.find(StreamId(id));
  if (stream == nullptr) return fail(Errc::kNotFound, fmt::format("stream {} does not exist", id));
  return Need{.right = right, .name = stream->name, .id = stream->id};
}

// A node that has just started may know no users because its checkpoint is older than the first
// one. Then it must not serve streams to everybody on its machine.
Result<void> check_started(const Router& router, const AccessPolicy& policy, const Caller& caller,
                           Right right) {
  const bool trusted = policy.insecure || (caller.has_token && !caller.acts_for_others);
  if (trusted || right <= Right::kLogin || router.knows_users() || !router.users()->empty()) {
    return {};
  }
  return fail(Errc::kUnavailable, "this node does not know yet who may use it; retry");
}

}  // namespace

void note_key_use(const Router& router, const AccessTable& users, const net::Login& login) {
  const User* const user = find_user(users, login);
  const UserKey* const key = user == nullptr ? nullptr : find_key(*user, login);
  const Now now = router.now();
  const bool due = key != nullptr && now.wall_us - key->used >= kKeyUseStepUs;
  if (!due || !router.may_note_key(now.monotonic_us)) return;
  router.on_meta([name = user->name, number = key->number](MetaGroup& meta) {
    meta.note_key_use(name, number);
  });
}

Result<Need> need_of(const wire::Request& request, const net::RoutingTable& table) {
  using Body = wire::Request::BodyCase;
  const bool of_shard = request.has_read() || request.has_offsets() || request.has_trim();
  if (of_shard && request.has_group()) return Need{.right = Right::kAdmin};
  switch (request.body_case()) {
    case Body::kHello:
    case Body::kPing:
    case Body::BODY_NOT_SET:
      return Need{};
    case Body::kRouting:
    case Body::kCluster:
    case Body::kStat:
    case Body::kInitProducer:
    // These leave out what the user has no right to.
    case Body::kBulk:
    case Body::kWatch:
    case Body::kListStreams:
    case Body::kResolve:
      return Need{.right = Right::kLogin};
    case Body::kDescribeStream:
      return Need{.right = Right::kAnyRight, .name = request.describe_stream().name()};
    case Body::kOffsets:
      return need_of_stream(Right::kAnyRight, request.offsets().stream(), table);
    case Body::kRead:
      return need_of_stream(Right::kRead, request.read().stream(), table);
    case Body::kAppend:
      return need_of_stream(Right::kWrite, request.append().stream(), table);
    case Body::kCreateStream: {
      const wire::CreateStreamRequest& create = request.create_stream();
      const bool plain = !create.has_shards() && !create.has_retention_ms() &&
                         !create.has_retention_bytes() && create.config().empty();
      return Need{.right = plain ? Right::kWrite : Right::kManage, .name = create.name()};
    }
    case Body::kChangeStream:
      return Need{.right = Right::kManage, .name = request.change_stream().name()};
    case Body::kDeleteStream:
      return Need{.right = Right::kManage, .name = request.delete_stream().name()};
    case Body::kTrim:
      return need_of_stream(Right::kManage, request.trim().stream(), table);
    case Body::kRemoveNode:
    case Body::kDrainNode:
    case Body::kAddGroups:
    case Body::kSetLogLevel:
    case Body::kReadGroup:
    // See check_request().
    case Body::kSection:
      return Need{.right = Right::kAdmin};
    case Body::kShards: {
      if (!request.shards().has_load()) return Need{.right = Right::kAdmin};
      const std::string& name = request.shards().load().stream();
      // A list leaves out what the user has no right to.
      return Need{.right = name.empty() ? Right::kLogin : Right::kAnyRight, .name = name};
    }
    case Body::kUsers: {
      // Everybody may see what they may do themselves.
      const bool changes = request.users().change_case() != wire::UsersRequest::CHANGE_NOT_SET;
      return Need{.right = changes ? Right::kChangeUsers : Right::kLogin};
    }
    case Body::kConsumers: {
      const std::string& name = request.consumers().name();
      // A list leaves out what the user has no right to.
      return name.empty() ? Need{.right = Right::kLogin}
                          : Need{.right = Right::kGroup, .name = name};
    }
    case Body::kJoin:
    case Body::kToken:
      return Need{.right = Right::kToken};
  }
  return Need{.right = Right::kToken};
}

Result<void> check_need(const Router& router, const AccessPolicy& policy, const Caller& caller,
                        const Need& need) {
  TRY(check_started(router, policy, caller, need.right));
  return check_access(*router.users(), policy, caller, need.right, need.name);
}

Result<void> check_request(const Router& router, const AccessPolicy& policy, const Caller& caller,
                           const wire::Request& request) {
  if (mutant(Mutant::kRightsNotChecked)) return {};
  const auto users = router.users();
  const auto table = router.table();
  auto need = need_of(request, *table);
  // Without users, the inner clients of nodes may have no token.
  if (request.has_section() && !users->empty()) need = Need{.right = Right::kToken};
  const bool of_streams = !need || request.has_bulk() || request.has_watch();
  TRY(check_started(router, policy, caller, of_streams ? Right::kAnyRight : need->right));
  const auto& names = request.resolve().names();
  for (int i = 0; i < std::min(names.size(), kResolveNamesMax); ++i) {
    TRY(check_access(*users, policy, caller, Right::kAnyRight, names[i]));
  }
  if (!need) {
    // Strangers do not learn which ids exist.
    TRY(check_access(*users, policy, caller, Right::kLogin, {}));
    // The service says what is wrong, but only to callers with all rights: it may know the stream a
    // moment later.
    if (check_access(*users, policy, caller, Right::kAdmin, {})) return {};
    return std::unexpected(need.error());
  }
  auto checked = check_access(*users, policy, caller, need->right, need->name);
  if (checked && caller.login != nullptr) note_key_use(router, *users, *caller.login);
  if (checked || !need->id || checked.error().code() != Errc::kPermissionDenied) return checked;
  const User* const user = acting_user(*users, caller);
  if (user == nullptr || user->may(Right::kAnyRight, need->name)) return checked;
  // Ids can be guessed, so the names of foreign streams are not told.
  const std::string_view missing =
      right_name(need->right == Right::kAnyRight ? Right::kRead : need->right);
  return fail(Errc::kPermissionDenied,
              fmt::format("user '{}' may not {} this stream; an administrator can allow it with: "
                          "logctl users set {} --{} STREAM",
                          user->name, missing, user->name, missing));
}

void confirm_refusal(const Router& router, const Caller& caller, Error refusal,
                     std::int64_t deadline_monotonic_us, Check check, Decided decided) {
  // Nothing that group 0 knows lets in a client that has shown nothing. Once there are users, there
  // always are.
  const bool stranger = refusal.code() == Errc::kUnauthenticated && caller.login == nullptr &&
                        caller.acts_for.empty() && !router.users()->empty();
  if (stranger) return decided(std::unexpected(std::move(refusal)));
  if (router.seat(kMetaGroup)->group() == nullptr) {
    return decided(fail(Errc::kUnavailable, "this node does not know yet who may use it; retry"));
  }
  // The client may have waited for records until its deadline.
  const std::int64_t until =
      std::max(deadline_monotonic_us, router.now().monotonic_us + kConfirmUs);
  router.on_meta([&router, until, check = std::move(check),
                  decided = std::move(decided)](MetaGroup& meta) mutable {
    meta.when_current(until, [&router, check = std::move(check),
                              decided = std::move(decided)](const Result<void>& current) mutable {
      if (current) router.note_users_known();
      if (current) return decided(check());
      decided(fail(Errc::kUnavailable,
                   fmt::format("group 0 cannot say now who may do this, so only holders of the "
                               "token are served: {}",
                               current.error().message())));
    });
  });
}

void authorize(const Router& router, const AccessPolicy& policy, const Caller& caller,
               const Need& need, std::int64_t deadline_monotonic_us, Decided decided) {
  Check check = [&router, policy, caller, need] {
    return check_need(router, policy, caller, need);
  };
  auto checked = check();
  if (checked) return decided({});
  confirm_refusal(router, caller, std::move(checked).error(), deadline_monotonic_us,
                  std::move(check), std::move(decided));
}

void authorize_hello(const Router& router, const AccessPolicy& policy, const Caller& caller,
                     Decided decided) {
  if (caller.has_token) return decided({});
  if (caller.acts_for_others) {
    return decided(fail(Errc::kPermissionDenied,
                        "only a client that shows the cluster's token may act for others"));
  }
  if (!caller.encrypted && !caller.local && !policy.insecure) {
    return decided(fail(Errc::kUnauthenticated,
                        "this node takes only encrypted connections from other machines: log in "
                        "with the line that 'logctl users add' has printed, or use --token-file"));
  }
  // Requests without a login are refused one by one: some need none.
  if (caller.login == nullptr) return decided({});
  authorize(router, policy, caller, {.right = Right::kLogin},
            router.now().monotonic_us + kConfirmUs,
            [decided = std::move(decided)](Result<void> checked) mutable {
              // Each request is checked, too. Until then group 0 may have a leader.
              const bool unknown = !checked && checked.error().code() == Errc::kUnavailable;
              decided(unknown ? Result<void>() : std::move(checked));
            });
}

StreamFilter visible_streams(const Router& router, const AccessPolicy& policy, const Caller& caller,
                             Right right) {
  auto users = router.users();
  if (check_access(*users, policy, caller, Right::kAdmin, {})) {
    return [](std::string_view) { return true; };
  }
  const User* const user = acting_user(*users, caller);
  return [users = std::move(users), user, right](std::string_view name) {
    return user != nullptr && user->may(right, name);
  };
}

}  // namespace lignum::server
