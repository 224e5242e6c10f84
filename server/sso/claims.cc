#include "server/sso/claims.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <initializer_list>
#include <map>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/external_identity.h"
#include "server/sso/jwt.h"
#include "server/state/meta/user_table.h"
#include "storage/text/encoding.h"

namespace lignum::server::sso {

namespace {

namespace json = boost::json;

constexpr std::size_t kClaimBytesMax = 1024;
// Each element of an array gets a copy of the claim's name, so 256 KiB of JSON could otherwise take
// 135 MiB.
constexpr std::size_t kAllClaimsBytesMax = std::size_t{2} << 20;

void note_omission(std::vector<std::string>& omissions, std::string_view name,
                   std::string_view why) {
  constexpr std::size_t kOmissionsMax = 4;
  if (omissions.size() >= kOmissionsMax) return;
  std::string text = fmt::format("'{}' is ignored because {}", quote_provider(name), why);
  if (std::ranges::count(omissions, text) == 0) omissions.push_back(std::move(text));
}

bool has_claim(const json::object& claims, std::string_view name) {
  return claims.contains(name) && !claims.at(name).is_null();
}

// Some providers let people enter any address, and say in one of `flags` whether it is theirs. A
// flag describes the address of its own source, so it must not vouch for that of the other source.
void drop_unverified(std::string_view name, std::initializer_list<std::string_view> flags,
                     json::object& token, json::object& user_info,
                     std::vector<std::string>& omissions) {
  json::object& source = has_claim(token, name) ? token : user_info;
  json::object& other = has_claim(token, name) ? user_info : token;
  if (!has_claim(source, name)) return;
  const bool is_same = equal_ignoring_case(string_member(source, name), string_member(other, name));
  const bool other_may_deny = is_same || !has_claim(other, name);
  other.erase(name);
  for (const std::string_view flag : flags) {
    // Some providers, such as Amazon Cognito, send the flag as a string.
    const auto denies = [flag](const json::object& claims) {
      return claims.contains(flag) && claims.at(flag) != true && claims.at(flag) != "true" &&
             claims.at(flag) != "1";
    };
    const bool is_denied = denies(source) || (other_may_deny && denies(other));
    if (is_denied || !is_same) other.erase(flag);
    if (!is_denied) continue;
    source.erase(name);
    source[flag] = false;
    note_omission(omissions, name, fmt::format("{} is not true", flag));
  }
}

// True if the member `key` of `parent`, whose path is `path`, could be mistaken for a member of a
// nested object. Other names with dots are common, such as "https://example.com/roles".
bool imitates_nested_claim(const json::object& parent, std::string_view path,
                           std::string_view key) {
  // These are Keycloak's client IDs, among which "app" and "app.v2" are unrelated. Each is an
  // object, unlike an imitation of "app.roles".
  if (path == "resource_access." && parent.at(key).is_object()) return false;
  for (std::size_t dot = key.find('.'); dot != std::string_view::npos;
       dot = key.find('.', dot + 1)) {
    const std::string_view outer = key.substr(0, dot);
    if (parent.contains(outer) && parent.at(outer).is_structured()) return true;
    // These are known to be objects, even if this token has none.
    const bool is_known =
        outer == "realm_access" || outer == "resource_access" || outer == "kubernetes.io";
    if (path.empty() && is_known) return true;
  }
  return false;
}

// The JSON parser limits the depth of the recursion.
struct ClaimFlattener {
  std::vector<Claim>& claims;
  std::vector<std::string>& omissions;
  std::size_t bytes = 0;

  // `path` is empty, or ends with a dot.
  void add_members(const std::string& path, const json::object& object) {
    for (const auto& member : object) {
      const std::string name = path + std::string(member.key());
      const std::size_t count_before = claims.size();
      const std::size_t bytes_before = bytes;
      if (name.size() > kClaimBytesMax) {
        note_omission(omissions, name, "its name exceeds 1 KiB");
      } else if (imitates_nested_claim(object, path, member.key())) {
        note_omission(omissions, name, "its name is the path of a claim within an object");
      } else {
        add_value(name, member.value());
      }
      if (!path.empty() || bytes <= kAllClaimsBytesMax) continue;
      // Matches only grant access, so it is safe to continue with the other claims.
      claims.resize(count_before);
      bytes = bytes_before;
      note_omission(omissions, name, "it has too many values");
    }
  }

  void add_value(const std::string& name, const json::value& value) {
    if (bytes > kAllClaimsBytesMax || value.is_null() || value.is_double()) return;
    if (value.is_object()) return add_members(name + ".", value.get_object());
    if (value.is_array()) {
      for (const json::value& element : value.get_array()) add_value(name, element);
      return;
    }
    std::string text = value.is_string() ? std::string(value.get_string()) : json::serialize(value);
    if (text.size() > kClaimBytesMax) {
      return note_omission(omissions, name + "=...", "that value exceeds 1 KiB");
    }
    bytes += sizeof(Claim) + name.size() + text.size();
    claims.push_back({.name = name, .value = std::move(text)});
  }
};

// Entra ID omits the groups of a person who has more than 200, and refers to its Graph API instead.
void note_group_overage(const json::object& claims, std::vector<std::string>& omissions) {
  const json::value* const names = claims.if_contains("_claim_names");
  const bool refers =
      names != nullptr && names->is_object() && names->get_object().contains("groups");
  if (has_claim(claims, "groups") || (!refers && !claims.contains("hasgroups"))) return;
  omissions.push_back(
      fmt::format("the overage claim '{}' replaces the groups (Entra ID sends at most 200, so "
                  "match application roles instead)",
                  refers ? "_claim_names" : "hasgroups"));
}

std::string quote_first(std::span<const std::string_view> texts, std::size_t count) {
  std::string out;
  for (const std::string_view text : texts.first(std::min(count, texts.size()))) {
    out += fmt::format("{}'{}'", out.empty() ? "" : ", ", quote_provider(text));
  }
  return texts.size() > count ? fmt::format("{} and {} more", out, texts.size() - count) : out;
}

}  // namespace

Result<ExternalIdentity> identity_of(std::string_view provider, json::object claims,
                                     json::object user_info, std::vector<std::string>& omissions) {
  drop_unverified("email", {"email_verified", "xms_edov"}, claims, user_info, omissions);
  drop_unverified("phone_number", {"phone_number_verified"}, claims, user_info, omissions);
  for (auto& member : user_info) {
    if (!has_claim(claims, member.key())) claims[member.key()] = std::move(member.value());
  }
  note_group_overage(claims, omissions);
  ExternalIdentity identity{.provider = std::string(provider),
                            .subject = string_member(claims, "sub"),
                            .display_name = {},
                            .claims = {}};
  for (const std::string_view name : {"preferred_username", "email", "sub"}) {
    identity.display_name = string_member(claims, name);
    if (check_identity(identity)) break;
  }
  TRY(check_identity(identity));
  ClaimFlattener flattener{.claims = identity.claims, .omissions = omissions};
  flattener.add_members({}, claims);
  // Directories keep the capitals with which an address was entered. The state machine must compare
  // bytes as version 1.0 does, so the lowercase form becomes a second value.
  const std::string email = string_member(claims, "email");
  if (const std::string lower = ascii_lowercase(email); lower != email) {
    flattener.add_value("email", json::value(lower));
  }
  std::ranges::sort(identity.claims);
  return identity;
}

std::string describe_claims(const AccessTable& users, const ExternalIdentity& identity,
                            std::vector<std::string> omissions) {
  constexpr std::size_t kValuesShown = 5;
  constexpr std::size_t kNamesShown = 20;
  std::set<std::string_view> wanted;
  for (const User* const role : users.roles()) {
    for (const RoleMatch& match : role->matches) {
      if (match.provider == identity.provider) wanted.insert(match.claim);
    }
  }
  std::map<std::string_view, std::vector<std::string_view>> received;
  for (const Claim& claim : identity.claims) received[claim.name].emplace_back(claim.value);
  std::vector<std::string> parts = std::move(omissions);
  if (wanted.empty()) parts.emplace_back("no role has a match for this provider");
  std::vector<std::string_view> others;
  for (const auto& [name, values] : received) {
    if (wanted.erase(name) > 0 && parts.size() < kNamesShown) {
      parts.push_back(fmt::format("the claim '{}' is {}", quote_provider(name),
                                  quote_first(values, kValuesShown)));
    } else {
      others.push_back(name);
    }
  }
  const std::vector<std::string_view> missing(wanted.begin(), wanted.end());
  if (!missing.empty()) parts.push_back("there is no claim " + quote_first(missing, kValuesShown));
  if (!others.empty()) parts.push_back("the other claims are " + quote_first(others, kNamesShown));
  return fmt::format("{}", fmt::join(parts, "; "));
}

Result<void> check_room_for(const AccessTable& users, const ExternalIdentity& identity,
                            WallTime now) {
  constexpr std::size_t kRationedFrom = kUsersMax - 1000;
  constexpr std::size_t kReservedForLocalUsers = 100;
  const auto is_valid = [now](const UserKey& key) { return key.expires > now; };
  // UserTable evicts these when it needs their places.
  const auto is_idle = [&](const User& user) {
    return user.kind == UserKind::kExternal && user.last_login <= now - 2 * kLastLoginStep &&
           std::ranges::none_of(user.keys, is_valid);
  };
  // The place of an idle user counts as free, so its return takes one.
  const User* const known = users.find_external(identity);
  if (users.size() < kRationedFrom || (known != nullptr && !is_idle(*known))) return {};
  std::size_t used = 0;
  std::map<std::string_view, std::size_t> members;
  for (const auto& [name, user] : users) {
    if (is_idle(user)) continue;
    ++used;
    for (const std::string& role : user.roles) ++members[role];
  }
  const auto holds = [&identity](const RoleMatch& match) {
    return identity.find_claim(match) != nullptr;
  };
  const auto has_room = [&](const User* role) {
    return used + members[role->name] + kReservedForLocalUsers < kUsersMax &&
           std::ranges::any_of(role->matches, holds);
  };
  if (used < kRationedFrom || std::ranges::any_of(users.roles(), has_room)) return {};
  return fail(Errc::kOverloaded,
              fmt::format("user limit reached for the roles of '{}' ({} of {} users); an "
                          "administrator can make room with 'logctl users rm'",
                          identity.display_name, used, kUsersMax));
}

}  // namespace lignum::server::sso
