#include "net/client/connection_string.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <fstream>
#include <ios>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/tls/cluster_keys.h"
#include "net/tls/tls_session.h"
#include "raft/base/error.h"
#include "storage/text/encoding.h"

namespace lignum {

namespace {

std::unexpected<Error> refuse(std::string_view endpoint, std::string_view what) {
  return fail(Errc::kInvalidArgument,
              fmt::format("invalid endpoint '{}': {}; expected HOST:PORT, as in {}", endpoint, what,
                          kDefaultEndpoint));
}

// Non-ASCII characters are left to the resolver.
bool in_name(char character) {
  const auto byte = static_cast<unsigned char>(character);
  return byte >= 0x80 || (byte >= '0' && byte <= '9') || (byte >= 'a' && byte <= 'z') ||
         (byte >= 'A' && byte <= 'Z') || byte == '.' || byte == '-' || byte == '_';
}

// Between brackets: an IPv6 address, with a zone such as fe80::1%eth0.
bool in_brackets(char character) {
  return in_name(character) || character == ':' || character == '%';
}

Result<void> check_host(std::string_view endpoint, std::string_view host) {
  if (host.empty() || host == "[]") return refuse(endpoint, "it has no host");
  std::string_view name = host;
  const bool bracketed = host.front() == '[' && host.back() == ']';
  if (bracketed) name = host.substr(1, host.size() - 2);
  if (!bracketed && std::ranges::count(host, ':') > 1) {
    return refuse(endpoint, "an IPv6 address needs brackets, as in [::1]:7400");
  }
  const auto bad = std::ranges::find_if_not(name, bracketed ? in_brackets : in_name);
  if (bad == name.end()) return {};
  return refuse(endpoint,
                fmt::format("'{}' is not allowed in the host '{}'", std::string(1, *bad), host));
}

Result<void> check_endpoint(std::string_view endpoint) {
  const std::size_t colon = endpoint.rfind(':');
  if (colon == std::string_view::npos || endpoint.ends_with(']')) {
    return refuse(endpoint, "it has no port");
  }
  if (const std::size_t scheme = endpoint.find("://"); scheme != std::string_view::npos) {
    return refuse(endpoint, fmt::format("omit the '{}'", endpoint.substr(0, scheme + 3)));
  }
  TRY(check_host(endpoint, endpoint.substr(0, colon)));
  const std::string_view port = endpoint.substr(colon + 1);
  if (parse_integer<std::uint16_t>(port).value_or(0) != 0) return {};
  return refuse(endpoint, fmt::format("'{}' is not a port from 1 to 65535", port));
}

}  // namespace

Result<std::vector<std::string>> parse_endpoints(std::string_view text) {
  std::vector<std::string> endpoints;
  while (!text.empty()) {
    const std::size_t comma = std::min(text.find(','), text.size());
    const std::string_view one = text.substr(0, comma);
    text.remove_prefix(std::min(comma + 1, text.size()));
    if (one.empty()) continue;
    TRY(check_endpoint(one));
    endpoints.emplace_back(one);
  }
  if (!endpoints.empty()) return endpoints;
  return fail(Errc::kInvalidArgument,
              fmt::format("no endpoint was given; expected HOST:PORT, as in {}", kDefaultEndpoint));
}

namespace {

constexpr std::string_view kScheme = "lignum://";
constexpr std::string_view kKeyStart = "lgn_";
constexpr std::string_view kSpace = " \t\r\n";
// The length of 32 bytes in base64url.
constexpr std::size_t kSecretLength = 43;

std::unexpected<Error> refuse(std::string_view what) {
  return fail(Errc::kInvalidArgument, fmt::format("invalid connection string: {}", what));
}

bool in_base64url(char character) {
  return (character >= 'a' && character <= 'z') || (character >= 'A' && character <= 'Z') ||
         (character >= '0' && character <= '9') || character == '-' || character == '_';
}

// `name` identifies the part for error messages, which never quote `text`.
Result<void> check_secret(std::string_view name, std::string_view text) {
  if (text.size() < kSecretLength) {
    return refuse(fmt::format("{} is incomplete; copy the entire string", name));
  }
  if (text.size() == kSecretLength && std::ranges::all_of(text, in_base64url)) return {};
  return refuse(fmt::format("{} contains invalid characters", name));
}

Result<void> check_user(std::string_view user, std::string_view key) {
  if (user.empty()) return refuse("it has no user; it must begin with lignum://USER:KEY@");
  if (!key.starts_with(kKeyStart)) {
    return refuse(fmt::format("the key must begin with {}", kKeyStart));
  }
  return check_secret("the key", key.substr(kKeyStart.size()));
}

Result<std::vector<std::string>> parse_cluster_keys(std::string_view text) {
  std::vector<std::string> keys;
  while (true) {
    const std::size_t comma = std::min(text.find(','), text.size());
    TRY(check_secret("the cluster's public key (the last part)", text.substr(0, comma)));
    keys.emplace_back(text.substr(0, comma));
    if (comma == text.size()) return keys;
    text.remove_prefix(comma + 1);
  }
}

}  // namespace

Result<ConnectionString> parse_connection_string(std::string_view text) {
  text = strip(text, kSpace);
  if (text.empty()) return refuse("it is empty");
  if (!text.starts_with(kScheme)) return refuse(fmt::format("it must begin with {}", kScheme));
  if (text.find_first_of(kSpace) != std::string_view::npos) {
    return refuse("it contains a space or a line break; copy it as one line");
  }
  text.remove_prefix(kScheme.size());
  // No part contains the character that ends it.
  const std::size_t slash = std::min(text.find('/'), text.size());
  const std::string_view location = text.substr(0, slash);
  const std::size_t at = location.rfind('@');
  const std::size_t colon = location.find(':');
  if (at == std::string_view::npos || colon > at) {
    return refuse("it has no user or no key; it must begin with lignum://USER:KEY@");
  }
  ConnectionString line{.user = std::string(location.substr(0, colon)),
                        .key = std::string(location.substr(colon + 1, at - colon - 1)),
                        .endpoints = {},
                        .cluster_keys = {}};
  TRY(check_user(line.user, line.key));
  const std::string_view endpoints = location.substr(at + 1);
  if (!endpoints.empty()) {
    // Endpoint errors quote the address, which must not leak a key.
    if (endpoints.contains(kKeyStart)) return refuse("the address list contains a key");
    auto parsed = parse_endpoints(endpoints);
    if (!parsed) return refuse(parsed.error().message());
    line.endpoints = *std::move(parsed);
  }
  if (slash == text.size()) {
    return refuse("the cluster's public key is missing from the end; copy the entire string");
  }
  TRY_ASSIGN(keys, parse_cluster_keys(text.substr(slash + 1)));
  line.cluster_keys = std::move(keys);
  return line;
}

std::string format_connection_string(const ConnectionString& line) {
  return fmt::format("{}{}:{}@{}/{}", kScheme, line.user, line.key, fmt::join(line.endpoints, ","),
                     fmt::join(line.cluster_keys, ","));
}

}  // namespace lignum

namespace lignum::net {

namespace {

// Nodes accept no more in a hello.
constexpr std::size_t kJwtFileBytesMax = std::size_t{15} << 10;

Result<std::string> read_jwt_file(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  if (!file)
    return fail(Errc::kInvalidArgument, fmt::format("cannot read the JWT file '{}'", path));
  std::string text(kJwtFileBytesMax + 1, '\0');
  file.read(text.data(), static_cast<std::streamsize>(text.size()));
  text.resize(static_cast<std::size_t>(file.gcount()));
  if (text.size() <= kJwtFileBytesMax && std::ranges::count(text, '.') == 2) {
    return std::string(strip(text));
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' must contain one JWT of at most {} bytes", path, kJwtFileBytesMax));
}

Result<void> add_jwt(const ClientOptions& options, ClientAccess& access) {
  if (!options.login.empty() || !options.token.empty()) {
    return fail(Errc::kInvalidArgument,
                "specify only one of a connection string, a token and a JWT");
  }
  auto keys = parse_cluster_keys(options.cluster_keys);
  // Without the key, an impostor could collect the JWT.
  if (!keys) {
    return fail(
        Errc::kInvalidArgument,
        "a JWT needs the cluster's public key: the 43 characters that 'logctl sso ls' shows");
  }
  TRY_ASSIGN(first, read_jwt_file(options.jwt_file));
  access.protection.tls = std::make_shared<const TlsClient>(*std::move(keys));
  access.jwt = [path = options.jwt_file, last = std::make_shared<std::string>(std::move(first))] {
    // The file may be missing while it is replaced.
    if (auto current = read_jwt_file(path)) *last = *std::move(current);
    return *last;
  };
  return {};
}

}  // namespace

Result<ClientAccess> read_access(const ClientOptions& options) {
  ClientAccess access{.protection = {.tls = nullptr, .insecure = options.insecure},
                      .user = {},
                      .key = {},
                      .endpoints = options.endpoints};
  if (!options.login.empty() && !options.token.empty()) {
    return fail(Errc::kInvalidArgument, "specify either a connection string or a token, not both");
  }
  if (!options.jwt_file.empty()) {
    TRY(add_jwt(options, access));
  } else if (!options.login.empty()) {
    TRY_ASSIGN(line, parse_connection_string(options.login));
    access.protection.tls = std::make_shared<const TlsClient>(std::move(line.cluster_keys));
    access.user = std::move(line.user);
    access.key = std::move(line.key);
    if (!line.endpoints.empty()) access.endpoints = std::move(line.endpoints);
  } else if (!options.token.empty()) {
    TRY_ASSIGN(keys, ClusterKeys::derive(options.token));
    access.protection.tls = std::make_shared<const TlsClient>(*keys);
  }
  return access;
}

}  // namespace lignum::net
