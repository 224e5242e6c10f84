#include "server/access/external_identity.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/base/stream_validation.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::server {

namespace {

constexpr std::size_t kProviderSettingBytesMax = 1024;
constexpr std::size_t kJwksBytesMax = std::size_t{64} << 10;
// OpenID Connect Core, section 2.
constexpr std::size_t kSubjectBytesMax = 255;

bool is_printable_line(std::string_view text, std::size_t bytes_max) {
  return text.size() <= bytes_max && is_utf8(text) &&
         std::ranges::none_of(text, [](unsigned char c) { return c < 0x20 || c == 0x7F; });
}

Result<void> check_client_settings(const Provider& provider) {
  if (!provider.client_auth.empty() && provider.client_auth != "basic" &&
      provider.client_auth != "post") {
    return fail(Errc::kInvalidArgument, "--client-auth must be basic or post");
  }
  if (provider.device_client_id.empty() && !provider.device_client_secret.empty()) {
    return fail(Errc::kInvalidArgument,
                "--device-client-secret-file needs --device-client-id; set or clear both");
  }
  return {};
}

}  // namespace

bool is_secure_url(std::string_view url) {
  if (url.starts_with("https://")) return true;
  constexpr std::string_view kPlain = "http://";
  if (!url.starts_with(kPlain)) return false;
  url.remove_prefix(kPlain.size());
  std::string_view host = url.substr(0, url.find_first_of("/?#"));
  const std::size_t port = host.find_last_not_of("0123456789");
  if (port != std::string_view::npos && host[port] == ':') host = host.substr(0, port);
  return host == "localhost" || host == "127.0.0.1" || host == "[::1]";
}

Result<void> check_provider(const Provider& provider) {
  TRY(check_new_name("provider", provider.name));
  if (provider.name.size() > kRoleNameBytesMax || provider.name.starts_with("__")) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("a provider name has at most {} characters, and does not begin with '__'",
                    kRoleNameBytesMax));
  }
  for (const std::string* const setting :
       {&provider.issuer, &provider.client_id, &provider.client_secret, &provider.audience,
        &provider.scopes, &provider.display_name, &provider.device_client_id,
        &provider.device_client_secret}) {
    if (is_printable_line(*setting, kProviderSettingBytesMax)) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("each setting of a provider must be one line of at most {} bytes",
                            kProviderSettingBytesMax));
  }
  if (provider.issuer.empty() || (provider.client_id.empty() && provider.audience.empty())) {
    return fail(Errc::kInvalidArgument,
                "a provider needs --issuer, and --client-id (for people) or --audience (for "
                "programs)");
  }
  TRY(check_client_settings(provider));
  // Otherwise the issuer is only compared, and need not be a URL.
  const bool is_contacted = !provider.client_id.empty() || provider.jwks.empty();
  if (is_contacted && (!is_secure_url(provider.issuer) ||
                       provider.issuer.find_first_of(" ?#") != std::string::npos)) {
    return fail(Errc::kInvalidArgument,
                "the issuer must be an https:// URL without a query; http:// is allowed only for "
                "localhost");
  }
  if (!provider.scopes.empty() && !(" " + provider.scopes + " ").contains(" openid ")) {
    return fail(Errc::kInvalidArgument,
                "the scopes must be separated by spaces and include 'openid'");
  }
  if (provider.jwks.size() > kJwksBytesMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the key set has more than {} bytes", kJwksBytesMax));
  }
  if (provider.session >= kSecond && provider.session <= kSessionMax) return {};
  return fail(Errc::kInvalidArgument, "a session must last between 1s and 30d");
}

Result<RoleMatch> RoleMatch::parse(std::string_view text) {
  const std::size_t colon = text.find(':');
  const std::size_t equals = text.find('=');
  if (!is_printable_line(text, kProviderSettingBytesMax) || equals == std::string_view::npos ||
      colon >= equals || colon + 1 == equals || equals + 1 == text.size()) {
    return fail(Errc::kInvalidArgument,
                "a match must have the form PROVIDER:CLAIM=VALUE, such as 'corp:groups=shop-devs'");
  }
  RoleMatch match{.provider = std::string(text.substr(0, colon)),
                  .claim = std::string(text.substr(colon + 1, equals - colon - 1)),
                  .pattern = std::string(text.substr(equals + 1))};
  TRY(check_name("provider", match.provider));
  const bool is_valid =
      match.is_domain()
          ? match.pattern.size() > 2 && match.pattern.find_first_of("*@", 2) == std::string::npos
          : match.pattern.find('*') >= match.pattern.size() - 1;
  if (is_valid) return match;
  return fail(Errc::kInvalidArgument,
              "in a match, '*' may only be the last character of the value, or precede a domain, "
              "as in '*@example.com'");
}

std::string RoleMatch::text() const { return fmt::format("{}:{}={}", provider, claim, pattern); }

const Claim* ExternalIdentity::find_claim(const RoleMatch& match) const {
  if (match.provider != provider) return nullptr;
  if (match.is_domain()) {
    const std::string_view suffix = std::string_view(match.pattern).substr(1);
    const auto values = std::ranges::equal_range(claims, match.claim, {}, &Claim::name);
    const auto address = std::ranges::find_if(
        values,
        [suffix](std::string_view value) {
          // From the first '@', because mail systems disagree about the domain of "a@b@c".
          return value.contains('@') && equal_ignoring_case(value.substr(value.find('@')), suffix);
        },
        &Claim::value);
    return address == values.end() ? nullptr : &*address;
  }
  const bool is_prefix = match.pattern.ends_with('*');
  const std::string_view wanted =
      std::string_view(match.pattern).substr(0, match.pattern.size() - (is_prefix ? 1 : 0));
  const auto first = std::ranges::partition_point(claims, [&](const Claim& claim) {
    return claim.name != match.claim ? claim.name < match.claim : claim.value < wanted;
  });
  const bool found = first != claims.end() && first->name == match.claim &&
                     (is_prefix ? first->value.starts_with(wanted) : first->value == wanted);
  return found ? &*first : nullptr;
}

std::string ExternalIdentity::user_name(std::string_view issuer) const {
  constexpr std::size_t kReadableBytesMax = 64;
  // The end of a subject such as "system:serviceaccount:logs:agent" is the most specific part.
  std::string readable =
      display_name.substr(display_name.size() - std::min(display_name.size(), kReadableBytesMax));
  std::ranges::replace_if(
      readable,
      [](char c) {
        const char lower = ascii_lower(c);
        return (lower < 'a' || lower > 'z') && (c < '0' || c > '9') && c != '.' && c != '-';
      },
      '_');
  const net::KeyHash hash = net::hash_key(fmt::format("{}\n{}", issuer, subject));
  return fmt::format("{}.{}-{}", provider, readable,
                     encode_hex({reinterpret_cast<const char*>(hash.data()), 4}));
}

Result<void> check_identity(const ExternalIdentity& identity) {
  for (const std::string* const name : {&identity.subject, &identity.display_name}) {
    if (!name->empty() && is_printable_line(*name, kSubjectBytesMax)) continue;
    return fail(Errc::kUnauthenticated,
                fmt::format("the subject and the name of an external user must be 1 to {} bytes of "
                            "printable UTF-8",
                            kSubjectBytesMax));
  }
  return {};
}

}  // namespace lignum::server
