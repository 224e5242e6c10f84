#pragma once

// Converts the JSON claims of a provider into those that roles match, and decides whether and why a
// login is refused. The functions read no clock and are thread-safe.

#include <boost/json/object.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/external_identity.h"

namespace lignum::server::sso {

// Converts the claims of a verified token, and those of `user_info` that the token lacks. Strings,
// integers and booleans become claims, also within arrays and objects. Claims that are unverified,
// ambiguous or too large are omitted, and the first few of them are described in `omissions`. Fails
// like check_identity().
[[nodiscard]] Result<ExternalIdentity> identity_of(std::string_view provider,
                                                   boost::json::object claims,
                                                   boost::json::object user_info,
                                                   std::vector<std::string>& omissions);

// Describes the claims of a login without a role. The text is stored in the audit log, which cannot
// be erased, so it contains values only of the claims that roles refer to. It never reveals the
// values that they expect.
[[nodiscard]] std::string describe_claims(const AccessTable& users,
                                          const ExternalIdentity& identity,
                                          std::vector<std::string> omissions);

// Fails with kOverloaded if `identity` is a new or idle user, the table is nearly full, and each of
// its roles has its share. A team that can create subjects, such as service accounts, could
// otherwise keep all other teams from logging in, and administrators from adding users.
[[nodiscard]] Result<void> check_room_for(const AccessTable& users,
                                          const ExternalIdentity& identity, WallTime now);

}  // namespace lignum::server::sso
