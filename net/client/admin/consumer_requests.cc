#include "net/client/admin/consumer_requests.h"

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/admin/admin_client.h"
#include "net/proto/client.pb.h"
#include "net/proto/consumers.pb.h"
#include "net/routing/hash_ring.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::net {

wire::Request consumers_request(std::string_view name) {
  wire::Request request;
  request.mutable_consumers()->set_name(std::string(name));
  return request;
}

Result<std::optional<wire::StreamInfo>> find_home(AdminClient& client, std::string_view name,
                                                  const wire::FindConsumers& how) {
  wire::Request request = consumers_request(name);
  *request.mutable_consumers()->mutable_find() = how;
  TRY_ASSIGN(response, client.call(std::move(request)));
  if (response.consumers().offsets_stream().shards().empty()) return std::nullopt;
  return response.consumers().offsets_stream();
}

ShardKey shard_in(const wire::StreamInfo& home, std::string_view name) {
  return {.stream = StreamId(home.id()),
          .shard = shard_of_key(std::as_bytes(std::span(name)),
                                static_cast<std::uint32_t>(home.shards_size()))};
}

}  // namespace lignum::net
