#pragma once

// HTTP requests from a node to other systems, such as alert receivers and identity providers.
//
// Their URLs come from users of the cluster, who must not be able to reach the node's own network
// through them (server-side request forgery, CWE-918).

#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/text/address_range.h"

namespace lignum::server {

// The node's settings for outbound requests.
struct OutboundPolicy {
  // Exceptions to the rule that only public addresses are reached (`outbound.allow`).
  std::vector<AddressRange> allowed{};
  // The trusted CA certificates (`outbound.ca_file`). Empty: those of the host.
  std::string ca_file{};

  // True if a connection to `address`, an IPv4 or IPv6 address in text form, is permitted.
  [[nodiscard]] bool permits(std::string_view address) const;
};

struct OutboundRequest {
  // http:// or https://.
  std::string url;
  // Each as "Name: value".
  std::vector<std::string> headers{};
  // Sent with POST. Without a body, the method is GET.
  std::optional<std::string> body{};
  // The time limit of the whole request.
  std::chrono::milliseconds timeout{10'000};
  // The size limit of the response body. With 0, the body is discarded.
  std::size_t response_bytes_max = 0;
  // Polled at least once a second. The request is abandoned if it returns true.
  CopyableFunction<bool()> canceled{};
};

struct OutboundResponse {
  int status = 0;
  std::string body;
};

// Fails with kInvalidArgument unless `url` is a valid http:// or https:// URL.
[[nodiscard]] Result<void> check_outbound_url(const std::string& url);

// Fails with kPermissionDenied if the policy forbids every address of the URL's host. Succeeds if
// the host cannot be resolved. Makes no connection, and blocks for at most 2 s. Thread-safe.
[[nodiscard]] Result<void> check_outbound_host(const OutboundPolicy& policy,
                                               const std::string& url);

// Sends a request and blocks until it completes. Any HTTP status is a result; redirects are not
// followed, and proxy variables are ignored. The policy is checked for each address after name
// resolution. Fails with kPermissionDenied if it forbids the host, kTooLarge, kTimeout, kCancelled,
// or kUnavailable. Messages omit the URL's path, which may be a secret. Thread-safe.
[[nodiscard]] Result<OutboundResponse> send_outbound(const OutboundPolicy& policy,
                                                     const OutboundRequest& request);

}  // namespace lignum::server
