#pragma once

// The fixed replies to the requests with which Elasticsearch's clients check and set up a server.
// Every template, policy, pipeline and index exists, so that a shipper has nothing to set up, and
// changes are acknowledged but ignored.

#include <optional>
#include <span>
#include <string>
#include <string_view>

namespace lignum::server::http {

// Returns the body of the reply, or nothing if this is no such request. `path` has the segments
// after /es, and `version` is the setting elasticsearch.version.
[[nodiscard]] std::optional<std::string> setup_reply(std::string_view method,
                                                     std::span<const std::string> path,
                                                     std::string_view version);

}  // namespace lignum::server::http
