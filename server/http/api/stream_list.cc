// GET /v1/streams (docs/reference/http-api.md).

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_json.h"
#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/client/tail/stream_selector.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/service/authorization.h"

namespace lignum::server::http {

namespace {

std::uint64_t measured_bytes(const StreamDescription& stream) {
  std::uint64_t bytes = 0;
  for (const auto& shard : stream.shards) bytes += shard.bytes;
  return bytes;
}

// Returns those of the comma-separated streams that exist. Unlike a listing, its cost does not
// depend on the number of streams in the cluster.
Result<std::vector<StreamDescription>> streams_called(const HandlerContext& backend,
                                                      std::string_view names) {
  wire::Request request;
  wire::ResolveRequest& resolve = *request.mutable_resolve();
  for (const auto name : std::views::split(names, ',')) {
    if (resolve.names_size() == kResolveNamesMax) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("only: at most {} streams can be named", kResolveNamesMax));
    }
    resolve.add_names(std::string(std::string_view(name)));
  }
  std::vector<StreamDescription> streams;
  while (resolve.names_size() > 0) {
    TRY_ASSIGN(reply, backend.client.call(request));
    for (const wire::StreamInfo& stream : reply.resolve().streams()) {
      streams.push_back(net::description_of(stream));
      TRY(backend.memory.add(streams.back().shards.capacity() * sizeof(StreamDescription::Shard)));
    }
    // At least one name was looked up.
    const int left = static_cast<int>(reply.resolve().names_left());
    resolve.mutable_names()->DeleteSubrange(0, std::max(1, resolve.names_size() - left));
  }
  return streams;
}

// What the parameters ask for.
struct StreamListing {
  bool counters = false;
  bool names = false;
  bool by_size = false;
  bool deleted = false;
  std::optional<std::string> only;
  std::optional<std::string> match;
  std::uint64_t offset = 0;
  std::optional<std::uint64_t> limit;
};

Result<StreamListing> stream_listing_of(const Request& request) {
  TRY(request.check_parameters(
      {"counters", "names", "only", "match", "sort", "offset", "limit", "deleted"}));
  TRY_ASSIGN(deleted, request.flag("deleted"));
  TRY_ASSIGN(counters, request.flag("counters"));
  TRY_ASSIGN(names, request.flag("names"));
  TRY_ASSIGN(offset, request.number("offset"));
  TRY_ASSIGN(limit, request.number("limit"));
  const std::string sort = request.parameter("sort").value_or("name");
  if (sort != "name" && sort != "bytes") {
    return fail(Errc::kInvalidArgument, fmt::format("sort: '{}' must be name or bytes", sort));
  }
  if (deleted && request.parameter("only"))
    return fail(Errc::kInvalidArgument, "deleted cannot be combined with only");
  if (names && counters)
    return fail(Errc::kInvalidArgument, "names cannot be combined with counters");
  return StreamListing{.counters = counters,
                       .names = names,
                       .by_size = sort == "bytes",
                       .deleted = deleted,
                       .only = request.parameter("only"),
                       .match = request.parameter("match"),
                       .offset = offset.value_or(0),
                       .limit = limit};
}

Result<std::vector<StreamDescription>> streams_to_list(const HandlerContext& backend,
                                                       const StreamListing& listing) {
  if (listing.only) return streams_called(backend, *listing.only);
  return listing.deleted ? backend.client.list_deleted_streams() : backend.client.visible_streams();
}

// Returns a member that lists the streams with a property, and a comma, or nothing if there are
// none. It contains indexes into `page`, because repeating the names could double the reply.
std::string indexes_member(std::string_view name, std::span<const StreamDescription> page,
                           auto property) {
  std::vector<std::size_t> indexes;
  for (std::size_t i = 0; i < page.size(); ++i) {
    if (page[i].*property) indexes.push_back(i);
  }
  return indexes.empty() ? "" : fmt::format(R"("{}":[{}],)", name, fmt::join(indexes, ","));
}

}  // namespace

HandlerResult list_streams(const HandlerContext& backend, Exchange& exchange) {
  TRY_ASSIGN(listing, stream_listing_of(exchange.request()));
  std::string body = "{";
  if (listing.names || listing.only) {
    // The epoch is read first, so a client that caches the names cannot miss a change.
    TRY_ASSIGN(epoch, backend.client.wait_for_change(Epoch(0)));
    body += fmt::format(R"("epoch":{},)", epoch.value());
  }
  TRY_ASSIGN(streams, streams_to_list(backend, listing));
  if (!streams.empty() && streams.front().unconfirmed) body += R"("unconfirmed":true,)";
  std::erase_if(streams, [&listing](const StreamDescription& stream) {
    return listing.match && !(pace_patterns({&*listing.match, 1}, stream.name) &&
                              pattern_selects(*listing.match, stream));
  });
  TRY(backend.client.watchdog().status());
  if (listing.limit) body += fmt::format(R"("total":{},)", streams.size());
  if (listing.by_size) {
    backend.client.measure_streams(streams);
    std::ranges::sort(streams, [](const StreamDescription& a, const StreamDescription& b) {
      return std::pair(measured_bytes(b), std::string_view(a.name)) <
             std::pair(measured_bytes(a), std::string_view(b.name));
    });
  }
  std::span<StreamDescription> page(streams);
  page = page.subspan(std::min<std::size_t>(listing.offset, page.size()));
  page = page.first(std::min<std::size_t>(listing.limit.value_or(page.size()), page.size()));
  if (listing.counters && !listing.by_size) backend.client.measure_streams(page);
  if (listing.names) {
    body += indexes_member("topics", page, &StreamDescription::is_topic);
    body += indexes_member("tiered", page, &StreamDescription::local_retention);
  }
  body += R"("streams":[)";
  std::size_t listed = 0;
  for (const StreamDescription& stream : page) {
    TRY(backend.client.watchdog().pace_listing(++listed));
    if (!body.ends_with('[')) body += ',';
    if (listing.names) {
      body += boost::json::serialize(boost::json::string(stream.name));
    } else {
      boost::json::object out = json_stream(stream);
      if (listing.counters) add_stream_counters(stream, out);
      body += boost::json::serialize(out);
    }
    TRY(backend.memory.scratch(2 * body.size()));
  }
  backend.client.watchdog().release_slot();
  body += "]}\n";
  return Reply{.body = std::move(body)};
}

}  // namespace lignum::server::http
