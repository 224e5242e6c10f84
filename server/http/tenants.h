#pragma once

// Applies Loki's tenant header, X-Scope-OrgID, to writes and reads (docs/guides/loki.md#tenants).
//
// A tenant has no storage of its own: a write stores the tenant's name in a field of each record,
// and a read filters on that field.

#include <cstddef>
#include <optional>
#include <string>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "server/http/request.h"

namespace lignum::server::http {

// The longest tenant name, as in Loki.
inline constexpr std::size_t kTenantBytesMax = 150;

// Returns the tenant that a request writes for. Returns nothing without the header.
// kInvalidArgument for several tenants or too long a name.
[[nodiscard]] Result<std::optional<std::string>> writing_tenant(const Request& request);

// Makes the tenant the first field of a record, unless it is "fake", Loki's name for no tenant. A
// field that names another tenant gets the prefix "original_", as in Loki.
void set_tenant(const std::string& tenant, Record& record);

// Returns a query (docs/query.md) for the records of the tenants that a request names, such as
// "a|b". Empty without the header. kInvalidArgument for a name that is empty or too long.
[[nodiscard]] Result<std::string> tenant_condition(const Request& request);

}  // namespace lignum::server::http
