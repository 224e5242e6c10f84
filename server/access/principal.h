#pragma once

// Decides who may view and change the objects that have an owner: alerts, metrics from logs and
// saved searches (docs/guides/sharing.md).

#include <google/protobuf/repeated_ptr_field.h>

#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"

namespace lignum::server {

using NameList = google::protobuf::RepeatedPtrField<std::string>;

// The parts of an object that decide who may view it.
struct Sharing {
  // A user or a role; empty: only administrators.
  std::string_view owner;
  // The names and patterns of the streams that the object reads. Empty if it may read any.
  const NameList& streams;
  // Users and roles.
  const NameList& viewers;
  // The permission to read `streams` is not enough.
  bool is_private = false;
};

// A caller with the permissions that one version of the user table gives it.
class Principal {
 public:
  // `users` must outlive this object.
  Principal(const AccessTable& users, const AccessPolicy& policy, const Caller& caller);

  // Null with the token, without a login, and if the user was removed.
  [[nodiscard]] const User* user() const { return user_; }
  // Also true with the token, and in a cluster that needs no login.
  [[nodiscard]] bool is_admin() const { return is_admin_; }

  // True if the caller may change the objects of `owner`: it is that user, a member of that role,
  // or an administrator.
  [[nodiscard]] bool acts_for(std::string_view owner) const;
  // True if the caller acts for the owner or a viewer, or may read every stream that the object's
  // patterns can ever match.
  [[nodiscard]] bool may_view(const Sharing& object) const;
  // Returns the owner of a shared object that reads `streams`. An external user is removed some
  // time after its last login, so a role with the same access to the streams is preferred.
  [[nodiscard]] std::string default_owner(const NameList& streams) const;

 private:
  const AccessTable& users_;
  const User* user_;
  bool is_admin_;
};

// Fails with kInvalidArgument if one of `viewers` is no user or role. Those in `before` are
// accepted, so that the removal of a role does not block other changes.
[[nodiscard]] Result<void> check_viewers(const NameList& viewers, const NameList& before,
                                         const AccessTable& users);

}  // namespace lignum::server
