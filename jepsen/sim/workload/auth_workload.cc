#include "jepsen/sim/workload/auth_workload.h"

#include <algorithm>
#include <array>
#include <cstdint>
#include <expected>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/workload.h"
#include "net/proto/client.pb.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/group/host/group_host.h"
#include "server/group/meta/meta_group.h"
#include "server/group/metadata_cache.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/state/meta/user_table.h"

namespace lignum::jepsen {

namespace {

using server::Permission;

constexpr const char* kTenantName = "tenant";
constexpr std::array kRights = {Permission::kRead, Permission::kWrite, Permission::kManage};
constexpr Duration kAuthPauseMax = 100 * kMillisecond;
constexpr std::uint32_t kAuthTimeoutMs = 3000;
constexpr Duration kChangeWithin = 2 * kSecond;
// On average one in this many actions changes the rules.
constexpr std::uint64_t kChangesOneIn = 12;

}  // namespace

AuthWorkload::AuthWorkload(World& world, std::vector<SimNode*> nodes, const Workload& workload)
    : world_(world),
      nodes_(std::move(nodes)),
      workload_(workload),
      random_(world.stream("tenant")) {}

void AuthWorkload::begin() {
  stream_ = workload_.streams().front().name;
  running_ = true;
  act();
}

void AuthWorkload::act() {
  if (!running_) return;
  if (random_.chance(1, kChangesOneIn)) {
    std::vector<server::Rule> rules;
    for (const Permission permission : kRights) {
      if (random_.chance(1, 2)) rules.push_back({.permission = permission, .names = stream_});
    }
    change(rules);
  } else if (SimNode& node = *nodes_[random_.below(nodes_.size())]; is_responsive(node)) {
    send_request(node);
  }
  world_.queue.after(draw_between(random_, Duration::zero(), kAuthPauseMax), [this] { act(); });
}

AuthWorkload::PendingRequest AuthWorkload::draw_request() {
  PendingRequest pending;
  const std::uint64_t id = workload_.streams().front().id.value();
  switch (random_.below(5)) {
    case 0:
      pending.permission = Permission::kWrite;
      pending.request.mutable_create_stream()->set_name(stream_);
      break;
    case 1:
      pending.permission = Permission::kManage;
      pending.request.mutable_trim()->set_stream(id);
      break;
    case 2:
      pending.permission = Permission::kAnyPermission;
      pending.tells = true;
      pending.request.mutable_offsets()->set_stream(id);
      break;
    default:
      pending.permission = Permission::kRead;
      pending.tells = true;
      pending.request.mutable_read()->set_stream(id);
      pending.request.mutable_read()->set_bytes_max(1);
      // A read at the watermark waits, so the rules may change meanwhile.
      if (random_.chance(1, 2))
        pending.request.mutable_read()->set_from_offset(random_.below(2000));
      pending.request.mutable_read()->set_wait_ms(static_cast<std::uint32_t>(random_.below(2000)));
  }
  pending.request.set_deadline_ms(kAuthTimeoutMs);
  return pending;
}

void AuthWorkload::send_request(SimNode& node) {
  auto pending = std::make_shared<PendingRequest>(draw_request());
  pending->users = node.host()->metadata().users();
  pending->change = change_;
  const server::Caller caller{.encrypted = true,
                              .login = std::make_shared<const net::Login>(net::Login{
                                  .user = kTenantName, .key = net::hash_key(kTenantName)})};
  server::dispatch(node.services(), {.request = pending->request, .payload = {}, .caller = caller},
                   [this, &node, pending](const server::ServiceReply& service_reply) {
                     verify(node, *pending, service_reply);
                   });
}

bool AuthWorkload::allows(const server::AccessTable& users, Permission permission) const {
  const auto user = users.find(kTenantName);
  return user != users.end() && user->second.may(permission, stream_);
}

void AuthWorkload::verify(SimNode& node, const PendingRequest& pending,
                          const server::ServiceReply& service_reply) {
  if (node.host() == nullptr) return;
  const auto users = node.host()->metadata().users();
  const Errc code = static_cast<Errc>(service_reply.response.failure().code());
  const bool refused = code == Errc::kPermissionDenied || code == Errc::kUnauthenticated;
  // A change may have been allowed when it began.
  const bool forbidden =
      (pending.tells || pending.users == users) && !allows(*users, pending.permission);
  if (!service_reply.response.has_failure() && forbidden) {
    world_.violate(
        Verdict::kSafety,
        fmt::format("a user was served request {}, although node {} knew that it lacked permission",
                    static_cast<int>(pending.request.body_case()), node.number()));
  }
  if (!refused || pending.change != change_ || !rules_) return;
  const server::User known{.name = kTenantName, .rules = *rules_, .keys = {}};
  if (!known.may(pending.permission, stream_)) return;
  world_.violate(
      Verdict::kSafety,
      fmt::format("node {} refuses request {} although the user had been granted permission: {}",
                  node.number(), static_cast<int>(pending.request.body_case()),
                  service_reply.response.failure().message()));
}

Payload AuthWorkload::next_command(const std::vector<server::Rule>& rules) const {
  // An administrator has to come first.
  server::AccessTable known;
  for (SimNode* node : nodes_) {
    if (!is_responsive(*node)) continue;
    const auto users = node->host()->metadata().users();
    for (const auto& [name, user] : *users) known.put(user);
  }
  if (known.empty()) {
    return server::encode_add_user(
        {.name = "admin", .rules = {{.permission = Permission::kAdmin, .names = {}}}, .keys = {}},
        net::hash_key("admin"));
  }
  const server::User user{.name = kTenantName, .rules = rules, .keys = {}};
  return known.contains(kTenantName) ? server::encode_set_user(user)
                                     : server::encode_add_user(user, net::hash_key(kTenantName));
}

void AuthWorkload::change(const std::vector<server::Rule>& rules) {
  const auto leader = std::ranges::find_if(nodes_, [](SimNode* node) {
    return is_responsive(*node) && node->host()->replicas().front()->admitting();
  });
  if (leader == nodes_.end()) return;
  rules_.reset();
  const std::uint64_t number = ++change_;
  const MonotonicTime deadline = (*leader)->clocks().monotonic + kChangeWithin;
  const auto changed =
      [this, number,
       rules](const std::expected<server::MetadataCache::UsersPtr, server::Refusal>& users) {
        // The reply to an earlier attempt says nothing about what came after it.
        if (!users || number != change_ || !(*users)->contains(kTenantName)) return;
        ++world_.faults["permissions changed"];
        ++change_;
        rules_ = rules;
      };
  (*leader)->host()->router().on_meta(
      [command = next_command(rules), deadline, changed](server::MetaGroup& meta) {
        meta.change_users(command, deadline, changed);
      });
}

void AuthWorkload::settle() {
  if (!std::exchange(settling_, true)) rules_.reset();
  if (settled()) return;
  change({});
  world_.queue.after(kChangeWithin, [this] { settle(); });
}

bool AuthWorkload::known_everywhere() const {
  return std::ranges::all_of(nodes_, [this](SimNode* node) {
    if (!is_responsive(*node)) return false;
    const auto users = node->host()->metadata().users();
    const auto user = users->find(kTenantName);
    return user != users->end() && user->second.rules == *rules_;
  });
}

}  // namespace lignum::jepsen
