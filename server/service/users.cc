
#include <algorithm>
#include <cstddef>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include <fmt/format.h>
#include "net/proto/access.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/base/stream_validation.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/node_handlers.h"
#include "server/service/request_handlers.h"
#include "server/state/meta/user_table.h"

namespace lignum::server {

namespace {

// Bytes of users in one reply, whose header has 256 KiB.
constexpr std::size_t kPageBytesMax = std::size_t{128} << 10;

void encode_user(const User& user, wire::User& out) {
  out.set_name(user.name);
  for (const Rule& rule : user.rules) {
    wire::Rule& encoded = *out.add_rules();
    encoded.set_permission(std::string(permission_name(rule.permission)));
    encoded.set_names(rule.names);
  }
  for (const UserKey& key : user.keys) {
    wire::UserKey& encoded = *out.add_keys();
    encoded.set_number(key.number);
    encoded.set_created_us(to_micros(key.created));
    encoded.set_used_us(to_micros(key.used));
  }
  out.set_write_rate(user.write_rate);
  out.set_read_rate(user.read_rate);
  out.set_search_cpu(user.search_cpu);
  if (user.max_shards) out.set_max_shards(*user.max_shards);
}

Result<User> decode_user(const wire::User& user) {
  User out{.name = user.name(),
           .rules = {},
           .keys = {},
           .write_rate = user.write_rate(),
           .read_rate = user.read_rate(),
           .search_cpu = user.search_cpu(),
           .max_shards = user.has_max_shards() ? std::optional(user.max_shards()) : std::nullopt};
  for (const wire::Rule& encoded : user.rules()) {
    const auto permission = parse_permission(encoded.permission());
    if (!permission) {
      return fail(Errc::kInvalidArgument,
                  "a permission must be read, write, manage, group or admin");
    }
    Rule rule{.permission = *permission, .names = encoded.names()};
    // A rule that is given twice counts once.
    if (std::ranges::find(out.rules, rule) == out.rules.end()) out.rules.push_back(std::move(rule));
  }
  TRY(check_user(out));
  return out;
}

// What a request changes: the command, the user whose state the reply shows, and the new key.
struct Change {
  Payload command;
  std::string user;
  std::string key{};
};

Result<Change> change_of(const wire::UsersRequest& request, const NodeInfo& info) {
  using Body = wire::UsersRequest::ChangeCase;
  switch (request.change_case()) {
    case Body::kAdd: {
      TRY_ASSIGN(user, decode_user(request.add()));
      std::string key = info.make_user_key();
      return Change{.command = encode_add_user(user, net::hash_key(key)),
                    .user = user.name,
                    .key = std::move(key)};
    }
    case Body::kSet: {
      TRY_ASSIGN(user, decode_user(request.set()));
      return Change{.command = encode_set_user(user), .user = user.name};
    }
    case Body::kRemove:
      TRY(check_name("user", request.remove()));
      return Change{.command = encode_remove_user(request.remove()), .user = request.remove()};
    case Body::kAddKey: {
      TRY(check_name("user", request.add_key()));
      std::string key = info.make_user_key();
      return Change{.command = encode_add_key(request.add_key(), net::hash_key(key)),
                    .user = request.add_key(),
                    .key = std::move(key)};
    }
    case Body::kRemoveKey: {
      const wire::KeyOfUser& key = request.remove_key();
      TRY(check_name("user", key.user()));
      return Change{.command = encode_remove_key(key.user(), key.number()), .user = key.user()};
    }
    case Body::CHANGE_NOT_SET:
      break;
  }
  return fail(Errc::kUnsupported, "this node does not support the requested user change");
}

// Administrators see all users; others see only themselves and their own permissions.
ServiceReply list_of(const ServiceContext& context, const Caller& caller,
                     const std::string& after) {
  ServiceReply result;
  wire::UsersReply& reply = *result.response.mutable_users();
  const auto table = context.router.users();
  const AccessTable& users = *table;
  const auto all = check_access(users, context.access, caller, Permission::kChangeUsers, {});
  if (!all) {
    const User* const self = acting_user(users, caller);
    if (self == nullptr) return failure(all.error());
    if (self->name > after) encode_user(*self, *reply.add_users());
    return result;
  }
  std::size_t bytes = 0;
  for (auto next = users.upper_bound(after); next != users.end(); ++next) {
    wire::User& user = *reply.add_users();
    encode_user(next->second, user);
    bytes += user.ByteSizeLong();
    if (bytes <= kPageBytesMax || reply.users_size() == 1) continue;
    reply.mutable_users()->RemoveLast();
    reply.set_more(true);
    break;
  }
  return result;
}

void list_users(const ServiceContext& context, const Call& call, Respond respond) {
  context.router.on_meta([&context, caller = call.caller, after = call.request.users().after(),
                          deadline = call.deadline,
                          respond = std::move(respond)](MetaGroup& meta) mutable {
    meta.when_current(deadline, [&context, caller, after, respond = std::move(respond)](
                                    const Result<void>& current) mutable {
      respond(current ? list_of(context, caller, after) : failure(current.error()));
    });
  });
}

}  // namespace

void serve_users(const ServiceContext& context, const Call& call, Respond respond) {
  const NodeInfo& info = context.info;
  const Router& router = context.router;
  const wire::UsersRequest& request = call.request.users();
  if (request.change_case() == wire::UsersRequest::CHANGE_NOT_SET) {
    return list_users(context, call, std::move(respond));
  }
  auto change = change_of(request, info);
  if (!change) return respond(failure(change.error()));
  router.on_meta([change = std::move(*change), cluster_key = info.cluster_key(),
                  deadline = call.deadline, respond = std::move(respond)](MetaGroup& meta) mutable {
    Payload command = std::move(change.command);
    meta.change_users(std::move(command), deadline,
                      [change = std::move(change), cluster_key = std::move(cluster_key),
                       respond = std::move(respond)](
                          const std::expected<Router::UsersPtr, Refusal>& users) mutable {
                        if (!users) return respond(failure(users.error()));
                        ServiceReply result;
                        wire::UsersReply& reply = *result.response.mutable_users();
                        const auto user = (*users)->find(change.user);
                        if (user != (*users)->end()) encode_user(user->second, *reply.add_users());
                        reply.set_key(std::move(change.key));
                        reply.set_cluster_key(std::move(cluster_key));
                        respond(std::move(result));
                      });
  });
}

}  // namespace lignum::server
