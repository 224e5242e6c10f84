#include "server/access/principal.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/base/stream_validation.h"

namespace lignum::server {

namespace {

// A permission covers a literal prefix, so a pattern that begins with it cannot match anything
// outside of it.
bool covers_streams(const User& user, const NameList& streams) {
  return !streams.empty() && std::ranges::all_of(streams, [&user](const std::string& pattern) {
    return user.may(Permission::kRead, pattern);
  });
}

}  // namespace

Principal::Principal(const AccessTable& users, const AccessPolicy& policy, const Caller& caller)
    : users_(users),
      user_(acting_user(users, caller)),
      is_admin_(check_access(users, policy, caller, Permission::kAdmin, {})) {}

bool Principal::acts_for(std::string_view owner) const {
  if (is_admin_) return true;
  return user_ != nullptr &&
         (owner == user_->name || std::ranges::binary_search(user_->roles, owner));
}

bool Principal::may_view(const Sharing& object) const {
  const auto is_caller = [this](std::string_view name) { return acts_for(name); };
  if (is_caller(object.owner) || std::ranges::any_of(object.viewers, is_caller)) return true;
  if (user_ == nullptr || object.is_private) return false;
  return object.streams.empty() ? user_->may(Permission::kRead, "*")
                                : covers_streams(*user_, object.streams);
}

std::string Principal::default_owner(const NameList& streams) const {
  if (user_ == nullptr) return {};
  if (user_->roles.size() == 1) return user_->roles.front();
  const auto role = std::ranges::find_if(user_->roles, [&](const std::string& name) {
    const auto found = users_.find(name);
    return found != users_.end() && covers_streams(found->second, streams);
  });
  return role == user_->roles.end() ? user_->name : *role;
}

Result<void> check_viewers(const NameList& viewers, const NameList& before,
                           const AccessTable& users) {
  for (const std::string& name : viewers) {
    TRY(check_name("viewer", name));
    if (users.contains(name) || std::ranges::count(before, name) > 0) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("viewers: there is no user or role '{}'", name));
  }
  return {};
}

}  // namespace lignum::server
