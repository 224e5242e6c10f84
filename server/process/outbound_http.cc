#include "server/process/outbound_http.h"

#include <curl/curl.h>
#include <fmt/format.h>
#include <netdb.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <expected>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/object/ca_bundle.h"
#include "storage/text/address_range.h"

namespace lignum::server {

namespace {

// The ranges that are not globally reachable (RFC 6890), multicast, and the IPv6 ranges that embed
// an IPv4 address. Global IPv6 addresses are in 2000::/3.
constexpr std::string_view kInternalNetworks =
    "0.0.0.0/8,10.0.0.0/8,100.64.0.0/10,127.0.0.0/8,169.254.0.0/16,172.16.0.0/12,192.0.0.0/24,"
    "192.168.0.0/16,198.18.0.0/15,224.0.0.0/3,::/3,2001::/32,2002::/16,4000::/2,8000::/1";

constexpr std::chrono::seconds kHostCheckTimeout{2};

// The state of one request, for libcurl's callbacks.
struct Transfer {
  const OutboundPolicy& policy;
  const OutboundRequest& request;
  // If true, the addresses are checked, but no connection is made.
  bool dry_run = false;
  std::string body{};
  // The last address that the policy has forbidden.
  std::string forbidden{};
  // The policy has permitted an address.
  bool permitted = false;
};

curl_socket_t open_permitted_socket(void* data, curlsocktype /*purpose*/, curl_sockaddr* address) {
  Transfer& transfer = *static_cast<Transfer*>(data);
  std::array<char, NI_MAXHOST> text{};
  if (::getnameinfo(&address->addr, address->addrlen, text.data(), text.size(), nullptr, 0,
                    NI_NUMERICHOST) != 0) {
    return CURL_SOCKET_BAD;
  }
  // A link-local address ends with its interface.
  const std::string_view scoped(text.data());
  const std::string_view host = scoped.substr(0, scoped.find('%'));
  if (!transfer.policy.permits(host)) {
    transfer.forbidden = host;
    return CURL_SOCKET_BAD;
  }
  transfer.permitted = true;
  if (transfer.dry_run) return CURL_SOCKET_BAD;
  return ::socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
}

std::size_t receive_body(char* bytes, std::size_t /*unit*/, std::size_t size, void* data) {
  Transfer& transfer = *static_cast<Transfer*>(data);
  const std::size_t limit = transfer.request.response_bytes_max;
  if (limit == 0) return size;
  if (transfer.body.size() + size > limit) return 0;
  transfer.body.append(bytes, size);
  return size;
}

int poll_cancellation(void* data, curl_off_t /*download_total*/, curl_off_t /*downloaded*/,
                      curl_off_t /*upload_total*/, curl_off_t /*uploaded*/) {
  const auto& canceled = static_cast<Transfer*>(data)->request.canceled;
  return canceled && canceled() ? 1 : 0;
}

Error transfer_error(CURLcode code, const Transfer& transfer) {
  if (!transfer.permitted && !transfer.forbidden.empty()) {
    return {Errc::kPermissionDenied,
            fmt::format("{} is an internal address; to permit it, add it to the setting "
                        "outbound.allow of every node",
                        transfer.forbidden)};
  }
  if (code == CURLE_WRITE_ERROR) {
    return {Errc::kTooLarge,
            fmt::format("the response exceeds {} bytes", transfer.request.response_bytes_max)};
  }
  if (code == CURLE_ABORTED_BY_CALLBACK) return {Errc::kCancelled, "the request was canceled"};
  if (code == CURLE_OPERATION_TIMEDOUT) {
    return {Errc::kTimeout,
            fmt::format("no response within {} ms", transfer.request.timeout.count())};
  }
  if (code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE) {
    return {Errc::kUnavailable,
            "the server's certificate cannot be verified; set outbound.ca_file to its CA"};
  }
  return {Errc::kUnavailable, curl_easy_strerror(code)};
}

Result<OutboundResponse> perform_transfer(Transfer transfer) {
  const OutboundPolicy& policy = transfer.policy;
  const OutboundRequest& request = transfer.request;
  static const CURLcode kStarted = curl_global_init(CURL_GLOBAL_DEFAULT);
  CHECK(kStarted == CURLE_OK);
  TRY(check_outbound_url(request.url));
  const std::unique_ptr<CURL, void (*)(CURL*)> curl(curl_easy_init(), curl_easy_cleanup);
  CHECK(curl != nullptr);
  const auto set = [&curl](CURLoption option, auto value) {
    CHECK(curl_easy_setopt(curl.get(), option, value) == CURLE_OK);
  };
  set(CURLOPT_URL, request.url.c_str());
  set(CURLOPT_PROTOCOLS_STR, "http,https");
  set(CURLOPT_PROXY, "");
  set(CURLOPT_USERAGENT, "lignum");
  set(CURLOPT_NOSIGNAL, 1L);
  // Otherwise a timeout would wait for a name resolution that hangs.
  set(CURLOPT_QUICK_EXIT, 1L);
  set(CURLOPT_TIMEOUT_MS, static_cast<long>(request.timeout.count()));
  const std::string ca_file = policy.ca_file.empty() ? storage::find_ca_bundle() : policy.ca_file;
  if (!ca_file.empty()) set(CURLOPT_CAINFO, ca_file.c_str());
  set(CURLOPT_OPENSOCKETFUNCTION, &open_permitted_socket);
  set(CURLOPT_OPENSOCKETDATA, &transfer);
  set(CURLOPT_WRITEFUNCTION, &receive_body);
  set(CURLOPT_WRITEDATA, &transfer);
  set(CURLOPT_NOPROGRESS, 0L);
  set(CURLOPT_XFERINFOFUNCTION, &poll_cancellation);
  set(CURLOPT_XFERINFODATA, &transfer);
  if (request.body) {
    set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body->size()));
    set(CURLOPT_POSTFIELDS, request.body->c_str());
  }
  std::unique_ptr<curl_slist, void (*)(curl_slist*)> headers(curl_slist_append(nullptr, "Expect:"),
                                                             curl_slist_free_all);
  for (const std::string& line : request.headers) {
    headers.reset(curl_slist_append(headers.release(), line.c_str()));
  }
  set(CURLOPT_HTTPHEADER, headers.get());
  const CURLcode code = curl_easy_perform(curl.get());
  if (code != CURLE_OK) return std::unexpected(transfer_error(code, transfer));
  long status = 0;
  CHECK(curl_easy_getinfo(curl.get(), CURLINFO_RESPONSE_CODE, &status) == CURLE_OK);
  return OutboundResponse{.status = static_cast<int>(status), .body = std::move(transfer.body)};
}

}  // namespace

bool OutboundPolicy::permits(std::string_view address) const {
  static const std::vector<AddressRange> kInternal = *AddressRange::parse_list(kInternalNetworks);
  static const std::vector<AddressRange> kAll = *AddressRange::parse_list("0.0.0.0/0,::/0");
  const auto contains = [address](const AddressRange& range) { return range.contains(address); };
  return std::ranges::any_of(allowed, contains) ||
         (std::ranges::any_of(kAll, contains) && std::ranges::none_of(kInternal, contains));
}

Result<void> check_outbound_url(const std::string& url) {
  const std::unique_ptr<CURLU, void (*)(CURLU*)> parsed(curl_url(), curl_url_cleanup);
  if ((url.starts_with("http://") || url.starts_with("https://")) && !url.contains('\0') &&
      curl_url_set(parsed.get(), CURLUPART_URL, url.c_str(), 0) == CURLUE_OK) {
    return {};
  }
  return fail(Errc::kInvalidArgument, "the URL must have the form http[s]://HOST[:PORT][/PATH]");
}

Result<OutboundResponse> send_outbound(const OutboundPolicy& policy,
                                       const OutboundRequest& request) {
  return perform_transfer({.policy = policy, .request = request});
}

Result<void> check_outbound_host(const OutboundPolicy& policy, const std::string& url) {
  const OutboundRequest request{.url = url, .timeout = kHostCheckTimeout};
  const auto outcome = perform_transfer({.policy = policy, .request = request, .dry_run = true});
  if (outcome || outcome.error().code() != Errc::kPermissionDenied) return {};
  return std::unexpected(outcome.error());
}

}  // namespace lignum::server
