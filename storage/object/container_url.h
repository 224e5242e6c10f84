#pragma once

// Decides where the token of a container's credentials endpoint may be sent.

#include <algorithm>
#include <array>
#include <string_view>

#include "storage/text/encoding.h"

namespace lignum::storage {

// The AWS SDKs send the container's token in plain text only to this host and to the agents of ECS
// and EKS.
[[nodiscard]] inline bool is_safe_container_url(std::string_view url) {
  constexpr std::string_view kPlain = "http://";
  if (!url.starts_with(kPlain)) return url.starts_with("https://");
  url.remove_prefix(kPlain.size());
  std::string_view host = url.substr(0, url.find('/'));
  if (const auto rest = strip_right(host, "0123456789"); rest.ends_with(':'))
    host = rest.substr(0, rest.size() - 1);
  constexpr std::array<std::string_view, 5> kHosts = {"localhost", "[::1]", "169.254.170.2",
                                                      "169.254.170.23", "[fd00:ec2::23]"};
  return std::ranges::count(kHosts, host) > 0 ||
         (host.starts_with("127.") && strip(host, "0123456789.").empty());
}

}  // namespace lignum::storage
