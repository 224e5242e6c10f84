#include "server/http/tenants.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/logql/filter.h"
#include "raft/base/error.h"
#include "server/http/request.h"
#include "storage/format/record_fields.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/query.h"

namespace lignum::server::http {

namespace {

constexpr std::string_view kNoTenant = "fake";

Result<std::vector<std::string>> tenants_of(const Request& request) {
  std::vector<std::string> tenants;
  for (const auto part : std::views::split(request.header("x-scope-orgid"), '|')) {
    const std::string& tenant = tenants.emplace_back(part.begin(), part.end());
    if (tenant.empty() || tenant.size() > kTenantBytesMax) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("X-Scope-OrgID: a tenant ID has 1 to {} bytes, not {}",
                              kTenantBytesMax, tenant.size()));
    }
  }
  return tenants;
}

// A pattern that matches exactly this text.
std::string tenant_pattern(std::string_view tenant) {
  std::string pattern;
  for (const char c : tenant) {
    const auto byte = static_cast<unsigned char>(c);
    pattern += byte < 0x80U ? fmt::format("\\x{:02x}", byte) : std::string(1, c);
  }
  return pattern;
}

}  // namespace

Result<std::optional<std::string>> writing_tenant(const Request& request) {
  TRY_ASSIGN(tenants, tenants_of(request));
  if (tenants.size() > 1) {
    return fail(Errc::kInvalidArgument,
                "X-Scope-OrgID names several tenants; send a request for each of them");
  }
  if (tenants.empty()) return std::nullopt;
  return std::move(tenants.front());
}

void set_tenant(const std::string& tenant, Record& record) {
  std::erase_if(record.fields, [&](const Field& field) {
    return field.name == kTenantField && field.value == tenant;
  });
  for (Field& field : record.fields) {
    if (query::label_name(field.name) == kTenantField) field.name.insert(0, "original_");
  }
  if (tenant == kNoTenant) return;
  record.fields.reserve(record.fields.size() + 1);
  record.fields.insert(record.fields.begin(), {.name = std::string(kTenantField), .value = tenant});
}

Result<std::string> tenant_condition(const Request& request) {
  TRY_ASSIGN(tenants, tenants_of(request));
  if (tenants.empty()) return "";
  // Only the field counts: a message cannot claim a tenant.
  const std::string field = query::quoted(logql::field_of_label(kTenantField).value_or(""));
  std::vector<std::string> patterns;
  std::string untenanted;
  for (const std::string& tenant : tenants) {
    patterns.push_back(tenant_pattern(tenant));
    if (tenant == kNoTenant) untenanted = fmt::format(" OR NOT {}:*", field);
  }
  // Unlike '=', a pattern has no wildcard and does not treat 01 as equal to 1.
  const std::string pattern = fmt::format("(?-i:^(?:{})$)", fmt::join(patterns, "|"));
  return fmt::format("{}=~{}{}", field, query::quoted(pattern), untenanted);
}

}  // namespace lignum::server::http
