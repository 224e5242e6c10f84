#pragma once

// Describes the values that a request changes, for the field `detail` of its audit event.

#include <cstdint>
#include <string>
#include <string_view>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "server/access/access_table.h"

namespace lignum::server {

// Returns `summary`, the detail in the access log, followed by text such as "retention=1h (was
// 7d)". Old values are taken from `table` and `users`. The request has not been validated, so the
// caller must escape and truncate the result.
[[nodiscard]] std::string change_details(const wire::Request& request, std::string_view summary,
                                         const net::RoutingTable& table, const AccessTable& users);

// Returns "7d", or "forever" for a negative value.
[[nodiscard]] std::string retention_text(std::int64_t retention_ms);

}  // namespace lignum::server
