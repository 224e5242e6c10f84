#pragma once

// Converts between protobuf messages and the public types of the client library (client.h).

#include <optional>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net {

// Convert settings for a call of the client. A topic setting without a value becomes an empty one.
[[nodiscard]] StreamOptions stream_options(const StreamSettings& settings);
[[nodiscard]] StreamChanges stream_changes(const StreamSettings& settings);
// Returns the number of shards, and the settings that are on. Topic settings are omitted.
[[nodiscard]] StreamSettings current_settings(const StreamDescription& stream);

[[nodiscard]] wire::Request create_stream_request(std::string_view name,
                                                  const StreamOptions& options);
[[nodiscard]] wire::Request change_stream_request(std::string_view name,
                                                  const StreamChanges& changes);

// Returns the error for a reply whose type does not match the request.
[[nodiscard]] Error unexpected_reply();
[[nodiscard]] PendingChange pending_of(const wire::PendingDeletion& message);
[[nodiscard]] StreamDescription description_of(const wire::StreamInfo& stream);
// Unlike the overload above, also fills in the state of each shard, such as its offsets.
[[nodiscard]] StreamDescription description_of(const wire::DescribeStreamReply& reply);
[[nodiscard]] StreamDescription::Tier tier_of(const wire::TierStatus& status);
[[nodiscard]] NodeStat stat_of(const wire::StatReply& reply);
[[nodiscard]] std::vector<ClusterMember> members_of(const wire::ClusterReply& reply);
[[nodiscard]] SearchWork work_of(const wire::SearchStats& stats);
// Decodes a wire::Counts message. kProtocol if it is malformed.
[[nodiscard]] Result<Counts> counts_of(Bytes message);

}  // namespace lignum::net
