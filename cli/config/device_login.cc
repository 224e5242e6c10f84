#include "cli/config/device_login.h"

#include <curl/curl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <atomic>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/config/http_call.h"
#include "cli/output/terminal.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/io/sleep.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

// Longer than a node waits for its provider.
constexpr std::chrono::seconds kSsoRequestTimeout{45};
// The default interval of RFC 8628, and its step after "slow_down".
constexpr Duration kDevicePollStep = 5 * kSecond;

// Returns the member, made safe for a terminal, or an empty string.
std::string sso_text(const boost::json::value& object, std::string_view name) {
  const auto* const value = object.is_object() ? object.get_object().if_contains(name) : nullptr;
  return value != nullptr && value->is_string() ? visible(value->get_string()) : std::string();
}

Duration sso_seconds(const boost::json::value& object, std::string_view name, Duration otherwise) {
  constexpr std::int64_t kSecondsMax = 3600;
  const auto* const value = object.get_object().if_contains(name);
  if (value == nullptr || !value->is_int64()) return otherwise;
  return std::clamp<std::int64_t>(value->get_int64(), 1, kSecondsMax) * kSecond;
}

Error sso_transfer_error(const std::string& url, CURLcode code, std::string_view details) {
  if (code == CURLE_ABORTED_BY_CALLBACK) return {Errc::kCancelled, "the login was interrupted"};
  if (code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE) {
    return {Errc::kUnauthenticated,
            fmt::format("cannot verify the certificate of {}: {}. Pass its CA with --ca-file; an "
                        "administrator gets the cluster's with 'logctl cluster certificate'",
                        url, details)};
  }
  return {Errc::kUnavailable, fmt::format("no reply from {}: {}", url, details)};
}

// Returns the JSON object of a successful reply.
Result<boost::json::value> read_sso_reply(const std::string& url, long status,
                                          std::string_view body) {
  boost::system::error_code error;
  boost::json::value reply = boost::json::parse(body, error);
  if (status == 200 && reply.is_object()) return reply;
  std::string message = sso_text(reply, "error");
  if (message.empty()) {
    message = fmt::format("{} is not the web UI of a cluster (status {})", url, status);
  }
  if (status == 401) return fail(Errc::kUnauthenticated, std::move(message));
  if (status == 403) return fail(Errc::kPermissionDenied, std::move(message));
  const bool may_retry = status == 429 || status >= 500;
  return fail(may_retry ? Errc::kUnavailable : Errc::kNotFound, std::move(message));
}

// Sends GET, or POST if there is a body.
Result<boost::json::value> call_sso_route(const DeviceLoginOptions& options,
                                          const std::string& path,
                                          const std::optional<std::string>& body,
                                          const std::atomic<bool>& interrupted) {
  const HttpResult result = send_http({.url = options.url + path,
                                       .method = body ? "POST" : "GET",
                                       .headers = {"Content-Type: application/json"},
                                       .body = body,
                                       .ca_file = options.ca_file,
                                       // A proxy could read a plaintext reply.
                                       .may_use_proxy = !options.url.starts_with("http:"),
                                       .timeout = kSsoRequestTimeout},
                                      interrupted);
  if (result.code == CURLE_OK) return read_sso_reply(options.url, result.status, result.body);
  return std::unexpected(sso_transfer_error(options.url, result.code, result.error));
}

Result<std::string> choose_sso_provider(const DeviceLoginOptions& options,
                                        const std::atomic<bool>& interrupted) {
  TRY_ASSIGN(listed, call_sso_route(options, "/v1/sso", std::nullopt, interrupted));
  std::vector<std::string> names;
  const boost::json::value& providers = listed.get_object()["providers"];
  if (providers.is_array()) {
    for (const auto& provider : providers.get_array()) names.push_back(sso_text(provider, "name"));
  }
  if (names.empty()) {
    return fail(Errc::kNotFound,
                "this cluster has no provider for people; an administrator can add one with "
                "'logctl sso add'");
  }
  if (options.provider.empty() && names.size() == 1) return names.front();
  if (std::ranges::count(names, options.provider) > 0) return options.provider;
  return fail(Errc::kInvalidArgument,
              fmt::format("--provider must be one of: {}", fmt::join(names, ", ")));
}

}  // namespace

Result<std::string> parse_sso_address(std::string_view text) {
  const std::size_t scheme_end = text.find("://");
  const bool has_scheme = scheme_end != std::string_view::npos;
  const std::string_view scheme = has_scheme ? text.substr(0, scheme_end) : "https";
  const std::string_view rest = strip_right(has_scheme ? text.substr(scheme_end + 3) : text, "/");
  const std::string_view authority = rest.substr(0, rest.find('/'));
  if ((scheme != "http" && scheme != "https") || authority.empty() ||
      rest.find_first_of("@?# \\") != std::string_view::npos) {
    return fail(Errc::kInvalidArgument,
                "--sso needs the address of the web UI, such as https://logs.example.com");
  }
  // An IPv6 address contains colons, and is enclosed in brackets.
  const bool has_port = authority.contains(':') && !authority.ends_with(']');
  const std::string_view host = has_port ? authority.substr(0, authority.rfind(':')) : authority;
  if (scheme == "http" && host != "localhost" && host != "127.0.0.1" && host != "[::1]") {
    return fail(Errc::kInvalidArgument,
                "--sso needs https://, because the reply contains your key; http:// is allowed "
                "only for localhost");
  }
  return fmt::format("{}://{}{}{}", scheme, authority, has_scheme || has_port ? "" : ":7402",
                     rest.substr(authority.size()));
}

Result<ConnectionString> log_in_with_device_flow(const DeviceLoginOptions& options,
                                                 Terminal& terminal,
                                                 const std::atomic<bool>& interrupted) {
  TRY_ASSIGN(provider, choose_sso_provider(options, interrupted));
  const std::string route = "/v1/sso/" + provider;
  TRY_ASSIGN(started, call_sso_route(options, route + "/device", "{}", interrupted));
  std::string link = sso_text(started, "verification_uri_complete");
  if (link.empty()) link = sso_text(started, "verification_uri");
  terminal.ask(fmt::format("Open this link in a browser, and confirm the code {}:\n\n  {}\n\n",
                           sso_text(started, "user_code"), link));
  const std::string poll = boost::json::serialize(
      boost::json::object{{"device_code", started.get_object()["device_code"]}});
  Duration interval = sso_seconds(started, "interval", kDevicePollStep);
  const auto deadline =
      std::chrono::steady_clock::now() + sso_seconds(started, "expires_in", 10 * kMinute);
  while (std::chrono::steady_clock::now() < deadline) {
    sleep_unless_stopped(interrupted, interval);
    if (interrupted) return fail(Errc::kCancelled, "the login was interrupted");
    const auto polled = call_sso_route(options, route + "/token", poll, interrupted);
    if (!polled && polled.error().code() != Errc::kUnavailable) {
      return std::unexpected(polled.error());
    }
    if (!polled) terminal.status(polled.error().message() + "; retrying");
    const std::string pending = polled ? sso_text(*polled, "pending") : "slow_down";
    if (pending.empty()) return parse_connection_string(sso_text(*polled, "connection_string"));
    if (pending == "slow_down") interval += kDevicePollStep;
  }
  return fail(Errc::kUnauthenticated, "the code has expired; run the command again");
}

}  // namespace lignum::cli
