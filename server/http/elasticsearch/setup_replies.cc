#include "server/http/elasticsearch/setup_replies.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "storage/text/encoding.h"

namespace lignum::server::http {

namespace {

// The bodies have every member that Elastic's API specification requires in versions 8.19 and 9,
// because the Java client throws if one is missing. In a body, $N stands for the first name in the
// path, $V for the version, and $F for disabled_features().
struct SetupRoute {
  // A segment "*" matches a name.
  std::string_view path;
  // The reply to GET and HEAD.
  std::string_view read;
  // The reply to PUT and POST. Empty if they are refused.
  std::string_view write{};
};

constexpr std::string_view kAcknowledged = R"({"acknowledged":true})";
constexpr std::string_view kAllShardsDone = R"({"_shards":{"total":1,"successful":1,"failed":0}})";
constexpr std::string_view kClusterHealth =
    R"({"cluster_name":"lignum","status":"green","timed_out":false,"number_of_nodes":1,)"
    R"("number_of_data_nodes":1,"active_primary_shards":1,"active_shards":1,)"
    R"("active_shards_percent_as_number":100,"relocating_shards":0,"initializing_shards":0,)"
    R"("unassigned_shards":0,"unassigned_primary_shards":0,"delayed_unassigned_shards":0,)"
    R"("number_of_pending_tasks":0,"number_of_in_flight_fetch":0,)"
    R"("task_max_waiting_in_queue_millis":0})";

// NOLINTBEGIN(modernize-use-designated-initializers): a table.
constexpr auto kSetupRoutes = std::to_array<SetupRoute>({
    {"", R"({"name":"lignum","cluster_name":"lignum","cluster_uuid":"lignum",)"
         R"("version":{"number":$V,"build_flavor":"default","build_type":"tar",)"
         R"("build_hash":"unknown","build_date":"2025-01-01T00:00:00.000Z",)"
         R"("build_snapshot":false,"lucene_version":"9.12.2",)"
         R"("minimum_wire_compatibility_version":"7.17.0",)"
         R"("minimum_index_compatibility_version":"7.0.0"},"tagline":"You Know, for Search"})"},
    {"_license",
     R"({"license":{"uid":"lignum","type":"basic","status":"active",)"
     R"("issue_date":"2025-01-01T00:00:00.000Z","issue_date_in_millis":1735689600000,)"
     R"("start_date_in_millis":-1,"issued_to":"lignum","issuer":"lignum","max_nodes":1000}})"},
    {"_xpack", R"({"build":{"hash":"unknown","date":"2025-01-01T00:00:00.000Z"},)"
               R"("license":{"uid":"lignum","type":"basic","mode":"basic","status":"active",)"
               R"("expiry_date_in_millis":4102444800000},"features":{"ilm":{"available":true,)"
               R"("enabled":true},"data_streams":{"available":true,"enabled":true},$F},)"
               R"("tagline":"You know, for X"})"},
    {"_cluster/health", kClusterHealth},
    {"_cluster/health/*", kClusterHealth},
    {"_cat/health", R"([{"cluster":"lignum","status":"green"}])"},
    // The modules of Filebeat check that no node lacks a processor that they need.
    {"_nodes/ingest", R"({"cluster_name":"lignum","nodes":{}})"},
    {"_cat/templates/*", R"([{"name":$N}])"},
    {"_template/*",
     R"({$N:{"order":0,"index_patterns":[],"settings":{},"mappings":{},"aliases":{}}})",
     kAcknowledged},
    {"_index_template/*",
     R"({"index_templates":[{"name":$N,"index_template":{"index_patterns":[],)"
     R"("composed_of":[]}}]})",
     kAcknowledged},
    {"_component_template/*",
     R"({"component_templates":[{"name":$N,"component_template":{"template":{}}}]})",
     kAcknowledged},
    {"_ilm/policy/*",
     R"({$N:{"version":1,"modified_date":"2025-01-01T00:00:00.000Z","policy":{"phases":{}}}})",
     kAcknowledged},
    {"_ingest/pipeline/*", R"({$N:{"processors":[]}})", kAcknowledged},
    {"_data_stream/*",
     R"({"data_streams":[{"name":$N,"template":$N,"timestamp_field":{"name":"@timestamp"},)"
     R"("indices":[],"generation":1,"status":"GREEN","hidden":false,)"
     R"("next_generation_managed_by":"Unmanaged","prefer_ilm":false,)"
     R"("rollover_on_write":false,"settings":{}}]})",
     kAcknowledged},
    {"_alias/*", R"({$N:{"aliases":{}}})"},
    {"_aliases", R"({})", kAcknowledged},
    {"*/_alias/*", R"({$N:{"aliases":{}}})", kAcknowledged},
    {"*/_mapping", R"({$N:{"mappings":{}}})", kAcknowledged},
    {"*/_settings", R"({$N:{"settings":{}}})", kAcknowledged},
    // An acknowledged record is already durable and visible to searches.
    {"_refresh", kAllShardsDone, kAllShardsDone},
    {"*/_refresh", kAllShardsDone, kAllShardsDone},
    {"_flush", kAllShardsDone, kAllShardsDone},
    {"*/_flush", kAllShardsDone, kAllShardsDone},
    {"*", R"({$N:{}})", R"({"acknowledged":true,"shards_acknowledged":true,"index":$N})"},
});
// NOLINTEND(modernize-use-designated-initializers)

std::string disabled_features() {
  std::string members;
  for (const char* const name : {"aggregate_metric",
                                 "analytics",
                                 "archive",
                                 "ccr",
                                 "data_tiers",
                                 "enrich",
                                 "enterprise_search",
                                 "eql",
                                 "esql",
                                 "frozen_indices",
                                 "gpu_vector_indexing",
                                 "graph",
                                 "logsdb",
                                 "logstash",
                                 "ml",
                                 "monitoring",
                                 "rollup",
                                 "searchable_snapshots",
                                 "security",
                                 "slm",
                                 "spatial",
                                 "sql",
                                 "transform",
                                 "universal_profiling",
                                 "voting_only",
                                 "watcher"}) {
    members += fmt::format(R"({}"{}":{{"available":false,"enabled":false}})",
                           members.empty() ? "" : ",", name);
  }
  return members;
}

// Returns nothing if `path` does not match, and otherwise its first name, which may be empty.
std::optional<std::string_view> match_setup_path(std::string_view pattern,
                                                 std::span<const std::string> path) {
  std::string_view name;
  for (const std::string& segment : path) {
    const std::string_view expected = pattern.substr(0, pattern.find('/'));
    pattern.remove_prefix(std::min(expected.size() + 1, pattern.size()));
    // Other words with an underscore are endpoints, such as _search.
    const bool is_name = !segment.starts_with('_') || segment == "_all";
    if (expected == "*" ? !is_name : segment != expected) return std::nullopt;
    if (expected == "*" && name.empty()) name = segment;
  }
  return pattern.empty() ? std::optional(name) : std::nullopt;
}

std::string expand_setup_body(std::string_view body, std::string_view name,
                              std::string_view version) {
  std::string out;
  for (std::size_t at = body.find('$'); at != std::string_view::npos; at = body.find('$')) {
    out += body.substr(0, at);
    if (body[at + 1] == 'F') {
      out += disabled_features();
    } else {
      append_json(body[at + 1] == 'N' ? name : version, out);
    }
    body.remove_prefix(at + 2);
  }
  return out.append(body) + "\n";
}

}  // namespace

std::optional<std::string> setup_reply(std::string_view method, std::span<const std::string> path,
                                       std::string_view version) {
  for (const SetupRoute& route : kSetupRoutes) {
    const std::optional<std::string_view> name = match_setup_path(route.path, path);
    if (!name) continue;
    const std::string_view body = method == "GET" || method == "HEAD" ? route.read : route.write;
    // POST /INDEX is probably meant to store a document, so it must not be acknowledged.
    if (body.empty() || (route.path == "*" && method == "POST")) return std::nullopt;
    return expand_setup_body(body, *name, version);
  }
  return std::nullopt;
}

}  // namespace lignum::server::http
